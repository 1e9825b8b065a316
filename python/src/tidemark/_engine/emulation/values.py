"""Finds the expressions of a query that have an emulated type, and makes the keys by which those compare."""

import json
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Any

from tidemark._client.quoting import quote_text
from tidemark._engine.checks.texttypes import TextType, is_empty_list, tracer_for
from tidemark._engine.errors import InvalidTextError
from tidemark._engine.syntax.containers import ELEMENT, Path
from tidemark._engine.syntax.lineage import Lineage, Source, Stored
from tidemark._engine.syntax.node import Node
from tidemark._engine.syntax.tree import Tree, constant_text, expression, is_untyped

UNKNOWN_LABEL = "cannot order an enum by its unknown label "
"""Is in every query that depends on the labels of an enum."""

IS_TEXT = "is_text"
"""Is the field of a constant that a client has declared as text. DuckDB ignores it."""


class Values:
    """Serves one rewriting of a tree."""

    def __init__(self, make_lineage: Callable[[], Lineage], types: Mapping[Stored, TextType], parameters: Mapping[str, Any]) -> None:
        """parameters has the values that are known, by their names in lower case."""
        self._make_lineage = make_lineage
        self.lineage = make_lineage()
        self.tree: Tree = self.lineage.tree
        self.types = types
        self._tracer = tracer_for(self.lineage, types)
        self.parameters = parameters

    def refresh(self) -> None:
        """Must follow a change of the columns or sources of a query."""
        self.tree.find_nodes()
        self.lineage = self._make_lineage()
        self._tracer = tracer_for(self.lineage, self.types)

    def origins(self, sources: Iterable[Source], path: Path = ()) -> Iterator[tuple[Source, TextType | None]]:
        """Is `Tracer.trace`, and has a type beside each stored column that gives single values to that part of the sources."""
        for origin, rest in self._tracer.trace(sources, path):
            kind = self.types.get(origin) if isinstance(origin, Stored) else None
            yield origin, kind if kind and rest == (ELEMENT,) * kind.is_list else None

    def type_of(self, *sources: Source, path: Path = ()) -> TextType | None:
        """Returns the emulated type that all values have, apart from the constants that take their type from them."""
        origins = list(self.origins(sources, path))
        kinds = [kind for origin, kind in origins if not is_open(origin)]
        first = kinds[0] if kinds else None
        if first and first.emulated and not first.lacks_labels and all(each and first.is_same_type(each) for each in kinds):
            return first if first.fits(origin for origin, _ in origins) else None
        return None

    def unsorted_type_of(self, *sources: Source) -> TextType | None:
        """Is `type_of` for the types whose texts have another order than their values."""
        kind = self.type_of(*sources)
        return kind if kind and not kind.keeps_order else None

    def merging_type_of(self, *sources: Source) -> TextType | None:
        """Is `type_of` for the types in which different texts can be equal."""
        kind = self.type_of(*sources)
        return kind if kind and not kind.keeps_equality else None

    def swap(self, holder: Node, operand: Node, other: Node) -> None:
        """Gives a node another operand. The old one stays as it is, since it may also be in other places."""
        self.tree.will_change(holder)
        _swap(holder, operand, other)


def _swap(within: Any, operand: Node, other: Node) -> None:
    for place, value in list(within.items() if isinstance(within, dict) else enumerate(within)):
        if value is operand:
            within[place] = other
        elif isinstance(value, list) or (isinstance(value, Node) and not value.type):
            _swap(value, operand, other)


def is_open(value: Source) -> bool:
    """Reports whether a value takes its type from its place."""
    if not isinstance(value, Node):
        return False
    if value.text is not None or value.kind == "PARAMETER":
        return IS_TEXT not in value
    return is_untyped(value) or value.function == "error" or is_empty_list(value)


def mark_texts(array: Node) -> None:
    """In PostgreSQL, ARRAY['a', 'b'] is a text[] wherever it stands. Only '{a,b}' and a parameter take the type of their place."""
    if array.type == "ARRAY_CONSTRUCTOR":
        _mark_if_open(array.arguments)


def mark_selected_texts(values: Values) -> None:
    """A column of a subquery or of VALUES that has only constants is text too. In a UNION, it takes the type of the other queries."""
    tree = values.tree
    for query in tree.nodes:
        if query.type == "SELECT_NODE" and not tree.parent(query).branches:
            for item in query.select_list:
                _mark_if_open([item])
        elif query.type == "EXPRESSION_LIST":
            for column in zip(*query["values"], strict=False):
                _mark_if_open(column)


def _mark_if_open(peers: Sequence[Node]) -> None:
    if all(map(is_open, peers)):
        for each in peers:
            each[IS_TEXT] = True


def key_of(kind: TextType, value: Node) -> Node:
    """Returns an expression that DuckDB compares as PostgreSQL does an enum, a citext or an interval."""
    text = constant_text(value)
    if value.kind == "PARAMETER" and kind.name != "interval":
        value = expression("CAST($1 AS VARCHAR)", value)
    if kind.name == "citext":
        return expression("lower($1)", value)
    if kind.name == "interval":
        return as_interval(value)
    if text is not None and text not in kind.labels:
        raise InvalidTextError(f'{text!r:.100} is not a label of the enum in column "{kind.column}"')
    if text is not None:
        return expression(str(kind.labels.index(text) + 1))
    labels = ", ".join(map(quote_text, kind.labels))
    failure = f"CAST('{UNKNOWN_LABEL}' || $1 AS INTEGER)"  # the order of a window cannot have error()
    return expression(f"coalesce(list_position([{labels}], $1), CASE WHEN $1 IS NOT NULL THEN {failure} END)", value)


def as_interval(value: Node) -> Node:
    """PostgreSQL writes a + before a part that follows a negative one, which DuckDB refuses."""
    if is_untyped(value):
        return expression("CAST($1 AS INTERVAL)", value)
    return expression("CAST(replace($1, '+', '') AS INTERVAL)", value)


def copy_of(value: Node) -> Node:
    """Returns a deep copy without the alias."""
    copied: Node = json.loads(json.dumps(value), object_hook=Node)
    return copied.but(alias="")
