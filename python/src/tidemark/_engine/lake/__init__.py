"""Gives DuckDB the Parquet files of a table's lake."""
