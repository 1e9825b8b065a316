"""Finds the expressions of a query that have an emulated type, and makes the keys by which those compare."""

import json
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any

from tidemark._client.quoting import quote_text
from tidemark._engine.checks.texttypes import TextType
from tidemark._engine.errors import InvalidTextError
from tidemark._engine.syntax.lineage import Lineage, Source, Stored
from tidemark._engine.syntax.node import Node
from tidemark._engine.syntax.tree import Tree, constant_text, expression, is_untyped

UNKNOWN_LABEL = "cannot order an enum by its unknown label "
"""Is in every query that depends on the labels of an enum."""

IS_TEXT = "is_text"
"""Is the field of a constant that a client has declared as text. DuckDB ignores it."""

_MAKES_LIST = {"list", "array_agg", "list_value", "ARRAY_CONSTRUCTOR"}
_TAKES_ELEMENT = {"unnest", "ARRAY_EXTRACT"}


class Values:
    """Serves one rewriting of a tree."""

    def __init__(self, make_lineage: Callable[[], Lineage], types: Mapping[Stored, TextType], parameters: Mapping[str, Any]) -> None:
        """parameters has the values that are known, by their names in lower case."""
        self._make_lineage = make_lineage
        self.lineage = make_lineage()
        self.tree: Tree = self.lineage.tree
        self.types = types
        self.parameters = parameters

    def refresh(self) -> None:
        """Must follow a change of the columns or sources of a query."""
        self.tree.find_nodes()
        self.lineage = self._make_lineage()

    def origins(self, sources: Iterable[Source]) -> Iterator[tuple[Source, TextType | None]]:
        """Is `Lineage.origins`, and has a type beside each stored column that gives single values to the sources."""
        pending = [(each, 0) for each in sources]  # with the number of lists around the value
        seen = set()
        while pending:
            source, depth = pending.pop()
            if id(source) in seen:
                continue
            seen.add(id(source))
            if isinstance(source, Stored):
                kind = self.types.get(source)
                yield source, kind if kind and kind.is_list == depth else None
                continue
            name = source.function or source.type
            depth += (name in _TAKES_ELEMENT) - (name in _MAKES_LIST)
            earlier = self.lineage.passed(source) if depth >= 0 and name != "row" else []
            pending += [(each, depth) for each in earlier]
            if not earlier:
                yield source, None

    def type_of(self, *sources: Source) -> TextType | None:
        """Returns the emulated type that all values have, apart from the constants that take their type from them."""
        origins = list(self.origins(sources))
        kinds = [kind for origin, kind in origins if not is_open(origin)]
        first = kinds[0] if kinds else None
        if first and first.emulated and all(each and first.is_same_type(each) for each in kinds):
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
    return isinstance(value, Node) and ((value.text is not None and IS_TEXT not in value) or is_untyped(value) or value.function == "error")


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
