"""Gives the enums, citext, intervals, UUIDs and char(n) that tables store as text the results that they have in PostgreSQL."""
