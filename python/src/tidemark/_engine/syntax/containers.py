"""Follows values into and out of lists, structs and lambdas, where `Lineage.origins` stops."""

from collections.abc import Callable, Iterable, Iterator, Sequence

from .lineage import Lineage, Source, Stored, alias_of
from .node import Node

Path = tuple[str, ...]
"""Leads from a value to a part of it. Each step is the name of a field, or ELEMENT."""

ELEMENT = ""
REORDERED = "tidemark:reordered"
"""Is the parameter of a lambda that returns elements of the list that it gets."""

_MAX_DEPTH = 4  # a recursive query could nest its values without end


def _of_lists(*names: str) -> set[str]:
    return {f"{prefix}_{name}" for prefix in ("list", "array") for name in names}


_MAKES_LIST = {"list", "array_agg", "list_value", "array_value", "list_pack", "ARRAY_CONSTRUCTOR"}
_TAKES_PART = {"unnest", "ARRAY_EXTRACT", "STRUCT_EXTRACT", "struct_extract", "list_element", *_of_lists("extract", "first", "last")}
_TRANSFORMS = {"apply", *_of_lists("transform", "apply")}
_FILTERS = {"filter", *_of_lists("filter")}
_KEEPS_ELEMENTS = _FILTERS | _of_lists("select", "where", "slice", "reverse", "distinct", "remove", "intersect", "pop_back", "pop_front")
_JOINS_LISTS = _of_lists("concat", "cat")
_POSITION_OF_LIST = dict.fromkeys(_of_lists("append"), 0) | dict.fromkeys(_of_lists("prepend"), 1)

CARRYING = {*_MAKES_LIST, *_TAKES_PART, *_TRANSFORMS, *_KEEPS_ELEMENTS, *_JOINS_LISTS, *_POSITION_OF_LIST, "struct_pack", "if"}
"""Has the functions through which a `Tracer` follows values."""

_Step = tuple[Source, Path]


class Tracer:
    def __init__(self, lineage: Lineage, is_list: Callable[[Stored], bool]) -> None:
        """is_list tells the stored lists whose elements matter."""
        self._lineage = lineage
        self._is_list = is_list
        self._of_lists: dict[int, bool] = {}

    def origins(self, sources: Iterable[Source]) -> list[Source]:
        """Is `Lineage.origins`. A list or struct counts as all its parts."""
        return [origin for origin, _ in self.trace(sources, is_whole=True)]

    def trace(self, sources: Iterable[Source], path: Path = (), is_whole: bool = False) -> Iterator[_Step]:
        """Yields where one part of some values comes from, and the path to it there."""
        pending = [(each, path) for each in sources]
        seen = set()
        while pending:
            source, path = pending.pop()
            if (id(source), path) in seen:
                continue
            seen.add((id(source), path))
            earlier = self._earlier(source, path, is_whole) if isinstance(source, Node) and len(path) <= _MAX_DEPTH else []
            pending += earlier
            if not earlier:
                yield source, path

    def _earlier(self, node: Node, path: Path, is_whole: bool) -> Sequence[_Step]:
        name, operands = node.function or node.type, node.arguments
        takes_elements = is_whole or path[:1] == (ELEMENT,)
        if node.kind == "COLUMN_REF":
            return self._referred(node, path) or self._of_row(node, path, is_whole)
        if node.kind == "POSITIONAL_REFERENCE":
            outputs = self._lineage.outputs(self._table_around(node))
            return [(source, path) for each in outputs[node["index"] - 1 : node["index"]] for source in each.sources]
        if node.kind == "STAR" and is_whole:
            return [(source, path) for each in self._lineage.outputs(self._table_around(node)) for source in each.sources]
        if name in _TAKES_PART and operands:
            field = operands[1].text if len(operands) == 2 else None
            return [(operands[0], (field.lower() if field else ELEMENT, *path))]
        if name in _MAKES_LIST:
            return [(each, path[1:]) for each in operands if takes_elements]
        if name in ("row", "struct_pack"):
            named = [each for each in operands if path and path[0] == (each.alias.lower() or each.column)]
            return [(each, path[1:]) for each in named or operands if named or is_whole]
        if name in _TRANSFORMS and len(operands) == 2 and operands[1].kind == "LAMBDA":
            if _parameters(operands[1]) == [REORDERED]:
                return [(operands[0], path)]
            return [(operands[1]["expr"], path[1:])] if takes_elements else []
        if name == "if":
            return [(each, path) for each in operands[1:]]
        if name in _KEEPS_ELEMENTS:
            return [(each, path) for each in operands[:1]]
        if name in _POSITION_OF_LIST and takes_elements:
            return [(each, path if at == _POSITION_OF_LIST[name] else path[1:]) for at, each in enumerate(operands)]
        if name in _JOINS_LISTS or (name == "||" and self._joins_lists(node)):
            return [(each, path) for each in operands]
        return [(each, path) for each in self._lineage.passed(node)]

    def _joins_lists(self, call: Node) -> bool:
        """Tells || of lists from that of texts."""
        if id(call) not in self._of_lists:
            self._of_lists[id(call)] = False  # which ends a recursion
            elements = self.trace(call.arguments, (ELEMENT,))
            self._of_lists[id(call)] = any(isinstance(origin, Stored) and len(path) == self._is_list(origin) for origin, path in elements)
        return self._of_lists[id(call)]

    def _table_around(self, node: Node) -> Node:
        return next((each.from_table for each in self._lineage.tree.ancestors(node) if each.from_table), Node())

    def _referred(self, reference: Node, path: Path) -> Sequence[_Step]:
        """Resolves the parameter of a lambda, a column, or a field of either."""
        tree = self._lineage.tree
        names = [each.lower() for each in reference.column_names]
        for outer in tree.ancestors(reference):
            if outer.kind != "LAMBDA" or names[0] not in _parameters(outer) or tree.parent(outer).function not in _TRANSFORMS | _FILTERS:
                continue
            is_element = _parameters(outer)[0] == names[0] and names[0] != REORDERED
            return [(tree.parent(outer).arguments[0], (ELEMENT, *names[1:], *path))] if is_element else []
        for length in range(len(names), 0, -1):
            if found := self._lineage.referred(reference, names[:length]):
                return [(each, (*names[length:], *path)) for each in found]
        return []

    def _of_row(self, reference: Node, path: Path, is_whole: bool) -> Sequence[_Step]:
        """Resolves the alias of a part of FROM, which stands for its rows."""
        items = (item for outer in self._lineage.tree.ancestors(reference) if outer.from_table for item in outer.from_table.joined()[0])
        item = next((each for each in items if [alias_of(each)] == list(map(str.lower, reference.column_names))), None)
        outputs = self._lineage.outputs(item) if item else []
        named = [each for each in outputs if path[:1] == (each.name,)]
        return [(source, path[1:]) for each in named or outputs if named or is_whole for source in each.sources]


def _parameters(function: Node) -> list[str]:
    return [each.column or "" for each in function["lhs"].row_values or [function["lhs"]]]
