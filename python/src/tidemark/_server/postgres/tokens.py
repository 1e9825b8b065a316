"""The changes to a statement that cannot be made in its syntax tree. All others are in rewrite.py.

Parameters are among them, since a PIVOT without IN has no tree, and DuckDB 1 cannot write every join as SQL again.
"""

import re
from collections.abc import Callable
from typing import Any

from ..._errors import InvalidError
from ..._statement import Statement
from .constants import constant
from .dialect import SCHEMAS, reads_catalog


def for_duckdb(text: str, parameters: list[dict[str, Any]]) -> str:
    """Respells what DuckDB's parser refuses or loses, and writes parameters as constants, without which it streams no result.

    Of a statement that is only described, parameters have no values. Those without a type then stay, each use under its own name.
    """

    def value(name: str, at: int) -> str | None:
        if not re.fullmatch("[0-9]+", name):
            return None
        parameter = parameters[int(name) - 1]
        if "text" in parameter:
            return constant(parameter["text"], parameter["type"])
        return f"NULL::{parameter['type']}" if parameter["type"] else f"$p{at:07}_{int(name)}"

    statement = Statement(text)
    return statement.replaced(_spellings(statement) | _values(statement, value)).text


def number_of(name: str) -> str:
    """Takes the name of a parameter that has stayed, and returns the number that the client has given it."""
    if not (parts := re.fullmatch(r"p\d{7}_(\d+)", name)):
        raise InvalidError("Parser Error: parameters are written $1, $2 and so on")
    return parts[1]


def with_nulls(text: str, types: dict[str, str]) -> str:
    """Replaces some of the parameters that have stayed. A type may be empty."""
    statement = Statement(text)
    nulls = {name: constant(None, kind) for name, kind in types.items()}
    return statement.replaced(_values(statement, lambda name, _: nulls.get(name))).text


def _values(statement: Statement, value: Callable[[str, int], str | None]) -> dict[int, str]:
    texts: dict[int, str] = {}
    for at, name in enumerate(statement.words[1:]):
        is_parameter = statement.keyword(at) == "$" and statement.tokens[at].end == statement.tokens[at + 1].start
        if is_parameter and (text := value(name, at)):
            texts |= {at: "", at + 1: f" ({text}) "}
    return texts


def _spellings(statement: Statement) -> dict[int, str]:
    texts: dict[int, str] = {}
    if not reads_catalog(statement):
        return texts
    words = ["", "", *statement.words, ""]
    for at, token in enumerate(statement.tokens):
        earlier, before, word, after = words[at : at + 4]
        if token.is_name and token.text != word and token.text.isascii() and statement.keyword(at):
            texts.setdefault(at, word)  # tools expect names in lower case, and the tree does not tell which had quotes
        if word in SCHEMAS and after == "." and (before == "as" or earlier == before == ":"):
            texts |= {at: "", at + 1: ""}  # DuckDB 1 refuses pg_catalog.text
        elif (earlier, before, word, after) == ("operator", "(", "pg_catalog", "."):  # and loses this operator
            texts |= dict.fromkeys([*range(at - 2, at + 2), statement.closing(at - 1)], " ")
    return texts
