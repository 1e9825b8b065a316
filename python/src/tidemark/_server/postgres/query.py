"""A request to a SQL worker from a session of the PostgreSQL listener, whose package sqlsession describes it."""

import json
from collections.abc import Iterator, Mapping
from functools import cache
from itertools import chain, islice, product
from typing import Any

import duckdb
import pyarrow as pa

from tidemark._client.connection import Description, Document
from tidemark._client.quoting import quote_name, quote_text
from tidemark._client.warnings import warn
from tidemark._engine.engine import Engine
from tidemark._engine.result import Rows, rows_of
from tidemark._engine.syntax.statement import Statement, split
from tidemark._engine.syntax.target import CREATE_PLAIN_VIEW, CREATE_VIEW, target_of
from tidemark._engine.syntax.tree import type_name
from tidemark._engine.tables import full_name
from tidemark._engine.write.casts import TextColumn
from tidemark._engine.write.change import Change
from tidemark._engine.write.constants import with_read_constants
from tidemark._engine.write.insert import Write
from tidemark._engine.write.view import with_column_names
from tidemark._server.worker.plainviews import POSTGRES_TYPE, PlainViewWrite
from tidemark._server.worker.query import Query

from . import orders
from .catalog import Catalog
from .constants import constant
from .inserts import with_rounded_quotients
from .known import KnownTables
from .names import renamed
from .objects import TYPES, Objects
from .origins import origins
from .parameters import Parameters, number_of
from .placeholders import widened
from .rewrite import rewrite
from .session import CORRECTS_CALLS, IS_STRICT, SETTING, Session, notice_of, refusal
from .tokens import respelled, with_values

_VARIABLES = {"cut_nanoseconds": False, "stale_reads": False, "whole_transactions": True}  # which the engine reads, with their defaults
_MAX_PLANS = 64
_LIKELY_TYPES = ("VARCHAR", "DECIMAL", "INTERVAL", "TIMESTAMPTZ", "BIGINT")


class PostgresQuery(Query):
    """Has the session's settings and PostgreSQL's catalog, and names and types its columns as PostgreSQL does."""

    def __init__(self, engine: Engine, text: str, session: dict[str, Any], known: KnownTables) -> None:
        engine.reads_postgres = True
        engine.snapshot = session.get("snapshot", {})
        self._cursor = engine.cursor()
        engine.set_settings(_settings(session, self._cursor))
        engine.configure(self._cursor)
        self._objects = Objects(Catalog(session, self._cursor, known), self._cursor)
        self._engine = engine
        self._settings: dict[str, str] = session["settings"]
        self._inferred: dict[str, str] | None = None
        self._arrays: set[str] = set()
        self._decimals: set[str] = set()
        # These are of the last relation that was made.
        self._types: list[Any] = []
        self._columns: list[str] = []
        self._column_names: list[str] = []
        self._parameters: list[dict[str, Any]] = session["parameters"]
        self._rounds = self._settings[SETTING] == "on"
        statement = respelled(with_read_constants(engine, Statement(text), self._parameters, self._rounds))
        self._written = statement.text
        self._as_sent: str = session.get("written", "")
        self._counting_text = ""
        self._placeholders: dict[str, bool] | None = None  # unless the statement creates a table with the setting
        self._null_searches: list[str] = []
        self._text_columns: list[TextColumn] = []
        is_described = not all("text" in each for each in self._parameters)
        change = engine.find_change(Statement(self._written), {}, types_parameters=is_described, rounds=self._rounds)
        if change:
            self._written = change.text
        elif self._rounds:
            self._written = with_rounded_quotients(engine, statement).text
        super().__init__(engine, self._rewritten({}), change)
        self._numbers = list(map(number_of, self._names))

    def run(self, values: pa.Table | None) -> Rows:
        schema, batches = self._run_counting_nulls(values) if self._counting_text else super().run(values)
        return self._as_in_postgres(schema), batches

    def _run_counting_nulls(self, values: pa.Table | None) -> Rows:
        """Gives the notice about DESC if an order meets a null, or if that cannot be found out."""
        notice = notice_of(orders.DIFFERENCE)
        counts = f"SELECT {orders.NEXT_VALUE}"
        [(before,)] = self._cursor.execute(f"CREATE SEQUENCE IF NOT EXISTS {orders.SEQUENCE}; {counts}").fetchall()
        try:
            if any(self._relation(search, None).fetchall() for search in self._null_searches):
                warn(notice)
            schema, batches = rows_of(self._relation(self._counting_text, self._bound(values)))
        except (duckdb.BinderException, duckdb.ParserException, duckdb.NotImplementedException):
            rows = super().run(values)
            warn(notice)
            return rows

        def watched() -> Iterator[pa.RecordBatch]:
            """Checks before each batch, since a client may not fetch them all, and at the end."""
            has_warned = False
            for checks, batch in enumerate(chain(batches, [None]), 1):
                if not has_warned and self._cursor.execute(counts).fetchall() != [(before + checks,)]:
                    has_warned = True
                    warn(notice)
                if batch is not None:
                    yield batch

        return schema, watched()

    def run_write(self, values: pa.Table | None) -> tuple[Document, Rows]:
        sent = target_of(Statement(self._as_sent))
        if sent is None or sent.command not in (CREATE_VIEW, CREATE_PLAIN_VIEW):
            if isinstance(self.write, Write | Change):
                self.write.text_columns = self._text_columns
            if isinstance(self.write, Write):
                self.write.rounds = self._rounds
            return super().run_write(values)
        written = with_column_names(sent.rest, sent.path[-1], sent.columns)
        dialect: Document | None = {SETTING: self._settings[SETTING] == "on", "search_path": self._objects.catalog.path}
        if dialect and dialect[SETTING]:
            dialect |= {CORRECTS_CALLS: True, IS_STRICT: True}
        if self._parameters:  # the text lacks their values, so it cannot be translated again
            dialect = None
        if isinstance(self.write, PlainViewWrite):
            self.write.written = written
            self.write.dialect = dialect
            return super().run_write(values)
        request, rows = super().run_write(values)
        request["written"] = "".join(f"{each.text.strip()};\n" for each in split(request["query"])[:-1]) + written
        if dialect:
            request["dialect"] = dialect | {"search_path": []}  # which a materialized view refuses to depend on
        return request, rows

    def schema(self, values: pa.Table | None) -> pa.Schema:
        """The result has the types that it will have once the parameters have theirs."""
        if self._names:
            text = self._rewritten(self._parameter_types())
            return self._as_in_postgres(self._relation(text, None).limit(0).to_arrow_reader().schema)
        return self._as_in_postgres(super().schema(values))

    def parameters(self) -> pa.Schema:
        """Has a field for each use of a parameter without a type, whose name is the parameter's number."""
        if not self._names:
            return pa.schema([])
        nulls = self._engine.cursor().sql(
            "SELECT " + ", ".join(f"NULL::{kind}" for kind in self._parameter_types().values())
        )
        fields = map(self._with_hint, nulls.to_arrow_reader().schema, nulls.types, strict=True)
        return pa.schema(field.with_name(number) for field, number in zip(fields, self._numbers, strict=True))

    def _parameter_types(self) -> dict[str, str]:
        if self._inferred is None:
            if not self._objects.has_tables:
                self._engine.attach(Statement(self.text))
            cursor = self._engine.configure(self._with_empty_tables())
            self._inferred = _infer(cursor, self._text_for_duckdb(), self._names)
            self._inferred |= dict.fromkeys(self._decimals.intersection(self._names), "DECIMAL")
            for name in self._arrays.intersection(self._names):
                self._inferred[name] = self._inferred[name].removesuffix("[]") + "[]"
        return self._inferred

    def _rewritten(self, inferred: dict[str, str]) -> str:
        engine, text = self._engine, self._written
        session = Session(
            follows_postgres=self._settings[SETTING] == "on",
            is_utc=self._settings["timezone"] == "UTC",
            parameters=Parameters(self._parameters, inferred),
            objects=self._objects,
            tables=self._tables_for_respelling(Statement(text)),
            planner=lambda query: self._cursor if self._objects.has_tables else engine.without_rows(query),
            described=cache(self._described),
        )
        text = rewrite(text, session)
        self._arrays |= session.arrays
        self._decimals |= session.decimals
        self._column_names = session.column_names
        self._text_columns = session.text_columns
        self._placeholders = session.placeholders if session.creates_table and session.follows_postgres else None
        if not self._objects.has_tables:  # tools write those statements, and their users could do nothing about a notice
            if session.follows_postgres and session.notices:
                raise refusal(session.notices)
            self._counting_text = session.counting_text
            self._null_searches = session.null_searches
            for notice in sorted(session.notices | session.remarks):
                warn(notice)
        return text

    def _described(self) -> dict[str, Description]:
        if self._objects.has_tables:  # a tool's query of the catalog must not wait for that
            return {}
        names = {name.lower() for _, name in Statement(self._written).names()}
        tables = self._engine.tables_named(names)
        named = (each for each in tables.names_with_views if each.rpartition(".")[2].lower() in names)
        return {name: self._engine.describe(name, tables) for name in map(full_name, named)}

    def _relation(self, text: str, parameters: dict[str, Any] | None, frames: Mapping[str, Any] | None = None) -> duckdb.DuckDBPyRelation:
        relation = self._catalog_relation(text) if self._objects.has_tables and not parameters and not frames else None
        if relation is None:
            relation = super()._relation(text, parameters, frames)
        if self._placeholders is not None:
            relation = widened(relation, self._placeholders)
        self._types = relation.types
        self._columns = relation.columns
        return relation

    def _catalog_relation(self, text: str) -> duckdb.DuckDBPyRelation | None:
        """Spares the engine opening the tables whose names are only constants. Returns None if it needs a table."""
        if Statement(text).words[0] not in ("select", "with", "("):
            return None
        try:
            return self._cursor.sql(text)
        except duckdb.CatalogException as error:
            if "Table with name" not in str(error):
                raise
        return None

    def _as_in_postgres(self, schema: pa.Schema) -> pa.Schema:
        names = renamed(self._columns, self._column_names)
        sources = origins(self.text, self._columns) if self._objects.has_tables else [""] * len(names)
        fields = map(self._with_hint, schema, self._types, sources, strict=True)
        return pa.schema(field.with_name(name) for field, name in zip(fields, names, strict=True))

    def _with_hint(self, field: pa.Field, kind: Any, origin: str = "") -> pa.Field:
        if pa.types.is_dictionary(field.type):
            field = field.with_type(field.type.value_type)
        name = str(kind).removesuffix("[]")
        hint = {"UUID": "uuid", "JSON": "json"}.get(name)
        declared = self._objects.column_types.get(origin, "").removesuffix("[]")
        if TYPES.get(declared) == str(kind) or (TYPES.get(declared) == name and declared != "pg_node_tree"):  # it has no arrays
            hint = declared
        elif self._objects.has_tables and name == "UINTEGER":
            hint = "oid"
        elif self._objects.has_tables and name.startswith("ENUM('', ','"):
            hint = "char"
        return field.with_metadata({POSTGRES_TYPE: hint}) if hint else field


def _settings(session: dict[str, Any], cursor: duckdb.DuckDBPyConnection) -> list[str]:
    settings = []
    if (zone := session["settings"]["timezone"]) != "UTC":
        if zone.startswith("GMT") and ":" in zone:  # PostgreSQL counts to the west, and DuckDB to the east
            zone = zone.translate(str.maketrans("+-", "-+"))
        settings.append(f"SET SESSION TimeZone = {quote_text(zone)}")
    for name, usual in _VARIABLES.items():
        if (is_on := session["settings"].get(name) == "on") != usual:
            settings.append(f"SET VARIABLE {quote_name(name)} = '{str(is_on).lower()}'::BOOLEAN")
    if session["schemas"] not in ([], ["default"]):
        schemas = [quote_name(schema) for schema in session["schemas"]]
        for schema in schemas:
            cursor.execute(f"CREATE SCHEMA IF NOT EXISTS memory.{schema}")
        settings.append(f"SET SESSION search_path = {quote_text(','.join(f'memory.{each}' for each in schemas))}")
    return settings


def _infer(cursor: duckdb.DuckDBPyConnection, text: str, names: list[str]) -> dict[str, str]:
    """DuckDB plans a statement only if it can infer the types of all parameters. So after a failure each is tried alone.

    Those that are left, as in $1 + 1, get the first types with which the statement is valid.
    """
    types = _planned_types(cursor, text) or {}
    if not types and len(names) > 1:
        for name in names[:_MAX_PLANS]:
            others = {other: types.get(other, "") for other in names if other != name}
            types |= _planned_types(cursor, _with_nulls(text, others)) or {}
    left = [name for name in names if name not in types]
    for guess in islice(product(_LIKELY_TYPES, repeat=len(left)), _MAX_PLANS if left else 0):
        trial = types | dict(zip(left, guess, strict=True))
        if _planned_types(cursor, _with_nulls(text, trial)) is not None:
            types = trial
            break
    return {name: types.get(name, "VARCHAR") for name in names}


def _with_nulls(text: str, types: dict[str, str]) -> str:
    """Replaces some of the parameters that have stayed. A type may be empty."""
    return with_values(Statement(text), {name: constant(None, kind) for name, kind in types.items()}.get).text


def _planned_types(cursor: duckdb.DuckDBPyConnection, text: str) -> dict[str, str] | None:
    """Returns None if DuckDB cannot plan the statement."""
    types = {}

    def note(node: dict[str, Any]) -> dict[str, Any]:
        if node.get("expression_class") == "BOUND_PARAMETER":
            types[node["identifier"]] = type_name(node["return_type"])
        return node

    (plan,) = cursor.sql(f"SELECT json_serialize_plan({quote_text(text)})").fetchall()[0]
    return None if json.loads(plan, object_hook=note)["error"] else types
