"""Prepares CREATE VIEW for the server. In db.sql, a view belongs to its connection."""

from typing import Any

import pyarrow as pa

from tidemark._client.connection import Document
from tidemark._client.errors import InvalidError
from tidemark._engine.engine import Engine
from tidemark._engine.names import INTERNAL
from tidemark._engine.plainviews import PlainView, with_sources
from tidemark._engine.result import Rows, rows_of
from tidemark._engine.syntax.statement import Statement
from tidemark._engine.syntax.target import CREATE_PLAIN_VIEW, Target, resolve, target_of
from tidemark._engine.tables import full_name
from tidemark._engine.write.insert import Run
from tidemark._engine.write.view import with_column_names, with_quoted_at

POSTGRES_TYPE = "tidemark:postgres"
"""Is the key of a field's metadata that package pgtypes reads."""

_NO_CATALOG = "a view cannot use PostgreSQL's catalog, or functions of the session such as current_user"


class PlainViewWrite:
    """Is used like a Write."""

    def __init__(self, engine: Engine, target: Target) -> None:
        if target.refusal:
            raise InvalidError(target.refusal)
        engine.check_write(target, {})
        if engine.has_definitions():
            raise InvalidError("the earlier views and macros of a call end with it; send each CREATE VIEW by itself")
        self.command = target.command
        self._engine = engine
        self._target = target
        # A client of PostgreSQL has sent another text than the target has.
        self.written = ""
        self.dialect: Document | None = {}

    @staticmethod
    def of(engine: Engine, statement: Statement) -> PlainViewWrite | None:
        target = target_of(statement) if statement.keyword(0) == "create" else None
        return PlainViewWrite(engine, target) if target and target.command == CREATE_PLAIN_VIEW else None

    def compute(self, run: Run, parameters: Any) -> tuple[Document, Rows]:
        """There are no rows, but they have the view's schema."""
        engine, target = self._engine, self._target
        names = [*map(full_name, engine.catalog.list_tables()), *engine.catalog.list_views({target.path[-1].lower()})]
        name, _ = resolve(target, names, engine.search_path())
        definition, schema = self._define(name, run)
        request = {"command": self.command, "table": name, "replace": target.replaces, "if_not_exists": target.if_not_exists}
        return request | definition, (schema, iter(()))

    def _define(self, name: str, run: Run) -> tuple[Document, pa.Schema]:
        from tidemark._server.views import plain  # most workers never need it

        engine, target = self._engine, self._target
        query = with_column_names(target.rest, target.path[-1], target.columns).strip()
        written = (self.written or query).strip()
        statement = with_quoted_at(Statement(query))
        if f"{INTERNAL}pg_catalog" in statement.words:
            raise InvalidError(_NO_CATALOG)
        tables = engine.tables_named({name.lower() for _, name in statement.names()})
        known = {*map(full_name, tables.names), *tables.views, *engine.catalog.list_topics()}
        query, sources = plain.qualified(query, known, engine.search_path())
        with_sources(tables.views.keys() & sources, tables.views, known, depth=1)  # which refuses too long a chain
        run(query, None)  # whose errors quote the query as it was written
        read = {source: engine.describe(source, tables) for source in sources}
        query = plain.with_present_columns(query, read)
        relation = run(query, None)
        names = relation.columns
        if len(set(map(str.lower, names))) < len(names):
            raise InvalidError(f"the columns ({', '.join(names)}) need different names; give them others with AS")
        document: Document = {"name": name, "query": plain.with_fixed_star(query, names), "written": written, "sources": sources}
        document |= {"schema": plain.encoded(rows_of(relation.limit(0))[0]), "columns": {"dialect": self.dialect}}
        # The session has translated the query for its own time zone, and perhaps before a source changed.
        view = plain.translated(PlainView(document), read)
        schema = pa.schema(map(_with_postgres_type, view.description().schema, view.columns["types"].values(), strict=True))
        return {"query": view.document["query"], "written": written, "sources": sources, "view_columns": view.columns}, schema


def _with_postgres_type(field: pa.Field, kind: str) -> pa.Field:
    element = kind.removesuffix("[]")
    return field.with_metadata({POSTGRES_TYPE: element.lower()}) if element in ("UUID", "JSON") else field
