"""The SQL engine: runs DuckDB over the client's tables, for `db.sql` and for the server's workers. `engine.py` is the way in."""
