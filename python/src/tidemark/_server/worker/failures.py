"""Describes a failed request to the server, as the type failure of package sqlpool reads it."""

import re

import duckdb

from tidemark._client.errors import Error
from tidemark._engine.errors import DIVISION_BY_ZERO, TOO_LONG, StatementError

_KINDS = Error.__subclasses__()
# DuckDB keeps only the text of an exception that is raised while it scans a table.
_WRAPPED = re.compile(rf"\b({'|'.join(kind.__name__ for kind in _KINDS)}): (.+)")

# DuckDB has no codes, and while a result streams, not even classes. So each SQLSTATE has a pattern for the start of its messages.
# The first that matches counts.
_CODES_OF_DUCKDB = [
    ("Parser Error", "42601"),
    ("Binder Error.*(Referenced column|does not have a column)", "42703"),
    ("Binder Error.*Referenced table", "42P01"),
    ("Binder Error.*Ambiguous", "42702"),
    ("Binder Error.*GROUP BY", "42803"),
    ("Binder Error.*(function|Cannot compare)", "42883"),
    ("Binder Error", "42000"),
    ("Catalog Error.*Function with name", "42883"),
    ("Catalog Error", "42704"),
    (r"Conversion Error.*(out of range|cast value .* to DECIMAL|convert string '\s*[+-]?\d+\s*' to U?INT)", "22003"),
    (r'Conversion Error.*convert string "[+-]?\d[\d.]*(e[+-]?\d+)?" to DECIMAL', "22003"),
    ("Conversion Error", "22P02"),
    ("Out of Range Error", "22003"),
    (f"Invalid Input Error(: {DIVISION_BY_ZERO}|.*by zero)", "22012"),
    (f"Invalid Input Error: {TOO_LONG}", "22001"),
    ("Invalid Input Error", "22023"),
    ("Not implemented Error", "0A000"),
    ("Permission Error", "42501"),
]


def failure_of(error: Exception) -> dict[str, str]:
    """Returns the kind, which is the name of the package's exception that stands for an error, its message, and perhaps its SQLSTATE."""
    text = str(error)
    if isinstance(error, StatementError):
        return {"kind": "InvalidError", "message": text, "sqlstate": error.sqlstate}
    if isinstance(error, Error):
        return {"kind": next((kind for kind in _KINDS if isinstance(error, kind)), Error).__name__, "message": text}
    if isinstance(error, MemoryError) or "Out of Memory Error" in text[:100]:
        return {"kind": "MemoryError", "message": ""}
    wrapped = _WRAPPED.findall(text)
    if wrapped and "tidemark/_" in text:
        kind, message = wrapped[-1]
        return {"kind": kind, "message": message}
    text = text.replace("db.tables() lists", "SHOW TABLES lists")
    if isinstance(error, duckdb.CatalogException) and "Table with name" in text:
        return {"kind": "NotFoundError", "message": text}
    code = next((code for pattern, code in _CODES_OF_DUCKDB if re.match(pattern, text)), "")
    return {"kind": "InvalidError", "message": text, "sqlstate": code}
