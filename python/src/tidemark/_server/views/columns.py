"""Finds the columns of its tables that a query uses, so that a view outlasts changes of the others.

A star uses only what the queries around it take from it. Where a query depends on the number or the order of columns, it uses all.
"""

import re
from collections.abc import Callable, Mapping
from typing import Any

from tidemark._engine.syntax.lineage import alias_of
from tidemark._engine.syntax.node import Node, walk

from .check import is_unnest, walk_own
from .shape import Table

_Path = tuple[str, ...]  # the parts of a reference, in lower case
_Names = set[str] | None  # in lower case; None stands for all columns

_NUMBERED = re.compile(r"([_:]\d+)+$")  # as DuckDB renames a subquery's second column of a name


def used_columns(query: Node, tables: Mapping[str, Table], name_of: Callable[[Node], str]) -> dict[str, list[str]]:
    """The query has no WITH clause. Each table also gets its key, and at least one column."""
    finder = _Finder(tables, name_of)
    finder.query(query, None)
    return {
        name: [each for each in table.schema.names if each.lower() in finder.used[name] or each in table.key]
        or table.schema.names[:1]
        for name, table in tables.items()
    }


def confined_columns(
    query: Node, tables: Mapping[str, Table], name_of: Callable[[Node], str], names: list[str], key: list[str] | None
) -> dict[str, dict[str, list[str]]]:
    """Returns by table the columns on which only some columns of a query's result depend, each with the names of those.

    names are the columns of the result, and key those that tell its rows apart, if that is known.
    """
    if query.type != "SELECT_NODE" or any(each.type == "DISTINCT_MODIFIER" for each in query.modifiers):
        return {}

    def used_by(items: list[Node], wanted: set[str]) -> dict[str, set[str]]:
        finder = _Finder(tables, name_of)
        finder.query(query.but(select_list=items), wanted)
        return finder.used

    separate = _separate_items(query, key)
    others = [item for item in query.select_list if separate.get(_name_of_item(item)) is not item]
    always = used_by(others, set())
    confined: dict[str, dict[str, list[str]]] = {}
    for name in names:
        own = [separate[name.lower()]] if name.lower() in separate else []
        for table, used in used_by(others + own, set() if own else {name.lower()}).items():
            only_here = used - always[table]
            for column in (each for each in tables[table].schema.names if each.lower() in only_here):
                confined.setdefault(table, {}).setdefault(column, []).append(name)
    return confined


def _separate_items(select: Node, key: list[str] | None) -> dict[str, Node]:
    """Returns by name the items of a select list that are one column, on which neither the rows nor other items depend."""
    items = select.select_list
    ordered = [order.expression for each in select.modifiers for order in each.orders]
    chosen_by = [*select.groups, *ordered]
    positions = {int(each.integer) - 1 for each in chosen_by if each.integer}
    groups_by_all = select.groups_by_all
    is_unclear = any(each.kind in ("STAR", "COLLATE") for each in walk(chosen_by))
    if is_unclear or (groups_by_all and key is None) or (positions and any(map(_may_be_several, walk(items)))):
        return {}
    needed = _names_within([value for clause, value in select.items() if clause != "select_list"])
    for item in items:
        needed |= _names_within(item) - {_name_of_item(item)}
    # The name of a bare column means the same without its item.
    needed -= {_name_of_item(item) for item in items if not item.alias and len(item.column_names) == 1}
    needed |= {name.lower() for name in key or ()} if groups_by_all else set()
    single = (item for at, item in enumerate(items) if at not in positions and not any(map(_may_be_several, walk(item))))
    return {name: item for item in single if (name := _name_of_item(item)) and name not in needed}


def _name_of_item(item: Node) -> str:
    """Returns the name of a column of the result in lower case, or "" if DuckDB makes it up."""
    return (item.alias or (item.column_names[-1] if item.kind == "COLUMN_REF" else "")).lower()


def _names_within(tree: Any) -> set[str]:
    """Returns the names that may refer to an item of the select list."""
    nodes = list(walk(tree))
    parts = [part for node in nodes if node.kind == "COLUMN_REF" for part in node.column_names]
    parts += [node[part] for node in nodes if node.kind == "FUNCTION" for part in ("catalog", "schema")]
    return {part.lower() for part in parts}


class _Finder:
    def __init__(self, tables: Mapping[str, Table], name_of: Callable[[Node], str]) -> None:
        self._columns = {name: set(map(str.lower, table.schema.names)) for name, table in tables.items()}
        self._name_of = name_of
        self.used: dict[str, set[str]] = {name: set() for name in tables}

    def query(self, node: Node, wanted: _Names) -> set[_Path]:
        """Notes the columns that some of a query's own need. Returns the references that may be to outer queries."""
        if node.type != "SELECT_NODE":
            return self._references(list(node.values()))
        items, joins = node.from_table.joined()
        clauses = [value for key, value in node.items() if key != "from_table"]
        clauses += [value for join in joins for key, value in join.items() if key not in ("left", "right")]
        paths = self._references(clauses)
        stars = list(filter(_is_plain_star, node.select_list))
        named = {name.lower() for join in joins for name in join.using_columns}
        named |= {name.lower() for star in stars for name in _names_in(star)}
        sorted_by = [order.expression for each in node.modifiers for order in each.orders]
        harmless = {id(each) for each in [*stars, *sorted_by] if each.kind == "STAR" and not each["expr"]}
        takes_all = any(join.ref_type == "NATURAL" for join in joins) or any(
            each.kind in ("STAR", "POSITIONAL_REFERENCE") and id(each) not in harmless
            for each in walk_own([clauses, items])
        )
        if _compares_rows(node, sorted_by):
            wanted = None
        outer = set(paths)
        for item in reversed(items):  # each may refer to those before it
            alias = alias_of(item)
            has_star = any(star.relation_name.lower() in ("", alias) for star in stars)
            is_whole_row = any(path[-1] == alias for path in paths) and alias not in self._known_columns(item)
            names = named | {path[0] for path in paths} | (wanted or set() if has_star else set())
            names |= {path[path.index(alias) + 1] for path in paths if alias in path[:-1]}
            names |= {_NUMBERED.sub("", name) for name in names} if item.type == "SUBQUERY" else set()
            is_whole = takes_all or is_whole_row or item.column_aliases or (has_star and wanted is None)
            earlier = self._item(item, None if is_whole else names)
            paths |= earlier
            outer = {path for path in outer if not self._has(item, path)} | earlier
        return outer

    def _item(self, item: Node, names: _Names) -> set[_Path]:
        if item.type == "SUBQUERY":
            return self.query(item.query, names)
        if item.type == "BASE_TABLE":
            table = self._name_of(item)
            self.used[table] |= self._columns[table] if names is None else names
            return set()
        if item.type == "PIVOT":  # which groups by all columns that it does not name
            for node in walk_own(item):
                if node.type == "BASE_TABLE":
                    self._item(node, None)
        return self._references(item)

    def _references(self, tree: Any) -> set[_Path]:
        """Also notes what the subqueries use."""
        paths: set[_Path] = set()
        untested = set()
        for node in walk_own(tree):
            if node.subquery_type == "EXISTS":
                untested.add(id(node.query))
            elif "cte_map" in node:
                paths |= self.query(node, set() if id(node) in untested else None)
            elif node.kind == "COLUMN_REF":
                paths.add(tuple(map(str.lower, node.column_names)))
            elif node.kind == "FUNCTION" and node["schema"]:  # name.upper()
                paths.add(tuple(part.lower() for part in (node["catalog"], node["schema"]) if part))
        return paths

    def _has(self, item: Node, path: _Path) -> bool:
        """Reports whether a reference is to a column that an item of FROM has."""
        is_qualified = len(path) == 2 and path[0] == alias_of(item)
        return (len(path) == 1 or is_qualified) and path[-1] in self._known_columns(item)

    def _known_columns(self, item: Node) -> set[str]:
        """Returns names that an item of FROM certainly has."""
        if item.column_aliases:
            return set(map(str.lower, item.column_aliases))
        if item.type == "BASE_TABLE":
            return self._columns[self._name_of(item)]
        if item.type != "SUBQUERY" or item.query.type != "SELECT_NODE":
            return set()
        node = item.query
        names = set()
        for each in node.select_list:
            if each.kind == "COLUMN_REF" or (each.alias and not any(map(_may_be_several, walk(each)))):
                names.add((each.alias or each.column_names[-1]).lower())
            elif _is_plain_star(each) and not any(_names_in(each)):
                names.update(*map(self._known_columns, node.from_table.joined()[0]))
        return names


def _is_plain_star(item: Node) -> bool:
    return item.kind == "STAR" and not (item["columns"] or item["expr"] or item["rename_list"])


def _may_be_several(node: Node) -> bool:
    return node.kind == "STAR" or is_unnest(node)


def _names_in(star: Node) -> list[str]:
    """The first may be that of a struct."""
    names = [star.relation_name, *star["exclude_list"], *(each["key"] for each in star["replace_list"])]
    return names + [each["column"] for each in star["qualified_exclude_list"]]


def _compares_rows(node: Node, sorted_by: list[Node]) -> bool:
    """Reports whether the rows of a SELECT may depend on columns of its result that it does not name."""
    return (
        bool(node.groups)
        or node.groups_by_all
        or any(each.type == "DISTINCT_MODIFIER" for each in node.modifiers)
        or any(each.kind in ("STAR", "CONSTANT", "COLLATE") for each in sorted_by)
    )
