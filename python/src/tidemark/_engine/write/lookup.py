"""Lets a statement that joins few rows to its table's primary key read only the rows of those keys.

DuckDB passes no filter of a join to a scan of Arrow. So the other side of the join is computed first, and its keys become the
scan's filter. It is kept in a temporary table that takes its place, since computing it again could give other keys.
"""

import re
import sys
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any

from tidemark._client.errors import InvalidError
from tidemark._client.expression import Column
from tidemark._client.pushdown import MAX_FILTER_BYTES, membership
from tidemark._client.quoting import quote_name
from tidemark._client.scan import Scan, Source
from tidemark._engine.names import INTERNAL
from tidemark._engine.parameters import by_name
from tidemark._engine.scan.queries import register_handle
from tidemark._engine.syntax.node import Node, walk
from tidemark._engine.syntax.parser import parse
from tidemark._engine.syntax.statement import Statement
from tidemark._engine.syntax.tree import Tree, expression, sql_of_query

from .changequery import TARGET

if TYPE_CHECKING:
    import duckdb

MAX_ROWS = 10_000  # of the other side

_KEPT, _FOUND = f"{INTERNAL}joined", f"{INTERNAL}found"
_EXACT_NUMBER = re.compile(r"U?(TINYINT|SMALLINT|INTEGER|BIGINT|HUGEINT)|DECIMAL\(\d+,\d+\)")
# The server's filters find equal what DuckDB does. With floats, they would differ at -0.
_KEY_TYPE = re.compile(rf"{_EXACT_NUMBER.pattern}|VARCHAR|BLOB|UUID|BOOLEAN|DATE|TIME|TIMESTAMP[\w ]*")
# These give the same value each time.
_STABLE_KINDS = {"", "COLUMN_REF", "CONSTANT", "PARAMETER", "CAST", "TYPE", "OPERATOR", "COMPARISON", "CONJUNCTION", "BETWEEN", "CASE"}
_STABLE_FUNCTIONS = {"abs", "concat", "lower", "upper", "trim", "ltrim", "rtrim", "rpad", "md5", "unhex", "nullif", "list_value", "error"}


@dataclass(frozen=True)
class _Side:
    """A part of FROM to which the changed table is joined."""

    item: Node
    name: str  # in lower case
    columns: set[str]

    def has(self, value: Node) -> bool:
        """Reports whether an expression depends only on one of its rows."""
        for node in walk(value):
            is_stable = node.kind in _STABLE_KINDS or node.get("is_operator") or node.function in _STABLE_FUNCTIONS
            if not is_stable or (node.column and not _is_column_of(node, self.name, self.columns)):
                return False
        return True


class KeyLookup:
    """Serves one query of a `ChangeQuery`, in a cursor that is used for nothing else."""

    def __init__(
        self, cursor: duckdb.DuckDBPyConnection, source: Source, key_types: Mapping[str, str], report_cut: Callable[[str], None]
    ) -> None:
        """source is the changed table. key_types has DuckDB's type for each column of its primary key."""
        self._cursor = cursor
        self._source = source
        self._key_types = key_types
        self._report_cut = report_cut
        self._parameters: dict[str, Any] = {}

    def run(self, statement: Statement, parameters: Any, rows: str) -> duckdb.DuckDBPyRelation | None:
        """rows is the frame as which the query reads the table. After None the cursor is as it was, and the query must run as it is."""
        duckdb = sys.modules["duckdb"]
        self._parameters = by_name(parameters)
        document = parse(statement.text, is_verbose=True)
        if not document.query or _parameters_in(document) != self._parameters.keys():  # which DuckDB is to refuse
            return None
        if statement.repeats_a_subquery() or "rowid" in statement.words:  # the copy would differ from the other use, or have other ids
            return None
        tree = Tree(statement, document)
        self._cursor.execute("BEGIN")  # so that now() is the same in all steps
        where = None
        with suppress(duckdb.Error, InvalidError):  # the query raises it again, if it needs those values
            where = self._keep_side(tree)
        if where is not None:
            register_handle(self._cursor, _FOUND, replace(self._source, where=where), self._report_cut, may_join=False)
            tree.rename(_table_named(tree, rows), _FOUND)
            with suppress(duckdb.BinderException):  # as for a column that has the schema of the replaced table
                return self._query(tree.query)
        self._cursor.execute("ROLLBACK")
        return None

    def _keep_side(self, tree: Tree) -> str | None:
        """Replaces the side that gives the keys by a copy, and returns the server's filter for those."""
        target = _table_named(tree, TARGET)
        query, join = tree.query_of(target), tree.parent(target)
        if join.join_type not in ("INNER", "LEFT"):  # the statement also changes the rows without a match
            return None
        conditions = _conjuncts(join.condition or query.where)
        for item in _preserved(query.from_table):
            if item is target or not (name := item.alias or item.table_name):
                continue
            empty = self._query(_select(tree, item, [expression("false")], 0))
            side = _Side(item, name.lower(), {column.lower() for column in empty.columns})
            if keys := self._keys(target.alias.lower(), conditions, side):
                own = list(filter(side.has, conditions)) if join.join_type == "INNER" else []
                return self._filter(tree, side, keys) if self._keep(tree, side, own) else None
        return None

    def _keys(self, alias: str, conditions: list[Node], side: _Side) -> dict[str, Node]:
        """Returns the expressions of a side that columns of the key must equal. It is empty if all are constants, which DuckDB passes on."""
        names = {name.lower(): name for name, kind in self._key_types.items() if _KEY_TYPE.fullmatch(kind)}
        keys = {}
        for condition in conditions:
            for left, operator, right in condition.comparisons():
                if operator == "=" and left.column and _is_column_of(left, alias, set(names)) and side.has(right):
                    keys[names[left.column]] = right
        return keys if any(node.column for node in walk(list(keys.values()))) else {}

    def _keep(self, tree: Tree, side: _Side, conditions: list[Node]) -> bool:
        """Reports whether the side has few rows that meet its own conditions. The copy has then taken its place."""
        select = _select(tree, side.item, conditions, MAX_ROWS + 1)
        create = f"CREATE TEMP TABLE {quote_name(_KEPT)} AS {sql_of_query(select)}"
        [(count,)] = self._cursor.execute(create, self._values_for(select)).fetchall()
        if count > MAX_ROWS:
            return False
        side.item.update(alias=side.item.alias or side.item.table_name, column_name_alias=[])
        tree.replace_table(side.item, f"temp.main.{quote_name(_KEPT)}")
        return True

    def _filter(self, tree: Tree, side: _Side, keys: Mapping[str, Node]) -> str | None:
        """Returns a filter that keeps all rows with a match, and perhaps more."""
        conditions = []
        for name, value in keys.items():
            kind = self._key_types[name]
            select = _select(tree, side.item, [], MAX_ROWS)
            given = self._query(select.but(select_list=[value.but(alias="")]))
            if not _is_compared_as(kind, str(given.types[0])):
                continue
            if kind == "VARCHAR" and self._has_collation(select, value):
                continue
            values = given.project(f"TRY_CAST(#1 AS {kind})").distinct().to_arrow_table().column(0)
            conditions.append(membership(Column((name,)), values.combine_chunks()))
        where = " AND ".join(conditions)
        if not where or len(where.encode()) > MAX_FILTER_BYTES:
            return None
        Scan(replace(self._source, where=where)).endpoints()  # which raises InvalidError for a value that filters lack, such as infinity
        return where

    def _has_collation(self, select: Node, text: Node) -> bool:
        """Reports whether other text than the same may equal a value. DuckDB's types do not tell, but a value with its collation does."""
        sample = "CASE WHEN $1 IS NULL AND $1 IS NOT NULL THEN $1 ELSE 'a\u00e9' END"
        is_equal = expression(f"bool_or({sample} IN ('A\u00e9', 'ae', 'ae\u0301'))", text.but(alias=""))
        return bool(self._query(select.but(select_list=[is_equal])).fetchall()[0][0])

    def _query(self, query: Node) -> duckdb.DuckDBPyRelation:
        return self._cursor.sql(sql_of_query(query), params=self._values_for(query))

    def _values_for(self, query: Node) -> dict[str, Any]:
        return {name: self._parameters[name] for name in _parameters_in(query)}


def _parameters_in(tree: Node) -> set[str]:
    return {node.identifier.lower() for node in walk(tree) if node.kind == "PARAMETER"}


def _table_named(tree: Tree, name: str) -> Node:
    return next(node for node in tree.nodes if node.table_name == name)


def _is_column_of(column: Node, table: str, columns: set[str]) -> bool:
    """A column name without its table belongs to only one table, since DuckDB refuses the query otherwise."""
    return column.column in columns and [part.lower() for part in column.column_names[:-1]] in ([], [table])


def _is_compared_as(key: str, other: str) -> bool:
    """Reports whether a value of another type equals at most the key that it is cast to."""
    are_numbers = _EXACT_NUMBER.fullmatch(key) and _EXACT_NUMBER.fullmatch(other)
    return key == other or bool(are_numbers) or other == "VARCHAR"


def _conjuncts(condition: Node) -> list[Node]:
    if condition.type != "CONJUNCTION_AND":
        return [condition]
    return [each for operand in condition.arguments for each in _conjuncts(operand)]


def _preserved(item: Node) -> Iterator[Node]:
    """Yields the parts of FROM of which each joined row has a row, and whose other rows do not matter to that one."""
    if item.type != "JOIN":
        yield item
    elif item.ref_type in ("CROSS", "REGULAR", "NATURAL") and item.join_type in ("INNER", "LEFT"):
        yield from _preserved(item.left)
        if item.join_type == "INNER":
            yield from _preserved(item.right)


def _select(tree: Tree, item: Node, conditions: list[Node], limit: int) -> Node:
    """Returns a query for the first rows of a part of FROM that meet some conditions. It has the statement's WITH clause."""
    where = expression(" AND ".join(["true", *(f"${at}" for at in range(1, len(conditions) + 1))]), *conditions)
    select = parse(f"SELECT * LIMIT {limit}", is_verbose=True).query
    return select.but(cte_map=tree.query["cte_map"], from_table=item, where_clause=where)
