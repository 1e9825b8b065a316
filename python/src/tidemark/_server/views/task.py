"""Does the server's tasks for views in a SQL worker. Package view of the server describes them."""

import hashlib
import json
from base64 import b64decode
from collections.abc import Callable
from dataclasses import replace
from functools import cache
from typing import TYPE_CHECKING

import pyarrow as pa
import pyarrow.compute as pc
from pyarrow import flight

from tidemark._client.connection import Description, Document, encode
from tidemark._client.errors import InvalidError, NotFoundError, OutOfRangeError
from tidemark._client.keys import lookup
from tidemark._client.scan import Source, fetch, select
from tidemark._client.warnings import warn
from tidemark._engine.catalog import ServerCatalog
from tidemark._engine.emulation.values import UNKNOWN_LABEL
from tidemark._engine.plainviews import PlainViews, views_of, with_sources
from tidemark._engine.result import Rows
from tidemark._engine.scan.queries import select_rows
from tidemark._engine.syntax.parser import tokenize
from tidemark._engine.tables import full_name
from tidemark._engine.types import cut_nanoseconds, readable
from tidemark._server.postgres import digits
from tidemark._server.postgres.session import CORRECTS_CALLS, IS_STRICT, KEEPS_DIGITS

from .changes import MissingRowsError
from .inherit import former_columns
from .plain import current_views
from .plan import Planner, Program, review, review_comparisons
from .round import NO_ROWS, Round
from .shape import Table
from .sql import Session, listed
from .subtract import is_counted
from .translation import is_equivalent
from .written import Meaning, meaning_of

if TYPE_CHECKING:
    import duckdb

# The server reads this field of a program.
_INHERITS = "inherits"

_KEEPS_CALLS = (
    "the functions of this view keep the meaning that an earlier release gave them, since with PostgreSQL's it would lack what it "
    "made of rows that have expired; to accept that, drop it and create it again"
)

_IS_STALE = "was planned by an earlier release, which compared some types as text or changed the digits of numbers, so its rows may be wrong"

_Opener = Callable[[str], tuple[Description, Source]]


def answer(cursor: duckdb.DuckDBPyConnection, catalog: ServerCatalog, task: Document) -> tuple[Document, Rows]:
    session = Session(cursor)
    opened = cache(catalog.open_table)  # a query must be planned with the types for which it was translated
    if task["op"] == "translate":
        return {"views": [view.document for view in _translated(catalog, task["names"]).values()]}, NO_ROWS
    if task["op"] == "plan":
        plan, schema = _plan(session, catalog, opened, task)
        return plan, (schema, iter(()))
    program = _program(task["program"])
    if task["op"] == "review":
        tables = {name: _describe(opened, name, read) for name, read in program.columns.items()}
        meaning = _meaning(catalog, opened, task, _table_names(catalog))
        lineage = meaning.completed(review(session, program, tables))
        differs, is_refused = review_comparisons(session, program, tables)
        if differs or is_refused or _lacks_digits(program, meaning):
            lineage |= {"stale": not is_refused, "caveats": [*lineage["caveats"], _IS_STALE]}
        return lineage, NO_ROWS
    if task["op"] == "verify" and "query" in task:
        program = _as_written(session, catalog, opened, task, program)
    view = _Input(session, catalog, task["view"], None)
    may_join = len(task["sources"]) > 1
    sources = {
        name: _Input(session, catalog, each, program.columns[name], may_join) for name, each in task["sources"].items()
    }
    for name, planned in task.get("text_types", {}).items():
        if planned != _text_types(sources[name].table, program.columns[name], program.query):
            return {"outdated": name}, NO_ROWS
    computed = Round(session, program, view, sources, task.get("has_outlived", False))
    if "former" in task:
        return computed.inherit(_Input(session, catalog, task["former"], None), is_last=not task.get("is_partial"))
    return (computed.verify(), NO_ROWS) if task["op"] == "verify" else computed.run(task.get("is_full", False))


def _program(document: Document) -> Program:
    return Program.of({name: value for name, value in document.items() if name != _INHERITS})


def _table_names(catalog: ServerCatalog) -> list[str]:
    return list(map(full_name, catalog.list_tables()))


def _translated(catalog: ServerCatalog, names: list[str]) -> PlainViews:
    views = catalog.list_views({name.partition(".")[2].lower() for name in names})
    sources = {source for view in views.values() for source in view.sources}
    return current_views(with_sources(filter(views.__contains__, names), views, sources), catalog.connection.describe)


def _meaning(catalog: ServerCatalog, opened: _Opener, task: Document, tables: list[str]) -> Meaning:
    proposed = views_of([task["proposed_view"]] if "proposed_view" in task else [])
    names = {token.text.lower() for token in tokenize(task["query"]) if token.is_name}
    names |= {source.partition(".")[2].lower() for view in proposed.values() for source in view.sources}
    return meaning_of(task, tables, {**catalog.list_views(names), **proposed}, lambda name: opened(name)[0])


def _plan(session: Session, catalog: ServerCatalog, opened: _Opener, task: Document) -> tuple[Document, pa.Schema]:
    names = _table_names(catalog)
    inherited = task.get("inherited_columns", {})
    meaning = _meaning(catalog, opened, task, names)
    planner = Planner(session, meaning.translation.query, names, lambda name: _describe(opened, name, inherited.get(name)), meaning.views)
    former = _program(task["program"]).totals if inherited else None
    has_counts = is_counted(former) if former else None  # an heir cannot count the rows that have expired
    plan, schema = planner.plan(task.get("primary_key", []), task.get("null_keys", False), task.get("drops_expired", False), has_counts)
    plan |= {"query": meaning.translation.query, "dialect": meaning.translation.dialect, "lineage": meaning.completed(plan["lineage"])}
    text_types = {name: _text_types(opened(name)[0], read, planner.query) for name, read in plan["columns"].items()}
    if task.get("dialect") or meaning.views or any(text_types.values()):
        plan["lineage"]["text_types"] = text_types
    if inherited:
        renamed = former_columns(_program(task["program"]), Program.of(plan["program"]))
        dialect = _earlier_dialect(task.get("dialect") or {}, planner.query)
        if renamed is None and dialect is not None:  # a deployment after an upgrade must go on working
            earlier = _plan(session, catalog, opened, task | {"dialect": dialect})
            if not earlier[0]["unlike_former"]:
                warn(_KEEPS_CALLS)
                return earlier
        plan["unlike_former"] = renamed is None
        plan["program"] |= {_INHERITS: True, "former_columns": renamed} if renamed else {_INHERITS: True}
    return plan, schema


def _earlier_dialect(dialect: Document, query: str) -> Document | None:
    """Returns the dialect without the rules of the last release that has added some, or None if there is no earlier one."""
    if CORRECTS_CALLS in dialect and KEEPS_DIGITS not in dialect and any(mark in query for mark in digits.MARKS):
        return dialect | {KEEPS_DIGITS: True}
    newest = next((name for name in (IS_STRICT, CORRECTS_CALLS) if name in dialect), None)
    return {name: value for name, value in dialect.items() if name != newest} if newest else None


def _lacks_digits(program: Program, meaning: Meaning) -> bool:
    """Reports whether the query or a plain view now gives a number its own digits, and the plan does not."""
    texts = [meaning.translation.query, *(view.document["query"] for view in meaning.views.values())]
    return any(mark in text and mark not in program.query for mark in digits.MARKS for text in texts)


def _text_types(table: Description, columns: list[str], query: str) -> dict[str, str]:
    """A translation pads, collates and ranks by these, and they can change while the stored types do not."""
    described = {}
    for name, kind in table.text_types.items():
        if name in columns:
            described[name] = f"{kind['name']} {kind.get('locale', '')}"
        if name in columns and "labels" in kind and UNKNOWN_LABEL in query:
            described[name] += hashlib.sha256(json.dumps(kind["labels"]).encode()).hexdigest()[:32]
    return described


def _as_written(session: Session, catalog: ServerCatalog, opened: _Opener, task: Document, program: Program) -> Program:
    """Returns the program with the query that the view's text stands for now."""
    names = _table_names(catalog)
    meaning = _meaning(catalog, opened, task, names)
    if meaning.differs:
        raise InvalidError(f"the view {meaning.translation.caveats[0]}. Run the CREATE OR REPLACE statement of that view again")
    try:
        planner = Planner(session, meaning.translation.query, names, lambda name: _describe(opened, name, program.columns.get(name)), meaning.views)
    except NotFoundError:
        warn("the view was compared only with its plan, since you may not describe a plain view that it reads")
        return program
    return program if is_equivalent(planner.query, program.query) else replace(program, query=planner.query)


def _describe(opened: _Opener, name: str, columns: list[str] | None) -> Table:
    """columns, unless None, are the only ones that the plan may read."""
    table, source = opened(name)
    options = table.options
    has_retention = options.get("retention_ms", 0) > 0 or options.get("retention_bytes", 0) > 0
    schema = readable(source).schema
    if len(schema) < len(source.schema):
        raise InvalidError(f"table {name} has a decimal with more digits than DuckDB has")
    if columns is not None:
        schema = pa.schema(each for each in schema if each.name in columns or each.name in table.primary_key)
    has_history = not options.get("versioned_deletes")
    expires = has_retention and not table.primary_key
    return Table(
        schema, table.primary_key, has_history, expires, table.hidden_columns, table.text_types, table.quotient_columns, table.retyped_columns
    )


def _refuse_cut(reason: str) -> None:
    raise InvalidError(f"{reason}; a view cannot read such values")


class _Input:
    """Reads a table of the server."""

    def __init__(
        self, session: Session, catalog: ServerCatalog, given: Document, columns: list[str] | None, may_join: bool = False
    ) -> None:
        """With may_join, DuckDB is told the number of rows, without which it may join large tables in a bad order."""
        self._may_join = may_join
        self._session = session
        self._given = given
        self.table, source = catalog.open_table(given["table"])
        # Such a table has only its newest rows. If they are beyond the round's offsets, another round follows.
        self._is_newest = bool(self.table.options.get("versioned_deletes"))
        self._source = source if self._is_newest else replace(source, selection={"at": given["at"]})
        schema = readable(source).schema
        self.schema = schema if columns is None else select(schema, columns)
        self.key = self.table.primary_key
        self.has_history = not self._is_newest

    def rows(self, filter: pc.Expression | None = None) -> str:
        session = self._session
        if not self._given["at"]:  # it has no partition yet
            return f"FROM {session.load(self.schema.empty_table())}"
        source = replace(self._source, local=filter)
        may_join = self._may_join and filter is None
        query = select_rows(
            session.cursor, session.new_name(), source, _refuse_cut, is_repeated=self._is_newest, may_join=may_join
        )
        return f"SELECT {listed(self.schema.names)} FROM ({query})"

    def changes(self) -> pa.Table:
        schema = self.schema.append(pa.field("_change", pa.string())) if self.key else self.schema
        return self._conformed([*self._fetch(self._given["changes"]), *self._of_statement("added")], schema)

    def removed(self) -> pa.Table:
        try:
            batches = self._fetch(self._given.get("removed", []))
        except (OutOfRangeError, NotFoundError) as error:  # their time is up, or their partition is gone
            raise MissingRowsError from error
        return self._conformed([*batches, *self._of_statement("removed")], self.schema)

    def _fetch(self, tickets: list[Document]) -> list[pa.RecordBatch]:
        return list(fetch(self._source.connection, [flight.FlightEndpoint(encode(ticket), []) for ticket in tickets]))

    def _of_statement(self, side: str) -> list[pa.RecordBatch]:
        streams = [b64decode(part[side]) for part in self._given.get("statement", ()) if side in part]
        return [batch.select(self.schema.names) for stream in streams for batch in pa.ipc.open_stream(stream)]

    def lookup(self, keys: pa.Table) -> pa.Table:
        found = lookup(self._source.connection, self.table, keys, quiet=True).to_batches() if keys.num_rows else []
        return self._conformed(found, self.schema)

    def _conformed(self, batches: list[pa.RecordBatch], schema: pa.Schema) -> pa.Table:
        converted = []
        for batch in batches:
            columns = [
                each.cast(kind) if each.type != kind else each
                for each, kind in zip(batch.columns, schema.types, strict=True)
            ]
            for name, values in zip(schema.names, columns, strict=True):
                if reason := cut_nanoseconds(values):
                    _refuse_cut(f"the column {name} of {self.table.name} has nanoseconds, but {reason}")
            converted.append(pa.record_batch(columns, schema=schema))
        return pa.Table.from_batches(converted, schema)
