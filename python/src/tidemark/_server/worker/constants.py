"""Has the server read the constants that a statement assigns to columns, as it does for a statement that needs no worker.

So '{x,y}' is the same list whatever else the statement has. DuckDB gets each value in its own spelling, with the column's type.
"""

import base64
import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from functools import cache, partial

import pyarrow as pa

from tidemark._client.connection import Description, Document
from tidemark._client.errors import InvalidError
from tidemark._client.quoting import quote_text
from tidemark._engine.engine import Engine
from tidemark._engine.errors import StatementError
from tidemark._engine.syntax.clauses import Clauses, Part, changed_table, clauses_of
from tidemark._engine.syntax.parser import parser_database
from tidemark._engine.syntax.statement import Statement
from tidemark._engine.types import cut_nanoseconds, readable_schema, select_list
from tidemark._engine.write.insert import field_of

_ACTION = "read_constants"  # of package sqlwrite
_AFTER_SELECT_LIST = ("from", "where", "group", "having", "order", "limit", "offset")
_MERGING = ("union", "except", "intersect")
_FLOAT = re.compile(r'(?<!")\bFLOAT\b(?!")')  # which has 64 bits for a client of PostgreSQL

_Row = tuple[list[str] | None, list[Part]]  # the names of some columns, or None for all, and their values


def with_read_constants(engine: Engine, statement: Statement, parameters: Sequence[Document] = ()) -> Statement:
    """parameters are the values that a client of PostgreSQL has bound. Raises StatementError for a constant that does not fit its column."""
    if changed_table(statement) is None:
        return statement
    try:
        found = clauses_of(statement)
        rows = [(columns, list(map(_without_parentheses, values))) for columns, values in _assigned_rows(found)]
    except InvalidError:  # which is raised again when the statement runs
        return statement
    has_values = engine.reads_postgres and all("text" in each for each in parameters)
    candidates = {value for _, values in rows for value in values if _may_be_constant(statement, value, has_values)}
    if all(value.text.isdecimal() for value in candidates):  # which DuckDB passes on exactly
        return statement
    table = engine.describe_target(statement, found.target)
    by_column = _by_column(table, rows, candidates) if table else {}
    if table is None or not by_column:
        return statement
    constants = {name: list(dict.fromkeys(value.text for value in values)) for name, values in by_column.items()}
    literals = _read(engine, table, constants, parameters if has_values else ())
    texts: dict[int, str] = {}
    for name, values in by_column.items():
        for value in values:
            if literal := literals.get((name, value.text)):
                texts |= dict.fromkeys(value.indexes, "") | {value.indexes[0]: f" {literal} "}
    return statement.replaced(texts)


def _assigned_rows(found: Clauses) -> list[_Row]:
    rows = [(clause.columns, clause.parts) for clause in found.clauses]
    if found.inserted and not found.target.by_name:
        rows += [(found.target.columns, values) for values in _inserted_rows(found.inserted.copy())]
    return rows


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


def _may_be_constant(statement: Statement, value: Part, has_parameters: bool) -> bool:
    """Spares the server most expressions. It decides about the others."""
    tokens = [statement.tokens[at] for at in value.indexes]
    if not tokens or (not has_parameters and any(token.text in ("$", "?") for token in tokens)):
        return False
    return not tokens[0].is_name or value.peek() == "array" or any(token.text.endswith(("'", "$")) for token in tokens[1:6])


def _by_column(table: Description, rows: list[_Row], wanted: set[Part]) -> dict[str, list[Part]]:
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


def _read(engine: Engine, table: Description, constants: dict[str, list[str]], parameters: Sequence[Document]) -> dict[tuple[str, str], str]:
    """Returns an expression of DuckDB for each column and constant that the server has read."""
    [(zone,)] = engine.configure(engine.cursor()).sql("SELECT current_setting('TimeZone')").fetchall()
    values = [{key: each[key] for key in ("oid", "text", "is_inferred")} for each in parameters]
    request = {"name": table.name, "constants": constants, "parameters": values, "zone": zone, "is_postgres": engine.reads_postgres}
    answer = engine.catalog.connection.action(_ACTION, quiet=True, **request)
    if "refusal" in answer:
        error = StatementError(answer["refusal"])
        error.sqlstate = answer["sqlstate"]
        raise error
    rows = pa.ipc.open_stream(base64.b64decode(answer["values"])).read_all()
    return {(name, text): literal for name, literals in _literals(rows) for text, literal in zip(constants[name], literals, strict=False) if literal}


def _literals(rows: pa.Table) -> Iterator[tuple[str, list[str | None]]]:
    """Yields the columns whose values DuckDB can hold. The others stay text, which the server converts when it stores them."""
    names = [each.name for each in rows.schema if select_list(pa.schema([each])) is None and not cut_nanoseconds(rows[each.name].combine_chunks())]
    if not names:
        return
    rows = rows.select(names)
    with parser_database().cursor() as cursor:
        relation = cursor.from_arrow(rows.cast(readable_schema(rows.schema)))
        texts = relation.project("COLUMNS(*)::VARCHAR").fetchall()
        kinds = [_FLOAT.sub("REAL", str(kind)) for kind in relation.types]
    for name, kind, column in zip(names, kinds, zip(*texts, strict=True), strict=True):
        # A cast would be given PostgreSQL's meaning.
        yield name, [None if text is None else f"cast_to_type({quote_text(text)}::VARCHAR, NULL::{kind})" for text in column]
