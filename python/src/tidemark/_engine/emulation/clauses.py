"""Rewrites the clauses that compare rows: ORDER BY, GROUP BY, DISTINCT, partitions, set operations and USING."""

import json
from collections.abc import Iterator, Sequence
from functools import cache
from typing import Any

from tidemark._client.quoting import quote_name
from tidemark._engine.syntax.lineage import Output, alias_of
from tidemark._engine.syntax.node import Node, walk
from tidemark._engine.syntax.parser import evaluate
from tidemark._engine.syntax.tree import expression

from .values import Values, copy_of, key_of

_RETURNS_ITS_ORDER = {"quantile_cont", "quantile_disc", "quantile", "mode"}  # with WITHIN GROUP


def spell_out_joins(values: Values) -> None:
    """Turns USING into ON. The columns of the left side then stand for both."""
    tree, lineage = values.tree, values.lineage
    for join in tree.nodes:
        if join.type != "JOIN" or join.join_type not in ("INNER", "LEFT") or not (names := sorted(lineage.shared_names(join))):
            continue
        pairs = [(_owner(values, join.left, name), _owner(values, join.right, name)) for name in names]
        sides = [side for pair in pairs for side in pair if side]
        if len(sides) < 2 * len(names) or not any(values.merging_type_of(*output.sources) for _, output in sides):
            continue
        query = tree.query_of(join)
        equalities = []
        for name, (left, output), (right, _) in zip(names, sides[::2], sides[1::2], strict=True):
            equalities.append(f"{quote_name(left)}.{quote_name(name)} = {quote_name(right)}.{quote_name(name)}")
            for node in walk(query):
                if node.column_names and [name] == list(map(str.lower, node.column_names)) and _refers_to(values, node, output):
                    node["column_names"] = [left, *node.column_names]
            for star in (each for each in query.select_list if each.kind == "STAR" and not each.relation_name):
                star["qualified_exclude_list"].append(Node(catalog="", schema="", table=right, column=name))
        tree.will_change(join)
        join.update(using_columns=[], ref_type="REGULAR", condition=expression(" AND ".join(equalities)))
        values.refresh()
        lineage = values.lineage


def _owner(values: Values, side: Node, name: str) -> tuple[str, Output] | None:
    """Returns the first part of one side of a join that has a column, by its alias, and that column."""
    return next(((alias_of(item), each) for item in side.joined()[0] for each in values.lineage.outputs(item) if each.name == name), None)


def _refers_to(values: Values, reference: Node, output: Output) -> bool:
    """A key of ORDER BY means a column of the result first."""
    tree = values.tree
    is_key = "null_order" in tree.parent(reference) and any(item.alias.lower() == output.name for item in tree.query_of(reference).select_list)
    return not is_key and any(each is output.sources[0] for each in values.lineage.referred(reference))


def merge_equal_rows(values: Values) -> None:
    """Gives DISTINCT and the set operations a second step, if different texts can be equal or must be sorted."""
    for query in values.tree.nodes:
        is_set = query.type == "SET_OPERATION_NODE"
        is_distinct = any(each.type == "DISTINCT_MODIFIER" and not each["distinct_on_targets"] for each in query.modifiers)
        if not is_set and not is_distinct:
            continue
        outputs = values.lineage.outputs(query)
        names = [each.name for each in outputs if each.name]
        if not any(values.unsorted_type_of(*each.sources) for each in outputs) or len(set(names)) < len(names):
            continue
        merges = (is_distinct or not query["setop_all"]) and any(values.merging_type_of(*each.sources) for each in outputs)
        if merges and values.lineage.knows_columns(query):
            _merge(values, query, outputs)
        elif is_set and any(values.unsorted_type_of(*values.lineage.sorted_by(order)) for each in query.modifiers for order in each.orders):
            _nest(values, query, "")  # so that its keys can be expressions
        values.refresh()


def _merge(values: Values, query: Node, outputs: Sequence[Output]) -> None:
    """Keeps the least spelling of each row."""
    orders = [order for each in query.modifiers for order in each.orders]
    keys = [_as_output(values, query, order.expression) for order in orders]
    if None in keys:
        return
    columns = [expression(_reference(outputs, at)) for at in range(len(outputs))]
    kinds = [values.merging_type_of(*each.sources) for each in outputs]
    if query.get("setop_type") in ("INTERSECT", "EXCEPT"):
        if len(query.branches) != 2 or not all(each.name for each in outputs):
            return
        _filter_by_second_branch(values, query, outputs)
    elif query.branches:
        query["setop_all"] = True
    for order, key in zip(orders, keys, strict=True):
        order["expression"] = key
    query["modifiers"] = [each for each in query.modifiers if each.type != "DISTINCT_MODIFIER"]
    partitions = [key_of(kind, column) if kind else column for kind, column in zip(kinds, columns, strict=True)]
    spellings = ", ".join(f"encode({_reference(outputs, at)}) ASC" for at, kind in enumerate(kinds) if kind)
    _nest(values, query, f"QUALIFY row_number() OVER (ORDER BY {spellings}) = 1")
    query.qualify.left["partitions"] = partitions


def _filter_by_second_branch(values: Values, query: Node, outputs: Sequence[Output]) -> None:
    """Writes INTERSECT or EXCEPT with comparisons, and leaves the duplicates."""
    names = ", ".join(f"c{at}" for at in range(len(outputs)))
    are_equal = " AND ".join(f"kept.{quote_name(each.name)} IS NOT DISTINCT FROM others.c{at}" for at, each in enumerate(outputs))
    join = "SEMI" if query["setop_type"] == "INTERSECT" else "ANTI"
    joined = expression(f"(SELECT kept.* FROM (SELECT 1) AS kept {join} JOIN (SELECT 1) AS others({names}) ON {are_equal})").query
    joined.from_table.left["subquery"]["node"], joined.from_table.right["subquery"]["node"] = query.branches
    joined.update(modifiers=query.modifiers, cte_map=query["cte_map"])
    values.tree.will_change(query)
    query.clear()
    query.update(joined)


def _nest(values: Values, query: Node, clauses: str) -> None:
    """Makes a query a selection of all its own columns. ORDER BY, LIMIT and WITH move to that selection."""
    outer = expression(f"(SELECT * FROM (SELECT 1) {clauses})").query
    outer.from_table["subquery"]["node"] = query.but(modifiers=[], cte_map=outer["cte_map"])
    outer.update(modifiers=query.modifiers, cte_map=query["cte_map"])
    values.tree.will_change(query)
    query.clear()
    query.update(outer)


def _reference(outputs: Sequence[Output], at: int) -> str:
    return quote_name(outputs[at].name) if outputs[at].name else f"#{at + 1}"


def _as_output(values: Values, query: Node, key: Node) -> Node | None:
    """Returns a key of ORDER BY that needs only the result of its query."""
    outputs = values.lineage.outputs(query)
    if key.integer or key.kind == "STAR" or _named(outputs, key) is not None:
        return key
    identity = _identity(values, key)
    for at, output in enumerate(outputs):
        if all(_identity(values, each) == identity if isinstance(each, Node) else [id(each)] == identity for each in output.sources):
            return expression(str(at + 1))
    return None


def _named(outputs: Sequence[Output], key: Node) -> int | None:
    return next((at for at, each in enumerate(outputs) if [each.name] == list(map(str.lower, key.column_names))), None)


def _identity(values: Values, value: Any) -> Any:
    """Is the same for expressions that differ only in how they name their columns."""
    if isinstance(value, list):
        return [_identity(values, each) for each in value]
    if not isinstance(value, Node):
        return value
    if value.kind == "COLUMN_REF":
        return list(map(id, values.lineage.referred(value))) or json.dumps(value.column_names).lower()
    return {key: _identity(values, each) for key, each in value.items() if not key.startswith(("query_location", "alias", "is_written"))}


def sort_values(values: Values) -> None:
    for node in values.tree.nodes:
        if node.modifiers:
            _sort_result(values, node)
        if "null_order" in node and not _is_of_query(values, node):
            call = values.tree.parent(values.tree.parent(node))
            kind = None if call.get("distinct") else values.unsorted_type_of(node.expression)  # its keys must be among its arguments
            if kind and (kind.name == "interval" or call.function not in _RETURNS_ITS_ORDER):
                values.swap(node, node.expression, key_of(kind, node.expression))
        for partition in node.partitions:
            if kind := values.merging_type_of(partition):
                values.tree.will_change(node)
                node["partitions"] = [key_of(kind, each) if each is partition else each for each in node.partitions]


def _is_of_query(values: Values, order: Node) -> bool:
    holder = values.tree.parent(order)
    return any(each is holder for each in values.tree.parent(holder).modifiers)


def _sort_result(values: Values, query: Node) -> None:
    lineage = values.lineage
    outputs = lineage.outputs(query)
    for modifier in query.modifiers:
        is_by_all = any(order.expression.kind == "STAR" for order in modifier.orders)
        if is_by_all and any(values.unsorted_type_of(*each.sources) for each in outputs) and values.lineage.knows_columns(query):
            values.tree.will_change(modifier)
            modifier["orders"] = [modifier.orders[0].but(expression=expression(str(at + 1))) for at in range(len(outputs))]
        places = [(order, order.expression, values.unsorted_type_of) for order in modifier.orders]
        places += [(modifier, key, values.merging_type_of) for key in modifier.get("distinct_on_targets", ())]
        for holder, key, type_of in places:
            kind = type_of(*lineage.keyed_by(key, query))
            if kind and (value := _meant(values, query, key)):
                values.swap(holder, key, key_of(kind, value))


def _meant(values: Values, query: Node, key: Node) -> Node | None:
    """Returns an expression over FROM for a key, which may be the position or the name of a column of the result."""
    outputs = values.lineage.outputs(query)
    at = int(key.integer) - 1 if key.integer else _named(outputs, key)
    if key.kind == "STAR" or query.type != "SELECT_NODE":
        return None
    if at is None:
        return key
    if key.integer and not (0 <= at < len(outputs) and values.lineage.knows_columns(query)):
        return None
    source = outputs[at].sources[0]
    for item in query.select_list:
        if item is source:
            return None if any(each.function == "unnest" for each in walk(item)) else copy_of(item)
    for item in query.from_table.joined()[0]:  # it comes from a star
        for own, output in enumerate(values.lineage.outputs(item)):
            if output.sources is outputs[at].sources and output.name:
                return expression(f"{quote_name(alias_of(item))}.{quote_name(output.name)}")
            if output.sources is outputs[at].sources and item is query.from_table:
                return expression(f"#{own + 1}")
    return None


def group_values(values: Values) -> None:
    """Groups by keys. The other clauses then get the least spelling in each group."""
    tree = values.tree
    for query in tree.nodes:
        if query.groups_by_all:
            _spell_out_groups(values, query)
        if not query.groups or len(query["group_sets"]) > 1:
            continue
        for at, group in enumerate(query.groups):
            is_alias = len(group.column_names) == 1 and _named(values.lineage.outputs(query.from_table), group) is None
            value = _meant(values, query, group) if group.integer or is_alias else group
            kind = values.merging_type_of(*values.lineage.keyed_by(group, query)) if value is not group else values.merging_type_of(group)
            if not kind or not value:
                continue
            original = values.lineage.keyed_by(group, query)[0] if value is not group else group
            identity = _identity(values, original) if isinstance(original, Node) else [id(original)]
            uses = {id(each): each for each in _outside_aggregates(query) if _identity(values, each) == identity}
            tree.will_change(query)
            query.groups[at] = key_of(kind, copy_of(value))
            for use in uses.values():
                tree.replace(use, "first($1 ORDER BY encode($1) ASC)", use)
            values.refresh()


def _spell_out_groups(values: Values, query: Node) -> None:
    """Replaces GROUP BY ALL with the positions that it stands for."""
    items = query.select_list
    if any(item.kind == "STAR" for item in items) or not any(map(values.merging_type_of, items)):
        return
    parts = [list(walk(item)) for item in items]
    is_total = [any(each.kind == "WINDOW" or _is_aggregate(each) for each in nodes) for nodes in parts]
    positions = [at + 1 for at, nodes in enumerate(parts) if not is_total[at] and any(each.column for each in nodes)]
    if any(values.merging_type_of(items[at - 1]) for at in positions):
        values.tree.will_change(query)
        query.update(aggregate_handling="STANDARD_HANDLING", group_sets=[list(range(len(positions)))])
        query["group_expressions"] = [expression(str(at)) for at in positions]


def _outside_aggregates(query: Node) -> Iterator[Node]:
    """Yields the expressions that a query computes for each group, without those of its subqueries."""
    pending: list[Any] = [query.select_list, query.having, query.qualify, query.modifiers]
    while pending:
        value = pending.pop()
        if isinstance(value, list):
            pending += value
        elif isinstance(value, Node) and not _is_aggregate(value) and not value.type.endswith("_NODE"):
            if value.kind:
                yield value
            pending += value.values()


def _is_aggregate(node: Node) -> bool:
    return node.kind == "FUNCTION" and node.function in _aggregates()


@cache
def _aggregates() -> set[str]:
    return {name for (name,) in evaluate("SELECT function_name FROM duckdb_functions() WHERE function_type = $1", "aggregate")}
