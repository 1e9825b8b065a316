"""The tokens and syntax trees of SQL text, as DuckDB finds them."""

import json
import sys
import threading
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cache, lru_cache
from typing import TYPE_CHECKING, Any

from tidemark._engine.library import new_database, require_duckdb

from .node import Node

if TYPE_CHECKING:
    import duckdb

# DuckDB's parser takes these for white space, and its tokenizer for letters.
_WIDE_SPACES = {"\u00a0", "\u202f", "\u205f", "\u2060", "\u3000", "\ufeff", *map(chr, range(0x2000, 0x2010))}
_SERIALIZE = "json_serialize_sql($1, skip_null := {0}, skip_empty := {0}, skip_default := {0})"

VARIABLE = '"tidemark:v"'
"""Is the parameter of the lambdas that the package writes. They use no other name, so they mean the same in any query."""

_parser_lock = threading.Lock()
_serialized: dict[tuple[str, bool], str] = {}  # the results of serialize_both, by the arguments of parse


@dataclass(frozen=True)
class Token:
    """A name or keyword, a constant, or one character of an operator."""

    text: str  # of a name, without its quotes
    is_name: bool
    start: int
    end: int


def tokenize(text: str) -> Iterator[Token]:
    """Leaves out comments."""
    require_duckdb()
    # DuckDB counts bytes, so it gets one for each character.
    plain = text if text.isascii() else "".join(c if c.isascii() else " " if c in _WIDE_SPACES else "z" for c in text)
    found = sys.modules["duckdb"].tokenize(plain)
    following = [start for start, _ in found[1:]] + [len(text)]
    for (start, token_type), limit in zip(found, following, strict=False):
        kind = token_type.name
        if kind == "comment":
            continue
        spelt = plain[start:limit]  # with the space after it
        if spelt.startswith('"'):
            end = start + _after_quotes(spelt, 0)
            yield Token(text[start + 1 : end - 1].replace('""', '"'), True, start, end)
        elif kind == "string_const":
            is_bytes = spelt[:2] in ("x'", "X'")
            end = start + (_after_quotes(spelt, 1) if is_bytes else len(spelt.rstrip()))
            yield Token(text[start:end], False, start, end)
        else:
            bare = "".join(spelt.split()[:1])
            yield from _unquoted(text, start, bare, kind == "numeric_const")


def _after_quotes(spelt: str, opening: int) -> int:
    mark = spelt[opening]
    at = spelt.find(mark, opening + 1)
    while at >= 0 and spelt[at + 1 : at + 2] == mark:
        at = spelt.find(mark, at + 2)
    return at + 1 if at >= 0 else len(spelt)


def _unquoted(text: str, start: int, bare: str, is_number: bool) -> Iterator[Token]:
    """Divides an operator into its characters."""
    end = start + len(bare)
    for at, character in enumerate(bare, start):
        is_name = character.isalpha() or character == "_"
        if is_name or is_number or character.isdigit():
            yield Token(text[at:end], is_name, at, end)
            return
        yield Token(character, False, at, at + 1)


@cache
def parser_database() -> duckdb.DuckDBPyConnection:
    """Returns a database that runs nothing of the user's."""
    connection = new_database(threads=1, enable_external_access=False)
    connection.execute("SET TimeZone = 'UTC'")
    return connection


def evaluate(query: str, *arguments: str) -> list[Any]:
    """Returns the rows of one of the package's own queries, with UTC as the time zone."""
    with _parser_lock:
        return list(parser_database().execute(query, arguments).fetchall())


@lru_cache(maxsize=2)  # several steps parse the same statement
def _call(query: str, argument: str) -> str:
    return str(evaluate(query, argument)[0][0])


def serialize_both(text: str) -> None:
    """Saves a query if `parse` will be asked for both forms of a text. Not safe for concurrent use."""
    if (text, True) not in _serialized:
        ((short, verbose),) = evaluate(f"SELECT {_SERIALIZE.format(True)}, {_SERIALIZE.format(False)}", text)
        _serialized.clear()
        _serialized.update({(text, False): short, (text, True): verbose})


def parse(text: str, is_verbose: bool = False) -> Node:
    """Returns the document of json_serialize_sql: "statements", or an "error_type" unless the text has only queries.

    Only a verbose one has the fields with default values, which `unparse` needs.
    """
    serialized = _serialized.get((text, is_verbose)) or _call(f"SELECT {_SERIALIZE.format(not is_verbose)}", text)
    try:
        document: Node = json.loads(serialized, object_hook=Node)
    except RecursionError:
        return Node(error_type="too deep")
    return document


def unparse(document: Node) -> str:
    return _call("SELECT json_deserialize_sql($1::JSON)", json.dumps(document))


def is_variable(node: Node) -> bool:
    return node.column_names == [VARIABLE.strip('"')]
