"""Gives the columns of CREATE TABLE AS that have only constants, such as 0.0 and null, types that take later values.

PostgreSQL makes them numeric and text. An incremental model of dbt keeps the types of its first build.
"""

import duckdb

from tidemark._client.quoting import quote_name
from tidemark._engine.syntax.node import Node
from tidemark._engine.syntax.tree import Tree, is_untyped
from tidemark._engine.types import MAX_DIGITS

from .numbers import DECIMAL, bare_casts
from .session import Session

_SCALE = 9  # which the server gives a column that is declared as numeric


def find_placeholders(tree: Tree, session: Session) -> None:
    if not session.creates_table or not session.follows_postgres:
        return
    lineage = session.lineage(tree)
    bare = {id(node) for node, _ in bare_casts(tree, "numeric")}

    def is_constant(node: Node) -> bool:
        if id(node) in bare or node.function == "-":
            return all(map(is_constant, node.arguments or [node.child]))
        return node.kind == "CONSTANT"

    for output in lineage.outputs(tree.query):
        origins = lineage.origins(output.sources)
        constants = [each for each in origins if isinstance(each, Node) and is_constant(each)]
        if constants and len(constants) == len(origins):
            session.placeholders[output.name] = all(each.kind == "CONSTANT" and is_untyped(each) for each in constants)


def widened(relation: duckdb.DuckDBPyRelation, placeholders: dict[str, bool]) -> duckdb.DuckDBPyRelation:
    """Takes the rows of the new table."""
    types = {}
    for at, (name, kind) in enumerate(zip(relation.columns, map(str, relation.types), strict=True), 1):
        size = DECIMAL.fullmatch(kind) if name.lower() in placeholders else None
        if size and int(size[2]) <= _SCALE and int(size[1]) - int(size[2]) <= MAX_DIGITS - _SCALE:
            types[at] = f"DECIMAL({MAX_DIGITS}, {_SCALE})"
        elif kind == '"NULL"' or (kind == "INTEGER" and placeholders.get(name.lower())):  # which a subquery makes of a null
            types[at] = "VARCHAR"
    if not types:
        return relation
    values = (f"CAST(#{at} AS {types[at]})" if at in types else f"#{at}" for at in range(1, len(relation.columns) + 1))
    return relation.project(", ".join(f"{value} AS {quote_name(name)}" for value, name in zip(values, relation.columns, strict=True)))
