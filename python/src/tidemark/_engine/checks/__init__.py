"""Refuses, corrects or warns of what DuckDB would answer differently than a user expects."""
