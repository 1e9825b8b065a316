"""Runs DuckDB in this process over the tables that a query names."""

import re
import sys
import threading
import warnings
from collections import Counter
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import replace
from difflib import get_close_matches
from functools import cache, partial
from typing import TYPE_CHECKING, Any

import pyarrow as pa

from tidemark._client.connection import Description, Document, refuse_outdated
from tidemark._client.errors import AbortedError, Error, InvalidError
from tidemark._client.optional import is_instance
from tidemark._client.quoting import quote_name, quote_text
from tidemark._client.scan import Source
from tidemark._client.table import Table
from tidemark._client.warnings import warn
from tidemark._engine.checks.collations import CollationCheck
from tidemark._engine.checks.columns import for_columns
from tidemark._engine.checks.constants import check_constants
from tidemark._engine.checks.hidden import unnamed
from tidemark._engine.checks.warnings import TextOrder, ordered_names, reads, server_warnings
from tidemark._engine.lake.lakes import Lakes
from tidemark._engine.scan.queries import register_handle, select_counted, select_nulls, select_plan, select_rows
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
from tidemark._engine.write.change import Change, parse_change
from tidemark._engine.write.insert import Write
from tidemark._engine.write.view import changed_settings, standalone_query, with_column_names

from .library import new_database
from .names import INTERNAL, ROW, create_information_schema, in_duckdb_terms, lists_tables, with_own_listings
from .parameters import exact_parameters
from .plainviews import PlainView, PlainViews, misfit, named_views, with_sources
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
_MISSING_TABLE = re.compile(r"Table with name (.*?) does not exist")
_BLOCKED_TABLE = re.compile(r'Table with name "?__tidemark_outdated_([0-9]+)')

_Opener = Callable[[str], tuple[Description, Source]]  # takes a name without the default database


def changed_by(write: object) -> str:
    """Returns the table whose stored rows a statement changes, or nothing."""
    return write.name if isinstance(write, Change) else ""


def _mentions(query: str, name: str) -> bool:
    """Reports whether a query may refer to a name. A false match costs only the table's description."""
    return name.lower() in query.lower() and bool(re.search(rf"(?<!\w){re.escape(name)}(?!\w)", query, re.IGNORECASE))


def _refuse_cut(reason: str) -> None:
    """With a cut value, a condition matches other rows, and a key is that of another row."""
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


class Engine:
    """A DuckDB database in memory that holds a view for each table. Safe for concurrent use.

    Each call has a cursor of its own, so that reading one result does not end another. What DuckDB keeps for each
    cursor is therefore kept here.
    """

    def __init__(
        self,
        list_tables: Callable[[str | None], list[str]],
        list_views: Callable[[set[str] | None], PlainViews],
        find_tables: Callable[[set[str], list[str]], Tables],
        open_table: Callable[[str], tuple[Description, Source]],
        translate_views: Callable[[PlainViews, Callable[[str], Description]], PlainViews],
        lakes: Lakes,
        can_warn: bool = True,
        store: Callable[[Document, Rows], int] | None = None,
    ) -> None:
        """Unless the user would see a warning, a value that DuckDB cannot hold is an error.

        find_tables takes the names to ask for and to check. store carries out a statement that writes, and returns the number of its rows.
        translate_views takes plain views, each after its sources, and what describes a table. It returns them for the present types.
        """
        self.reads_postgres = False  # the statements come from a client of PostgreSQL
        self._store = store
        self._can_warn = can_warn
        self._lakes = lakes
        self._list_tables = list_tables
        self._list_views = list_views
        self._find_tables = find_tables
        self._open_table = open_table
        self._translate_views = translate_views
        self._lock = threading.Lock()  # for the fields below; concurrent changes of DuckDB's catalog conflict too
        self._root: duckdb.DuckDBPyConnection | None = None
        self._attached: set[str] = set()  # the tables that have views
        self._attached_views: set[str] = set()  # the server's plain views that DuckDB has
        # By registered name, the table that its views were made for, and the query for its copy if they read that.
        self._current: dict[str, tuple[str, pa.Schema, str | None]] = {}
        self._definitions: dict[str, Statement] = {}  # of the user's views and macros, by their names in lower case
        self._frames: dict[str, Any] = {}  # that those name
        self._settings: list[str] = []  # statements
        self._has_begun = False  # the user believes a transaction to be open

    def query(
        self, query: str, parameters: Any, frames: Mapping[str, Any], changed: str = ""
    ) -> duckdb.DuckDBPyRelation:
        """Returns the result of the last statement, which gets the parameters. changed is as for `_run`."""
        frames = {name: _portable(frame) for name, frame in frames.items()}
        *first, last = split(query) or [Statement(query)]
        for statement in first:
            self._run(statement, None, frames)
        return self._run(last, parameters, frames, changed)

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
        table, source = self._open_table(name)
        found = parse_change(statement, table)
        if found.is_plain_insert:
            return None
        self._check_write(target, frames)
        return Change(found, (table, source), cursor, types_parameters, rounds)

    def _resolve(self, statement: Statement, target: Target) -> tuple[str, bool, duckdb.DuckDBPyConnection]:
        """Returns the result of `resolve`, and a cursor with the settings."""
        with self._lock:
            cursor = self._cursor()
            for setting in self._settings:
                cursor.execute(setting)
        tables = [*self._list_tables(None), *self._internal_tables([statement], {})]
        views = self._list_views({part.lower() for part in target.path[-1:]})  # one may hide a table later in the search path
        return *resolve(target, [*map(full_name, tables), *views], _search_path(cursor)), cursor

    def _check_write(self, target: Target, frames: Mapping[str, Any]) -> None:
        if self._has_begun:
            raise InvalidError("a statement that writes cannot be rolled back, so it is refused after BEGIN")
        if target.path[-1].lower() in map(str.lower, frames):
            raise InvalidError(f"{target.path[-1]} is both the table to write to and a keyword argument")

    def find_write(self, statement: Statement, frames: Mapping[str, Any]) -> Write | Change | None:
        """Returns None unless a statement writes to a table of the server. It runs nothing."""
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
            cursor.extract_statements(in_duckdb_terms(statement, self._list_tables(None)).text)  # which raises errors of syntax
        if target.command == CREATE_VIEW:
            query = with_column_names(target.rest, target.path[-1], target.columns)
            target.rest = standalone_query(query, cursor, _search_path(cursor), {*definitions, *map(str.lower, frames)})
        if target.command != CREATE and not is_view and not exists:
            return None
        self._check_write(target, frames)
        handles = [frame.name for frame in [*frames.values(), *self._frames.values()] if isinstance(frame, Table)]

        def reads_table(query: str) -> bool:
            named = _with_definitions(Statement(query), definitions)
            if any(name in view.sources for view in self._views_for(named).values()):
                return True
            return name in handles or any(each.computes_names() or _mentions(each.text, name.partition(".")[2]) for each in named)

        if target.command == CREATE or is_view:
            return Write(target, name, None, reads_table)
        return Write(target, name, self._open_table(name)[0], reads_table)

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
        listed = self._list_tables(None)
        return Tables([*listed, *sorted(self._internal_tables(statements, views).difference(listed))], views=views)

    def _internal_tables(self, statements: list[Statement], views: PlainViews) -> set[str]:
        """Returns the tables that the server has made for itself, if statements or their views read them. They are in no listing."""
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
            return self._list_views(None)
        with self._lock:
            names = {name.partition(".")[2].lower() for name in self._attached_views}
        return self._list_views(names | {name.lower() for each in statements for _, name in each.names()})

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
            known.update(self.topics())
        return with_sources(named, tables.views, known)

    def topics(self) -> list[str]:
        """Returns their full names, also in the form that decodes records."""
        return [topic + form for topic in self._list_tables("kafka") for form in ("", "@typed")]

    def describe(self, name: str, tables: Tables) -> Description:
        """Takes the full name of a table, a topic or a plain view."""
        opener = self._opener(tables)
        if name not in tables.views:
            return opener(name.removeprefix("default."))[0]
        with suppress(Error):  # only a statement that reads the view must fail
            known = {source for view in tables.views.values() for source in view.sources}
            return self._current_views(with_sources([name], tables.views, known), opener)[name].description()
        return tables.views[name].description()

    def _opener(self, tables: Tables) -> _Opener:
        """Opens each table once, so that a statement reads it with the types for which its views were translated."""
        return cache(lambda name: tables.opened.get(name) or self._open_table(name))

    def _current_views(self, views: PlainViews, opener: _Opener) -> PlainViews:
        """Takes a result of `with_sources`."""

        def describe(name: str) -> Description:
            return views[name].description() if name in views else opener(name.removeprefix("default."))[0]

        if all(view.fits({name: describe(name) for name in view.sources}) for view in views.values()):
            return views
        return self._translate_views(views, describe)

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
                    return _search_path(self._cursor().execute(setting))
        return []

    def tables_named(self, names: set[str]) -> Tables:
        """Takes names in lower case and without a database. It also checks the tables that have views."""
        with self._lock:
            attached = sorted(self._attached)
        return self._find_tables(names, attached)

    def attach(self, statement: Statement) -> None:
        """Makes the views of the tables that a statement names."""
        self._prepare(statement, self.tables_for(statement), {}, self._cut_reporter())

    def without_rows(self, statement: Statement) -> duckdb.DuckDBPyConnection:
        """Returns a cursor in which a query's tables have only their columns. DuckDB shows no plan that scans Arrow."""
        return self._prepare(statement, self.tables_for(statement), {}, lambda _: None, has_rows=False)[0]

    def _write(self, statement: Statement, write: Write | Change, parameters: Any, frames: Mapping[str, Any]) -> duckdb.DuckDBPyRelation:
        """Runs a change again if others have changed its rows meanwhile."""
        if self._store is None:
            raise InvalidError("a statement that writes must be the last of its call; nothing was changed")
        changed = changed_by(write)
        if changed:
            frames = {name: _uncut(frame) for name, frame in frames.items()}

        def run(text: str, values: Any, more: Mapping[str, Any] | None = None) -> duckdb.DuckDBPyRelation:
            return self._run(Statement(text), values, {**frames, **(more or {})}, changed)

        for _ in range(_MAX_ATTEMPTS):
            try:
                return self._store_rows(self._store, write, *write.compute(run, parameters))
            except InvalidError as error:
                if "conflict" not in error.reasons:
                    raise
                change = self.find_change(statement, frames)
                if change is None:
                    raise AbortedError(str(error)) from None
                write = change
        raise AbortedError("other writes have kept changing the statement's rows, so it has changed none. `tidemark sql` can make them wait")

    def _store_rows(
        self, store: Callable[[Document, Rows], int], write: Write | Change, request: Document, rows: Rows
    ) -> duckdb.DuckDBPyRelation:
        """Returns the rows of RETURNING, or else the count."""
        with self._lock:
            cursor = self._cursor()
        if not (isinstance(write, Change) and write.has_returning):
            return cursor.sql(f"SELECT {store(request, rows):d}::BIGINT AS count")
        schema, batches = rows
        whole = pa.Table.from_batches(batches, schema)
        store(request, (schema, iter(whole.to_batches())))
        return cursor.from_arrow(whole.select(range(write.returned_from, len(schema))))

    def _run(
        self, statement: Statement, parameters: Any, frames: Mapping[str, Any], changed: str = ""
    ) -> duckdb.DuckDBPyRelation:
        """changed is the table whose rows the result will change. It may be outdated, so that it can be mended, and no value may be cut."""
        if write := self.find_write(statement, frames):
            return self._write(statement, write, parameters, frames)
        if statement.keyword(0) in _TRANSACTION_WORDS:
            self._has_begun = _TRANSACTION_WORDS[statement.keyword(0)]
        tables = self.tables_for(statement)
        text = _text_to_run(statement, tables.names_with_views)
        report_cut = _refuse_cut if changed else self._cut_reporter()
        cursor, opened, collations, views = self._prepare(statement, tables, frames, report_cut)
        parameters = exact_parameters(cursor, parameters, report_cut)
        check_constants(statement, [source.schema for _, source in opened], parameters, self.reads_postgres)
        with self._lock:
            statements = _with_definitions(statement, self._definitions)
        statements += [view.statement for view in views.values()]
        blocked = self._refuse_outdated(cursor, statements, [each for each in opened if each[0].name != full_name(changed)])
        described = [table for table, _ in opened]
        text = for_columns(text, statements, described, parameters, self.search_path, collations, views)
        collations.check_unscanned(cursor)
        try:
            result = cursor.sql(text, params=parameters)
        except sys.modules["duckdb"].CatalogException as error:
            if missing := _BLOCKED_TABLE.search(str(error)):
                refuse_outdated(blocked[int(missing[1])])
            raise _with_suggestion(error, self._list_tables) from None
        self._remember(statement, cursor, frames)
        return result

    def _refuse_outdated(
        self, cursor: duckdb.DuckDBPyConnection, statements: list[Statement], opened: list[tuple[Description, Source]]
    ) -> list[Description]:
        """Takes a statement with the views that it reads.

        Only DuckDB knows which tables a computed name stands for. So the cursor fails to bind each outdated one that it may, with
        an error that has its position in the result.
        """
        blocked: list[Description] = []
        with self._lock:
            is_accepted = _STALE_READS in map(str.lower, self._settings)
        if is_accepted or statements[0].keyword(0) in ("describe", "desc", "show"):
            return blocked
        for table, source in opened:
            if source.connection.stale_reads or not any("refusal" in each for each in table.read_warnings):
                continue
            if not reads(statements, table, table.path[0] in ("default", *self.search_path())):
                continue
            if any(_mentions(each.text, table.path[1]) for each in statements):
                refuse_outdated(table)
            cursor.execute(f"SET VARIABLE {quote_name(_registered(source.name))} = 'FROM __tidemark_outdated_{len(blocked)}'")
            blocked.append(table)
        return blocked

    def _cut_reporter(self) -> Callable[[str], None]:
        """Returns what is told of nanoseconds that DuckDB is about to drop."""
        with self._lock:
            is_accepted = _CUT_ACCEPTED in map(str.lower, self._settings)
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
        self,
        statement: Statement,
        tables: Tables,
        frames: Mapping[str, Any],
        report_cut: Callable[[str], None],
        has_rows: bool = True,
    ) -> tuple[duckdb.DuckDBPyConnection, list[tuple[Description, Source]], CollationCheck, PlainViews]:
        """Returns a cursor that has the settings, and all that a statement names directly or through views.

        It also returns the tables among that, a check that sees their rows, and the plain views.
        """
        with self._lock:
            statements = _with_definitions(statement, self._definitions)
        opener = self._opener(tables)
        views = self._current_views(self._views_read(statements, tables, frames), opener)
        statements += [view.statement for view in views.values()]
        with self._lock:
            text = "\n".join([*(each.text for each in statements), *self._settings])
            frames = {name: frame for name, frame in self._frames.items() if _mentions(text, name)} | dict(frames)
            uses = sum((each.uses() for each in statements), Counter[str]())
            repeats_all = any(uses[name] > 1 for name in self._definitions)
            reads_newest = _NEWEST_ROWS in map(str.lower, self._settings)
        repeats_all = repeats_all or any(uses[name.partition(".")[2].lower()] > 1 for name in views)
        computes_names = any(each.computes_names() for each in statements)
        repeats_all = repeats_all or computes_names or any(each.repeats_a_subquery() for each in statements)
        names = list(tables.names)
        if _mentions(text, "kafka"):
            names += self.topics()
        names = list(filter(tables.may_be_read, names))
        mentioned = [name for name in names if all(_mentions(text, part) for part in name.split(".", 1))]
        needs_all = computes_names or any(map(lists_tables, statements))
        listed = list(dict.fromkeys([*filter(tables.may_be_read, tables.names), *mentioned])) if needs_all else mentioned
        with self._lock:
            cursor = self._cursor()
        may_join = len(mentioned) + len(frames) > 1
        is_counted = len(statements) == 1 and statement.is_bare_count()  # by the server, without reading a file
        sources: list[tuple[Source, str | None]] = []  # each with the query for its copy
        plans = []
        opened = {name: opener(name) for name in _without_namesakes(listed, statements)}
        are_found = opened.keys() <= tables.opened.keys()  # by one call, so their offsets belong together
        captured: Document = {}
        if has_rows and not reads_newest:
            captured = tables.captured if are_found else _capture_offsets([source for _, source in opened.values()])
        offsets = captured.get("tables", {})
        read = {name: table for name, (table, _) in opened.items() if name in mentioned and reads(statements, table)}
        messages = [message for table in read.values() for message in server_warnings(statements, table)]
        if any(table.name in captured.get("out_of_step", ()) for table in read.values()):
            messages += captured.get("result_warnings", ())
        for message in dict.fromkeys(messages):
            warn(message)
        ordered = ordered_names(statements) if read else {}
        collations = CollationCheck()
        for name, (table, source) in opened.items():
            order = TextOrder(ordered if name in read else {}, table.schema)
            small = tables.small.get(name) if are_found and not reads_newest else None  # a copy has whole transactions
            kept = self._select_kept(cursor, source, small)
            hidden = unnamed(table.hidden_columns, statements)
            shown = replace(source, schema=pa.schema(each for each in source.schema if each.name not in hidden)) if hidden else source
            sources.append((shown, kept and _without(kept, hidden)))
            if kept:
                order.check_files(cursor, kept, kept)
                collations.unscanned[table.name] = kept
                continue
            source = replace(source, inspectors=(order.check, partial(collations.check_scanned, table.name)))
            is_repeated = repeats_all or uses[table.path[1].lower()] > 1
            restricted = {} if is_repeated else statement.restrictions()
            if at := offsets.get(table.name):
                source = replace(source, selection={"at": at})
                is_repeated = False  # every scan gets the same rows
            is_scanned = has_rows and name in mentioned and not is_counted
            plan = self._lakes.plan(cursor, table, restricted, at) if is_scanned else None
            registered = _registered(source.name)
            if not has_rows:
                select = select_nulls(cursor, source)
            elif is_counted and name in mentioned and table.options.get("lake"):
                select = select_counted(cursor, registered, source, report_cut)
            elif plan is None:
                joins = may_join and name in mentioned
                select = select_rows(cursor, registered, source, report_cut, is_repeated=is_repeated, may_join=joins)
            else:
                select = select_plan(cursor, registered, source, plan, report_cut)
                plans.append(plan)
                order.check_files(cursor, select, (table.name, table.id, plan.version))
                collations.unscanned[table.name] = select
            cursor.execute(f"SET VARIABLE {quote_name(registered)} = ?", [_without(select, hidden)])
        self._lakes.hold(cursor, plans)
        others = self._listed_views(tables, listed, opener if computes_names else None) if needs_all else {}
        with self._lock:
            self._detach_views(cursor, tables)
            # The view of a copy needs no call to the server, so it must go if the statement could reach it unchecked.
            unchecked = {name for name, _, kept in self._current.values() if kept and tables.may_be_read(name)}
            unchecked -= {source.name for source, _ in sources}
            for dropped in tables.missing(self._attached) | unchecked:
                self._attached.remove(dropped)
                self._current.pop(_registered(dropped), None)
                for view in _views(dropped):
                    cursor.execute(f"DROP VIEW IF EXISTS {view}")
            for database in {name.split(".", 1)[0] for name in tables.names_with_views if "." in name}:
                if _mentions(text, database):
                    cursor.execute(f"CREATE SCHEMA IF NOT EXISTS memory.{quote_name(database)}")
            for source, kept in sources:
                if self._current.get(_registered(source.name)) != (source.name, source.schema, kept):
                    _attach(cursor, source, kept)
                self._current[_registered(source.name)] = (source.name, source.schema, kept)
                self._attached.add(source.name)
            for plain in views.values():
                self._attach_view(cursor, plain)
            for plain in (view for name, view in others.items() if name not in views):
                with suppress(Error, sys.modules["duckdb"].Error):  # DuckDB cannot list a view that it cannot plan
                    self._attach_view(cursor, plain)
            if "information_schema" in statement.words:
                create_information_schema(cursor)
            for setting in self._settings:
                cursor.execute(setting)
        self._warn_of_views(cursor, views)
        for name, frame in frames.items():
            if isinstance(frame, Table):
                register_handle(cursor, name, frame._source, report_cut, may_join)
            else:
                cursor.register(name, frame)
        return cursor, list(opened.values()), collations, views

    def _attach_view(self, cursor: duckdb.DuckDBPyConnection, view: PlainView) -> None:
        """Needs the lock. It makes the view again for each statement, since its query or the types of its sources may have changed."""
        cursor.execute(f"CREATE SCHEMA IF NOT EXISTS memory.{quote_name(view.name.split('.', 1)[0])}")
        self._attached_views.add(view.name)
        try:
            for name in self._names_of_view(view.name):
                cursor.execute(f"CREATE OR REPLACE VIEW {name} AS {view.statement.text}")
        except sys.modules["duckdb"].BinderException as error:
            raise misfit(view.name, error) from None

    def _listed_views(self, tables: Tables, listed: list[str], opener: _Opener | None) -> PlainViews:
        """Returns those whose sources exist, each after its own. Without an opener they are only listed, and need not be current."""
        found: dict[str, PlainView] = {}
        known = set(map(full_name, listed))
        for name in tables.views:
            with suppress(Error):
                views = with_sources([name], tables.views, known)
                found |= self._current_views(views, opener) if opener else views
        return found

    def _detach_views(self, cursor: duckdb.DuckDBPyConnection, tables: Tables) -> None:
        """Needs the lock. Drops the plain views that a statement could reach, and that the server no longer shows."""
        for dropped in filter(tables.may_be_read, self._attached_views - tables.views.keys()):
            self._attached_views.remove(dropped)
            for name in self._names_of_view(dropped):
                cursor.execute(f"DROP VIEW IF EXISTS {name}")

    def _names_of_view(self, name: str) -> list[str]:
        """Leaves the name without a database to a view of this connection."""
        return _views(name)[:1] if name.partition(".")[2].lower() in self._definitions else _views(name)

    def _select_kept(self, cursor: duckdb.DuckDBPyConnection, source: Source, small: Document | None) -> str | None:
        """Returns a query for a copy of a small table. Only the server's workers keep those, whose results end with their statement."""
        return None

    def _remember(self, statement: Statement, cursor: duckdb.DuckDBPyConnection, frames: Mapping[str, Any]) -> None:
        """Keeps what later calls need of a statement that has run."""
        verb = statement.words[0] if statement.words else ""
        kind, name, _ = statement.created() or ("", "", False)
        with self._lock:
            if verb in ("create", "alter", "drop"):  # which may have hit the view of a table
                self._current.clear()
            if kind in ("view", "macro", "function"):
                self._definitions[name] = statement
                self._frames |= {key: frame for key, frame in frames.items() if _mentions(statement.text, key)}
            elif verb == "alter" and statement.words[-3:-1] == ["rename", "to"]:
                if statement.words[-4] in self._definitions:
                    self._definitions[statement.words[-1]] = self._definitions.pop(statement.words[-4])
            elif verb in ("set", "reset", "use", "pragma"):
                settings = _settings_of(cursor, self._cursor())
                trial = self._cursor()
                for setting in settings:
                    trial.execute(setting)
                self._settings = settings

    def _cursor(self) -> duckdb.DuckDBPyConnection:
        if self._root is None:
            self._root = new_database()
            self._lakes.register(self._root)
        return self._root.cursor()


def _search_path(cursor: duckdb.DuckDBPyConnection) -> list[str]:
    return list(cursor.sql("SELECT current_schemas(false)").fetchall()[0][0])


def _without(select: str, columns: list[str]) -> str:
    return f"SELECT * EXCLUDE ({', '.join(map(quote_name, columns))}) FROM ({select})" if columns else select


def _capture_offsets(sources: list[Source]) -> Document:
    """Asks for the offsets at which captured tables have the same, whole transactions, and views whole rounds."""
    names = [source.name for source in sources if not source.name.startswith("kafka.")]
    return sources[0].connection.action("capture_offsets", quiet=True, names=names) if names else {}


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


def _with_suggestion(error: Exception, list_tables: Callable[[None], list[str]]) -> Exception:
    """DuckDB suggests only the tables that it was told of."""
    missing = _MISSING_TABLE.search(str(error))
    if missing is None:
        return error
    name = missing[1].strip('"').rpartition(".")[2]
    by_last_part = {table.rpartition(".")[2].lower(): table for table in list_tables(None)}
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


def _without_namesakes(names: list[str], statements: list[Statement]) -> list[str]:
    """Of tables that are one to DuckDB, which ignores case and calls the default schema main, keeps the one spelt so."""
    namesakes: dict[str, list[str]] = {}
    for name in names:
        namesakes.setdefault(name.lower().removeprefix("main."), []).append(name)
    spelt = {f"{database or 'default'}.{name}" for each in statements for database, name in each.names()}
    folded = {name.lower() for name in spelt}
    kept = []
    for group in namesakes.values():
        exact = [name for name in group if full_name(name) in spelt]
        meant = exact or [name for name in group if full_name(name).lower() in folded]
        if len(meant) > 1:
            raise InvalidError(f"DuckDB cannot tell {' from '.join(meant)}; pass one as a keyword, with db.table()")
        kept.append((meant or group)[0])
    return kept


def _views(name: str) -> list[str]:
    database, table = name.split(".", 1)
    schemas = [database, "main"] if database == "default" else [database]
    return [f"memory.{quote_name(schema)}.{quote_name(table)}" for schema in schemas]


def _registered(name: str) -> str:
    """Namesakes share a view, so they must share this name, or one call would redirect the results of another."""
    return INTERNAL + name.removeprefix("default.").lower().removeprefix("main.")


def _attach(cursor: duckdb.DuckDBPyConnection, source: Source, kept: str | None) -> None:
    """Makes a view of a table. The view is shared, but unless it reads a copy, runs the query that each cursor has in a variable.

    A temporary view would do as well as the variable, but DuckDB would bind its query once more to create it.
    """
    views = _views(source.name)
    rows = f"system.main.query(system.main.getvariable({quote_text(_registered(source.name))}))"
    cursor.execute(f"CREATE SCHEMA IF NOT EXISTS memory.{quote_name(source.name.split('.', 1)[0])}")
    select = kept or f"SELECT * EXCLUDE ({ROW}) FROM {rows}"
    for view in views:
        cursor.execute(f"CREATE OR REPLACE VIEW {view} AS {select}")
