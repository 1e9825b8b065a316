"""Finds the values that a statement assigns to columns, and replaces the word DEFAULT among them."""

from collections.abc import Callable
from contextlib import suppress
from functools import cache, partial

from tidemark._client.connection import Description
from tidemark._client.errors import InvalidError
from tidemark._engine.syntax.clauses import Clauses, Part, changed_table, clauses_of
from tidemark._engine.syntax.statement import Statement
from tidemark._engine.syntax.target import Target

from .defaults import default_sql
from .insert import field_of

_AFTER_SELECT_LIST = ("from", "where", "group", "having", "order", "limit", "offset")
_MERGING = ("union", "except", "intersect")

_Row = tuple[list[str] | None, list[Part]]  # the names of some columns, or None for all, and their values


def assigned_rows(found: Clauses) -> list[_Row]:
    """The values are without their parentheses."""
    rows = [(clause.columns, clause.parts) for clause in found.clauses]
    if found.inserted and not found.target.by_name:
        rows += [(found.target.columns, values) for values in _inserted_rows(found.inserted.copy())]
    return [(columns, list(map(_without_parentheses, values))) for columns, values in rows]


def _inserted_rows(query: Part) -> list[list[Part]]:
    """Returns those of VALUES, or the list of a SELECT, unless other rows have a part in their types."""
    query = _without_parentheses(query)
    if query.take("with"):
        query.until("select", "values")
    if query.copy().until(*_MERGING).indexes != query.indexes:
        return []
    if query.take("values"):
        return [row.parenthesized().items() for row in query.until("order", "limit", "offset").items()]
    if not query.take("select") or query.peek() in ("distinct", "all"):
        return []
    return [[item.until("as") for item in query.until(*_AFTER_SELECT_LIST).items()]]


def _without_parentheses(value: Part) -> Part:
    while value.peek() == "(":
        rest = value.copy()
        inner = rest.parenthesized()
        if rest:
            break
        value = inner
    return value


def values_by_column(table: Description, rows: list[_Row], wanted: set[Part]) -> dict[str, list[Part]]:
    """Leaves out a row with another number of values than columns, as if a * stands for several, and the columns that the table lacks."""
    found: dict[str, list[Part]] = {}
    field = cache(partial(field_of, table))
    all_columns = table.schema.names
    for columns, values in rows:
        if len(columns or all_columns) != len(values):
            continue
        for column, value in zip(columns or all_columns, values, strict=True):
            if value in wanted:
                with suppress(InvalidError):  # which is raised again when the statement runs
                    found.setdefault(field(column).name, []).append(value)
    return found


def with_defaults(statement: Statement, describe: Callable[[Statement, Target], Description | None]) -> Statement:
    """describe returns the table that a statement writes to, or None if the server has none of that name."""
    if "default" not in statement.words or changed_table(statement) is None:
        return statement
    try:
        found = clauses_of(statement)
        rows = assigned_rows(found)
    except InvalidError:  # which is raised again when the statement runs
        return statement
    wanted = {value for _, values in rows for value in values if value.text.lower() == "default"}
    inserted = found.inserted.indexes if found.inserted else range(0)
    has_only_defaults = len(inserted) == 2 and list(map(statement.keyword, inserted)) == ["default", "values"]
    table = describe(statement, found.target) if wanted or has_only_defaults else None
    if table is None:
        return statement
    if has_only_defaults:
        values = (default_sql(field_of(table, name)) for name in found.target.columns or table.schema.names)
        return statement.replaced({inserted[0]: "VALUES", inserted[1]: f"({', '.join(values)})"})
    texts: dict[int, str] = {}
    for name, parts in values_by_column(table, rows, wanted).items():
        texts |= dict.fromkeys((part.indexes[0] for part in parts), default_sql(table.schema.field(name)))
    return statement.replaced(texts)
