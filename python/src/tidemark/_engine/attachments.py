"""Keeps DuckDB's views of the server's tables and plain views. This is the last of the three steps that prepare a cursor."""

import sys
from collections.abc import Collection
from contextlib import suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING

import pyarrow as pa

from tidemark._client.errors import Error
from tidemark._client.quoting import quote_name, quote_text

from .names import INTERNAL, ROW
from .plainviews import PlainView, PlainViews, misfit
from .tables import Tables

if TYPE_CHECKING:
    import duckdb


@dataclass(frozen=True)
class TableView:
    """What the view of a table is made for. All cursors share it, but unless it reads a copy, it runs the query that each has in a variable.

    A temporary view would do as well as the variable, but DuckDB would bind its query once more to create it.
    """

    name: str  # the full one
    schema: pa.Schema
    copy: str | None  # a query


class Attachments:
    """Has full names. Not safe for concurrent use."""

    def __init__(self, own_views: Collection[str]) -> None:
        """own_views has the names of the user's views and macros at any time, in lower case."""
        self.tables: set[str] = set()
        self.plain_views: set[str] = set()
        self._own_views = own_views
        self._current: dict[str, TableView] = {}  # by the names of their variables

    def invalidate(self) -> None:
        """Has the views of tables made again, since a statement of the user may have changed one."""
        self._current.clear()

    def detach(self, cursor: duckdb.DuckDBPyConnection, tables: Tables, planned: list[TableView]) -> None:
        """Drops the views that a statement could reach, of what the server no longer shows."""
        for dropped in filter(tables.may_be_read, self.plain_views - tables.views.keys()):
            self.plain_views.remove(dropped)
            _drop(cursor, self._names_of_plain_view(dropped))
        # The view of a copy needs no call to the server, so it must go if the statement could reach it unchecked.
        unchecked = {view.name for view in self._current.values() if view.copy and tables.may_be_read(view.name)}
        unchecked -= {view.name for view in planned}
        for dropped in tables.missing(self.tables) | unchecked:
            self.tables.remove(dropped)
            self._current.pop(variable_of(dropped), None)
            _drop(cursor, view_names(dropped))

    def attach_table(self, cursor: duckdb.DuckDBPyConnection, view: TableView) -> None:
        variable = variable_of(view.name)
        if self._current.get(variable) != view:
            rows = f"system.main.query(system.main.getvariable({quote_text(variable)}))"
            _create(cursor, view.name, view_names(view.name), view.copy or f"SELECT * EXCLUDE ({ROW}) FROM {rows}")
            self._current[variable] = view
        self.tables.add(view.name)

    def attach_plain_views(self, cursor: duckdb.DuckDBPyConnection, read: PlainViews, listed: PlainViews) -> None:
        """Makes them again for each statement, since a query or the types of its sources may have changed."""
        for view in read.values():
            self._attach_plain_view(cursor, view)
        for view in (view for name, view in listed.items() if name not in read):
            with suppress(Error, sys.modules["duckdb"].Error):  # DuckDB cannot list a view that it cannot plan
                self._attach_plain_view(cursor, view)

    def _attach_plain_view(self, cursor: duckdb.DuckDBPyConnection, view: PlainView) -> None:
        self.plain_views.add(view.name)
        try:
            _create(cursor, view.name, self._names_of_plain_view(view.name), view.statement.text)
        except sys.modules["duckdb"].BinderException as error:
            raise misfit(view.name, error) from None

    def _names_of_plain_view(self, name: str) -> list[str]:
        """Leaves the name without a database to a view of the user."""
        return view_names(name)[:1] if name.partition(".")[2].lower() in self._own_views else view_names(name)


def view_names(name: str) -> list[str]:
    """Returns DuckDB's names for a full one. It looks in the schema main for a name without a database."""
    database, table = name.split(".", 1)
    schemas = [database, "main"] if database == "default" else [database]
    return [f"memory.{quote_name(schema)}.{quote_name(table)}" for schema in schemas]


def variable_of(name: str) -> str:
    """Returns the variable with a table's query. Namesakes share a view, so they share this, or one call would redirect the results of another."""
    return INTERNAL + name.removeprefix("default.").lower().removeprefix("main.")


def create_schema(cursor: duckdb.DuckDBPyConnection, database: str) -> None:
    cursor.execute(f"CREATE SCHEMA IF NOT EXISTS memory.{quote_name(database)}")


def _create(cursor: duckdb.DuckDBPyConnection, full_name: str, views: list[str], query: str) -> None:
    create_schema(cursor, full_name.partition(".")[0])
    for view in views:
        cursor.execute(f"CREATE OR REPLACE VIEW {view} AS {query}")


def _drop(cursor: duckdb.DuckDBPyConnection, views: list[str]) -> None:
    for view in views:
        cursor.execute(f"DROP VIEW IF EXISTS {view}")
