"""Rewrites the expressions that compare values: operators, extremes, distinct counts and patterns."""

import re
from collections.abc import Sequence

from tidemark._client.quoting import quote_text
from tidemark._engine.checks.texttypes import TextType, as_uuid
from tidemark._engine.checks.warnings import ORDERING
from tidemark._engine.errors import InvalidTextError
from tidemark._engine.syntax.containers import ELEMENT
from tidemark._engine.syntax.lineage import Source
from tidemark._engine.syntax.node import Node
from tidemark._engine.syntax.parser import parse
from tidemark._engine.syntax.tree import constant_text, expression, is_untyped

from .values import Values, is_open, key_of, mark_texts

_LIKES = {"~~": "$1 ILIKE $2", "!~~": "$1 NOT ILIKE $2", "like_escape": "$1 ILIKE $2 ESCAPE $3", "not_like_escape": "$1 NOT ILIKE $2 ESCAPE $3"}
_AS_TEXT = "CAST($1 AS VARCHAR)"


def spell_out_choices(values: Values) -> None:
    """Turns greatest, least and nullif into the comparisons that they stand for."""
    tree = values.tree
    for node in tree.calls("greatest", "least", "nullif"):
        operands = node.arguments
        if len(operands) < 2:
            continue
        if node.function == "nullif":
            if values.merging_type_of(operands[0]):
                tree.replace(node, "CASE WHEN $1 = $2 THEN NULL ELSE $1 END", *operands)
        elif kind := values.unsorted_type_of(*operands):
            keys = [key_of(kind, each) for each in operands]
            count = len(operands)
            operator = ">=" if node.function == "greatest" else "<="
            cases = []
            for at in range(1, count):  # the later operands suffice, since no earlier one has won
                beats = (f"coalesce(${count + at} {operator} ${count + other}, true)" for other in range(at + 1, count + 1))
                cases.append(f"WHEN ${at} IS NOT NULL AND {' AND '.join(beats)} THEN ${at}")
            tree.replace(node, f"CASE {' '.join(cases)} ELSE ${count} END", *operands, *keys)


def unnest_subqueries(values: Values) -> None:
    """DuckDB compares a value with the whole list in ANY (ARRAY(query)), and would not refuse that once both are text."""
    for node in values.tree.nodes:
        made = node.query.select_list[:1] if node.subquery_type == "ANY" else []
        is_array = made and made[0].results and [each.kind for each in made[0].results[-1].arguments] == ["POSITIONAL_REFERENCE"]
        if is_array and (values.type_of(node.child) or values.type_of(*made, path=(ELEMENT,))):
            values.tree.will_change(node)
            node["subquery"]["node"] = _selected_from(node.query, expression("unnest(v)"))


def _selected_from(query: Node, value: Node) -> Node:
    """Returns a query of one value, in which v is the only column of another query."""
    rows = parse("SELECT 1 FROM (SELECT 1) AS compared(v)", is_verbose=True).query
    rows.from_table["subquery"]["node"] = query
    return rows.but(select_list=[value])


def compare_values(values: Values) -> None:
    for node in values.tree.nodes:
        if pairs := list(node.comparisons())[::2]:  # which all have the same left side
            _compare(values, [(node, each) for each in (pairs[0][0], *(right for _, _, right in pairs))], pairs[0][1] in ORDERING)
        elif node.subquery_type == "ANY":
            _compare_with_rows(values, node)
        elif node.function and node.arguments:
            _call(values, node)


def _compare(values: Values, places: Sequence[tuple[Node, Node]], is_ordering: bool) -> None:
    """Takes the values that are compared with each other, each after the node that holds it."""
    rows = [operand.row_values for _, operand in places]
    if rows[0] and all(len(row) == len(rows[0]) for row in rows):
        for column in zip(*rows, strict=True):
            _compare(values, [(row, each) for (_, row), each in zip(places, column, strict=True)], is_ordering)
        return
    kinds = [values.type_of(operand) for _, operand in places]
    kind = next(filter(None, kinds), None)
    if kind is None or kind.padded:
        return
    if kind.name == "uuid":
        _respell_uuids(values, kind, [operand for _, operand in places])
        return
    is_typed = [bool(each and kind.is_same_type(each)) for each in kinds]
    is_own = [typed or all(is_open(origin) for origin, _ in values.origins([operand])) for typed, (_, operand) in zip(is_typed, places, strict=True)]
    if kind.labels and (not is_ordering or any(each and not typed for each, typed in zip(kinds, is_typed, strict=True))):
        return
    for (holder, operand), typed, own in zip(places, is_typed, is_own, strict=True):
        if kind.name == "citext" and not all(is_own):  # beside text, PostgreSQL compares it as text
            if typed:
                values.swap(holder, operand, expression(_AS_TEXT, operand))
        elif own or kind.labels:
            values.swap(holder, operand, key_of(kind, operand))


def _respell_uuids(values: Values, kind: TextType, operands: Sequence[Source]) -> None:
    """The column stays as it is, so that its scan still gets the filter."""
    for origin, _ in list(values.origins(operands)):
        if not isinstance(origin, Node):
            continue
        text = values.parameters.get(origin.identifier.lower(), constant_text(origin))
        if isinstance(text, list | tuple) and not all(each is None or re.fullmatch(kind.spelling, str(each)) for each in text):
            values.tree.replace(origin, "CAST(CAST($1 AS UUID[]) AS VARCHAR[])", origin)
        if not isinstance(text, str) or re.fullmatch(kind.spelling, text):
            continue
        printed = as_uuid(text)
        if printed is None:
            raise InvalidTextError(f"invalid input syntax for type uuid: {text!r:.100}")
        if origin.kind == "PARAMETER":
            values.tree.replace(origin, "CAST(CAST($1 AS UUID) AS VARCHAR)", origin)
        else:
            values.tree.replace(origin, quote_text(printed))


def _compare_with_rows(values: Values, node: Node) -> None:
    """Takes IN, ANY or ALL with a subquery."""
    outputs = values.lineage.outputs(node.query)
    if len(outputs) != 1:
        return
    sources = outputs[0].sources
    for call in (each for each in sources if isinstance(each, Node) and each.function == "unnest"):
        mark_texts(call.arguments[0])
    uuid = values.type_of(node.child) or values.type_of(*sources)
    if uuid and uuid.name == "uuid":
        _respell_uuids(values, uuid, [node.child, *sources])
    own, theirs = values.unsorted_type_of(node.child), values.unsorted_type_of(*sources)
    kind = own or theirs
    if kind is None or (kind.labels and "THAN" not in node["comparison_type"]):
        return
    value = expression("v")
    is_alike = values.type_of(node.child, *sources) is not None
    if kind.name == "citext" and not is_alike:
        left, right = (expression(_AS_TEXT, each) for each in (node.child, value))
    elif kind.name == "interval" and not is_alike:
        left, right = key_of(kind, node.child) if own else node.child, key_of(kind, value) if theirs else value
    elif is_alike or not (own and theirs):
        left, right = key_of(kind, node.child), key_of(kind, value)
    else:
        return
    values.swap(node, node.child, left)
    node["subquery"]["node"] = _selected_from(node.query, right)


def _call(values: Values, call: Node) -> None:
    name, operands = call.function, call.arguments
    if name in ("min", "max") and len(operands) == 1:
        _extreme(values, call)
    elif name in ("arg_min", "arg_max", "min_by", "max_by") and len(operands) > 1:
        if kind := values.unsorted_type_of(operands[1]):
            call_with_key = expression(f"f($1, $2{', $3' * (len(operands) > 2)})", operands[0], key_of(kind, operands[1]), *operands[2:])
            values.tree.will_change(call)
            call["arguments"] = call_with_key["arguments"]
    elif name == "approx_count_distinct" or (name == "count" and call["distinct"]):
        holder = operands[0] if operands[0].row_values else call
        for operand in holder.arguments:
            if kind := values.merging_type_of(operand):
                values.swap(holder, operand, key_of(kind, operand))
    elif name == "string_agg" and call["distinct"] and not call.get("order_bys", Node()).orders:
        if values.merging_type_of(operands[0]):  # PostgreSQL converts it to text first
            values.swap(call, operands[0], expression(_AS_TEXT, operands[0]))
    elif len(operands) > 1 and (name in (*_LIKES, "strpos", "replace", "split_part", "translate") or name.startswith("regexp_")):
        kind = values.type_of(operands[0])
        if kind and kind.name == "citext":
            _match(values, call)


def _extreme(values: Values, call: Node) -> None:
    """The result is one of the stored texts, so it keeps its type."""
    (value,) = call.arguments
    kind = values.unsorted_type_of(value)
    if kind is None:
        return
    tree = values.tree
    tree.will_change(call)
    call["distinct"] = False
    if call.kind == "WINDOW" or kind.keeps_equality:
        call["arguments"] = expression("f($1, $2)", value, key_of(kind, value))["arguments"]
        tree.rename(call, f"arg_{call.function}")
        return
    # Of equal values it always takes the same, as a view needs.
    order = f"$2 {'DESC' if call.function == 'max' else 'ASC'} NULLS LAST, encode($1) ASC"
    call["order_bys"] = expression(f"first($1 ORDER BY {order})", value, key_of(kind, value))["order_bys"]
    tree.rename(call, "first")


def _match(values: Values, call: Node) -> None:
    """The patterns for a citext ignore case."""
    value, pattern, *_ = call.arguments
    text = constant_text(pattern)
    if call.function in _LIKES:
        values.tree.replace(call, _LIKES[call.function], *call.arguments)
    elif call.function == "strpos":
        values.tree.replace(call, f"strpos(lower({_AS_TEXT}), lower(CAST($2 AS VARCHAR)))", value, pattern)
    elif call.function.startswith("regexp_"):
        values.swap(call, value, expression(_AS_TEXT, value))
        values.swap(call, pattern, expression("'(?i)' || $1", pattern) if text is None else expression(quote_text(f"(?i){text}")))
    else:
        given = values.parameters.get(pattern.identifier.lower(), text)
        has_no_letters = given.lower() == given.upper() if isinstance(given, str) else is_untyped(pattern)
        if has_no_letters:
            values.swap(call, value, expression(_AS_TEXT, value))
