"""The rules for regular expressions. DuckDB uses RE2, which refuses most of what else PostgreSQL's have."""

import re
from contextlib import suppress
from itertools import combinations

import duckdb

from tidemark._client.quoting import quote_text
from tidemark._engine.syntax.parser import evaluate

from .corrections import Call
from .functions import REGEXP_PART

_NOT_CONSTANT = "a regular expression, replacement or flag that is no constant has the meaning that RE2 gives it; use a constant or a parameter"
_FLAGS = "of the flags of a regular expression, only c, g, i and s have PostgreSQL's meaning; use those"
_ALTERNATIVES = "of the alternatives in a regular expression the first one counts here, and the longest in PostgreSQL; put that first"
_EMPTY = "a regular expression that matches the empty text is found in other places than in PostgreSQL; write + for *"
_BOUNDARY = r"\b and \B in a regular expression concern the ends of words here, and are characters in PostgreSQL; write (^|\W) or (\W|$)"

# RE2's classes have only ASCII.
_CLASSES = {r"\w": r"\pL\pN_", "[:alnum:]": r"\pL\pN", "[:alpha:]": r"\pL", "[:lower:]": r"\p{Ll}", "[:upper:]": r"\p{Lu}"}
_PARTS = {r"\w": r"[\pL\pN_]", r"\W": r"[^\pL\pN_]", ".": "(?s:.)"}


def test_pattern(call: Call) -> None:
    """Is for ~ and its like. DuckDB's parser makes the same call of SIMILAR TO."""
    parent = call.tree.parent(call.node)
    spelling = call.spelling or call.tree.word(call.tree.index(parent))
    if spelling in ("~", "!"):
        _translate(call)


def find_matches(call: Call) -> None:
    if call.spelling in ("~", "!") or not call.spelling:
        test_pattern(call)
    elif len(call.operands) > 1:
        _translate(call)


def replace_matches(call: Call) -> None:
    if len(call.operands) < 3:
        return
    is_global = "g" in _flags(call, 3)
    pattern = _extracting(call)
    replacement = call.text(2)
    if call.is_variable(2):
        call.warn(_NOT_CONSTANT)
    if is_global and replacement and pattern is not None and _matches_empty(pattern):
        call.warn(_EMPTY)
    if replacement and pattern is not None:
        groups = REGEXP_PART.findall(pattern).count("(")
        escaped = re.sub(r"(?s)\\(.?)", lambda escape: _escape(escape[1], groups), replacement)
        if escaped != replacement:
            call.convert(2, quote_text(escaped))


def split_at_matches(call: Call) -> None:
    if len(call.operands) < 2:
        return
    _flags(call, 2)
    pattern = _extracting(call)
    if pattern and _matches_empty(pattern):
        call.warn(_EMPTY)
    if pattern == "":  # DuckDB makes no part of an empty text
        call.replace("if($1 = '', [''], string_split($1, ''))")
        if call.name.endswith("table"):
            call.replace("unnest($0)")
    elif pattern is None and not call.is_variable(1):  # DuckDB ignores a null
        call.tree.replace(call.operands[0], "CASE WHEN $2 IS NOT NULL THEN $1 END", *call.operands[:2])


def _flags(call: Call, at: int) -> str:
    if len(call.operands) <= at:
        return ""
    flags = call.text(at) or ""
    if call.is_variable(at):
        call.warn(_NOT_CONSTANT)
    elif set(flags) - set("cgis"):
        call.warn(_FLAGS)
    return flags


def _extracting(call: Call) -> str | None:
    """Translates a pattern of which it matters how much it matches, and returns it as it was written."""
    pattern = call.text(1)
    parts = REGEXP_PART.findall(pattern or "")
    alternatives = "".join("\0" if part in ("(", "(?", ")", "|") else part for part in parts).split("\0") if "|" in parts else []
    if any(first and later != first and later.startswith(first) for first, later in combinations(alternatives[:200], 2)):
        call.warn(_ALTERNATIVES)
    _translate(call)
    return pattern


def _translate(call: Call) -> None:
    pattern = call.text(1)
    if call.is_variable(1):
        call.warn(_NOT_CONSTANT)
    parts = REGEXP_PART.findall(pattern or "")
    if r"\b" in parts or r"\B" in parts:
        call.warn(_BOUNDARY)
    translated = "".join(_bracket(part) if part.startswith("[") else _PARTS.get(part, part) for part in parts)
    if pattern and translated != pattern:
        call.convert(1, quote_text(translated))


def _bracket(part: str) -> str:
    return re.sub(r"\\.|\[:\w+:\]", lambda name: _CLASSES.get(name[0], name[0]), part)


def _escape(character: str, groups: int) -> str:
    """Takes what follows a backslash in a replacement."""
    if character == "&":
        return r"\0"
    if re.fullmatch("[1-9]", character):
        return f"\\{character}" if int(character) <= groups else ""
    return "\\\\" + character.removeprefix("\\")


def _matches_empty(pattern: str) -> bool:
    with suppress(duckdb.Error):  # the statement fails too
        return bool(evaluate("SELECT regexp_matches('', $1)", pattern)[0][0])
    return False
