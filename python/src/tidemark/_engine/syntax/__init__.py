"""Reads SQL: its tokens, DuckDB's syntax trees, and the clauses of statements that write."""
