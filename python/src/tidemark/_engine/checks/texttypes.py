"""Finds the captured or declared columns that a query compares as text, where PostgreSQL would compare values of another type.

The server's package texttype says how each type compares.
"""

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, fields
from itertools import chain
from typing import Any, Protocol

import pyarrow as pa

from tidemark._client.connection import Document
from tidemark._engine.syntax.lineage import Lineage, Source, Stored
from tidemark._engine.syntax.node import Node
from tidemark._engine.syntax.statement import Statement
from tidemark._engine.syntax.tree import constant_text, is_untyped, type_of_cast

from .warnings import ORDERING, ordered_arguments, ordered_names

_LIST_TESTS = ("contains", "has", "has_any", "has_all", "position", "remove", "intersect")
_EQUATING = {"nullif", "@>", "<@", "&&", *(f"{prefix}_{name}" for prefix in ("list", "array") for name in _LIST_TESTS)}
_GROUPING = {"mode", "histogram", "approx_count_distinct", "list_distinct", "array_distinct"}
_MATCHING = re.compile(r"!?~~|(not_)?like_escape|regexp_.*|strpos|replace|split_part|translate")  # citext has its own
_SAME_WITH_PADDING = re.compile(r"!?~~\*?|(not_)?i?like_escape|regexp_(matches|full_match)|r?trim|count|concat|array_length")
_UUID = re.compile("-?".join(["([0-9a-f]{4})"] * 8))
_VALUE_TYPES = {"UUID", "INTERVAL"}  # beside which DuckDB converts a text, or fails


@dataclass(frozen=True)
class TextType:
    column: str
    name: str
    advice: str
    keeps_order: bool = False
    keeps_equality: bool = False
    spelling: str = ""
    ignores_case: bool = False
    padded: bool = False
    locale: str = ""
    alphabetical: bool = False
    emulated: bool = False  # the package emulation compares it as PostgreSQL does
    labels: tuple[str, ...] = ()  # of an enum, in their order, if the server knows them
    is_list: bool = False  # of such values

    def fits(self, origins: Iterable[Source]) -> bool:
        """Reports whether the constants among some origins can have the type. Otherwise, as in coalesce(status, 'none'), all are text."""
        texts = [each.text for each in origins if isinstance(each, Node) and each.text is not None]
        if self.name == "uuid":
            return all(map(as_uuid, texts))
        return not self.labels or set(texts).issubset(self.labels)

    def is_same_type(self, other: TextType) -> bool:
        return (self.name, self.labels) == (other.name, other.labels)

    def warning(self) -> str:
        return (
            f'column "{self.column}" has the type {self.name} in PostgreSQL, but is compared as text here, '
            f"so the result may differ; in SQL, {self.advice}"
        )

    def collation_warning(self) -> str:
        return (
            f'column "{self.column}" has the collation {self.locale} in PostgreSQL, but is ordered by its bytes here, '
            'so the result may differ; in SQL, add a language as in COLLATE en, or COLLATE "C" to accept that'
        )


def as_uuid(text: str) -> str | None:
    """Returns the spelling in which PostgreSQL prints a UUID, or None if the text is none."""
    digits = _UUID.fullmatch(text.lower()[1:-1] if text.startswith("{") and text.endswith("}") else text.lower())
    return "{}{}-{}-{}-{}-{}{}{}".format(*digits.groups()) if digits else None


class TypedTable(Protocol):
    """A table or a view, as the server describes it."""

    @property
    def schema(self) -> pa.Schema: ...

    @property
    def text_types(self) -> Document: ...

    @property
    def hidden_columns(self) -> Sequence[str]: ...


def text_types(tables: Mapping[str, TypedTable]) -> dict[Stored, TextType]:
    """Takes tables by their full names. A later server may add fields to its documents."""
    known = {each.name for each in fields(TextType)}
    types = {}
    for name, table in tables.items():
        for column in table.schema if table.text_types else ():
            if told := table.text_types.get(column.name):
                told = {key: value for key, value in told.items() if key in known}
                told |= {"labels": tuple(told.get("labels", ())), "is_list": pa.types.is_nested(column.type)}
                types[Stored(name, column.name)] = TextType(column.name, **told)
    return types


def named_warnings(types: Mapping[Stored, TextType], statements: Sequence[Statement]) -> list[str]:
    """Is for statements without one tree, which may compare any column that they name."""
    named = [each for each in types.values() if any(each.column.lower() in statement.words for statement in statements)]
    ordered = {path[-1].lower() for path in ordered_names(list(statements))}
    collated = [each.collation_warning() for each in named if each.locale and each.column.lower() in ordered]
    return collated + [each.warning() for each in named if each.padded or not each.keeps_order]


def range_operands(lineage: Lineage, node: Node) -> Iterator[Source]:
    """Yields what a node compares with <, BETWEEN and their like."""
    yield from (left for left, operator, _ in node.comparisons() if operator in ORDERING)
    if node.subquery_type == "ANY" and "THAN" in node["comparison_type"]:
        yield node.child
        yield from (source for each in lineage.outputs(node.query) for source in each.sources)


def sorted_values(lineage: Lineage, node: Node) -> Sequence[Source]:
    """Returns what a node sorts, or takes the least or greatest of."""
    return lineage.sorted_by(node) if "null_order" in node else ordered_arguments(node)


def _json_operands(node: Node) -> list[Node]:
    if node.kind == "LAMBDA":  # as DuckDB parses ->
        return [node["lhs"]]
    if node.kind == "CAST" and type_of_cast(node)[0] in ("JSON", "JSONB"):
        return [node.child]
    return node.arguments[:1] if node.function in ("->", "json_extract") else []


class TextComparisons:
    def __init__(self, lineage: Lineage, types: Mapping[Stored, TextType], parameters: Mapping[str, Any]) -> None:
        self._lineage = lineage
        self._types = types
        self._parameters = parameters

    def warnings(self) -> list[str]:
        return sorted(each.warning() for each in self.misread_types())

    def misread_types(self) -> set[TextType]:
        found: set[TextType] = set()
        for node in self._lineage.tree.nodes if self._types else ():
            ordered = [*range_operands(self._lineage, node), *sorted_values(self._lineage, node)]
            found.update(each for each in self._types_of(ordered) if not each.keeps_order)
            found.update(each for each in self._types_of(chain(*self._grouped(node))) if not each.keeps_equality)
            for one, other in self._compared(node):
                found.update(each for each in self._types_of(one) if not self._is_same_beside(each, other))
            found.update(self._misread(node))
        return found

    def keys(self, node: Node) -> Iterator[Sequence[Source]]:
        """Yields the sources of each value that a node compares, groups or sorts."""
        yield from self._grouped(node)
        yield from (one for one, _ in self._compared(node))
        if node.expression.kind != "STAR":
            yield sorted_values(self._lineage, node)

    def _types_of(self, sources: Iterable[Source]) -> list[TextType]:
        found = []
        for source in sources:
            origins = self._lineage.origins([source])
            found += [each for each in self._stored_types(origins) if each.fits(origins)]
            found += [each for each in self._stored_types(self._documents(origins)) if each.name == "jsonb"]
        return found

    def _stored_types(self, origins: Iterable[Source]) -> list[TextType]:
        return [self._types[each] for each in origins if isinstance(each, Stored) and each in self._types]

    def _documents(self, origins: Sequence[Source]) -> list[Source]:
        """Returns what values of JSON were taken from. A part of jsonb is jsonb too, unless it is read as text."""
        found = list(origins)
        for origin in found:  # which grows
            if isinstance(origin, Node):
                found += [each for each in self._lineage.origins(_json_operands(origin)) if each not in found]
        return found[len(origins) :]

    def _columns(self, node: Node, name: str | None = None) -> list[Source]:
        return [source for each in self._lineage.outputs(node) if name in (None, each.name) for source in each.sources]

    def _grouped(self, node: Node) -> Iterator[Sequence[Source]]:
        """Yields the sources of each value that a node compares only with other values of the same expression."""
        yield from ([each] for each in node.partitions)
        for group in node.groups:
            yield self._lineage.keyed_by(group, node) if group.integer else [group]
        if node.get("distinct") or node.function in _GROUPING:
            yield from ([value] for each in node.arguments for value in each.row_values or [each])
        is_union_all = node.get("union_all") or (node.get("setop_all") and node["setop_type"].startswith("UNION"))
        if node.groups_by_all or (node.branches and not is_union_all):
            yield from (each.sources for each in self._lineage.outputs(node))
        for modifier in node.modifiers:
            if modifier.type == "DISTINCT_MODIFIER":
                keys = [self._lineage.keyed_by(key, node) for key in modifier["distinct_on_targets"]]
                yield from keys or (each.sources for each in self._lineage.outputs(node))

    def _compared(self, node: Node) -> Iterator[tuple[Sequence[Source], Sequence[Source]]]:
        """Yields the two sides of each comparison, in both orders."""
        for left, _, right in node.comparisons():
            yield [left], [right]
        pairs: list[tuple[Sequence[Source], Sequence[Source]]] = []
        if node.subquery_type == "ANY":
            pairs = [([node.child], self._columns(node.query))]
        elif node.function in _EQUATING:
            pairs = [(node.arguments[:1], node.arguments[1:2])]
        elif node.type == "JOIN":
            names = self._lineage.shared_names(node)
            pairs = [(self._columns(node.left, name), self._columns(node.right, name)) for name in names]
        for one, other in pairs:
            yield from [(one, other), (other, one)]

    def _is_same_beside(self, kind: TextType, others: Sequence[Source]) -> bool:
        return all(self._is_same(kind, other) for other in self._lineage.origins(others))

    def _is_same(self, kind: TextType, other: Source) -> bool:
        if isinstance(other, Stored):
            has_same_type = other in self._types and self._types[other].name == kind.name
            return kind.keeps_equality and (has_same_type or not kind.padded)
        text = self._parameters.get(other.identifier.lower(), constant_text(other))
        if isinstance(text, str):
            return bool(kind.spelling and re.fullmatch(kind.spelling, text))
        if text is None and is_untyped(other):
            return True
        if other.function == "error" or (other.kind == "CAST" and type_of_cast(other)[0] in _VALUE_TYPES):
            return True
        if other.function == "rpad" and kind.name == f"char({other.arguments[1].integer})":
            return True
        return kind.keeps_equality and not kind.padded

    def _misread(self, node: Node) -> Iterator[TextType]:
        """Yields the types whose text a function or a cast takes otherwise than in PostgreSQL."""
        if node.kind == "CAST":
            is_json = type_of_cast(node)[0] == "JSON"  # as the operands of @> become, and some ranges look like arrays
            yield from (each for each in self._types_of([node.child]) if each.padded or (is_json and "range" in each.name))
        elif node.function and node.function not in _EQUATING and not self._lineage.passed(node):
            for each in self._types_of(node.arguments):
                sees_case = each.ignores_case and _MATCHING.fullmatch(node.function)
                sees_padding = each.padded and not _SAME_WITH_PADDING.fullmatch(node.function)
                is_range_bound = "range" in each.name and node.function in ("lower", "upper")
                merges_json = each.name == "jsonb" and node.function == "||"
                if sees_case or sees_padding or is_range_bound or merges_json:
                    yield each
