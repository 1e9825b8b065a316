"""Makes the query of CREATE MATERIALIZED VIEW mean to the server what it means in its session, or refuses it."""

from collections.abc import Collection
from functools import cache
from typing import TYPE_CHECKING

from tidemark._client.errors import InvalidError
from tidemark._client.quoting import quote_name, quote_text
from tidemark._engine.syntax.node import walk
from tidemark._engine.syntax.parser import evaluate, parse
from tidemark._engine.syntax.statement import Statement
from tidemark._engine.syntax.withclause import inlined

if TYPE_CHECKING:
    import duckdb

KEPT_SETTINGS = (
    "TimeZone",
    "Calendar",
    "integer_division",
    "ieee_floating_point_ops",
    "default_order",
    "default_null_order",
)
"""A view keeps these as SET statements before its query."""

# These change results too. The key of a view could not follow a collation, and a SQL worker allows none of the others.
_REFUSED_SETTINGS = (
    "default_collation",
    "current_dialect",
    "dialect_compatibility_mode",
    "json_geometry_format",
    "old_implicit_casting",
    "preserve_identifier_case",
    "scalar_subquery_error_on_multiple_rows",
)
_SETTINGS = "SELECT name, value FROM duckdb_settings() WHERE list_contains(string_split($1, ' '), name)"
_OF_MEANING = ("integer_division", "default_order", "default_null_order", "default_collation")  # which PostgreSQL does not have
_THEIR_VALUES = "SELECT " + ", ".join(f"current_setting('{name}')" for name in _OF_MEANING)


def changed_settings(cursor: duckdb.DuckDBPyConnection) -> list[str]:
    """Returns those that would change what a query in PostgreSQL's dialect means."""
    values = zip(_OF_MEANING, cursor.execute(_THEIR_VALUES).fetchall()[0], _usual_values(), strict=False)
    return [name for name, value, usual in values if value != usual]


@cache
def _usual_values() -> tuple[object, ...]:
    return tuple(evaluate(f"{_THEIR_VALUES} WHERE $1 = ''", "")[0])


def with_quoted_at(statement: Statement) -> Statement:
    """The usual name of an event's time is a reserved word of DuckDB."""
    keyword = statement.keyword
    found = [at for at in range(len(statement.tokens)) if keyword(at) == "at" and keyword(at + 1) not in ("time", "(")]
    return statement.replaced({at: quote_name(statement.tokens[at].text) for at in found})


def with_column_names(query: str, view: str, names: list[str] | None) -> str:
    """Gives the first columns of a query's result other names. If they are too many, DuckDB's error names the view."""
    if names is None:
        return query
    if len(set(map(str.lower, names))) < len(names):
        raise InvalidError(f"the columns ({', '.join(names)}) name one twice")
    return f"SELECT * FROM ({query}\n) AS {quote_name(view)}({', '.join(map(quote_name, names))})"


def standalone_query(
    query: str, cursor: duckdb.DuckDBPyConnection, search_path: list[str], own_names: Collection[str]
) -> str:
    """cursor has the session's settings. own_names are the names of its views, macros and frames, in lower case."""
    _check_names(query, search_path, own_names)
    names = " ".join([*KEPT_SETTINGS, *_REFUSED_SETTINGS])
    usual = {*evaluate(_SETTINGS, names), ("TimeZone", "Etc/UTC")}
    statements = []
    for name, value in sorted(set(cursor.execute(_SETTINGS, [names]).fetchall()) - usual):
        if name in _REFUSED_SETTINGS:
            raise InvalidError(f"a view does not keep the setting {name}; run RESET {name} first")
        statements.append(f"SET {name} = {quote_text(value)};\n")
    return "".join(statements) + query


def _check_names(query: str, search_path: list[str], own_names: Collection[str]) -> None:
    document = parse(with_quoted_at(Statement(query)).with_quoted_default().text, is_verbose=True)
    for statement in document.get("statements", ()):  # the server refuses a text that has none
        for node in walk(inlined(statement["node"])):
            is_unqualified = node.type == "BASE_TABLE" and not node.schema_name
            name = node.table_name if is_unqualified else node.get("function_name", "")
            if name.lower() in own_names:
                raise InvalidError(f"a view cannot use {name}, which only this session has")
            if is_unqualified and set(search_path) - {"main", "default"}:
                raise InvalidError("a view does not keep the search path; write its tables as database.table")
