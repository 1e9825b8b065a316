"""Lets a query compute with the intervals that are stored as text."""

import re

from tidemark._engine.syntax.node import Node
from tidemark._engine.syntax.tree import expression, type_of_cast

from .values import Values, as_interval, is_open

_ARITHMETIC = {"+", "-", "*", "/"}
_COMPUTING = re.compile(r"sum|avg|mean|median|date_?part|date_?trunc|epoch(_\w+)?|to_char|date_bin|time_bucket|year|month|day|hour|minute|second")
_MAKES_INTERVAL = re.compile(r"to_(year|month|week|day|hour|minute|second|millisecond|microsecond)s")
# DuckDB has no sum of intervals. PostgreSQL adds these parts, each by itself.
_PARTS = ("year($1) * 12 + month($1)", "day($1)", "hour($1) * 3600000000 + minute($1) * 60000000 + microsecond($1)")
_SUM = "to_months(CAST($1 AS INTEGER)) + to_days(CAST($2 AS INTEGER)) + to_microseconds(CAST($3 AS BIGINT))"


def compute_intervals(values: Values) -> None:
    for node in values.tree.nodes:
        is_sum = node.function == "sum" and len(node.arguments) == 1 and not node["distinct"] and _is_interval(values, node.arguments[0])
        for operand in _computed_operands(values, node):
            if _is_stored(values, operand):
                values.swap(node, operand, as_interval(operand))
        if is_sum:
            _add_parts(values, node)


def _is_stored(values: Values, value: Node) -> bool:
    kind = values.type_of(value)
    return kind is not None and kind.name == "interval"


def _computed_operands(values: Values, node: Node) -> list[Node]:
    """Returns those that must be intervals, if they are text now."""
    if node.function in _ARITHMETIC or _COMPUTING.fullmatch(node.function):
        return node.arguments
    if node.kind == "CAST":
        return [node.child] if "".join(type_of_cast(node)) in ("INTERVAL", "TIME") else []
    is_merging = node.type == "OPERATOR_COALESCE" or node.function in ("greatest", "least")
    merged = node.arguments if is_merging else node.results
    return [] if all(is_open(each) or _is_stored(values, each) for each in merged) else merged


def _is_interval(values: Values, value: Node) -> bool:
    """Is for the operand of a sum, which cannot be a point in time."""
    for origin, kind in values.origins([value]):
        if not isinstance(origin, Node):
            found = kind is not None and kind.name == "interval"
        elif origin.function in _ARITHMETIC:
            found = any(_is_interval(values, each) for each in origin.arguments)
        else:
            found = type_of_cast(origin) == ("INTERVAL", "") if origin.kind == "CAST" else bool(_MAKES_INTERVAL.fullmatch(origin.function))
        if found:
            return True
    return False


def _add_parts(values: Values, call: Node) -> None:
    """Each sum keeps the call's filter and window."""
    (value,) = call.arguments
    sums = [call.but(alias="", arguments=expression(f"sum({part})", value)["arguments"]) for part in _PARTS]
    values.tree.replace(call, _SUM, *sums)
