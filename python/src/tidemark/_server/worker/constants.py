"""Has the server read the constants that a statement assigns to columns, as it does for a statement that needs no worker.

So '{x,y}' is the same list whatever else the statement has. DuckDB gets each value in its own spelling, with the column's type.
"""

import base64
import re
from collections.abc import Sequence

import pyarrow as pa

from tidemark._client.connection import Description, Document
from tidemark._client.errors import InvalidError
from tidemark._engine.engine import Engine
from tidemark._engine.errors import StatementError
from tidemark._engine.syntax.clauses import Part, changed_table, clauses_of
from tidemark._engine.syntax.statement import Statement
from tidemark._engine.write.assigned import assigned_rows, values_by_column, with_defaults
from tidemark._engine.write.literals import literals_of

_ACTION = "read_constants"  # of package sqlwrite


def with_read_constants(engine: Engine, statement: Statement, parameters: Sequence[Document] = (), rounds: bool = False) -> Statement:
    """parameters are the values that a client of PostgreSQL has bound. rounds gives a number the declared scale of its column.

    Raises StatementError for a constant that does not fit its column.
    """
    if changed_table(statement) is None:
        return statement
    statement = with_defaults(statement, engine.describe_target)
    try:
        found = clauses_of(statement)
        rows = assigned_rows(found)
    except InvalidError:  # which is raised again when the statement runs
        return statement
    has_values = engine.reads_postgres and all("text" in each for each in parameters)
    candidates = {value for _, values in rows for value in values if _may_be_constant(statement, value, has_values)}
    if all(value.text.isdecimal() for value in candidates):  # which DuckDB passes on exactly
        return statement
    table = engine.describe_target(statement, found.target)
    by_column = values_by_column(table, rows, candidates) if table else {}
    if table is None or not by_column:
        return statement
    constants = {name: list(dict.fromkeys(value.text for value in values)) for name, values in by_column.items()}
    literals = _read(engine, table, constants, parameters if has_values else (), rounds)
    texts: dict[int, str] = {}
    for name, values in by_column.items():
        for value in values:
            if literal := literals.get((name, value.text)):
                texts |= dict.fromkeys(value.indexes, "") | {value.indexes[0]: f" {literal} "}
    return statement.replaced(texts)


def _may_be_constant(statement: Statement, value: Part, has_parameters: bool) -> bool:
    """Spares the server most expressions. It decides about the others."""
    tokens = [statement.tokens[at] for at in value.indexes]
    if not tokens or (not has_parameters and any(token.text in ("$", "?") for token in tokens)):
        return False
    return not tokens[0].is_name or value.peek() == "array" or any(token.text.endswith(("'", "$")) for token in tokens[1:6])


def _read(engine: Engine, table: Description, constants: dict[str, list[str]], parameters: Sequence[Document], rounds: bool) -> dict[tuple[str, str], str]:
    """Returns an expression of DuckDB for each column and constant that the server has read."""
    [(zone,)] = engine.configure(engine.cursor()).sql("SELECT current_setting('TimeZone')").fetchall()
    values = [{key: each[key] for key in ("oid", "text", "is_inferred")} for each in parameters]
    request: Document = {"name": table.name, "constants": constants, "parameters": values, "zone": re.sub("^GMT(?=.*:)", "", zone)}
    request |= {"is_postgres": engine.reads_postgres, "rounds": rounds}
    answer = engine.catalog.connection.action(_ACTION, quiet=True, **request)
    if "refusal" in answer:
        error = StatementError(answer["refusal"])
        error.sqlstate = answer["sqlstate"]
        raise error
    rows = pa.ipc.open_stream(base64.b64decode(answer["values"])).read_all()
    return {(name, text): literal for name, literals in literals_of(rows) for text, literal in zip(constants[name], literals, strict=False) if literal}
