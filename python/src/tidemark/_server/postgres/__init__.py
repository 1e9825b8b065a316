"""The catalog and the statements of sessions on the PostgreSQL listener."""
