"""Decides whether the server may cache the result of a plain query."""

import re

from tidemark._engine.syntax.node import Node
from tidemark._engine.syntax.statement import Statement
from tidemark._server.views.check import CLOCK_COLUMNS, functions

# A reservoir is a sample, and a time without a date gets the offset that its zone has today. A string can name either, as in list_aggregate.
_UNSTABLE_WORDS = re.compile(r"reservoir|timetz|\btime[\s()\d]+with\b")


def is_repeatable(statement: Statement) -> bool:
    """Reports whether a result stays right while the request and the tables are the same. Takes the query as DuckDB ran it."""
    if statement.whole_tree is None or _UNSTABLE_WORDS.search(" ".join(statement.words)):
        return False
    return not any(map(_is_unstable, statement.nodes))


def _is_unstable(node: Node) -> bool:
    if node.kind == "COLUMN_REF":
        return node.column_names[-1].lower() in CLOCK_COLUMNS
    if node.kind in ("FUNCTION", "WINDOW"):
        return node.function in functions().unstable or (node.function == "age" and len(node.arguments) != 2)
    return bool(node.get("sample"))
