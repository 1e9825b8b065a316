"""Warns if a query orders captured text by its bytes, where the collation of its source may give another order.

Most databases have such a collation, and most orders are the same in both. So a query checks the values that it reads.
"""

import re
import threading
import unicodedata
from collections.abc import Callable, Iterable, Iterator, Mapping
from itertools import pairwise
from typing import TYPE_CHECKING

import pyarrow as pa

from tidemark._client.quoting import quote_name
from tidemark._client.warnings import warn
from tidemark._engine.syntax.lineage import Lineage, Source, Stored
from tidemark._engine.syntax.node import Node
from tidemark._engine.syntax.tree import is_untyped, type_of_cast

from .texttypes import TextType, range_operands, sorted_values

if TYPE_CHECKING:
    import duckdb

_MAX_VALUES = 4096  # distinct ones; an order of more gets the warning unchecked
_CASES: dict[str, Callable[[str], str]] = {"lower": str.lower, "upper": lambda text: text.replace("ß", "ẞ").upper()}  # not to SS
_TEXT_FUNCTIONS = re.compile(
    r"\|\||concat(_ws)?|[lr]?trim|[lr]pad|left|right|substr(ing)?|(regexp_)?replace|split_part|reverse|lower|upper"
    r"|string_agg|regexp_extract(_all)?|list_transform|list_aggregate"  # initcap consists of the last three
)
_PUNCTUATION = re.compile(r"[ -/:-@\[-`{-~]")

_Change = Callable[[str], str]


class CollatedKey:
    """Values that a query orders among each other. Any thread may add some."""

    def __init__(self, lineage: Lineage, types: Mapping[Stored, TextType], sources: Iterable[Source], can_check: bool) -> None:
        self.columns: list[tuple[Stored, _Change]] = []
        self._values: set[str] = set()
        self._lock = threading.Lock()
        self.has_warned = False
        pending: list[tuple[Source, _Change]] = [(each, str) for each in lineage.origins(sources)]
        for origin, change in pending:  # which grows
            if isinstance(origin, Stored):
                self.columns.append((origin, change))
                continue
            operands = []
            if origin.text is not None:
                self._values.add(change(origin.text))
            elif origin.kind == "CAST" and type_of_cast(origin)[0] in ("VARCHAR", "TEXT"):
                operands = [origin.child]
            elif origin.function == "replace" and [each.text for each in origin.arguments[1:]] == ["ẞ", "ß"]:
                operands = origin.arguments[:1]  # of PostgreSQL's upper; neither letter has a known order
            elif origin.function in _CASES and change is str:
                operands = origin.arguments
                change = _CASES[origin.function]
            elif not is_untyped(origin):
                operands = origin.arguments if _TEXT_FUNCTIONS.fullmatch(origin.function) else []
                can_check = False
            pending += [(each, change) for each in lineage.origins(operands) if (each, change) not in pending]
        collated = [types[each] for each, _ in self.columns if each in types and types[each].locale]
        self.warning = collated[0].collation_warning() if collated else ""
        self.locale = collated[0].locale if collated else ""
        self.can_check = can_check and all(each.alphabetical for each in collated)

    def add(self, values: pa.Array, change: _Change) -> None:
        """Warns once the values so far may have another order in the source."""
        while pa.types.is_list(values.type):
            values = values.flatten()
        if values.type not in (pa.string(), pa.large_string()):
            return
        distinct = values.unique().drop_null()
        with self._lock:
            new = set(map(change, distinct[: _MAX_VALUES + 1].to_pylist())) - self._values
            if self.has_warned or not new:
                return
            self._values |= new
            neighbours = (pair for pair in pairwise(sorted(self._values)) if not new.isdisjoint(pair))
            if max(len(distinct), len(self._values)) > _MAX_VALUES or not all(_keeps_order(*pair) for pair in neighbours):
                self.has_warned = True
                warn(self.warning)


def collated_keys(lineage: Lineage, types: Mapping[Stored, TextType]) -> list[CollatedKey]:
    """Those of conditions cannot be checked, since a scan has only the rows that pass."""
    keys = []
    for node in lineage.tree.nodes if any(each.locale for each in types.values()) else ():
        values = sorted_values(lineage, node)
        groups = [[each] for each in values] if node.expression.kind == "STAR" else [values]  # ORDER BY ALL
        keys += [CollatedKey(lineage, types, each, can_check=True) for each in groups if each]
        operands = list(range_operands(lineage, node))
        if operands and not any(isinstance(each, Node) and each.kind == "COLLATE" for each in operands):
            keys.append(CollatedKey(lineage, types, operands, can_check=False))
    return [key for key in keys if key.warning]


def collated_origins(lineage: Lineage, types: Mapping[Stored, TextType], sources: Iterable[Source]) -> list[Stored]:
    """Returns the columns of plain text whose collation a computed text inherits."""
    if not any(each.locale for each in types.values()):
        return []
    origins = lineage.origins(sources)
    origins += [each.child for each in origins if isinstance(each, Node) and each.kind == "COLLATE" and each["collation"].lower() != "c"]
    columns = (each for each, _ in CollatedKey(lineage, types, origins, can_check=False).columns)
    return [each for each in columns if each in types and types[each].locale and types[each].name == "text"]


class CollationCheck:
    """Gives the keys of one statement the values of their columns."""

    def __init__(self) -> None:
        self.keys: list[CollatedKey] = []
        self.unscanned: dict[str, str] = {}  # by table, the query for rows that DuckDB reads itself: a lake or a kept copy

    def _uses(self, table: str) -> Iterator[tuple[CollatedKey, str, _Change]]:
        for key in self.keys:
            if not any(other.has_warned and other.warning == key.warning for other in self.keys):
                yield from ((key, each.column, change) for each, change in key.columns if each.table == table)

    def check_scanned(self, table: str, rows: pa.RecordBatch) -> None:
        for key, column, change in self._uses(table):
            if column in rows.schema.names:
                key.add(rows.column(column), change)

    def check_unscanned(self, cursor: duckdb.DuckDBPyConnection) -> None:
        for table, select in self.unscanned.items():
            for key, column, change in self._uses(table):
                name = quote_name(column)
                found = cursor.sql(f"SELECT DISTINCT {name} FROM ({select}) WHERE {name} IS NOT NULL LIMIT {_MAX_VALUES + 1}")
                key.add(found.to_arrow_table().column(0).combine_chunks(), change)


def _keeps_order(low: str, high: str) -> bool:
    """Reports whether every alphabetical collation puts one text before another. Some ignore punctuation, and others put it first."""
    return _is_before(low, high) and _is_before(_PUNCTUATION.sub("", low), _PUNCTUATION.sub("", high))


def _is_before(low: str, high: str) -> bool:
    """Is false unless a digit or a Latin letter decides, without its case and accents, or the end of the first text."""
    for pair in zip(low, high, strict=False):
        if pair[0] != pair[1]:
            a, b = (unicodedata.normalize("NFD", each)[0].lower() for each in pair)
            is_known = a.isascii() and b.isascii() and a.isprintable() and b.isalnum()
            return is_known and (a < b or not a.isalnum())
    return len(low) < len(high)
