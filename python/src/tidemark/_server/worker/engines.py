"""Chooses the DuckDB database in which a SQL worker runs a statement.

Making one takes longer than a small query. So plain queries share one: they can neither change a database nor look into it,
and the server checks the caller's rights to their tables each time. A write is such a query too, since the server stores its
rows. PostgreSQL's catalog is made for one statement, in a schema of its own. Any other statement gets a new database, which ends with it.
"""

from collections.abc import Callable

import duckdb

from tidemark._client.connection import Document
from tidemark._client.errors import InvalidError
from tidemark._client.quoting import quote_name
from tidemark._client.scan import Source
from tidemark._engine.catalog import ServerCatalog
from tidemark._engine.engine import Engine
from tidemark._engine.lake.lakes import Lakes
from tidemark._engine.syntax.clauses import changed_table, clauses_of
from tidemark._engine.syntax.statement import split
from tidemark._engine.syntax.target import CREATE, INSERT, target_of
from tidemark._engine.tables import Tables, plain_names
from tidemark._server.postgres.dialect import is_catalog_table
from tidemark._server.postgres.objects import SCHEMA

from .kept import KeptTables

# Those that a statement may change. They affect only its own result.
_OPEN_SETTINGS = ["TimeZone", "Calendar", "schema", "search_path", "integer_division", "ieee_floating_point_ops"]
_OPEN_SETTINGS += ["default_collation", "default_order", "default_null_order", "preserve_insertion_order"]
_MAX_SHARED_TABLES = 64  # the server checks each for every statement


class WorkerEngine(Engine):
    """An engine for one statement at a time. Call `lock` before the first."""

    def __init__(self, catalog: ServerCatalog, lakes: Lakes, kept_bytes: int) -> None:
        super().__init__(catalog, lakes, can_warn=False)
        self.kept = KeptTables(kept_bytes)
        self.has_catalog = False  # the running statement may create objects of PostgreSQL's catalog
        self._cursors: list[duckdb.DuckDBPyConnection] = []
        self._has_one_thread = False

    def lock(self, is_shared: bool) -> None:
        """Forbids changes of the database's settings. Plain queries make none, so a shared one may leave its threads open."""
        cursor = self.cursor()
        cursor.execute(f"SET GLOBAL allowed_configs = {[*_OPEN_SETTINGS, 'threads'] if is_shared else _OPEN_SETTINGS!r}")
        cursor.execute("SET GLOBAL lock_configuration = true")

    def choose_threads(self, tables: Tables) -> None:
        """Gives a plain query one thread if its tables are small, since more would only add CPU time."""
        needs_one = bool(tables.small) and tables.small.keys() == tables.opened.keys()
        if needs_one != self._has_one_thread:
            self.cursor().execute("SET GLOBAL threads = 1" if needs_one else "RESET GLOBAL threads")
            self._has_one_thread = needs_one

    def cursor(self) -> duckdb.DuckDBPyConnection:
        self._cursors.append(super().cursor())
        return self._cursors[-1]

    def select_copy(self, cursor: duckdb.DuckDBPyConnection, source: Source, small: Document | None) -> str | None:
        return self.kept.select(cursor, source, small)

    def end_statement(self) -> None:
        """Drops its settings, its catalog, and the rows that its cursors have."""
        self.kept.end_statement()
        self.set_settings([])
        self.reads_postgres = False
        self.snapshot = {}
        while self._cursors:
            self._cursors.pop().close()
        if self.has_catalog:
            with super().cursor() as cursor:
                cursor.execute(f"DROP SCHEMA IF EXISTS {SCHEMA} CASCADE")
        self.has_catalog = False

    def close(self) -> None:
        self.has_catalog = False  # it goes with the database, which may have failed
        self.end_statement()
        super().close()


class Engines:
    """Not safe for concurrent use. A worker serves one user, whose rights may still differ between statements."""

    def __init__(self, make: Callable[[], WorkerEngine]) -> None:
        self._make = make
        self._spare: WorkerEngine | None = make()
        self._current: WorkerEngine | None = None
        self._is_shared = False

    def attached(self) -> list[str]:
        """Returns the full names of the tables that the shared database knows."""
        return self._current.attached_tables() if self._current else []

    def take(self, plain: Tables | None) -> WorkerEngine:
        """plain has the tables of a plain query, and has checked those of `attached`."""
        attached = self.attached()
        if plain is None or plain.missing(attached) or len(attached) > _MAX_SHARED_TABLES:  # DuckDB could suggest a hidden name
            self.discard()
        if self._current is None:
            self._current = self._spare or self._make()
            self._spare = None
            self._current.lock(is_shared=plain is not None)
        if plain is not None:
            self._current.choose_threads(plain)
        self._is_shared = plain is not None
        return self._current

    def finish(self, has_failed: bool) -> None:
        """Ends a statement, and prepares a database for the next."""
        if has_failed or not self._is_shared:
            self.discard()
        elif self._current is not None:
            self._current.end_statement()
        self._spare = self._spare or self._make()

    def discard(self) -> None:
        """Frees the shared database, with the files that it has cached and the tables that it has kept."""
        if self._current is not None:
            self._current.close()
        self._current = None
        self._is_shared = False


def query_of_write(text: str) -> str | None:
    """Returns a query that reads all that a statement does, if that is one write of rows. It is only for `plain_tables`."""
    statements = split(text)
    if len(statements) != 1:
        return None
    statement = statements[0]
    try:
        if changed_table(statement) is None:
            target = target_of(statement)
            return target.rest if target and target.command == CREATE else None
        found = clauses_of(statement.with_numbered_parameters())
    except InvalidError:  # which is raised again when the statement runs
        return None
    expressions = [found.condition, *(each for clause in found.clauses for each in (clause.condition, *clause.values))]
    values = ["1", *(f"({each}\n)" for each in expressions if each), *(f"{each}\n" for each in found.returning)]
    sources = [".".join(map(quote_name, found.target.path))]
    if found.source:
        sources.append(f"({found.source}\n)" if found.target.command == INSERT else found.source)
    head = f"WITH {'RECURSIVE ' * found.is_recursive}{found.named_queries}\n" if found.named_queries else ""
    return f"{head}SELECT {', '.join(values)} FROM {', '.join(sources)}"


def plain_tables(text: str, find: Callable[[set[str]], Tables], has_catalog: bool) -> Tables | None:
    """Returns the tables of a text that is one query, and reads nothing else. With has_catalog, it may read only PostgreSQL's catalog instead."""
    if "kafka" in text.lower():  # which gets views of topics, and those are not checked
        return None
    statements = split(text)
    names = plain_names(statements[0], is_catalog_table if has_catalog else None) if len(statements) == 1 else None
    if names is None:
        return None
    tables = find(names)
    if any("kafka" in view.document["query"].lower() for view in tables.views.values()):
        return None
    known = {table.rpartition(".")[2].lower() for table in tables.names_with_views}
    if has_catalog and names & known and any(map(is_catalog_table, statements[0].nodes)):  # it would find their views unchecked
        return None
    known |= {name for node in statements[0].nodes for name, _, _ in node.named_queries}
    return tables if names <= known else None  # DuckDB takes an unknown name for the path of a file
