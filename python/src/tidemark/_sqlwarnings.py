"""Finds the warnings that concern a statement: the server's about its tables, and those for numbers that it orders as text."""

import re
from collections.abc import Iterator
from decimal import Decimal
from typing import TYPE_CHECKING

import pyarrow as pa

from ._connection import Description
from ._pushdown import quote_name
from ._statement import Statement
from ._syntax import Node, arguments, column_of, comparisons, integer_of, text_of
from ._warnings import warn

if TYPE_CHECKING:
    import duckdb

_SAMPLE_ROWS = 256
_NUMBER = re.compile(r"-?[0-9]+(\.[0-9]+)?")
_ORDERING = ("<", "<=", ">", ">=")
# Each with the position of the argument that it orders, or None for all.
_ORDERING_FUNCTIONS = {"min": 0, "max": 0, "median": 0, "greatest": None, "least": None}
_ORDERING_FUNCTIONS |= dict.fromkeys(("arg_min", "arg_max", "min_by", "max_by"), 1)
_MAX_KEPT = 1000

_file_verdicts: dict[tuple[object, str], bool] = {}  # by the version of a lake and a column


def reads(statements: list[Statement], table: Description) -> bool:
    """Reports whether some statements read a table that they mention."""
    database, name = (part.lower() for part in table.path)
    schemas = ("", database, "main") if database == "default" else ("", database)
    named = (each for statement in statements for each in statement.names())
    is_named = any(spelt.lower() == name and (schema or "").lower() in schemas for schema, spelt in named)
    return is_named or any(statement.computes_names() for statement in statements)


def server_warnings(statements: list[Statement], table: Description) -> Iterator[str]:
    for each in table.read_warnings:
        if "column" not in each or any(_may_read(statement, each["column"]) for statement in statements):
            yield each["message"]


def _may_read(statement: Statement, column: str) -> bool:
    return column.lower() in statement.words or any(node.get("class") == "STAR" for node in statement.nodes)


def ordered_names(statements: list[Statement]) -> dict[str, bool]:
    """Returns the columns that some statements order, in lower case, each with whether that is against a number in quotes."""
    names: dict[str, bool] = {}
    for node in (node for statement in statements for node in statement.nodes):
        for name in filter(None, map(column_of, _sorted_by(node))):
            names.setdefault(name, False)
        for left, operator, right in comparisons(node):
            if operator in _ORDERING and (compared := column_of(left)):
                names[compared] = names.get(compared) or bool(_NUMBER.fullmatch(text_of(right) or ""))
    return names


class TextOrder:
    """Warns once for each ordered text column of a table, if it has numbers that sort otherwise as text."""

    def __init__(self, ordered: dict[str, bool], schema: pa.Schema) -> None:
        texts = [f.name for f in schema if f.type in (pa.string(), pa.large_string())] if ordered else []
        self.unchecked = {name for name in texts if name.lower() in ordered}
        self._samples: dict[str, list[str]] = {}
        for name in texts:
            if ordered.get(name.lower()):  # the scan has only the rows that pass the comparison, which tell nothing
                self._warn(name)

    def check(self, rows: pa.RecordBatch) -> None:
        """Looks only at the first values of a scan."""
        for name in self.unchecked.intersection(rows.schema.names):
            sample = self._samples.setdefault(name, [])
            sample += rows.column(name).slice(0, _SAMPLE_ROWS).drop_null().to_pylist()
            if _is_misordered(sample):
                self._warn(name)
            elif len(sample) >= _SAMPLE_ROWS:
                self.unchecked.discard(name)

    def check_files(self, cursor: "duckdb.DuckDBPyConnection", select: str, version: object) -> None:
        """DuckDB reads a lake's files itself, so this costs a query, once for each version of the lake."""
        names, self.unchecked = self.unchecked, set()
        for name in names:
            verdict = _file_verdicts.get((version, name))
            if verdict is None:
                rows = cursor.execute(f"SELECT {quote_name(name)} FROM ({select}) LIMIT {_SAMPLE_ROWS}").fetchall()
                if len(_file_verdicts) >= _MAX_KEPT:
                    _file_verdicts.clear()
                verdict = _file_verdicts[version, name] = _is_misordered([text for (text,) in rows if text is not None])
            if verdict:
                self._warn(name)

    def _warn(self, name: str) -> None:
        self.unchecked.discard(name)
        warn(f'column "{name}" is compared as text, so "9" is greater than "10"; in SQL, cast it to compare numbers')


def _is_misordered(sample: list[str]) -> bool:
    """Reports whether most values are numbers, and they sort otherwise as text."""
    numbers = sorted(filter(_NUMBER.fullmatch, sample))
    return 2 * len(numbers) > len(sample) and numbers != sorted(numbers, key=Decimal)


def _sorted_by(node: Node) -> Iterator[Node]:
    """Yields the expressions that a node itself sorts, or takes the least or greatest of."""
    if (function := node.get("function_name", "").lower()) in _ORDERING_FUNCTIONS:
        at = _ORDERING_FUNCTIONS[function]
        yield from arguments(node) if at is None else arguments(node)[at : at + 1]
    # A query has its ORDER BY among its modifiers, an aggregate in order_bys, and a window in itself.
    for holder in (*node.get("modifiers", ()), node.get("order_bys") or {}, node if node.get("class") == "WINDOW" else {}):
        for order in holder.get("orders", ()):
            yield from _sort_keys(order["expression"], node.get("select_list", []))


def _sort_keys(key: Node, selected: list[Node]) -> list[Node]:
    """Resolves ALL, a position and an alias."""
    if key.get("class") == "STAR":
        return selected
    if position := integer_of(key):
        return selected[int(position) - 1 : int(position)]
    return [item for item in selected if item.get("alias", "").lower() == column_of(key)] or [key]
