"""Runs DuckDB in this process over the tables that a query names."""

import random
import re
import sys
import threading
import time
import warnings
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from difflib import get_close_matches
from functools import cache, partial
from typing import TYPE_CHECKING, Any

import pyarrow as pa

from tidemark._client.connection import Connection, Description, Document, refuse_outdated
from tidemark._client.errors import AbortedError, Error, InvalidError
from tidemark._client.optional import is_instance
from tidemark._client.quoting import quote_name, quote_text
from tidemark._client.scan import Source
from tidemark._client.table import Table, source_of
from tidemark._client.warnings import warn
from tidemark._engine.checks.collations import CollationCheck
from tidemark._engine.checks.columns import for_columns
from tidemark._engine.checks.constants import check_constants
from tidemark._engine.checks.warnings import reads
from tidemark._engine.lake.lakes import Lakes
from tidemark._engine.scan.planner import ScanPlanner
from tidemark._engine.scan.queries import register_handle
from tidemark._engine.syntax.clauses import changed_table
from tidemark._engine.syntax.statement import Statement, split
from tidemark._engine.syntax.target import (
    CREATE,
    CREATE_PLAIN_VIEW,
    CREATE_VIEW,
    VIEW_COMMANDS,
    Target,
    resolve,
    target_of,
)
from tidemark._engine.write.assigned import with_defaults
from tidemark._engine.write.change import ROWS, Change, parse_change
from tidemark._engine.write.constants import with_read_constants
from tidemark._engine.write.insert import Write, store
from tidemark._engine.write.view import changed_settings, standalone_query, with_column_names

from .attachments import Attachments, TableView, create_schema, variable_of
from .catalog import ServerCatalog
from .library import new_database
from .names import (
    INTERNAL,
    create_information_schema,
    in_duckdb_terms,
    lists_tables,
    with_constraints,
    with_own_listings,
)
from .parameters import exact_parameters, texts_by_name
from .plainviews import PlainView, PlainViews, named_views, with_sources
from .reads import Opener, Reads, mentions
from .result import Rows
from .tables import Tables, described_names, full_name, plain_names
from .types import cut_nanoseconds

if TYPE_CHECKING:
    import duckdb

_CUT_ACCEPTED = """set variable "cut_nanoseconds" = 'true'::boolean"""  # as _settings_of writes it
_NEWEST_ROWS = """set variable "whole_transactions" = 'false'::boolean"""
_STALE_READS = """set variable "stale_reads" = 'true'::boolean"""
_INTERNAL_TABLE = re.compile("__(old|new|load)_")
_TRANSACTION_WORDS = {"begin": True, "start": True, "commit": False, "end": False, "rollback": False, "abort": False}
_MAX_ATTEMPTS = 20  # of a statement whose rows others change meanwhile
_MAX_PAUSE_SECONDS = 1.0  # before its next attempt
_MISSING_TABLE = re.compile(r"Table with name (.*?) does not exist")
_BLOCKED_TABLE = re.compile(r'Table with name "?__tidemark_outdated_([0-9]+)')


@dataclass(frozen=True)
class _Prepared:
    """A cursor that has the settings, and all that a statement names directly or through views."""

    cursor: duckdb.DuckDBPyConnection
    found: Reads
    collations: CollationCheck  # sees the rows of its scans


def engine_for(connection: Connection, progress: bool) -> Engine:
    """Returns the engine of `db.sql`."""
    return Engine(ServerCatalog(connection, progress), Lakes(connection), store=partial(store, connection))


def _refuse_cut(reason: str) -> None:
    """With a cut value, a condition matches other rows, and a key names another row."""
    raise InvalidError(f"{reason}, so UPDATE could store other values, and DELETE could remove other rows. Use `tidemark delete` or `table rebuild --where`")


def _uncut(frame: Any) -> Any:
    """Refuses a frame whose nanoseconds DuckDB would drop. A stream is read into memory, since it can be read only once."""
    if isinstance(frame, Table):  # whose scan checks its values
        return frame
    if is_instance(frame, "pandas", "DataFrame"):  # DuckDB takes columns of objects that Arrow refuses
        times = (pa.array(column) for _, column in frame.items() if column.dtype.kind != "O")
        columns = [pa.chunked_array(each) if isinstance(each, pa.Array) else each for each in times]
    else:
        if is_instance(frame, "polars", "LazyFrame"):
            frame = frame.collect()
        frame = frame.to_table() if hasattr(frame, "to_table") else pa.table(frame)
        columns = frame.columns
    for reason in filter(None, (cut_nanoseconds(chunk) for column in columns for chunk in column.chunks)):
        _refuse_cut(reason)
    return frame


def _may_be_stream(frame: Any) -> bool:
    """Reports whether a second read could miss the rows that the first has taken."""
    is_frame = is_instance(frame, "pandas", "DataFrame") or is_instance(frame, "polars", "DataFrame", "LazyFrame")
    return not (is_frame or isinstance(frame, Table | pa.Table | pa.RecordBatch))


class Engine:
    """A DuckDB database in memory that holds a view for each table. Safe for concurrent use.

    Each call has a cursor of its own, so that reading one result does not end another. What DuckDB keeps for each
    cursor is therefore kept here.
    """

    def __init__(
        self, catalog: ServerCatalog, lakes: Lakes, can_warn: bool = True, store: Callable[[Document, Rows], int] | None = None
    ) -> None:
        """Unless the user would see a warning, a value that DuckDB cannot hold is an error.

        store carries out a statement that writes, and returns the number of its rows.
        """
        self.catalog = catalog
        self.reads_postgres = False  # the statements come from a client of PostgreSQL
        self.snapshot: Mapping[str, Document] = {}  # the offsets at which its transaction reads tables, by their full names
        self._store = store
        self._can_warn = can_warn
        self._lakes = lakes
        self._lock = threading.RLock()  # for the fields below; concurrent changes of DuckDB's catalog conflict too
        self._root: duckdb.DuckDBPyConnection | None = None
        self._definitions: dict[str, Statement] = {}  # of the user's views and macros, by their names in lower case
        self._frames: dict[str, Any] = {}  # that those name
        self._attachments = Attachments(self._definitions.keys())
        self._settings: list[str] = []  # statements
        self._has_begun = False  # the user believes a transaction to be open

    def cursor(self) -> duckdb.DuckDBPyConnection:
        """Returns a new one, without the settings."""
        with self._lock:
            if self._root is None:
                self._root = new_database()
                self._lakes.register(self._root)
            return self._root.cursor()

    def configure(self, cursor: duckdb.DuckDBPyConnection) -> duckdb.DuckDBPyConnection:
        """Gives a cursor the settings, and returns it."""
        with self._lock:
            for setting in self._settings:
                cursor.execute(setting)
        return cursor

    def set_settings(self, statements: list[str]) -> None:
        """Replaces what SET has changed."""
        with self._lock:
            self._settings = statements

    def attached_tables(self) -> list[str]:
        """Returns the full names of the tables that DuckDB has views of."""
        with self._lock:
            return sorted(self._attachments.tables)

    def has_definitions(self) -> bool:
        """Reports whether the user has made views or macros."""
        with self._lock:
            return bool(self._definitions)

    def select_copy(self, cursor: duckdb.DuckDBPyConnection, source: Source, small: Document | None) -> str | None:
        """Returns a query for a copy of a small table. Only the server's workers keep those, whose results end with their statement."""
        return None

    def close(self) -> None:
        with self._lock:
            if self._root is not None:
                self._root.close()

    def query(
        self, query: str, parameters: Any, frames: Mapping[str, Any], change: Change | None = None
    ) -> duckdb.DuckDBPyRelation:
        """Returns the result of the last statement, which gets the parameters. change is as for `_run`."""
        frames = {name: _portable(frame) for name, frame in frames.items()}
        *first, last = split(query) or [Statement(query)]
        for statement in first:
            self._run(statement, None, frames)
        return self._run(last, parameters, frames, change)

    def find_change(
        self, statement: Statement, frames: Mapping[str, Any], types_parameters: bool = False, rounds: bool = False
    ) -> Change | None:
        """Returns None unless a statement changes rows of a table of the server, other than by a plain INSERT. It runs nothing."""
        target = changed_table(statement)
        if target is None or (statement.words[:2] == ["insert", "into"] and {"conflict", "returning"}.isdisjoint(statement.words)):
            return None
        name, exists, cursor = self._resolve(statement, target)
        if not exists:
            return None
        table, source = self.catalog.open_table(name)
        found = parse_change(statement, table)
        if found.is_plain_insert:
            return None
        self.check_write(target, frames)
        return Change(found, (table, source), cursor, types_parameters, rounds, self.snapshot.get(table.name))

    def describe_target(self, statement: Statement, target: Target) -> Description | None:
        """Returns the table that a statement writes to, or None if the server has none of that name."""
        name, exists, _ = self._resolve(statement, target)
        return self.catalog.open_table(name)[0] if exists else None

    def _resolve(self, statement: Statement, target: Target) -> tuple[str, bool, duckdb.DuckDBPyConnection]:
        """Returns the result of `resolve`, and a cursor with the settings."""
        cursor = self.configure(self.cursor())
        tables = [*self.catalog.list_tables(), *self._internal_tables([statement], {})]
        views = self.catalog.list_views({part.lower() for part in target.path[-1:]})  # one may hide a table later in the search path
        return *resolve(target, [*map(full_name, tables), *views], _search_path(cursor)), cursor

    def check_write(self, target: Target, frames: Mapping[str, Any]) -> None:
        if self._has_begun:
            raise InvalidError("a statement that writes cannot be rolled back, so it is refused after BEGIN")
        if target.path[-1].lower() in map(str.lower, frames):
            raise InvalidError(f"{target.path[-1]} is both the table to write to and a keyword argument")

    def find_write(self, statement: Statement, frames: Mapping[str, Any]) -> Write | Change | None:
        """Returns None unless a statement writes to a table of the server. It runs nothing."""
        statement = with_defaults(statement, self.describe_target)
        if change := self.find_change(statement, frames):
            return change
        target = target_of(statement)
        if target is None or target.command == CREATE_PLAIN_VIEW:  # which only a worker stores
            return None
        with self._lock:
            definitions = dict(self._definitions)
        is_view = target.command in VIEW_COMMANDS
        name, exists, cursor = self._resolve(statement, target)
        if not is_view:
            cursor.extract_statements(in_duckdb_terms(statement, self.catalog.list_tables()).text)  # which raises errors of syntax
        if target.command == CREATE_VIEW:
            query = with_column_names(target.rest, target.path[-1], target.columns)
            target.rest = standalone_query(query, cursor, _search_path(cursor), {*definitions, *map(str.lower, frames)})
        if target.command != CREATE and not is_view and not exists:
            return None
        self.check_write(target, frames)
        handles = [frame.name for frame in [*frames.values(), *self._frames.values()] if isinstance(frame, Table)]

        def reads_table(query: str) -> bool:
            named = _with_definitions(Statement(query), definitions)
            if any(name in view.sources for view in self._views_for(named).values()):
                return True
            return name in handles or any(each.computes_names() or mentions(each.text, name.partition(".")[2]) for each in named)

        if target.command == CREATE or is_view:
            return Write(target, name, None, reads_table)
        return Write(target, name, self.catalog.open_table(name)[0], reads_table)

    def _find_write_with(self, statement: Statement, parameters: Any, frames: Mapping[str, Any]) -> Write | Change | None:
        """Is `find_write` for a statement whose constants the server has not read yet."""
        if changed_table(statement):
            statement = with_read_constants(self, statement, texts=texts_by_name(parameters))
        return self.find_write(statement, frames)

    def tables_for(self, statement: Statement) -> Tables:
        """Lists all of the caller's tables only if a statement may read some that it does not name."""
        with self._lock:
            statements = _with_definitions(statement, self._definitions)
        names = None if len(statements) > 1 else plain_names(statement)
        if names is not None:
            return self.tables_named(names)
        names = None if len(statements) > 1 else described_names(statement)
        if names and not any(map(_INTERNAL_TABLE.search, names)):
            return self.tables_named(names)
        views = self._views_for(statements)
        listed = self.catalog.list_tables()
        return Tables([*listed, *sorted(self._internal_tables(statements, views).difference(listed))], views=views)

    def _internal_tables(self, statements: list[Statement], views: PlainViews) -> set[str]:
        """Returns the tables that the server has made for itself, if statements or their views read them. They are in no listing."""
        words = {word for each in statements for word in each.words}
        if not views and not any(map(_INTERNAL_TABLE.search, words)):  # which spares a long INSERT its syntax tree
            return set()
        named = {name.lower() for each in statements for _, name in each.names()}
        for view in views.values():
            if view.name.partition(".")[2].lower() in named:
                named.update(source.partition(".")[2].lower() for source in view.sources)
        internal = {name for name in named if _INTERNAL_TABLE.search(name)}
        if not internal:
            return set()
        return {name for name in self.tables_named(internal).names if name.rpartition(".")[2].lower() in internal}

    def _views_for(self, statements: list[Statement]) -> PlainViews:
        """Asks for the plain views that some statements may read or list, and for those that DuckDB has."""
        if any(each.computes_names() or lists_tables(each) or "show" in each.words for each in statements):
            return self.catalog.list_views(None)
        with self._lock:
            names = {name.partition(".")[2].lower() for name in self._attachments.plain_views}
        return self.catalog.list_views(names | {name.lower() for each in statements for _, name in each.names()})

    def _views_read(self, statements: list[Statement], tables: Tables, frames: Mapping[str, Any]) -> dict[str, PlainView]:
        """Returns each after its sources. A view or frame of this connection hides one of the default database."""
        if not tables.views:
            return {}
        with self._lock:
            own = {f"default.{name.lower()}" for name in [*self._definitions, *frames]}
        known = set(map(full_name, tables.names))
        search_path = self.search_path()
        named = [name for each in statements for name in named_views(each, tables.views, known, search_path) if name.lower() not in own]
        if named and statements[0].words[:2] in (["drop", "view"], ["alter", "view"]):
            raise InvalidError(f"{named[0]} is a view of the server; change it with a statement of its own, in `tidemark sql` or psql")
        if any(source.startswith("kafka.") for view in tables.views.values() for source in view.sources):
            known.update(self.catalog.list_topics())
        return with_sources(named, tables.views, known)

    def describe(self, name: str, tables: Tables) -> Description:
        """Takes the full name of a table, a topic or a plain view."""
        opener = self._opener(tables)
        if name not in tables.views:
            return opener(name.removeprefix("default."))[0]
        with suppress(Error):  # only a statement that reads the view must fail
            known = {source for view in tables.views.values() for source in view.sources}
            return self._current_views(with_sources([name], tables.views, known), opener)[name].description()
        return tables.views[name].description()

    def _opener(self, tables: Tables) -> Opener:
        """Opens each table once, so that a statement reads it with the types for which its views were translated."""
        return cache(lambda name: tables.opened.get(name) or self.catalog.open_table(name))

    def _current_views(self, views: PlainViews, opener: Opener) -> PlainViews:
        """Takes a result of `with_sources`."""

        def describe(name: str) -> Description:
            return views[name].description() if name in views else opener(name.removeprefix("default."))[0]

        if all(view.fits({name: describe(name) for name in view.sources}) for view in views.values()):
            return views
        return self.catalog.translate_views(views, describe)

    def _warn_of_views(self, cursor: duckdb.DuckDBPyConnection, views: PlainViews) -> None:
        """The cursor has the reader's settings. A client of PostgreSQL can change only the time zone."""
        of_postgres = [name for name, view in views.items() if view.columns.get("dialect")]
        if of_postgres and not self.reads_postgres and (settings := changed_settings(cursor)):
            warn(f"view {of_postgres[0]} was written in PostgreSQL's dialect, and may give other rows with your {' and '.join(settings)}")
        has_zone = self.reads_postgres and any("TimeZone" in setting for setting in self._settings)
        for name, view in views.items():
            for caveat in view.caveats:
                warn(f"view {name} {caveat}. Run its CREATE OR REPLACE VIEW again")
            if has_zone and view.columns.get("assumes_utc"):
                warn(f"view {name} was stored by an earlier release, and outside UTC subtracts times otherwise than PostgreSQL; replace it")

    def search_path(self) -> list[str]:
        with self._lock:
            for setting in self._settings:
                if "search_path" in setting.partition("=")[0]:
                    return _search_path(self.cursor().execute(setting))
        return []

    def tables_named(self, names: set[str]) -> Tables:
        """Takes names in lower case and without a database. It also checks the tables that have views."""
        return self.catalog.find_tables(names, self.attached_tables())

    def attach(self, statement: Statement) -> None:
        """Makes the views of the tables that a statement names. It reads no rows."""
        self._prepare(statement, self.tables_for(statement), {}, lambda _: None)

    def without_rows(self, statement: Statement) -> duckdb.DuckDBPyConnection:
        """Returns a cursor in which a query's tables have only their columns. DuckDB shows no plan that scans Arrow."""
        return self._prepare(statement, self.tables_for(statement), {}, lambda _: None, has_rows=False).cursor

    def _write(self, statement: Statement, write: Write | Change, parameters: Any, frames: Mapping[str, Any]) -> duckdb.DuckDBPyRelation:
        """Runs a statement again if others have changed its rows or replaced its table meanwhile."""
        if self._store is None:
            raise InvalidError("a statement that writes must be the last of its call; nothing was changed")
        if isinstance(write, Change):
            frames = {name: _uncut(frame) for name, frame in frames.items()}
        with self._lock:
            may_read_stream = any(map(_may_be_stream, [*frames.values(), *self._frames.values()]))
        for _ in range(_MAX_ATTEMPTS):
            began = time.monotonic()
            try:
                return self._attempt(self._store, write, parameters, frames)
            except InvalidError as error:
                if "conflict" not in error.reasons:
                    raise
                # Clients that repeat their statements in step would meet again.
                time.sleep(random.uniform(0, min(2 * (time.monotonic() - began), _MAX_PAUSE_SECONDS)))
                again = None if may_read_stream else self._find_write_with(statement, parameters, frames)
                if again is None:
                    raise AbortedError(str(error)) from None
                write = again
        raise AbortedError("other writes have kept changing the statement's rows, so it has changed none. `tidemark sql` can make them wait")

    def _attempt(
        self, store: Callable[[Document, Rows], int], write: Write | Change, parameters: Any, frames: Mapping[str, Any]
    ) -> duckdb.DuckDBPyRelation:
        """Returns the rows of RETURNING, or else the count."""

        def run(text: str, values: Any, more: Mapping[str, Any] | None = None) -> duckdb.DuckDBPyRelation:
            return self._run(Statement(text), values, {**frames, **(more or {})}, write if isinstance(write, Change) else None)

        request, rows = write.compute(run, parameters)
        cursor = self.cursor()
        if not (isinstance(write, Change) and write.has_returning):
            return cursor.sql(f"SELECT {store(request, rows):d}::BIGINT AS count")
        schema, batches = rows
        whole = pa.Table.from_batches(batches, schema)
        store(request, (schema, iter(whole.to_batches())))
        return cursor.from_arrow(whole.select(range(write.returned_from, len(schema))))

    def _run(
        self, statement: Statement, parameters: Any, frames: Mapping[str, Any], change: Change | None = None
    ) -> duckdb.DuckDBPyRelation:
        """change is the one whose query the statement is. Its table may be outdated, so that it can be mended, and no value may be cut."""
        if write := self._find_write_with(statement, parameters, frames):
            return self._write(statement, write, parameters, frames)
        if statement.keyword(0) in _TRANSACTION_WORDS:
            self._has_begun = _TRANSACTION_WORDS[statement.keyword(0)]
        tables = self.tables_for(statement)
        text = _text_to_run(statement, tables.names_with_views)
        report_cut = _refuse_cut if change else self._cut_reporter()
        prepared = self._prepare(statement, tables, frames, report_cut)
        cursor, found = prepared.cursor, prepared.found
        opened = list(found.opened.values())
        parameters = exact_parameters(cursor, parameters, report_cut)
        check_constants(statement, [source.schema for _, source in opened], parameters, self.reads_postgres)
        blocked = self._refuse_outdated(cursor, found.statements, [each for each in opened if not change or each[0].name != change.name])
        described = [table for table, _ in opened]
        tables_of_frames = {name: change.name if change and name == ROWS else "" for name in found.frames}
        handles = {name: self._describe_handle(name, frame) for name, frame in found.frames.items() if _has_emulated_types(frame)}
        tables_of_frames |= {name: table.name for name, table in handles.items()}
        typed = [*described, *handles.values()]
        text = for_columns(text, found.statements, typed, parameters, self.search_path, prepared.collations, found.views, tables_of_frames)
        text = with_constraints(text, described, self.search_path)
        prepared.collations.check_unscanned(cursor)
        try:
            result = None
            if change and ROWS in frames and not any(map(_may_be_stream, found.frames.values())):
                result = change.run_by_keys(cursor, text, parameters, report_cut)
            if result is None:
                result = cursor.sql(text, params=parameters)
        except sys.modules["duckdb"].CatalogException as error:
            if missing := _BLOCKED_TABLE.search(str(error)):
                refuse_outdated(blocked[int(missing[1])])
            raise _with_suggestion(error, self.catalog.list_tables) from None
        self._remember(statement, cursor, frames)
        return result

    def _describe_handle(self, name: str, handle: Table) -> Description:
        """Returns a table with just its columns, under a name that no query spells."""
        table = source_of(handle).connection.describe(handle.name)
        return replace(table, name=f"{INTERNAL}frame.{name}", schema=handle.schema, hidden_columns=())

    def _refuse_outdated(
        self, cursor: duckdb.DuckDBPyConnection, statements: list[Statement], opened: list[tuple[Description, Source]]
    ) -> list[Description]:
        """Takes a statement with the views that it reads.

        Only DuckDB knows which tables a computed name stands for. So the cursor fails to bind each outdated one that it may, with
        an error that has its position in the result.
        """
        blocked: list[Description] = []
        if self._has_setting(_STALE_READS) or statements[0].keyword(0) in ("describe", "desc", "show"):
            return blocked
        for table, source in opened:
            if source.connection.stale_reads or not any("refusal" in each for each in table.read_warnings):
                continue
            if not reads(statements, table, table.path[0] in ("default", *self.search_path())):
                continue
            if any(mentions(each.text, table.path[1]) for each in statements):
                refuse_outdated(table)
            cursor.execute(f"SET VARIABLE {quote_name(variable_of(source.name))} = 'FROM __tidemark_outdated_{len(blocked)}'")
            blocked.append(table)
        return blocked

    def _has_setting(self, statement: str) -> bool:
        with self._lock:
            return statement in map(str.lower, self._settings)

    def _cut_reporter(self) -> Callable[[str], None]:
        """Returns what is told of nanoseconds that DuckDB is about to drop."""
        is_accepted = self._has_setting(_CUT_ACCEPTED)
        can_warn = self._can_warn

        def report(reason: str) -> None:
            if is_accepted:
                return
            message = f"{reason}. To accept that, first run SET VARIABLE cut_nanoseconds = true;"
            if not can_warn:
                raise InvalidError(message)
            warnings.warn(message, RuntimeWarning, stacklevel=1)  # DuckDB's threads have no frame of the caller

        return report

    def _prepare(
        self, statement: Statement, tables: Tables, frames: Mapping[str, Any], report_cut: Callable[[str], None], has_rows: bool = True
    ) -> _Prepared:
        opener = self._opener(tables)
        found = self._find_reads(statement, tables, frames, opener)
        cursor = self.cursor()
        planner = ScanPlanner(cursor, found, self._lakes, report_cut, has_rows)
        planned = planner.plan(tables, self.select_copy, reads_newest=self._has_setting(_NEWEST_ROWS), snapshot=self.snapshot)
        self._attach(cursor, found, tables, planned, opener)
        self._warn_of_views(cursor, found.views)
        for name, frame in found.frames.items():
            if isinstance(frame, Table):
                register_handle(cursor, name, source_of(frame), report_cut, found.may_join)
            else:
                cursor.register(name, frame)
        return _Prepared(cursor, found, planner.collations)

    def _find_reads(self, statement: Statement, tables: Tables, frames: Mapping[str, Any], opener: Opener) -> Reads:
        with self._lock:
            statements = _with_definitions(statement, self._definitions)
        views = self._current_views(self._views_read(statements, tables, frames), opener)
        with self._lock:
            found = Reads(statements, views, list(self._definitions), self._settings)
            found.find_frames(frames, self._frames)
        found.find_tables(tables, self.catalog.list_topics, opener)
        return found

    def _attach(self, cursor: duckdb.DuckDBPyConnection, found: Reads, tables: Tables, planned: list[TableView], opener: Opener) -> None:
        """Makes DuckDB's catalog show what the server's does, as far as a statement can tell."""
        listed = self._listed_views(tables, found.listed, opener if found.computes_names else None) if found.needs_all else {}
        databases = {name.partition(".")[0] for name in tables.names_with_views if "." in name}
        with self._lock:
            self._attachments.detach(cursor, tables, planned)
            for database in filter(found.mentions, databases):
                create_schema(cursor, database)
            for view in planned:
                self._attachments.attach_table(cursor, view)
            self._attachments.attach_plain_views(cursor, found.views, listed)
            if "information_schema" in found.statements[0].words:
                create_information_schema(cursor)
            self.configure(cursor)

    def _listed_views(self, tables: Tables, listed: list[str], opener: Opener | None) -> PlainViews:
        """Returns those whose sources exist, each after its own. Without an opener they are only listed, and need not be current."""
        found: dict[str, PlainView] = {}
        known = set(map(full_name, listed))
        for name in tables.views:
            with suppress(Error):
                views = with_sources([name], tables.views, known)
                found |= self._current_views(views, opener) if opener else views
        return found

    def _remember(self, statement: Statement, cursor: duckdb.DuckDBPyConnection, frames: Mapping[str, Any]) -> None:
        """Keeps what later calls need of a statement that has run."""
        verb = statement.words[0] if statement.words else ""
        kind, name, _ = statement.created() or ("", "", False)
        with self._lock:
            if verb in ("create", "alter", "drop"):  # which may have hit the view of a table
                self._attachments.invalidate()
            if kind in ("view", "macro", "function"):
                is_kept = kind == "view" and name in self._definitions and statement.words[2:5] == ["if", "not", "exists"]
                self._definitions[name] = self._definitions[name] if is_kept else statement
                self._frames |= {key: frame for key, frame in frames.items() if mentions(statement.text, key)}
            elif statement.words[:2] == ["drop", "view"]:  # a table may take its name
                for word in self._definitions.keys() & statement.words[2:]:
                    if (self._definitions[word].created() or ("",))[0] == "view" and not _has_view(cursor, word):
                        del self._definitions[word]
            elif verb == "alter" and statement.words[-3:-1] == ["rename", "to"]:
                if statement.words[-4] in self._definitions:
                    self._definitions[statement.words[-1]] = self._definitions.pop(statement.words[-4])
            elif verb in ("set", "reset", "use", "pragma"):
                settings = _settings_of(cursor, self.cursor())
                trial = self.cursor()
                for setting in settings:
                    trial.execute(setting)
                self._settings = settings


def _search_path(cursor: duckdb.DuckDBPyConnection) -> list[str]:
    return list(cursor.sql("SELECT current_schemas(false)").fetchall()[0][0])


def _has_emulated_types(frame: Any) -> bool:
    return isinstance(frame, Table) and source_of(frame).has_emulated_types


def _has_view(cursor: duckdb.DuckDBPyConnection, name: str) -> bool:
    return bool(cursor.sql(f"SELECT 1 FROM duckdb_views() WHERE lower(view_name) = {quote_text(name)}").fetchall())


def _portable(frame: Any) -> Any:
    """Runs a relation, which only the cursor that made it can use."""
    return frame.to_arrow_table() if is_instance(frame, "duckdb", "DuckDBPyRelation") else frame


def _text_to_run(statement: Statement, tables: list[str]) -> str:
    """Makes temporary objects outlive their cursor. All that DuckDB has here is temporary anyway."""
    kind, name, temporary = statement.created() or ("", "", False)
    if kind in ("table", "view") and name in map(str.lower, tables):
        raise InvalidError(f"the server has a table {name}; choose another name")
    if temporary and kind != "secret":
        statement = statement.without_temporary()
    return with_own_listings(in_duckdb_terms(statement, tables), tables).text


def _with_definitions(statement: Statement, definitions: Mapping[str, Statement]) -> list[Statement]:
    statements = [statement]
    for each in statements:  # which grows
        named = [definitions[word] for word in dict.fromkeys(each.words) if word in definitions]
        statements += [definition for definition in named if definition not in statements]
    return statements


def _with_suggestion(error: Exception, list_tables: Callable[[], list[str]]) -> Exception:
    """DuckDB suggests only the tables that it was told of."""
    missing = _MISSING_TABLE.search(str(error))
    if missing is None:
        return error
    name = missing[1].strip('"').rpartition(".")[2]
    by_last_part = {table.rpartition(".")[2].lower(): table for table in list_tables()}
    close = get_close_matches(name.lower(), by_last_part, n=1)
    advice = f"Did you mean {by_last_part[close[0]]}? " if close else ""
    advice += "db.tables() lists the tables that you have the right to describe."
    return type(error)(f"Table with name {missing[1]} does not exist. {advice}")


def _settings_of(cursor: duckdb.DuckDBPyConnection, fresh: duckdb.DuckDBPyConnection) -> list[str]:
    """Returns the statements that give a fresh cursor the settings and variables of another."""
    query = "SELECT name, value FROM duckdb_settings() WHERE value IS NOT NULL AND name <> 'schema'"
    changed = sorted(set(cursor.sql(query).fetchall()) - set(fresh.sql(query).fetchall()))
    settings = [f"SET SESSION {quote_name(name)} = {quote_text(value)}" for name, value in changed]
    query = f"SELECT name, type FROM duckdb_variables() WHERE NOT starts_with(name, '{INTERNAL}')"
    for name, kind in cursor.sql(query).fetchall():
        (value,) = cursor.sql(f"SELECT getvariable({quote_text(name)})::VARCHAR").fetchall()[0]
        literal = "NULL" if value is None else f"{quote_text(value)}::{kind}"
        settings.append(f"SET VARIABLE {quote_name(name)} = {literal}")
    return settings
