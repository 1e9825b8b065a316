"""Rewrites what compares the elements of lists: DISTINCT in array_agg, and searches in arrays."""

import re

from tidemark._client.quoting import quote_name
from tidemark._engine.checks.texttypes import TextType, is_sorted_afterwards
from tidemark._engine.syntax.containers import ELEMENT, REORDERED, Path
from tidemark._engine.syntax.node import Node
from tidemark._engine.syntax.parser import VARIABLE
from tidemark._engine.syntax.tree import expression, sql_of

from .values import Values, copy_of, is_open, key_of

_TAKES_LISTS = re.compile(r"@>|<@|&&|(list|array)_has_(any|all)")
_TAKES_ELEMENT = re.compile(r"(list|array)_(contains|has|position|indexof)")
_LIST = quote_name(REORDERED)
_INDEX = '"tidemark:i"'


def sort_distinct_elements(values: Values) -> None:
    """PostgreSQL sorts the values of a DISTINCT aggregate. DuckDB takes no key there, so the finished list is sorted."""
    tree = values.tree
    for call in tree.calls("array_agg", "list"):
        if call.kind != "FUNCTION" or not call["distinct"] or len(call.arguments) != 1 or is_sorted_afterwards(tree, call):
            continue
        (value,) = call.arguments
        kind = values.unsorted_type_of(value)
        if kind is None:
            continue
        tree.will_change(call)
        if not call["order_bys"].orders:
            call["order_bys"] = expression("list($1 ORDER BY $1 ASC NULLS LAST)", copy_of(value))["order_bys"]
        direction = "DESC" if call["order_bys"].orders[0].type == "DESCENDING" else "ASC"
        keys = f"list_transform({_LIST}, lambda {VARIABLE}: {_key_of_element(kind)})"
        # A null stays at the end at which the aggregate has put it.
        first, last = (f"list_grade_up({keys}, '{direction}', 'NULLS {end}')" for end in ("FIRST", "LAST"))
        positions = f"CASE WHEN {_LIST}[1] IS NULL THEN {first} ELSE {last} END"
        tree.replace(call, f"list_transform([$1], lambda {_LIST}: list_select({_LIST}, {positions}))[1]", call)
        if not kind.keeps_equality:
            earlier = _key_of_element(kind, f"{_LIST}[{_INDEX} - 1]")
            is_new = f"{_INDEX} = 1 OR {_key_of_element(kind)} IS DISTINCT FROM {earlier}"
            tree.replace(call, f"list_transform([$1], lambda {_LIST}: list_filter({_LIST}, lambda {VARIABLE}, {_INDEX}: {is_new}))[1]", call)


def compare_elements(values: Values) -> None:
    """Is for the types in which different texts can be equal."""
    paths: list[Path]
    for node in values.tree.nodes:
        if node.operator in ("=", "<>", "is distinct from", "is not distinct from"):
            operands, paths = [node.left, node.right], [(ELEMENT,), (ELEMENT,)]
        elif len(node.arguments) == 2 and _TAKES_LISTS.fullmatch(node.function):
            operands, paths = node.arguments, [(ELEMENT,), (ELEMENT,)]
        elif len(node.arguments) == 2 and _searches_list(values, node):
            operands, paths = node.arguments, [(ELEMENT,), ()]
        else:
            continue
        places = list(zip(operands, paths, strict=True))
        kinds = [values.type_of(operand, path=path) for operand, path in places]
        kind = next(filter(None, kinds), None)
        if kind is None or kind.keeps_equality:
            continue
        are_open = [all(is_open(origin) for origin, _ in values.origins([operand], path)) for operand, path in places]
        if all(is_own or (each and kind.is_same_type(each)) for each, is_own in zip(kinds, are_open, strict=True)):
            for operand, path in places:
                keys = f"list_transform(CAST($1 AS VARCHAR[]), lambda {VARIABLE}: {_key_of_element(kind)})"
                values.swap(node, operand, expression(keys, operand) if path else _key(kind, operand))


def _searches_list(values: Values, call: Node) -> bool:
    if call.function == "contains":  # which also searches text
        return values.type_of(call.arguments[0], path=(ELEMENT,)) is not None
    return bool(_TAKES_ELEMENT.fullmatch(call.function))


def _key(kind: TextType, value: Node) -> Node:
    """In a list, DuckDB tells a day from 24 hours."""
    key = key_of(kind, value)
    return expression("epoch_us($1)", key) if kind.name == "interval" else key


def _key_of_element(kind: TextType, element: str = VARIABLE) -> str:
    return sql_of(_key(kind, expression(element)))
