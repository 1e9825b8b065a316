"""Finds out from the syntax tree of a query which rows of its result a changed row can affect.

The main table is the first one in FROM. The origin of a column is the expression over one row of a table which gives its
value. An origin that is in every GROUP BY and PARTITION BY around its table divides the table and the result into the same
parts. The equalities of joins link the tables into a tree, along which rounds find the rows that belong together.
"""

import json
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any

import pyarrow as pa

from tidemark._client.connection import Document
from tidemark._client.quoting import quote_name
from tidemark._engine.names import INTERNAL
from tidemark._engine.syntax.node import Node, walk
from tidemark._engine.syntax.parser import is_variable, parse, unparse
from tidemark._engine.syntax.tree import expression as expression_of

from .check import function_of, is_aggregate, is_unnest, walk_own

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
    hidden_columns: Sequence[str] = ()
    text_types: Document = field(default_factory=dict)
    quotients: Sequence[str] = ()
    retyped: Sequence[str] = ()


@dataclass(eq=False)
class Read:
    """One place in a query that reads a table."""

    table: str
    # For each GROUP BY, DISTINCT and window around it so far, the meanings of its origins that divide the rows.
    divisions: list[set[str]] = field(default_factory=list)
    is_optional: bool = False  # a left join may give nulls in place of its row


@dataclass
class Origin:
    read: Read
    expression: Node

    def divides(self) -> bool:
        return all(meaning(self.expression) in division for division in self.read.divisions)


@dataclass
class Link:
    """Rows of one table need only those rows of another whose values equal theirs."""

    parent: Read
    read: Read
    pairs: list[tuple[Node, Node]]  # an expression over a row of the parent, and one over a row of the other


@dataclass(eq=False)
class Column:
    name: str
    origin: Origin | None = None
    table: str = ""  # the name that qualifies it
    is_in_star: bool = True  # a star without a table has the column of USING only once


@dataclass
class Relation:
    columns: list[Column]
    key: list[Column] | None = None  # those that tell the rows apart, if that is known; none for a single row
    has_unknown_columns: bool = False
    reads: list[Read] = field(default_factory=list)
    select: Select | None = None  # one that gives the same rows, with an item for each column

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
        found = self.find(node.column_names) if node.kind == "COLUMN_REF" else None
        return found[0] if found and not found[1] else None

    def identity(self, node: Node) -> str:
        """Is the same for expressions that differ only in how they name columns."""

        def numbered(each: Node) -> Node | None:
            found = self.find(each.column_names) if each.kind == "COLUMN_REF" else None
            return Node(column=self.columns.index(found[0]), fields=found[1]) if found else None

        return meaning(rewritten(node, numbered))

    def origin(self, node: Node) -> Origin | None:
        # Rounds compute an origin within TRY, which refuses error(). The query itself still fails on such a row.
        node = rewritten(node, lambda each: expression_of("NULL") if function_of(each) == "error" else None)
        references = _references(node)
        if not references or not all(map(_is_plain, walk(node))):
            return None
        expressions = {}
        reads = set()
        for reference in references:
            column, fields = self.find(reference.column_names) or (Column(""), [])
            if column.origin is None or (fields and column.origin.expression.kind != "COLUMN_REF"):
                return None
            reads.add(column.origin.read)
            expression = column.origin.expression
            expressions[id(reference)] = reference_to(*expression.column_names, *fields) if fields else expression
        read = reads.pop()
        if reads or (read.is_optional and node.kind != "COLUMN_REF"):  # which may have a value without a row
            return None
        return Origin(read, rewritten(node, lambda each: expressions.get(id(each))))

    def divide(self, origins: list[Origin | None]) -> None:
        for read in self.reads:
            read.divisions.append({meaning(each.expression) for each in origins if each and each.read is read})


def rewritten(tree: Any, replacement: Callable[[Node], Node | None]) -> Any:
    """Returns a copy of a tree, with the outermost nodes replaced that have a replacement."""
    if isinstance(tree, list):
        return [rewritten(each, replacement) for each in tree]
    if not isinstance(tree, Node):
        return tree
    replaced = replacement(tree)
    if replaced is None:
        return Node({key: rewritten(value, replacement) for key, value in tree.items()})
    return replaced.but(alias=tree.alias) if "alias" in tree and "class" in replaced else replaced


def meaning(node: Node) -> str:
    def plain(tree: Any, ignored: set[str]) -> Any:
        if isinstance(tree, Node) and tree.kind == "STAR":  # whose lists DuckDB keeps in no order
            tree = tree.but(**{key: sorted(tree[key], key=str) for key in ("exclude_list", "qualified_exclude_list")})
        if isinstance(tree, dict):  # an inner alias can be the name of a struct's field
            return {key: plain(value, _NOT_MEANING - {"alias"}) for key, value in tree.items() if key not in ignored}
        return [plain(each, ignored) for each in tree] if isinstance(tree, list) else tree

    return json.dumps(plain(node, _NOT_MEANING), sort_keys=True)


def query_of(text: str) -> Node:
    document = parse(text, is_verbose=True)
    if "statements" not in document:
        raise UnsupportedError("DuckDB cannot write a part of the query as SQL")
    return document.query


def reference_to(*names: str) -> Node:
    return Node({"class": "COLUMN_REF", "type": "COLUMN_REF", "alias": "", "column_names": list(names)})


def sql_of_query(node: Node) -> str:
    """Raises UnsupportedError unless the text has exactly the meaning of the tree."""
    text = unparse(Node(error=False, statements=[Node(node=node, named_param_map=[])]))
    if meaning(query_of(text)) != meaning(node):
        raise UnsupportedError("DuckDB cannot write a part of the query as SQL")
    return text


def sql_of(expression: Node) -> str:
    if expression.kind == "COLUMN_REF":
        return ".".join(map(quote_name, expression.column_names))
    query = query_of("SELECT 1").but(select_list=[expression.but(alias="")])
    return sql_of_query(query).removeprefix("SELECT ")


def is_further(name: str) -> bool:
    """Reports whether a name is like those that the server adds, such as _offset. A star over two tables may repeat them."""
    return name.startswith("_")


def _references(tree: Any) -> list[Node]:
    return [each for each in walk(tree) if each.kind == "COLUMN_REF" and not is_variable(each)]


def _is_plain(node: Node) -> bool:
    if node.kind == "LAMBDA":  # one of the package, or the field of some JSON
        return is_variable(node["lhs"]) or node["expr"].text is not None
    return (node.kind or "CONSTANT") in _PLAIN_CLASSES and not is_aggregate(node) and not is_unnest(node)


def _conjuncts(condition: Node | None) -> Iterator[Node]:
    if condition and condition.type == "CONJUNCTION_AND":
        for child in condition.arguments:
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
        if expression.kind != "COLUMN_REF" or self.source.find(expression.column_names):
            return expression
        name = ".".join(expression.column_names).lower()
        return next((item for item in reversed(self.items) if item.alias.lower() == name), expression)

    def flattened(self) -> Select:
        """Merges a SELECT that only computes columns from the groups of a subquery with that."""
        inner = self.source.select
        if inner is None or inner.groups is None or self.groups is not None or self.source.has_unknown_columns:
            return self
        if self.node.where or self.node.qualify:
            return self
        if not all(map(_is_plain, walk(self.items))) or not all(map(self.source.column_of, _references(self.items))):
            return self
        if not all(inner.source.find(node.column_names) for node in _references(inner.items)):
            return self  # an alias could mean another item here

        def item_of(node: Node) -> Node | None:
            column = self.source.column_of(node)
            return inner.items[self.source.columns.index(column)] if column else None

        return replace(inner, items=rewritten(self.items, item_of))


@dataclass
class Shape:
    """Analyses a query without WITH clauses. Only the key of the result is known if there is an obstacle."""

    tables: Mapping[str, Table]
    name_of: Callable[[Node], str]  # the full name of a table in FROM
    enters_unions: bool = False  # otherwise every UNION ALL is an obstacle
    obstacle: str = ""
    reads: list[Read] = field(default_factory=list)  # that of the main table first
    links: list[Link] = field(default_factory=list)  # two for each join, one in each direction
    joins_groups: bool = False  # a joined subquery has divisions
    has_union: bool = False

    def _block(self, reason: str) -> Relation:
        self.obstacle = self.obstacle or reason
        return Relation([], has_unknown_columns=True)

    def query(self, node: Node) -> Relation:
        if node.type == "SET_OPERATION_NODE" and node["setop_all"] and node["setop_type"].startswith("UNION"):
            return self._union(node)
        if node.type != "SELECT_NODE":
            return self._block("it combines several queries")
        source = self._from(node.from_table, node.where)
        own = list(walk_own(node.but(from_table=None)))
        self._check_expressions(own)
        modifiers = {each.type: each for each in node.modifiers}
        is_distinct_on = bool(modifiers.get("DISTINCT_MODIFIER", Node()).get("distinct_on_targets"))
        if is_distinct_on or modifiers.keys() - {"ORDER_MODIFIER", "DISTINCT_MODIFIER"}:
            self._block("it has LIMIT or DISTINCT ON")
        items = self._items(node.select_list, source)
        windows = [each for each in own if each.kind == "WINDOW"]
        has_star = any(item.kind == "STAR" for item in node.select_list)
        is_incomplete = items is None or (has_star and source.has_unknown_columns)
        if is_incomplete and (windows or "DISTINCT_MODIFIER" in modifiers or _is_grouped(node, own)):
            return self._block("it divides the rows of a star whose columns are not known")
        if node["group_sets"] not in ([], [list(range(len(node.groups)))]):
            return self._block("it has grouping sets")
        if items is None:
            return Relation([], has_unknown_columns=True, reads=source.reads)
        select = Select(node, source, items, None)
        select.groups = self._groups(select, own)
        columns = [Column(_name(item, at), source.origin(item)) for at, item in enumerate(items)]
        for expressions in [*(window.partitions for window in windows), select.groups]:
            if expressions is not None:
                source.divide(list(map(source.origin, expressions)))
        is_multiplied = any(map(is_unnest, own))
        key = None if is_multiplied else self._key(select, columns)
        if "DISTINCT_MODIFIER" in modifiers and not is_distinct_on:
            source.divide([column.origin for column in columns])
            key = columns if key is None else key
        return Relation(columns, key, is_multiplied or is_incomplete, source.reads, select.flattened())

    def _union(self, node: Node) -> Relation:
        """Takes a UNION ALL. Its columns have no origins, so no scope fits."""
        self.has_union = True
        if not self.enters_unions:
            return self._block("it combines several queries")
        parts = list(map(self.query, node.branches))
        reads = [read for part in parts for read in part.reads]
        if node.modifiers or any(read.divisions or self.tables[read.table].key for read in reads):
            return self._block("it combines several queries, other than by UNION ALL of the rows of logs")
        is_unknown = node["setop_type"] != "UNION" or parts[0].has_unknown_columns
        return Relation([Column(each.name) for each in parts[0].columns], None, is_unknown, reads)

    def _check_expressions(self, nodes: list[Node]) -> None:
        classes = {node.kind for node in nodes}
        if "SUBQUERY" in classes:
            self._block("it has a subquery in an expression")
        if classes & {"COLLATE", "POSITIONAL_REFERENCE"}:
            self._block("it has COLLATE, or names a column by its position")

    def _items(self, select_list: list[Node], source: Relation) -> list[Node] | None:
        items = []
        for item in select_list:
            if item.kind != "STAR":
                if any(each.kind == "STAR" for each in walk(item)):
                    return None
                items.append(item)
                continue
            options = ("columns", "expr", "replace_list", "rename_list")
            if any(item.get(option) for option in options):
                return None
            table = item.relation_name.lower()
            excluded = {name.lower() for name in item["exclude_list"]}
            chosen = [each for each in source.columns if (each.table.lower() == table if table else each.is_in_star)]
            if not chosen:  # the fields of a struct
                return None
            qualified = {(each["table"].lower(), each["column"].lower()) for each in item["qualified_exclude_list"]}
            chosen = [each for each in chosen if (each.table.lower(), each.name.lower()) not in qualified]
            items += [reference_to(each.table, each.name) for each in chosen if each.name.lower() not in excluded]
        return items

    def _groups(self, select: Select, own: list[Node]) -> list[Node] | None:
        node = select.node
        if node.groups_by_all:
            kinds = [(item, [each.kind for each in walk_own(item)]) for item in select.items]
            plain = [item for item, classes in kinds if "COLUMN_REF" in classes and "WINDOW" not in classes]
            return [item for item in plain if not any(map(is_aggregate, walk_own(item)))]
        if not _is_grouped(node, own):
            return None
        groups = []
        for group in node.groups:
            ordinal = int(group.integer or 0)
            meant = select.items[ordinal - 1] if 0 < ordinal <= len(select.items) else select.meant(group)
            if meant is not group and (select.source.has_unknown_columns or any(map(is_unnest, own))):
                self._block("it groups by a name or position that could be one of several columns")
            groups.append(meant)
        return groups

    def _key(self, select: Select, columns: list[Column]) -> list[Column] | None:
        candidates = [select.groups]
        if select.groups is None and select.source.key is not None:
            candidates = [[reference_to(column.table, column.name) for column in select.source.key]]
        for condition in _conjuncts(select.node.qualify):
            if condition.operator in ("=", "<=") and condition.right.integer == "1":
                window = select.meant(condition.left)
                if window.kind == "WINDOW" and window.function == "row_number":
                    candidates.insert(0, window.partitions)
        for expressions in candidates:
            positions = [select.position(each) for each in expressions or ()]
            if expressions is not None and None not in positions:
                return [columns[at] for at in dict.fromkeys(positions) if at is not None]
        return None

    def _from(self, node: Node, where: Node | None) -> Relation:
        if node.type == "JOIN":
            return self._join(node, where)
        if node.type == "SUBQUERY":
            relation = self.query(node.query)
        elif node.type == "BASE_TABLE":
            relation = self._table(self.name_of(node))
        elif node.type == "EMPTY":
            return self._block("it has a SELECT without FROM")
        else:
            return self._block("it reads something that is neither a table nor a subquery")
        if node.column_aliases and relation.has_unknown_columns:
            return self._block("it renames columns whose number is not known")
        for column, name in zip(relation.columns, node.column_aliases, strict=False):
            column.name = name
        for at, column in enumerate(relation.columns):
            column.table = node.alias or node.table_name or "unnamed_subquery"
            if is_further(column.name) and any(each.name == column.name for each in relation.columns[:at]):
                column.name = f"{INTERNAL}{at}"  # DuckDB numbers it
        if len({column.name.lower() for column in relation.columns}) < len(relation.columns):
            relation.has_unknown_columns = True  # DuckDB makes up names
            relation.key = None
        return relation

    def _table(self, name: str) -> Relation:
        table = self.tables[name]
        if not table.has_history:
            self._block(f"{name} has versioned deletes, whose changes lack the deleted rows")
        read = Read(name)
        self.reads.append(read)
        columns = {each: Column(each, Origin(read, reference_to(each))) for each in table.schema.names}
        return Relation(list(columns.values()), [columns[each] for each in table.key] or None, reads=[read])

    def _join(self, node: Node, where: Node | None) -> Relation:
        left = self._from(node.left, where)
        self._check_expressions(list(walk(node.condition)))
        if node.join_type not in ("INNER", "LEFT") or node.ref_type not in ("REGULAR", "CROSS"):
            return self._block("it has a join that is neither inner nor left")
        if node.right.type == "TABLE_FUNCTION" and is_unnest(node.right.call):
            self._check_expressions(list(walk(node.right)))
            names = node.right.column_aliases
            added = [Column(name, table=node.right.alias or "unnest") for name in names]
            return Relation([*left.columns, *added], None, left.has_unknown_columns or len(names) != 1, left.reads)
        right = self._from(node.right, None)
        if {each.table.lower() for each in left.columns} & {each.table.lower() for each in right.columns}:
            return self._block("it joins two tables of the same name")
        has_unknown_columns = left.has_unknown_columns or right.has_unknown_columns
        both = Relation([*left.columns, *right.columns], None, has_unknown_columns, [*left.reads, *right.reads])
        # Each has a value of the left side, and the column and the origin of the right one that equal it.
        equal = [
            (left.origin(name), right.column_of(name), right.origin(name))
            for name in map(reference_to, node.using_columns)
        ]
        for condition in [*_conjuncts(node.condition), *_conjuncts(where if node.join_type == "INNER" else None)]:
            if condition.operator == "=":
                sides = [condition.left, condition.right]
                equal += [(both.origin(a), both.column_of(b), both.origin(b)) for a, b in (sides, sides[::-1])]
        from_left = [(value, column, other) for value, column, other in equal if value and value.read in left.reads]
        if right.key is not None and set(right.key) <= {column for _, column, _ in from_left}:
            both.key = left.key
        self._link([(value, other) for value, _, other in from_left if other and other.read in right.reads])
        for read in right.reads:
            read.is_optional |= node.join_type == "LEFT"
            self.joins_groups |= bool(read.divisions)
        for each in node.using_columns:
            if repeated := right.column_of(reference_to(each)):
                repeated.is_in_star = False
        return both

    def _link(self, equal: list[tuple[Origin, Origin]]) -> None:
        """Links one table of each side of a join, by a whole primary key if it can."""
        candidates = []
        for left, right in dict.fromkeys((a.read, b.read) for a, b in equal):
            pairs = [(a, b) for a, b in equal if a.read is left and b.read is right]
            forth, has_key = self._narrowed(right, pairs)
            back, _ = self._narrowed(left, [(b, a) for a, b in pairs])
            candidates.append(((has_key, len(forth)), [Link(left, right, forth), Link(right, left, back)]))
        if not candidates:
            self._block("it has a join that does not set values of two tables equal")
            return
        self.links += max(candidates, key=lambda each: each[0])[1]

    def _narrowed(self, read: Read, equal: list[tuple[Origin, Origin]]) -> tuple[list[tuple[Node, Node]], bool]:
        """Returns the pairs by which the rows of a table can be chosen, and whether those are its primary key."""
        pairs = {meaning(b.expression): (a.expression, b.expression) for a, b in equal if b.divides()}
        key = [meaning(reference_to(name)) for name in self.tables[read.table].key]
        if key and all(each in pairs for each in key):
            return [pairs[each] for each in key], True
        return list(pairs.values()), False


def _is_grouped(node: Node, own: list[Node]) -> bool:
    is_forced = node.groups_by_all
    return bool(is_forced or node["group_sets"] or node.having) or any(map(is_aggregate, own))


def _name(item: Node, position: int) -> str:
    """Has an internal one in place of the text of an expression."""
    return str(
        item.alias or (item.column_names[-1] if item.kind == "COLUMN_REF" else f"{INTERNAL}{position}")
    )
