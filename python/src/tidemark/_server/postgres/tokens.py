"""The changes to a statement that cannot be made in its syntax tree. All others are in passes.py."""

import re
from collections.abc import Callable, Iterator

from tidemark._engine.errors import ParseError
from tidemark._engine.syntax.statement import Statement
from tidemark._engine.write.view import with_quoted_at

from .dialect import SCHEMAS, reads_catalog
from .parameters import NUMBERED

STAND_INS = {"#>>": "@~>>", "#>": "@~>", "?|": "@~|", "?&": "@~&", "?": "@~@", "->>": "~>>", "->": "~>"}
"""DuckDB's parser refuses JSON's operators, or binds them too loosely. It gives unknown ones the precedence that PostgreSQL does."""

_TAKES_LAMBDA = re.compile(r"((list|array)_)?(transform|apply|filter|reduce)|columns")


def respelled(statement: Statement) -> Statement:
    """Changes what DuckDB's parser refuses or loses."""
    statement = _with_select_lists(with_quoted_at(statement))
    statement = _with_stand_ins(statement, _operators(statement, "#>>", "#>", "?|", "?&", "?"))
    if not reads_catalog(statement):
        return statement
    texts: dict[int, str] = {}
    words = ["", "", *statement.words, ""]
    for at, token in enumerate(statement.tokens):
        earlier, before, word, after = words[at : at + 4]
        if token.is_name and token.text != word and token.text.isascii() and statement.keyword(at):
            texts.setdefault(at, word)  # tools expect names in lower case, and the tree does not tell which had quotes
        if word in SCHEMAS and after == "." and (before == "as" or earlier == before == ":"):
            texts |= {at: "", at + 1: ""}  # DuckDB refuses pg_catalog.text
        elif (earlier, before, word, after) == ("operator", "(", "pg_catalog", "."):  # and loses this operator
            texts |= dict.fromkeys([*range(at - 2, at + 2), statement.closing(at - 1)], " ")
    return statement.replaced(texts)


def _with_select_lists(statement: Statement) -> Statement:
    """PostgreSQL needs no column in EXISTS (SELECT FROM ...)."""
    keyword = statement.keyword
    openings = (at for at, word in enumerate(statement.words) if word == "exists" and keyword(at + 1) == "(")
    return statement.replaced({at + 2: "SELECT 1" for at in openings if keyword(at + 2) == "select" and keyword(at + 3) in ("from", "where", ")")})


def with_tight_arrows(statement: Statement) -> Statement:
    """Gives -> and ->> their stand-ins, so that `a -> 'b' IS NULL` tests the field."""
    arrows = _operators(statement, "->>", "->")
    return _with_stand_ins(statement, ((at, each) for at, each in arrows if each == "->>" or not _is_lambda(statement, at)))


def _operators(statement: Statement, *operators: str) -> Iterator[tuple[int, str]]:
    """Yields the index of each use's first character, and the first of the operators that fits there."""
    for at, token in enumerate(statement.tokens):
        if at and statement.text.startswith(operators, token.start) and statement.text[token.start - 1] != "<":  # as in <->
            yield at, next(each for each in operators if statement.text.startswith(each, token.start))


def _with_stand_ins(statement: Statement, operators: Iterator[tuple[int, str]]) -> Statement:
    texts: dict[int, str] = {}
    for at, operator in operators:
        before = statement.keyword(at - 1)
        if operator == "?" and not (statement.tokens[at - 1].is_name or before in (")", "]") or before.endswith("'")):
            raise ParseError(NUMBERED)
        texts |= dict.fromkeys(range(at, at + len(operator)), "") | {at: f" {STAND_INS[operator]} "}
    return statement.replaced(texts)


def _is_lambda(statement: Statement, arrow: int) -> bool:
    """Reports whether an arrow follows the parameters that begin an argument of a function such as list_transform."""
    start = _opening(statement, arrow - 1) if statement.keyword(arrow - 1) == ")" else arrow - 1
    call = _opening(statement, start) - 1
    if call < 0 or not _TAKES_LAMBDA.fullmatch(statement.words[call]):
        return False
    may_be_first = statement.words[call] == "columns" or statement.keyword(call - 1) == "."
    return statement.keyword(start - 1) == "," or (may_be_first and start == call + 2)


def _opening(statement: Statement, within: int) -> int:
    """Returns the index of the last parenthesis that is open before a token, or 0."""
    depth = 0
    for at in reversed(range(within)):
        depth += {")": 1, "(": -1}.get(statement.keyword(at), 0)
        if depth < 0:
            return at
    return 0


def with_values(statement: Statement, value: Callable[[str], str | None]) -> Statement:
    """Replaces the parameters for whose names there is a value.

    DuckDB has no tree of a PIVOT without IN, or of a write whose types it is asked for.
    """
    texts: dict[int, str] = {}
    for at, name in enumerate(statement.words[1:]):
        is_parameter = statement.keyword(at) == "$" and statement.tokens[at].end == statement.tokens[at + 1].start
        if is_parameter and (text := value(name)):
            texts |= {at: "", at + 1: f" ({text}) "}
    return statement.replaced(texts)
