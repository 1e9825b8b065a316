"""Translates between the server's names, such as tidemark.default.t, and DuckDB's catalog."""

import re
from collections.abc import Callable, Iterator
from itertools import pairwise
from typing import TYPE_CHECKING

from tidemark._client.connection import Description
from tidemark._client.quoting import quote_text
from tidemark._engine.syntax.statement import Statement

if TYPE_CHECKING:
    import duckdb

INTERNAL = "tidemark:"
"""Begins the names of the package's own views and schemas. No table's name has a colon."""

ROW = "__tidemark_row"
"""DuckDB reads a table's first column when it needs none, as for count(*). This hidden one costs no transfer."""

_CATALOG_VIEWS = {"information_schema", "pg_catalog", "duckdb_views", "duckdb_columns", "sqlite_master"}
_OWN_SCHEMA = f'memory."{INTERNAL}information_schema"'
_OWN_VIEWS = ("tables", "columns", "views", "schemata")
_OWN_FUNCTIONS = {
    "current_database": "'tidemark'",
    "current_catalog": "'tidemark'",
    "current_schema": "coalesce(nullif(system.main.current_schema(), 'main'), 'default')",
}
# The tables of the database default have a second view in main, where DuckDB looks for names without a schema.
_IN_DEFAULT = "SELECT view_name FROM duckdb_views() WHERE database_name = 'memory' AND schema_name = 'default'"
_SERVER_TABLES = f"SELECT (schema_name, view_name) FROM duckdb_views() WHERE contains(sql, '{ROW}')"
_MAY_DESCRIBE = re.compile(r"\b(describe|show)\b|^\s*desc\b", re.IGNORECASE)
_SHOW_ALL = (["show", "all", "tables"], ["show", "all"], ["show"], ["describe"])


def _listings(statement: Statement) -> Iterator[tuple[int, list[str]]]:
    """Yields the index and the words of each SHOW or DESCRIBE that is the statement or a subquery."""
    words = [*statement.words, ")"]
    for at, word in enumerate(statement.words):
        token = statement.tokens[at]
        is_keyword = word in ("show", "describe") and statement.text[token.start] != '"'
        if is_keyword and (at == 0 or (words[at - 1] == "(" and words[at + 1] in ("all", "tables"))):
            yield at, words[at : words.index(")", at)]


def lists_tables(statement: Statement) -> bool:
    shows = any(words in _SHOW_ALL or words[:3] == ["show", "tables", "from"] for _, words in _listings(statement))
    return shows or not _CATALOG_VIEWS.isdisjoint(statement.words)


def with_own_listings(statement: Statement, tables: list[str]) -> Statement:
    """Makes SHOW TABLES and SHOW ALL TABLES list each of the server's tables once, and nothing internal."""
    texts: dict[int, str] = {}
    for at, words in _listings(statement):
        if words == ["show", "tables"] or words in _SHOW_ALL:
            texts |= dict.fromkeys(range(at, at + len(words)), "")
            texts[at] = _show_all_tables() if words in _SHOW_ALL else _show_tables(tables)
    return statement.replaced(texts)


def with_constraints(text: str, tables: list[Description], search_path: Callable[[], list[str]]) -> str:
    """Makes DESCRIBE show the key and the NOT NULL columns of a table. DuckDB knows the table as a view, which has neither."""
    if not tables or not _MAY_DESCRIBE.search(text):
        return text
    statement = Statement(text)
    words = statement.words
    texts: dict[int, str] = {}
    for at in range(len(words)):
        if statement.keyword(at) not in ("describe", "desc", "show") or (at > 0 and statement.keyword(at - 1) != "("):
            continue
        end = statement.closing(at - 1) if at > 0 else len(words) - (words[-1] == ";")
        path = words[at + 1 + (statement.keyword(at + 1) == "table") : end]
        if len(path) % 2 == 0 or set(path[1::2]) - {"."}:
            continue
        databases = [path[-3]] if len(path) > 1 else [*map(str.lower, search_path()), "default"]
        by_database = {table.path[0].lower(): table for table in tables if table.path[1].lower() == path[-1]}
        if table := next((by_database[each] for each in databases if each in by_database), None):
            last = statement.tokens[end - 1]
            texts[at] = f"SELECT * REPLACE ({_constraints(table)}) FROM (DESCRIBE "
            texts[end - 1] = f"{text[last.start : last.end]})"
    return statement.replaced(texts).text


def _constraints(table: Description) -> str:
    def marked(column: str, names: list[str], mark: str) -> str:
        is_listed = f"list_contains([{', '.join(map(quote_text, names))}]::VARCHAR[], column_name)"
        return f"CASE WHEN {is_listed} THEN '{mark}' ELSE \"{column}\" END AS \"{column}\""

    required = [field.name for field in table.schema if not field.nullable]
    return f"{marked('null', [*required, *table.primary_key], 'NO')}, {marked('key', table.primary_key, 'PRI')}"


def may_name_a_catalog(statement: Statement) -> bool:
    """If this reports false, `in_duckdb_terms` needs no tables."""
    return any(word in ("tidemark", "memory", "system", "temp") and after == "." for word, after in pairwise(statement.words))


def in_duckdb_terms(statement: Statement, tables: list[str], has_own_catalog: bool = False) -> Statement:
    """Respells what the server takes and DuckDB would refuse or take for something else.

    A caller that has_own_catalog gives information_schema its meaning.
    """
    statement = statement.with_quoted_default()
    known = set(map(str.lower, tables))
    words = ["", "", *statement.words, "", "", ""]
    reads_catalog = "information_schema" in words and not has_own_catalog
    texts: dict[int, str] = {}
    for at, token in enumerate(statement.tokens):
        catalog, before, word, dot, name, next_dot = words[at : at + 6]
        spelt = statement.text[token.start : token.end]
        is_first = before != "."
        if not token.is_name:
            continue
        if reads_catalog and word == "information_schema" and dot == "." and name in _OWN_VIEWS:
            if is_first:
                texts[at] = f" {_OWN_SCHEMA}"
            elif catalog in ("tidemark", "memory", "system"):
                texts |= {at - 2: "", at - 1: "", at: f" {_OWN_SCHEMA}"}
        elif is_first and reads_catalog and word in _OWN_FUNCTIONS and token.text == spelt and before != "as":
            texts[at] = f"{_OWN_SCHEMA}.{word}{'' if dot == '(' else '()'}"
        elif is_first and dot == ".":
            is_table = f"{word}.{name}" in known
            if word == "tidemark" and next_dot == "." and not is_table:
                texts[at] = " memory"
            elif word in ("memory", "system", "temp") and is_table:  # DuckDB has such catalogs, and would not guess
                texts[at] = f" memory.{spelt}"
    return statement.replaced(texts)


def _is_listed(schema: str, name: str) -> str:
    is_internal = f"starts_with({name}, '{INTERNAL}') OR starts_with({schema}, '{INTERNAL}')"
    return f"NOT ({is_internal} OR ({schema} = 'main' AND {name} IN ({_IN_DEFAULT})))"


def _catalog(column: str) -> str:
    return f"CASE {column} WHEN 'memory' THEN 'tidemark' ELSE {column} END AS {column}"


def create_information_schema(cursor: duckdb.DuckDBPyConnection) -> None:
    """Makes views that list each table once, under the name that the catalog calls of Flight SQL give it."""
    listed = _is_listed("table_schema", "table_name")
    is_table = f"(table_schema, table_name) IN ({_SERVER_TABLES})"
    catalog = _catalog("table_catalog")
    kind = f"CASE WHEN {is_table} THEN 'BASE TABLE' ELSE table_type END AS table_type"
    own_schemas = f"catalog_name = 'memory' AND NOT starts_with(schema_name, '{INTERNAL}')"
    views = {
        "tables": (f"{catalog}, {kind}", listed),
        "columns": (catalog, listed),
        "views": (catalog, f"{listed} AND NOT {is_table} AND table_catalog = 'memory'"),
        "schemata": (_catalog("catalog_name"), own_schemas),
    }
    cursor.execute(f"CREATE SCHEMA IF NOT EXISTS {_OWN_SCHEMA}")
    for name, (replaced, condition) in views.items():
        select = f"SELECT * REPLACE ({replaced}) FROM system.information_schema.{name} WHERE {condition}"
        cursor.execute(f"CREATE VIEW IF NOT EXISTS {_OWN_SCHEMA}.{name} AS {select}")
    for name, value in _OWN_FUNCTIONS.items():
        cursor.execute(f"CREATE MACRO IF NOT EXISTS {_OWN_SCHEMA}.{name}() AS {value}")


def _show_tables(tables: list[str]) -> str:
    """Lists the server's tables without describing each, and the user's views."""
    names = ", ".join(map(quote_text, tables))
    own = f"SELECT name FROM (SHOW TABLES) WHERE NOT starts_with(name, '{INTERNAL}')"
    return f"SELECT unnest([{names}]::VARCHAR[]) AS name UNION {own} ORDER BY name"


def _show_all_tables() -> str:
    listed = _is_listed('"schema"', "name")
    return f"SELECT * REPLACE ({_catalog('database')}) FROM (SHOW ALL TABLES) WHERE {listed} ORDER BY 1, 2, 3"
