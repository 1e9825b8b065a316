"""Finds out from the syntax tree of a query which rows of its result a changed row can affect.

The main table is the first one in FROM. The origin of a column is the expression over one row of that table which gives
its value. An origin that is in every GROUP BY and PARTITION BY divides the table and the result into the same parts.
"""

import json
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any

import pyarrow as pa

from ..._pushdown import quote_name
from ..._syntax import Node, integer_of, operator_of, parse, unparse, walk
from .check import function_of, functions

_PLAIN_CLASSES = {"COLUMN_REF", "CONSTANT", "FUNCTION", "CAST", "TYPE", "OPERATOR", "COMPARISON", "CONJUNCTION"}
_PLAIN_CLASSES |= {"CASE", "BETWEEN"}
_NOT_MEANING = {"query_location", "query_location_length", "alias"}


class UnsupportedError(Exception):
    """Says why a cheaper plan does not fit a query."""


@dataclass(frozen=True)
class Table:
    """A source, as far as a plan depends on it."""

    schema: pa.Schema
    key: list[str]
    has_history: bool = True  # it can be read at earlier offsets
    expires: bool = False


@dataclass(eq=False)
class Column:
    name: str
    origin: Node | None = None
    table: str = ""  # the name that qualifies it
    is_in_star: bool = True  # a star without a table has the column of USING only once


@dataclass
class Relation:
    columns: list[Column]
    key: list[Column] | None = None  # those that tell the rows apart, if that is known; none for a single row
    has_unknown_columns: bool = False

    def find(self, names: list[str]) -> tuple[Column, list[str]] | None:
        """Returns the column that a reference begins with, and the fields after that."""
        folded = [name.lower() for name in names]
        for at in reversed(range(min(len(names), 4))):
            for column in self.columns:
                if column.name.lower() == folded[at] and (at == 0 or column.table.lower() == folded[at - 1]):
                    return column, names[at + 1 :]
        return None

    def column_of(self, node: Node) -> Column | None:
        """Returns None unless an expression is a whole column."""
        found = self.find(node["column_names"]) if node.get("class") == "COLUMN_REF" else None
        return found[0] if found and not found[1] else None

    def identity(self, node: Node) -> str:
        """Is the same for expressions that differ only in how they name columns."""

        def numbered(each: Node) -> Node | None:
            found = self.find(each["column_names"]) if each.get("class") == "COLUMN_REF" else None
            return {"column": self.columns.index(found[0]), "fields": found[1]} if found else None

        return meaning(rewritten(node, numbered))

    def origin(self, node: Node) -> Node | None:
        references = [each for each in walk(node) if each.get("class") == "COLUMN_REF"]
        if not references or not all(map(_is_plain, walk(node))):
            return None
        origins = {}
        for reference in references:
            column, fields = self.find(reference["column_names"]) or (Column(""), [])
            if column.origin is None or (fields and column.origin["class"] != "COLUMN_REF"):
                return None
            origins[id(reference)] = column.origin
            if fields:
                origins[id(reference)] = reference_to(*column.origin["column_names"], *fields)
        result: Node = rewritten(node, lambda each: origins.get(id(each)))
        return result


def rewritten(tree: Any, replacement: Callable[[Node], Node | None]) -> Any:
    """Returns a copy of a tree, with the outermost nodes replaced that have a replacement."""
    if isinstance(tree, list):
        return [rewritten(each, replacement) for each in tree]
    if not isinstance(tree, dict):
        return tree
    replaced = replacement(tree)
    if replaced is None:
        return {key: rewritten(value, replacement) for key, value in tree.items()}
    return {**replaced, "alias": tree["alias"]} if "alias" in tree and "class" in replaced else replaced


def meaning(node: Node) -> str:
    def plain(tree: Any, ignored: set[str]) -> Any:
        if isinstance(tree, dict):  # an inner alias can be the name of a struct's field
            return {key: plain(value, _NOT_MEANING - {"alias"}) for key, value in tree.items() if key not in ignored}
        return [plain(each, ignored) for each in tree] if isinstance(tree, list) else tree

    return json.dumps(plain(node, _NOT_MEANING), sort_keys=True)


def query_of(text: str) -> Node:
    document = parse(text, is_verbose=True)
    if "statements" not in document:
        raise UnsupportedError("DuckDB cannot write a part of the query as SQL")
    node: Node = document["statements"][0]["node"]
    return node


def reference_to(*names: str) -> Node:
    return {"class": "COLUMN_REF", "type": "COLUMN_REF", "alias": "", "column_names": list(names)}


def sql_of_query(node: Node) -> str:
    """Raises UnsupportedError unless the text has exactly the meaning of the tree."""
    text = unparse({"error": False, "statements": [{"node": node, "named_param_map": []}]})
    if meaning(query_of(text)) != meaning(node):
        raise UnsupportedError("DuckDB cannot write a part of the query as SQL")
    return text


def sql_of(expression: Node) -> str:
    if expression["class"] == "COLUMN_REF":
        return ".".join(map(quote_name, expression["column_names"]))
    query = {**query_of("SELECT 1"), "select_list": [{**expression, "alias": ""}]}
    return sql_of_query(query).removeprefix("SELECT ")


def is_aggregate(node: Node) -> bool:
    return function_of(node) in functions().aggregates


def is_unnest(node: Node) -> bool:
    return function_of(node) in functions().unnesting


def _is_plain(node: Node) -> bool:
    if function_of(node) == "error":  # which TRY refuses
        return False
    return node.get("class", "CONSTANT") in _PLAIN_CLASSES and not is_aggregate(node) and not is_unnest(node)


def _walk_own(tree: Node) -> Iterator[Node]:
    """Leaves out what is inside of subqueries."""
    return walk(rewritten(tree, lambda node: {"class": "SUBQUERY"} if node.get("class") == "SUBQUERY" else None))


def _conjuncts(condition: Node | None) -> Iterator[Node]:
    if condition and condition["type"] == "CONJUNCTION_AND":
        for child in condition["children"]:
            yield from _conjuncts(child)
    elif condition:
        yield condition


@dataclass
class Select:
    """One SELECT, with its stars expanded."""

    node: Node
    source: Relation
    items: list[Node]
    groups: list[Node] | None  # None unless it aggregates

    def position(self, expression: Node) -> int | None:
        """Returns the index of the item that has an expression."""
        identity = self.source.identity(expression)
        return next((at for at, item in enumerate(self.items) if self.source.identity(item) == identity), None)

    def meant(self, expression: Node) -> Node:
        """Resolves the alias of an item. A column of the same name comes first, as in DuckDB."""
        if expression["class"] != "COLUMN_REF" or self.source.find(expression["column_names"]):
            return expression
        name = ".".join(expression["column_names"]).lower()
        return next((item for item in reversed(self.items) if item["alias"].lower() == name), expression)


@dataclass
class Shape:
    """Analyses a query. Only the key of the result is known if there is an obstacle."""

    tables: Mapping[str, Table]
    name_of: Callable[[Node], str | None]  # the full name of a table in FROM, or None for one of a WITH clause
    main: str = ""
    obstacle: str = ""
    # For each joined table, the origins that the columns of its key equal.
    lookups: dict[str, list[Node]] = field(default_factory=dict)
    # For each GROUP BY, DISTINCT and window, the meanings of the origins that it divides the rows by.
    divisions: list[set[str]] = field(default_factory=list)
    selects: list[Select] = field(default_factory=list)  # the innermost first

    def _block(self, reason: str) -> Relation:
        self.obstacle = self.obstacle or reason
        return Relation([], has_unknown_columns=True)

    def query(self, node: Node) -> Relation:
        if node["type"] != "SELECT_NODE":
            return self._block("it combines several queries")
        if node["cte_map"]["map"]:
            self._block("it has a WITH clause")
        source = self._from(node["from_table"])
        own = list(_walk_own({key: value for key, value in node.items() if key not in ("from_table", "cte_map")}))
        self._check_expressions(own)
        modifiers = {each["type"]: each for each in node["modifiers"]}
        is_distinct_on = bool(modifiers.get("DISTINCT_MODIFIER", {}).get("distinct_on_targets"))
        if is_distinct_on or modifiers.keys() - {"ORDER_MODIFIER", "DISTINCT_MODIFIER"}:
            self._block("it has LIMIT or DISTINCT ON")
        items = self._items(node["select_list"], source)
        if items is None or node["group_sets"] not in ([], [list(range(len(node["group_expressions"])))]):
            return self._block("it has grouping sets, or a star that is not plain")
        select = Select(node, source, items, None)
        select.groups = self._groups(select, own)
        self.selects.append(select)
        columns = [Column(_name(item), source.origin(item)) for item in items]
        windows = [each for each in own if each.get("class") == "WINDOW"]
        for expressions in [*(window["partitions"] for window in windows), select.groups]:
            if expressions is not None:
                self.divisions.append({meaning(each) for each in map(source.origin, expressions) if each})
        is_multiplied = any(map(is_unnest, own))
        key = None if is_multiplied else self._key(select, columns)
        if "DISTINCT_MODIFIER" in modifiers and not is_distinct_on:
            self.divisions.append({meaning(column.origin) for column in columns if column.origin})
            key = columns if key is None else key
        return Relation(columns, key, has_unknown_columns=is_multiplied)

    def _check_expressions(self, nodes: list[Node]) -> None:
        classes = {node.get("class") for node in nodes}
        if "SUBQUERY" in classes:
            self._block("it has a subquery in an expression")
        if classes & {"COLLATE", "POSITIONAL_REFERENCE"}:
            self._block("it has COLLATE, or names a column by its position")

    def _items(self, select_list: list[Node], source: Relation) -> list[Node] | None:
        items = []
        for item in select_list:
            if item["class"] != "STAR":
                if any(each.get("class") == "STAR" for each in walk(item)):
                    return None
                items.append(item)
                continue
            options = ("columns", "expr", "replace_list", "rename_list", "qualified_exclude_list")
            if source.has_unknown_columns or any(item.get(option) for option in options):
                return None
            table = item["relation_name"].lower()
            excluded = {name.lower() for name in item["exclude_list"]}
            chosen = [each for each in source.columns if (each.table.lower() == table if table else each.is_in_star)]
            if not chosen:  # the fields of a struct
                return None
            items += [reference_to(each.table, each.name) for each in chosen if each.name.lower() not in excluded]
        return items

    def _groups(self, select: Select, own: list[Node]) -> list[Node] | None:
        node = select.node
        if node["aggregate_handling"] == "FORCE_AGGREGATES":
            kinds = [(item, [each.get("class") for each in _walk_own(item)]) for item in select.items]
            plain = [item for item, classes in kinds if "COLUMN_REF" in classes and "WINDOW" not in classes]
            return [item for item in plain if not any(map(is_aggregate, _walk_own(item)))]
        if not node["group_sets"] and not node["having"] and not any(map(is_aggregate, own)):
            return None
        groups = []
        for group in node["group_expressions"]:
            ordinal = int(integer_of(group) or 0)
            meant = select.items[ordinal - 1] if 0 < ordinal <= len(select.items) else select.meant(group)
            if meant is not group and (select.source.has_unknown_columns or any(map(is_unnest, own))):
                self._block("it groups by a name or position that could be one of several columns")
            groups.append(meant)
        return groups

    def _key(self, select: Select, columns: list[Column]) -> list[Column] | None:
        candidates = [select.groups]
        if select.groups is None and select.source.key is not None:
            candidates = [[reference_to(column.table, column.name) for column in select.source.key]]
        for condition in _conjuncts(select.node["qualify"]):
            if operator_of(condition) in ("=", "<=") and integer_of(condition["right"]) == "1":
                window = select.meant(condition["left"])
                if window["class"] == "WINDOW" and window["function_name"].lower() == "row_number":
                    candidates.insert(0, window["partitions"])
        for expressions in candidates:
            positions = [select.position(each) for each in expressions or ()]
            if expressions is not None and None not in positions:
                return [columns[at] for at in dict.fromkeys(positions) if at is not None]
        return None

    def _from(self, node: Node) -> Relation:
        if node["type"] == "JOIN":
            return self._join(node)
        if node.get("column_name_alias"):
            return self._block("it renames the columns of a table in FROM")
        if node["type"] == "SUBQUERY":
            inner = self.query(node["subquery"]["node"])
            if len({column.name.lower() for column in inner.columns} - {""}) < len(inner.columns):
                inner.has_unknown_columns = True  # DuckDB makes up names
            for column in inner.columns:
                column.table = node["alias"] or "unnamed_subquery"
            return inner
        name = self.name_of(node) if node["type"] == "BASE_TABLE" else None
        if name is None:
            return self._block("it does not begin with a table")
        self.main = name
        relation = self._table(node, name)
        for column in relation.columns:
            column.origin = reference_to(column.name)
        return relation

    def _table(self, node: Node, name: str) -> Relation:
        table = self.tables[name]
        if not table.has_history:
            self._block(f"{name} has versioned deletes, whose changes lack the deleted rows")
        columns = {each: Column(each, table=node["alias"] or node["table_name"]) for each in table.schema.names}
        return Relation(list(columns.values()), [columns[each] for each in table.key] or None)

    def _join(self, node: Node) -> Relation:
        left = self._from(node["left"])
        right = node["right"]
        self._check_expressions(list(walk([node["condition"], right])))
        if node["join_type"] not in ("INNER", "LEFT") or node["ref_type"] not in ("REGULAR", "CROSS"):
            return self._block("it has a join that is neither inner nor left")
        if right["type"] == "TABLE_FUNCTION" and is_unnest(right["function"]):
            names = right["column_name_alias"]
            added = [Column(name, table=right["alias"] or "unnest") for name in names]
            return Relation([*left.columns, *added], None, left.has_unknown_columns or len(names) != 1)
        name = self.name_of(right) if right["type"] == "BASE_TABLE" and not right["column_name_alias"] else None
        if name is None or name == self.main or name in self.lookups:
            return self._block("it joins a subquery, or a table twice")
        joined = self._table(right, name)
        both = Relation([*left.columns, *joined.columns], None, left.has_unknown_columns)
        pairs = [
            (joined.column_of(reference_to(each)), left.origin(reference_to(each))) for each in node["using_columns"]
        ]
        for condition in _conjuncts(node["condition"]):
            if operator_of(condition) == "=":
                pairs.append((both.column_of(condition["left"]), both.origin(condition["right"])))
                pairs.append((both.column_of(condition["right"]), both.origin(condition["left"])))
        equals = {column: origin for column, origin in pairs if origin}
        if joined.key and all(column in equals for column in joined.key):
            self.lookups[name] = [equals[column] for column in joined.key]
            both.key = left.key
        else:
            self._block(f"its join does not set the whole primary key of {name} equal to values of the first table")
        for each in node["using_columns"]:
            if repeated := joined.column_of(reference_to(each)):
                repeated.is_in_star = False
        return both


def _name(item: Node) -> str:
    return str(item["alias"] or (item["column_names"][-1] if item["class"] == "COLUMN_REF" else ""))
