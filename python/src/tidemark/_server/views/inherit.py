"""Converts the rows of a view for its new plan, when its source no longer has the rows that they were made of."""

import sys

import pyarrow as pa

from ..._pushdown import quote_name
from .plan import ADD, Program
from .sql import Session


class InconvertibleError(Exception):
    """Says why the rows would not be those of the new plan."""


def converted(session: Session, program: Program, rows: str, schema: pa.Schema) -> str:
    """Returns a query for the rows of a table, with those columns of a schema that are not derived for the key."""
    names = session.cursor.sql(f"FROM {rows}").columns
    former = dict(zip(names, session.types(f"FROM {rows}"), strict=True))
    wanted = dict(zip(schema.names, session.types(f"FROM {session.load(schema.empty_table())}"), strict=True))
    columns = []
    for name, kind in wanted.items():
        if name in program.derived:
            continue
        column = quote_name(name)
        is_total = program.kind == ADD and name not in program.unique
        if name not in former and program.kind == ADD:
            raise InconvertibleError(f"its new plan needs the column {name}")
        if name not in former:  # it is a new field of a struct
            columns.append(f"CAST(NULL AS {kind}) AS {column}")
            continue
        # The least of some texts is not the text of the least number.
        changes_order = is_total and (former[name] == "VARCHAR") != (kind == "VARCHAR")
        if former[name] != kind and (changes_order or not _holds(session, rows, column, former[name], kind)):
            raise InconvertibleError(f"the values of its column {name} cannot go from {former[name]} to {kind}")
        columns.append(f"CAST({column} AS {kind}) AS {column}")
    return f"SELECT {', '.join(columns)} FROM {rows}"


def _holds(session: Session, rows: str, column: str, former: str, kind: str) -> bool:
    """Reports whether a type can hold all values of a column. A float may round them, as the query now does."""
    value = f"TRY_CAST({column} AS {kind})"
    is_lost = f"{value} IS NULL" if kind == "DOUBLE" else f"TRY_CAST({value} AS {former}) IS DISTINCT FROM {column}"
    try:
        return not session.fetch(f"SELECT 1 FROM {rows} WHERE {column} IS NOT NULL AND {is_lost} LIMIT 1")
    except (sys.modules["duckdb"].BinderException, sys.modules["duckdb"].ConversionException):
        return False
