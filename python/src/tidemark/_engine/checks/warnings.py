"""Finds the warnings that concern a statement: the server's about its tables, and those for numbers that it orders as text."""

import re
from collections.abc import Iterator
from decimal import Decimal
from typing import TYPE_CHECKING

import pyarrow as pa
import pyarrow.compute as pc

from tidemark._client.connection import Description
from tidemark._client.quoting import quote_name
from tidemark._client.warnings import warn
from tidemark._engine.syntax.node import Node
from tidemark._engine.syntax.statement import Statement

if TYPE_CHECKING:
    import duckdb

_SAMPLE_ROWS = 256
_NUMBER = re.compile(r"-?[0-9]+(\.[0-9]+)?")
ORDERING = ("<", "<=", ">", ">=")
# Each with the position of the argument that it orders, or None for all.
_ORDERING_FUNCTIONS = {"min": 0, "max": 0, "median": 0, "greatest": None, "least": None}
_ORDERING_FUNCTIONS |= dict.fromkeys(("arg_min", "arg_max", "min_by", "max_by"), 1)
_ORDERING_FUNCTIONS |= dict.fromkeys(("list_min", "list_max", "list_sort", "list_reverse_sort", "array_sort", "quantile_disc"), 0)
_MAX_KEPT = 1000

Path = tuple[str, ...]  # a column, and the fields or keys within it

_file_verdicts: dict[tuple[object, Path], bool] = {}  # by the version of a lake and a column


def reads(statements: list[Statement], table: Description, is_on_path: bool = True) -> bool:
    """Reports whether some statements read a table that they mention. is_on_path lets its name do without its database."""
    database, name = (part.lower() for part in table.path)
    schemas = ["", "memory", database] if is_on_path else [database]
    if database == "default":
        schemas.append("main")
    named = (each for statement in statements for each in statement.names())
    is_named = any(spelt.lower() == name and (schema or "").lower() in schemas for schema, spelt in named)
    return is_named or any(statement.computes_names() or _passes_a_table(statement) for statement in statements)


def _passes_a_table(statement: Statement) -> bool:
    """Reports whether a statement calls one of DuckDB's macros that take the name of a table."""
    macros = ("histogram", "histogram_values")
    if not any(word in macros for word in statement.words):
        return False
    return any(node.type == "TABLE_FUNCTION" and node.call.function in macros for node in statement.nodes)


def server_warnings(statements: list[Statement], table: Description) -> Iterator[str]:
    """A message is repeated if it concerns several of the columns."""
    for each in table.read_warnings:
        if "column" not in each or any(may_read(statement, each["column"]) for statement in statements):
            yield each["message"]


def may_read(statement: Statement, column: str) -> bool:
    reads_all = any(node.kind == "STAR" or node.ref_type == "NATURAL" or node.type == "PIVOT" for node in statement.nodes)
    return reads_all or column.lower() in statement.words


def ordered_names(statements: list[Statement]) -> dict[Path, bool]:
    """Returns what some statements order, as they spell it, each with whether that is against a number in quotes."""
    paths: dict[Path, bool] = {}
    for node in (node for statement in statements for node in statement.nodes):
        for path in filter(None, map(_path_of, _sorted_by(node))):
            paths.setdefault(path, False)
        for left, operator, right in node.comparisons():
            if operator in ORDERING and (compared := _path_of(left)):
                paths[compared] = paths.get(compared) or bool(_NUMBER.fullmatch(right.text or ""))
    return paths


def _path_of(node: Node) -> Path:
    """Returns the parts of a name such as t.user.age or tags['size'], and none for any other expression."""
    if node.kind == "COLUMN_REF":
        return tuple(node.column_names)
    if node.type in ("ARRAY_EXTRACT", "STRUCT_EXTRACT") and len(parts := node.arguments) == 2:
        outer, key = _path_of(parts[0]), parts[1].text
        return (*outer, key) if outer and key is not None else ()
    return ()


def _text_path(schema: pa.Schema, spelt: Path) -> Path:
    """Returns a path without the names of its table and as the schema spells it, or none unless it leads to text."""
    for start in range(len(spelt)):
        path: Path = ()
        within = pa.struct(schema)
        for name in spelt[start:]:
            if pa.types.is_map(within) and within.key_type == pa.string():
                path, within = (*path, name), within.item_type
            elif pa.types.is_struct(within) and (fields := [f for f in within if f.name.lower() == name.lower()]):
                path, within = (*path, fields[0].name), fields[0].type
            else:
                break
        else:
            return path if within in (pa.string(), pa.large_string()) else ()
    return ()


def _first_values(rows: pa.RecordBatch, path: Path) -> list[str]:
    values = rows.column(path[0]).slice(0, _SAMPLE_ROWS)
    for name in path[1:]:
        values = pc.map_lookup(values, name, "first") if pa.types.is_map(values.type) else pc.struct_field(values, [name])
    return list(values.drop_null().to_pylist())


class TextOrder:
    """Warns once for each ordered text column or field of a table, if it has numbers that sort otherwise as text."""

    def __init__(self, ordered: dict[Path, bool], schema: pa.Schema) -> None:
        texts = [(path, is_compared) for spelt, is_compared in ordered.items() if (path := _text_path(schema, spelt))]
        self.unchecked = {path for path, _ in texts}
        self._samples: dict[Path, list[str]] = {}
        for path, is_compared in texts:
            if is_compared and path in self.unchecked:  # the scan has only the rows that pass the comparison, which tell nothing
                self._warn(path)

    def check(self, rows: pa.RecordBatch) -> None:
        """Looks only at the first values of a scan."""
        for path in [path for path in tuple(self.unchecked) if path[0] in rows.schema.names]:
            sample = self._samples.setdefault(path, [])
            sample += _first_values(rows, path)
            if _is_misordered(sample):
                self._warn(path)
            elif len(sample) >= _SAMPLE_ROWS:
                self.unchecked.discard(path)

    def check_files(self, cursor: duckdb.DuckDBPyConnection, select: str, version: object) -> None:
        """DuckDB reads a lake's files and a kept table itself, so this costs a query, once for each version."""
        paths, self.unchecked = self.unchecked, set()
        for path in paths:
            verdict = _file_verdicts.get((version, path))
            if verdict is None:
                value = quote_name(path[0]) + "".join("['" + name.replace("'", "''") + "']" for name in path[1:])
                rows = cursor.execute(f"SELECT {value} FROM ({select}) LIMIT {_SAMPLE_ROWS}").fetchall()
                if len(_file_verdicts) >= _MAX_KEPT:
                    _file_verdicts.clear()
                verdict = _file_verdicts[version, path] = _is_misordered([text for (text,) in rows if text is not None])
            if verdict:
                self._warn(path)

    def _warn(self, path: Path) -> None:
        self.unchecked.discard(path)
        name = ".".join(path)
        warn(f'column "{name}" is compared as text, so "9" is greater than "10"; in SQL, cast it to compare numbers')


def _is_misordered(sample: list[str]) -> bool:
    """Reports whether most values are numbers, and they sort otherwise as text."""
    numbers = sorted(filter(_NUMBER.fullmatch, sample))
    return 2 * len(numbers) > len(sample) and numbers != sorted(numbers, key=Decimal)


def ordered_arguments(call: Node) -> list[Node]:
    if call.function not in _ORDERING_FUNCTIONS:
        return []
    at = _ORDERING_FUNCTIONS[call.function]
    return call.arguments if at is None else call.arguments[at : at + 1]


def _sorted_by(node: Node) -> Iterator[Node]:
    """Yields the expressions that a node itself sorts, or takes the least or greatest of."""
    yield from ordered_arguments(node)
    # A query has its ORDER BY among its modifiers, an aggregate in order_bys, and a window in itself.
    for holder in (*node.modifiers, node.get("order_bys") or Node(), node if node.kind == "WINDOW" else Node()):
        for order in holder.orders:
            yield from _sort_keys(order.expression, node.select_list)


def _sort_keys(key: Node, selected: list[Node]) -> list[Node]:
    """Resolves ALL, a position and an alias."""
    if key.kind == "STAR":
        return selected
    if position := key.integer:
        return selected[int(position) - 1 : int(position)]
    return [item for item in selected if item.alias.lower() == key.column] or [key]
