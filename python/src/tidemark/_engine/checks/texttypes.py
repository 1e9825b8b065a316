"""Finds the captured or declared columns that a query compares as text, where PostgreSQL would compare values of another type.

The server's package texttype says how each type compares.
"""

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, fields
from functools import cache
from itertools import chain, islice
from typing import Any, Protocol

import pyarrow as pa

from tidemark._client.connection import Document
from tidemark._engine.syntax.containers import CARRYING, REORDERED, Tracer
from tidemark._engine.syntax.lineage import Lineage, Source, Stored
from tidemark._engine.syntax.node import Node
from tidemark._engine.syntax.parser import evaluate
from tidemark._engine.syntax.tree import Tree, constant_text, is_untyped, type_of_cast

from .warnings import ORDERING, ordered_arguments

_LIST_TESTS = ("contains", "has", "has_any", "has_all", "position", "indexof", "remove", "intersect")
_EQUATING = {"nullif", "@>", "<@", "&&", *(f"{prefix}_{name}" for prefix in ("list", "array") for name in _LIST_TESTS)}
_GROUPING = {"mode", "histogram", "approx_count_distinct", "entropy", "hash", "list_distinct", "array_distinct", "list_unique", "array_unique"}
# These take values of any type, and only count, print or move them.
_NEVER_COMPARING = re.compile(
    r"(list_)?count|len|(char_|character_)?length|cardinality|array_(length|lower|upper)|generate_subscripts|(pg_)?typeof|struct_update"
    r"|\|\||concat(_ws)?|format|printf|quote_(ident|literal)|repeat|contains|md5_number_\w+|(list_)?string_agg|group_concat|listagg|array_to_string"
    r"|(row_|array_)?to_json|json(_\w+)?"
)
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

    @property
    def lacks_labels(self) -> bool:
        return self.name == "enum" and not self.labels

    def fits(self, origins: Iterable[Source]) -> bool:
        """Reports whether the constants among some origins can have the type. Otherwise, as in coalesce(status, 'none'), all are text."""
        texts = [each.text for each in origins if isinstance(each, Node) and each.text is not None]
        if self.is_list:  # a constant may stand for a whole array
            texts = [text for text in texts if not text.startswith(("{", "["))]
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


def tracer_for(lineage: Lineage, types: Mapping[Stored, TextType]) -> Tracer:
    return Tracer(lineage, lambda column: column in types and types[column].is_list)


def is_empty_list(value: Node) -> bool:
    return (value.function == "list_value" or value.type == "ARRAY_CONSTRUCTOR") and not value.arguments


def is_sorted_afterwards(tree: Tree, call: Node) -> bool:
    """Reports whether the emulation corrects the order and the duplicates of an aggregate's list."""
    user = next(islice(tree.ancestors(call), 1, None), Node())
    return any(each.kind == "LAMBDA" and each["lhs"].column == REORDERED for each in user.arguments)


@cache
def _typed_functions() -> set[str]:
    """Returns the scalar functions that take only certain types. They have one meaning for all text."""
    query = """SELECT function_name FROM duckdb_functions() GROUP BY ALL
        HAVING bool_and(function_type = 'scalar' AND NOT regexp_matches(concat(parameter_types::VARCHAR, varargs), $1))"""
    return {name for (name,) in evaluate(query, r"\b(ANY|[A-Z])\b")}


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
        self._tracer = tracer_for(lineage, types)

    def warnings(self) -> list[str]:
        return sorted(each.warning() for each in self.misread_types())

    def misread_types(self) -> set[TextType]:
        found: set[TextType] = set()
        tree = self._lineage.tree
        for node in tree.nodes if self._types else ():
            call = tree.parent(tree.parent(node)) if "null_order" in node else node
            if call.get("distinct") and is_sorted_afterwards(tree, call):
                continue
            ordered = [*range_operands(self._lineage, node), *sorted_values(self._lineage, node)]
            found.update(each for each in self._types_of(ordered) if not each.keeps_order)
            found.update(each for each in self._types_of(chain(*self._grouped(node))) if not each.keeps_equality)
            for one, other in self._compared(node):
                found.update(each for each in self._types_of(one) if not self._is_same_beside(each, other))
            found.update(self._misread(node))
            found.update(each for each in self._types_of(self._escaping(node)) if each.emulated and not each.keeps_order)
        return found

    def keys(self, node: Node) -> Iterator[Sequence[Source]]:
        """Yields the sources of each value that a node compares, groups or sorts."""
        yield from self._grouped(node)
        yield from (one for one, _ in self._compared(node))
        if node.expression.kind != "STAR":
            yield sorted_values(self._lineage, node)

    def _types_of(self, sources: Iterable[Source], with_parts: bool = True) -> list[TextType]:
        found = []
        for source in sources:
            origins = (self._tracer if with_parts else self._lineage).origins([source])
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
        if node.type == "PIVOT" and not node.get("unpivot_names"):
            yield from ([each] for pivot in node["pivots"] for each in pivot["pivot_expressions"])
            groups = set(map(str.lower, node["groups"]))  # without any, it groups by the other columns
            yield from (each.sources for each in self._lineage.outputs(node) if not groups or each.name in groups)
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
        return all(self._is_same(kind, other) for other in self._tracer.origins(others))

    def _is_same(self, kind: TextType, other: Source) -> bool:
        if isinstance(other, Stored):
            has_same_type = other in self._types and self._types[other].name == kind.name
            return kind.keeps_equality and (has_same_type or not kind.padded)
        text = self._parameters.get(other.identifier.lower(), constant_text(other))
        if isinstance(text, str):
            return self._is_spelt_as_stored(kind, text)
        if isinstance(text, list | tuple):
            return all(each is None or self._is_spelt_as_stored(kind, str(each)) for each in text)
        if (text is None and is_untyped(other)) or is_empty_list(other):
            return True
        if other.function == "error" or (other.kind == "CAST" and type_of_cast(other)[0] in _VALUE_TYPES):
            return True
        if other.function == "rpad" and kind.name == f"char({other.arguments[1].integer})":
            return True
        return kind.keeps_equality and not kind.padded

    @staticmethod
    def _is_spelt_as_stored(kind: TextType, text: str) -> bool:
        return bool(kind.spelling and re.fullmatch(kind.spelling, text))

    def _escaping(self, node: Node) -> Sequence[Source]:
        """Returns the values that a node may compare, or hand on unnoticed. A function that no rule knows is taken to do so."""
        if node.type == "PIVOT" and node.get("unpivot_names"):
            names = [each.get("star_expr") or Node() for pivot in node["pivots"] for each in pivot["entries"]]
            are_plain = all(each.column for each in names)
            return names if are_plain else self._columns(node)
        if node.type == "PIVOT":
            return list(node["aggregates"])
        if node.type == "SHOW_REF":
            return self._columns(node["query"]) if node["show_type"] == "SUMMARY" and node.get("query") else []
        name = node.function
        is_known = name in CARRYING or name in _EQUATING or name in _GROUPING or _NEVER_COMPARING.fullmatch(name) or _MATCHING.fullmatch(name)
        if not name or is_known or self._lineage.passed(node):
            return []
        typed = [each for each in node.arguments if self._types_of([each])]
        return typed if typed and name not in _typed_functions() else []

    def _misread(self, node: Node) -> Iterator[TextType]:
        """Yields the types whose text a function or a cast takes otherwise than in PostgreSQL."""
        if node.kind == "CAST":
            is_json = type_of_cast(node)[0] == "JSON"  # as the operands of @> become, and some ranges look like arrays
            yield from (each for each in self._types_of([node.child], with_parts=False) if each.padded or (is_json and "range" in each.name))
        elif node.function and node.function not in _EQUATING and not self._lineage.passed(node):
            for each in self._types_of(node.arguments, with_parts=False):
                sees_case = each.ignores_case and _MATCHING.fullmatch(node.function)
                sees_padding = each.padded and not _SAME_WITH_PADDING.fullmatch(node.function)
                is_range_bound = "range" in each.name and node.function in ("lower", "upper")
                merges_json = each.name == "jsonb" and node.function == "||"
                if sees_case or sees_padding or is_range_bound or merges_json:
                    yield each
