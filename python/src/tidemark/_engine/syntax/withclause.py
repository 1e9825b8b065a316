"""Resolves the names of WITH clauses in a verbose syntax tree.

Such a name hides a table of the same name in the later queries of its clause and in the main query, but not in its own query,
unless that is recursive.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from .node import Node

# These bound the size of a tree, which could double with each query of a clause, and its depth.
_MAX_COPIES = 16
_MAX_DEPTH = 24


@dataclass(eq=False)
class _Named:
    query: Node
    columns: list[str]
    visible: Mapping[str, _Named | None]  # None stands for the earlier rows of a recursive query
    copies: int = 0


def inlined(query: Node) -> list[Node]:
    """Returns the query with subqueries in place of the names, so that each BASE_TABLE is a table that it reads.

    Any further trees stand for queries that are used too often or too deep. In their place is a node of the type NAMED.
    """
    apart = [_Named(query, [], {})]

    def copy(tree: Any, visible: Mapping[str, _Named | None], depth: int) -> Any:
        if isinstance(tree, list):
            return [copy(each, visible, depth) for each in tree]
        if not isinstance(tree, Node):
            return tree
        if tree.type == "BASE_TABLE" and tree.table_name.lower() in visible:
            named = visible[tree.table_name.lower()]
            if not tree.schema_name or (named is None and tree.schema_name.lower() == "recurring"):
                return reference(tree, named, depth)
        if "cte_map" in tree:
            for name, own, columns in tree.named_queries:
                visible = {**visible, name: _Named(own, columns, visible)}
            tree = tree.but(cte_map=Node(map=[]))
        repeating = {**visible, tree["cte_name"].lower(): None} if tree.type == "RECURSIVE_CTE_NODE" else visible
        return Node({key: copy(value, repeating if key == "right" else visible, depth) for key, value in tree.items()})

    def reference(table: Node, named: _Named | None, depth: int) -> Node:
        common = {"alias": table.alias or table.table_name, "sample": table["sample"]}
        if named is None:
            return Node(common, type="NAMED")
        if named.copies == _MAX_COPIES or depth == _MAX_DEPTH:
            if named not in apart:
                apart.append(named)
            return Node(common, type="NAMED")
        named.copies += 1
        columns = table.column_aliases + named.columns[len(table.column_aliases) :]
        subquery = Node(node=copy(named.query, named.visible, depth + 1), named_param_map=[])
        return Node(common, type="SUBQUERY", subquery=subquery, column_name_alias=columns)

    return [copy(each.query, each.visible, 0) for each in apart]  # which grows
