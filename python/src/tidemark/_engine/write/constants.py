"""Has the server read the constants that a statement assigns to columns, as it does for a statement that needs no DuckDB.

So '{x,y}' is the same list whatever else the statement has. DuckDB gets each value in its own spelling, with the column's type.
"""

import base64
import re
from collections.abc import Iterator, Mapping, Sequence
from typing import TYPE_CHECKING

import pyarrow as pa

from tidemark._client.connection import Description, Document
from tidemark._client.errors import InvalidError
from tidemark._client.quoting import quote_text
from tidemark._engine.errors import StatementError
from tidemark._engine.syntax.clauses import Part, changed_table, clauses_of
from tidemark._engine.syntax.statement import Statement

from .assigned import assigned_rows, values_by_column, with_defaults
from .literals import literals_of

if TYPE_CHECKING:
    from tidemark._engine.engine import Engine

_ACTION = "read_constants"  # of package sqlwrite
_MAX_REQUEST_CHARACTERS = 1 << 19  # as JSON, each may take 12 of the server's 8 MiB

_Constants = dict[str, list[str]]  # their SQL, by their columns


def with_read_constants(
    engine: Engine, statement: Statement, parameters: Sequence[Document] = (), rounds: bool = False, texts: Mapping[str, str] | None = None
) -> Statement:
    """parameters are the values that a client of PostgreSQL has bound. rounds gives a number the declared scale of its column.

    texts has the parameters of another client that are text, by their names. Each means what it would in quotes.
    Raises StatementError for a constant that does not fit its column.
    """
    if changed_table(statement) is None:
        return statement
    statement = with_defaults(statement, engine.describe_target)
    if texts:
        statement = statement.with_numbered_parameters()
    try:
        found = clauses_of(statement)
        rows = assigned_rows(found)
    except InvalidError:  # which is raised again when the statement runs
        return statement
    has_values = engine.reads_postgres and all("text" in each for each in parameters)
    assigned = [value for _, values in rows for value in values]
    bound = _bound_texts(assigned, texts or {})
    candidates = {value: value.text for value in assigned if _may_be_constant(statement, value, has_values)} | bound
    if all(map(str.isdecimal, candidates.values())):  # which DuckDB passes on exactly
        return statement
    table = engine.describe_target(statement, found.target)
    by_column = values_by_column(table, rows, set(candidates)) if table else {}
    if table and not engine.reads_postgres:  # PostgreSQL's dialect needs the type that a read constant has
        by_column = _without_plain_texts(table, by_column, candidates)
    if table is None or not by_column:
        return statement
    constants = {name: list(dict.fromkeys(candidates[value] for value in values)) for name, values in by_column.items()}
    literals = _read(engine, table, constants, parameters if has_values else (), rounds)
    replacements: dict[int, str] = {}
    for name, values in by_column.items():
        for value in values:
            literal = literals.get((name, candidates[value]))
            if literal and value in bound:  # DuckDB refuses a value whose parameter the statement lacks
                literal = f"CASE WHEN {value.text} IS NOT NULL THEN {literal} END"
            if literal:
                replacements |= dict.fromkeys(value.indexes, "") | {value.indexes[0]: f" {literal} "}
    return statement.replaced(replacements)


def _bound_texts(values: list[Part], texts: Mapping[str, str]) -> dict[Part, str]:
    """Returns a text in quotes for each value that is only a parameter with one."""
    names = {value: value.text[1:].lower() for value in values if value.peek() == "$"}
    return {value: quote_text(texts[name]) for value, name in names.items() if name in texts}


def _may_be_constant(statement: Statement, value: Part, has_parameters: bool) -> bool:
    """Spares the server most expressions. It decides about the others."""
    tokens = [statement.tokens[at] for at in value.indexes]
    if not tokens or (not has_parameters and any(token.text in ("$", "?") for token in tokens)):
        return False
    return not tokens[0].is_name or value.peek() == "array" or any(token.text.endswith(("'", "$")) for token in tokens[1:6])


def _without_plain_texts(table: Description, by_column: dict[str, list[Part]], sql: Mapping[Part, str]) -> dict[str, list[Part]]:
    """Spares the server the texts in quotes for columns of ordinary text, where they have only one meaning."""
    kept = {}
    for name, values in by_column.items():
        field = table.schema.field(name)
        is_plain = field.type == pa.string() and name not in table.text_types
        if others := [value for value in values if not (is_plain and sql[value][0] == sql[value][-1] == "'")]:
            kept[name] = others
    return kept


def _read(engine: Engine, table: Description, constants: _Constants, parameters: Sequence[Document], rounds: bool) -> dict[tuple[str, str], str]:
    """Returns an expression of DuckDB for each column and constant that the server has read."""
    [(zone,)] = engine.configure(engine.cursor()).sql("SELECT current_setting('TimeZone')").fetchall()
    values = [{key: each[key] for key in ("oid", "text", "is_inferred")} for each in parameters]
    request: Document = {"name": table.name, "parameters": values, "zone": re.sub("^GMT(?=.*:)", "", zone)}
    request |= {"is_postgres": engine.reads_postgres, "rounds": rounds}
    found: dict[tuple[str, str], str] = {}
    for part in _divided(constants):
        try:
            answer = engine.catalog.connection.action(_ACTION, quiet=True, constants=part, **request)
        except InvalidError:  # a server of release 0.11.0 lacks the action, and no server takes a constant of 8 MiB
            if engine.reads_postgres:  # whose spellings DuckDB would misread
                raise
            continue
        if "refusal" in answer:
            error = StatementError(answer["refusal"])
            error.sqlstate = answer["sqlstate"]
            raise error
        rows = pa.ipc.open_stream(base64.b64decode(answer["values"])).read_all()
        for name, literals in literals_of(rows, engine.reads_postgres):
            found |= {(name, text): literal for text, literal in zip(part[name], literals, strict=False) if literal}
    return found


def _divided(constants: _Constants) -> Iterator[_Constants]:
    """Yields parts that each fit a request."""
    part: _Constants = {}
    size = 0
    for name, texts in constants.items():
        for text in texts:
            if part and size + len(text) > _MAX_REQUEST_CHARACTERS:
                yield part
                part, size = {}, 0
            part.setdefault(name, []).append(text)
            size += len(text)
    yield part
