"""Makes a filter of the server from the condition of a DELETE on a log table, since a rebuild evaluates it.

DuckDB computes each operand that is no column, and the filter gets the result as a parameter. For a condition that
a filter cannot express, DuckDB lists the values of its column that match.
"""

import sys
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

import pyarrow as pa

from tidemark._client.connection import Description
from tidemark._client.errors import InvalidError
from tidemark._client.quoting import quote_name, quote_text
from tidemark._engine.parameters import by_name
from tidemark._engine.result import Rows, rows_of
from tidemark._engine.syntax.node import Node, walk
from tidemark._engine.syntax.parser import parse, unparse
from tidemark._engine.syntax.statement import Statement

from .casts import is_zoned, zoned_type

if TYPE_CHECKING:
    import duckdb

Run = Callable[[str, Any], "duckdb.DuckDBPyRelation"]

_PATTERNS = {"~~": "LIKE", "!~~": "NOT LIKE", "~~*": "ILIKE", "!~~*": "NOT ILIKE"}
_ESCAPED_PATTERNS = {"like_escape": "LIKE", "not_like_escape": "NOT LIKE"}
_NULL_TESTS = {"OPERATOR_IS_NULL": "IS NULL", "OPERATOR_IS_NOT_NULL": "IS NOT NULL"}
_LISTS = {"COMPARE_IN": "IN", "COMPARE_NOT_IN": "NOT IN"}
_LIST_TESTS = {"list_contains", "list_has", "array_contains", "array_has", "contains"}  # the last is also x IN list
_BARE_FUNCTIONS = {"user", "session_user", "localtime", "localtimestamp"}
_BARE_FUNCTIONS |= {f"current_{each}" for each in ("user", "role", "catalog", "schema", "date", "time", "timestamp")}
_MAX_LISTED = 5000
_REFUSAL = (
    "DELETE on a log table can compare whole columns with values by =, <, IN, BETWEEN, LIKE and IS NULL, so write a "
    "period as t >= '2026-01-01' AND t < '2026-02-01'. It tests lists with list_contains. "
    "Any other part of an AND must depend only on one column of "
    f"text, integers, dates, UUIDs or booleans, and match at most {_MAX_LISTED} of its values. Other conditions "
    "need every node of the cluster to run release 0.11.0 or later"
)


def filter_of(query: str, table: Description, run: Run, parameters: Any) -> tuple[str, Rows]:
    """Returns the WHERE clause of a valid query of one table as a filter, and a row with the values of its parameters."""
    document = parse(Statement(query).with_quoted_default().text, is_verbose=True)
    if "statements" not in document:
        raise InvalidError(_REFUSAL)
    select = document.query
    translator = _Translator(table, select.from_table.alias)
    where = select.where
    _check_same_for_all_rows(where, run)
    terms = []
    for term in where.arguments if where.type == "CONJUNCTION_AND" else [where]:
        known = len(translator.values)
        text = translator.condition(term)
        if not _are_constants([node for node, _ in translator.values[known:]], run, parameters):
            del translator.values[known:]
            text = translator.listed(term, run, parameters)
        terms.append(f"({text})")
    text = " AND ".join(terms)
    if not translator.values:
        return text, (pa.schema({"none": pa.null()}), iter(()))
    relation = _run_with("SELECT 1", run, parameters, select_list=[node for node, _ in translator.values])
    pairs = enumerate(zip(relation.types, translator.values, strict=True), 1)
    values = (f"{_beside(f'#{at}', kind, column)} AS value{at}" for at, (kind, (_, column)) in pairs)
    schema, batches = rows_of(relation.project(", ".join(values)))
    row = list(batches)
    if sum(batch.num_rows for batch in row) != 1:
        raise InvalidError(_REFUSAL)
    return text, (schema, iter(row))


def _run_with(query: str, run: Run, parameters: Any, **clauses: Any) -> duckdb.DuckDBPyRelation:
    """Runs a query in which trees replace some clauses, with the parameters that those have."""
    document = parse(query, is_verbose=True)
    document.query.update(clauses)
    used = {node.identifier.lower() for node in walk(document) if node.kind == "PARAMETER"}
    return run(unparse(document), {name: each for name, each in by_name(parameters).items() if name in used} or None)


def _are_constants(operands: list[Node], run: Run, parameters: Any) -> bool:
    if any(node.kind == "COLLATE" for node in walk(operands)):
        return False
    try:
        if operands:
            _run_with("SELECT 1", run, parameters, select_list=operands)
    except sys.modules["duckdb"].BinderException:  # an operand needs a column
        return False
    return True


def _check_same_for_all_rows(condition: Node, run: Run) -> None:
    """Refuses what a filter and the values of its parameters cannot express, such as random()."""
    nodes = list(walk(condition))
    differs = "current_setting('default_collation') <> ''"
    if called := {quote_text(node.function) for node in nodes if node.kind == "FUNCTION"}:
        volatile = f"FROM duckdb_functions() WHERE stability = 'VOLATILE' AND function_name IN ({', '.join(called)})"
        differs += f" OR EXISTS ({volatile})"
    if run(f"SELECT {differs}", None).fetchall()[0][0]:
        raise InvalidError(_REFUSAL)


def _beside(value: str, given: Any, column: pa.DataType | None) -> str:
    """Converts a value that is compared with a column, since a filter has only UTC, and no intervals with months."""
    if _is_duration(column):
        return f"epoch_us({value}::INTERVAL) || ' microseconds'"
    if column is None or not (pa.types.is_timestamp(column) or pa.types.is_date(column)):
        return value
    if _has_zone(column):
        return value if is_zoned(given) else f"{value}::{zoned_type(column)}"
    if not is_zoned(given):
        return value
    reason = "a time with a zone is compared with a column without one; cast it to TIMESTAMP, or SET TimeZone = 'UTC'"
    return (
        f"CASE WHEN current_setting('TimeZone') IN ('UTC', 'Etc/UTC') THEN {value} ELSE error({quote_text(reason)}) END"
    )


def _has_zone(column: pa.DataType | None) -> bool:
    return column is not None and pa.types.is_timestamp(column) and column.tz is not None


def _is_duration(column: pa.DataType | None) -> bool:
    return column is not None and pa.types.is_duration(column)


def _member(parent: str, kind: pa.DataType, key: str) -> tuple[str, pa.DataType] | None:
    """Returns the name and type of a map's value for a key, or of a struct's field, whose name may have any case."""
    if pa.types.is_map(kind) and kind.key_type in (pa.string(), pa.large_string()):
        return f"{parent}[{quote_text(key)}]", kind.item_type
    similar = [field for field in kind if field.name.lower() == key.lower()] if pa.types.is_struct(kind) else []
    return (f"{parent}.{quote_name(similar[0].name)}", similar[0].type) if len(similar) == 1 else None


class _Translator:
    def __init__(self, table: Description, alias: str) -> None:
        self._table = table
        self._alias = alias or table.path[1]
        database, name = map(str.lower, table.path)
        self._qualifiers = [[alias.lower()]] if alias else [[database, name], [name]]
        self.values: list[tuple[Node, pa.DataType | None]] = []  # each with the type of the column beside it

    def condition(self, node: Node) -> str:
        kind = node.type
        if node.kind == "CONJUNCTION":
            return f" {kind.removeprefix('CONJUNCTION_')} ".join(
                f"({self.condition(each)})" for each in node.arguments
            )
        if kind == "OPERATOR_NOT":
            return f"NOT ({self.condition(node.arguments[0])})"
        if kind in _NULL_TESTS:
            return f"{self._operands(node.arguments)[0]} {_NULL_TESTS[kind]}"
        if kind in _LISTS and node.kind == "OPERATOR":
            tested, *items = self._operands(node.arguments)
            return f"{tested} {_LISTS[kind]} ({', '.join(items)})"
        if node.kind == "BETWEEN":
            return "{} BETWEEN {} AND {}".format(*self._operands([node["input"], node["lower"], node["upper"]]))
        operator = node.operator
        if operator and "distinct" not in operator:
            return f" {operator} ".join(self._operands([node.left, node.right]))
        if node.kind == "FUNCTION" and node["function_name"] in _PATTERNS:
            return f" {_PATTERNS[node['function_name']]} ".join(self._operands(node.arguments))
        if node.kind == "FUNCTION" and node["function_name"] in _ESCAPED_PATTERNS:
            tested, pattern, escape = self._operands(node.arguments)
            return f"{tested} {_ESCAPED_PATTERNS[node['function_name']]} {pattern} ESCAPE {escape}"
        if node.kind == "FUNCTION" and node.function in _LIST_TESTS:
            column = self._column(node.arguments[0])
            if column and (pa.types.is_list(column[1]) or pa.types.is_large_list(column[1])):
                return "list_contains({}, {})".format(*self._operands(node.arguments))
        return self._operands([node])[0]

    def listed(self, condition: Node, run: Run, parameters: Any) -> str:
        """Returns a test for the values of a column for which a condition on that column alone is true."""
        nodes = list(walk(condition))
        names = [[part.lower() for part in node.column_names] for node in nodes if node.kind == "COLUMN_REF"]
        takes_row = any(name in self._qualifiers and self._column_at(name) is None for name in names)
        if takes_row or any(node.get("columns") or node.kind == "POSITIONAL_REFERENCE" for node in nodes):
            raise InvalidError(_REFUSAL)
        source = ".".join(map(quote_name, self._table.path))
        columns = dict(filter(None, map(self._column_at, names)))
        # DuckDB would give such a name another meaning if its column is left out, instead of failing.
        ambiguous = {quote_name(name) for name in (*_BARE_FUNCTIONS, self._alias.lower())}
        for column, kind in columns.items():
            if '"."' in column or any(other.lower() in ambiguous for other in columns if other != column):
                continue
            is_quoted = kind in (pa.string(), pa.large_string(), pa.uuid(), pa.date32())
            if not (is_quoted or pa.types.is_integer(kind) or kind == pa.bool_()):
                continue
            alone = f"(SELECT {column} FROM {source}) AS {quote_name(self._alias)}"
            query = f"SELECT DISTINCT #1::VARCHAR FROM {alone} LIMIT {_MAX_LISTED + 1}"
            try:
                values = [value for (value,) in _run_with(query, run, parameters, where_clause=condition).fetchall()]
            except sys.modules["duckdb"].BinderException:  # it needs another column
                continue
            if len(values) > _MAX_LISTED:
                break
            items = [quote_text(value) if is_quoted else value for value in values if value is not None]
            test = f"{column} IN ({', '.join(items)})" if items else "FALSE"
            return f"{test} OR {column} IS NULL" if None in values else test
        raise InvalidError(_REFUSAL)

    def _operands(self, nodes: list[Node]) -> list[str]:
        columns = [self._column(node) for node in nodes]
        beside = next((column[1] for column in columns if column), None)
        return [column[0] if column else self._value(node, beside) for node, column in zip(nodes, columns, strict=True)]

    def _value(self, node: Node, beside: pa.DataType | None) -> str:
        text = node.text
        if text is not None and not _has_zone(beside) and not _is_duration(beside):
            return quote_text(text)
        if digits := node.integer:
            return digits
        self.values.append((node, beside))
        return "?"

    def _column(self, node: Node) -> tuple[str, pa.DataType] | None:
        """Returns the name of a column, a struct's field or a map's value as a filter spells it, and its type."""
        if node.kind == "OPERATOR" and node.type in ("ARRAY_EXTRACT", "STRUCT_EXTRACT"):
            parent, key = self._column(node.arguments[0]), node.arguments[1].text
            return None if parent is None or key is None else _member(*parent, key)
        if node.kind != "COLUMN_REF":
            return None
        return self._column_at([part.lower() for part in node.column_names])

    def _column_at(self, path: list[str]) -> tuple[str, pa.DataType] | None:
        unqualified = (path[len(each) :] for each in self._qualifiers if path[: len(each)] == each and path != each)
        kind = pa.struct(self._table.schema)
        names = []
        for part in next(unqualified, path):
            similar = [field for field in kind if field.name.lower() == part] if pa.types.is_struct(kind) else []
            if len(similar) != 1:
                return None
            names.append(quote_name(similar[0].name))
            kind = similar[0].type
        return ".".join(names), kind
