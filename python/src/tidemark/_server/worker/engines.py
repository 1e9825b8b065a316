"""Chooses the DuckDB database in which a SQL worker runs a statement.

Making one takes longer than a small query. So plain queries share one: they can neither change a database nor look into it,
and the server checks the caller's rights to their tables each time. Any other statement gets a new database, which ends with it.
"""

from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from ..._sql import Engine
from ..._statement import split
from ..._syntax import Node

if TYPE_CHECKING:
    import duckdb

_PLAIN_SOURCES = {"range", "generate_series", "unnest"}


class WorkerEngine(Engine):
    """An engine for one statement at a time."""

    def __init__(self, *arguments: Any, **options: Any) -> None:
        super().__init__(*arguments, **options)
        self._cursors: list[duckdb.DuckDBPyConnection] = []

    def _cursor(self) -> "duckdb.DuckDBPyConnection":
        self._cursors.append(super()._cursor())
        return self._cursors[-1]

    def end_statement(self) -> None:
        """Drops its settings, and the rows that its cursors have."""
        self._settings = []
        self.reads_postgres = False
        while self._cursors:
            self._cursors.pop().close()

    def close(self) -> None:
        self.end_statement()
        if self._root is not None:
            self._root.close()


class Engines:
    """Not safe for concurrent use. A worker serves one user, whose rights may still differ between statements."""

    def __init__(self, make: Callable[[], WorkerEngine]) -> None:
        self._make = make
        self._spare: WorkerEngine | None = make()
        self._current: WorkerEngine | None = None
        self._shared_by: list[str] | None = None  # the tables of the plain queries that the current one has run

    def take(self, plain_tables: list[str] | None) -> WorkerEngine:
        """plain_tables are all that the caller may describe, if the statement is a plain query."""
        if plain_tables is None or plain_tables != self._shared_by:  # or DuckDB could suggest a name that is now hidden
            self.discard()
        if self._current is None:
            self._current = self._spare or self._make()
            self._spare = None
        self._shared_by = plain_tables
        return self._current

    def finish(self, has_failed: bool) -> None:
        """Ends a statement, and prepares a database for the next."""
        if has_failed or self._shared_by is None:
            self.discard()
        elif self._current is not None:
            self._current.end_statement()
        self._spare = self._spare or self._make()

    def discard(self) -> None:
        """Frees the shared database, with the files that it has cached."""
        if self._current is not None:
            self._current.close()
        self._current = None
        self._shared_by = None


def is_plain(text: str, tables: list[str]) -> bool:
    """Reports whether a text is one query that reads nothing but some of the tables."""
    if "kafka" in text.lower():  # which gets views of topics, and the tables do not list those
        return False
    statements = split(text)
    if len(statements) != 1 or "statements" not in statements[0]._document:
        return False
    nodes = statements[0].nodes
    names = {table.rpartition(".")[2].lower() for table in tables}
    names |= {entry["key"].lower() for node in nodes for entry in node.get("cte_map", {}).get("map", ())}
    return all(_is_plain_node(node, names) for node in nodes)


def _is_plain_node(node: Node, names: set[str]) -> bool:
    match node.get("type"):
        case "BASE_TABLE":  # DuckDB takes an unknown name for one of its own views, or for the path of a file
            name = node["table_name"].lower()
            path = "".join(node.get(part, "") for part in ("catalog_name", "schema_name", "table_name"))
            return name in names and ":" not in path and not name.startswith("duckdb_")
        case "TABLE_FUNCTION":
            return node["function"].get("function_name") in _PLAIN_SOURCES
        case "FUNCTION":
            return bool(node["function_name"].lower() != "json_serialize_plan")  # which binds a query of its own
        case str(kind) if kind.endswith("_NODE"):  # DuckDB 2 can have a write in a WITH clause
            return kind in ("SELECT_NODE", "SET_OPERATION_NODE", "CTE_NODE", "RECURSIVE_CTE_NODE")
    return node.get("type") != "SHOW_REF"
