"""Lets a plain INSERT round its quotients as exactly as a cast does."""

from contextlib import suppress

from tidemark._client.errors import InvalidError
from tidemark._engine.engine import Engine
from tidemark._engine.syntax.clauses import Part, clauses_of
from tidemark._engine.syntax.statement import Statement
from tidemark._engine.syntax.target import INSERT, target_of
from tidemark._engine.write.casts import has_declared_scale
from tidemark._engine.write.insert import field_of
from tidemark._server.formulas import QUOTIENTS


def with_rounded_quotients(engine: Engine, statement: Statement) -> Statement:
    """Casts the values for the columns with a declared scale, if the statement divides. Otherwise they would arrive as floats."""
    if statement.keyword(0) != "insert" or set(QUOTIENTS).isdisjoint(statement.words):
        return statement
    target = target_of(statement)
    if target is None or target.command != INSERT or target.by_name or not (table := engine.describe_target(statement, target)):
        return statement
    with suppress(InvalidError):  # which is raised again when the statement runs
        kinds = [field_of(table, name).type for name in target.columns or table.schema.names]
        scaled = {at: f"DECIMAL({kind.precision}, {kind.scale})" for at, kind in enumerate(kinds) if has_declared_scale(kind)}
        query = clauses_of(statement).inserted
        if scaled and query and query.take("values"):  # in a subquery, its parameters would not get the types of their columns
            return _with_casts(statement, [row.parenthesized().items() for row in query.items()], scaled)
        if scaled:
            casts = ", ".join(f"CAST(c{at} AS {kind}) AS c{at}" for at, kind in scaled.items())
            names = ", ".join(f"c{at}" for at in range(len(kinds)))
            return Statement(f"{statement.text.removesuffix(target.rest)}SELECT * REPLACE ({casts}) FROM ({target.rest}\n) AS given({names})")
    return statement


def _with_casts(statement: Statement, rows: list[list[Part]], scaled: dict[int, str]) -> Statement:
    texts: dict[int, str] = {}
    for at, value in (each for row in rows for each in enumerate(row)):
        if at in scaled and any(statement.words[index] in QUOTIENTS for index in value.indexes):
            texts |= dict.fromkeys(value.indexes, "") | {value.indexes[0]: f"CAST(({value.text}) AS {scaled[at]})"}
    return statement.replaced(texts)
