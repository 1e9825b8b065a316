"""The changes to a statement that cannot be made in its syntax tree. All others are in passes.py."""

from collections.abc import Callable

from ..._statement import Statement
from .dialect import SCHEMAS, reads_catalog


def respelled(statement: Statement) -> Statement:
    """Changes what DuckDB's parser refuses or loses."""
    if not reads_catalog(statement):
        return statement
    texts: dict[int, str] = {}
    words = ["", "", *statement.words, ""]
    for at, token in enumerate(statement.tokens):
        earlier, before, word, after = words[at : at + 4]
        if token.is_name and token.text != word and token.text.isascii() and statement.keyword(at):
            texts.setdefault(at, word)  # tools expect names in lower case, and the tree does not tell which had quotes
        if word in SCHEMAS and after == "." and (before == "as" or earlier == before == ":"):
            texts |= {at: "", at + 1: ""}  # DuckDB 1 refuses pg_catalog.text
        elif (earlier, before, word, after) == ("operator", "(", "pg_catalog", "."):  # and loses this operator
            texts |= dict.fromkeys([*range(at - 2, at + 2), statement.closing(at - 1)], " ")
    return statement.replaced(texts)


def with_values(statement: Statement, value: Callable[[str], str | None]) -> Statement:
    """Replaces the parameters for whose names there is a value.

    DuckDB has no tree of a PIVOT without IN, or of a write whose types it is asked for, and DuckDB 1 cannot write every join again.
    """
    texts: dict[int, str] = {}
    for at, name in enumerate(statement.words[1:]):
        is_parameter = statement.keyword(at) == "$" and statement.tokens[at].end == statement.tokens[at + 1].start
        if is_parameter and (text := value(name)):
            texts |= {at: "", at + 1: f" ({text}) "}
    return statement.replaced(texts)
