"""Gives DuckDB the rows of a table over Flight."""
