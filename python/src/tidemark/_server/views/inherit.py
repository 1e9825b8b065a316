"""Converts the rows of a view for its new plan, when its source no longer has the rows that they were made of."""

import sys

import pyarrow as pa

from tidemark._client.quoting import quote_name

from .plan import ADD, Program
from .shape import query_of
from .sql import Session
from .translation import is_equivalent


class InconvertibleError(Exception):
    """Says why the rows would not be those of the new plan."""


def former_columns(former: Program, program: Program) -> dict[str, str] | None:
    """Returns None if a new translation of a query cannot take the former one's rows, because it computes them otherwise.

    If only the expressions around its totals differ, other columns may hold those. The result then has the former name of each.
    """
    if is_equivalent(former.query, program.query):
        return {}
    if not former.totals or not program.totals or not is_equivalent(former.totals.added, program.totals.added):
        return None
    old, new = ([each.child.column_names[0] for each in query_of(f"SELECT {totals.stored}").select_list] for totals in (former.totals, program.totals))
    return dict(zip(new, old, strict=True))


def converted(session: Session, program: Program, rows: str, schema: pa.Schema) -> str:
    """Returns a query for the rows of a table, with those columns of a schema that are not derived for the key."""
    if program.former_columns:  # the other columns are computed from these
        renamed = (f"{quote_name(old)} AS {quote_name(new)}" for new, old in program.former_columns.items())
        rows = f"(SELECT {', '.join(renamed)} FROM {rows})"
        schema = pa.schema(map(schema.field, program.former_columns))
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
