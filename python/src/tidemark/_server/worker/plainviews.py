"""Prepares CREATE VIEW for the server. In db.sql, a view belongs to its connection."""

from functools import cache
from typing import Any

import pyarrow as pa

from ..._connection import Document
from ..._errors import InvalidError, NotFoundError
from ..._lineage import Lineage
from ..._node import Node
from ..._plainviews import query_tree, resolved, with_sources
from ..._pushdown import quote_name
from ..._sql import Engine
from ..._sqlfilter import Run
from ..._sqlnames import INTERNAL, in_duckdb_terms
from ..._sqlresult import Rows, rows_of
from ..._sqltables import Tables, full_name
from ..._sqltarget import CREATE_PLAIN_VIEW, Target, resolve, target_of
from ..._sqlview import with_column_names, with_quoted_at
from ..._statement import Statement
from ..._syntax import parse
from ..._tree import Tree, expands
from ..._warnings import warn

POSTGRES_TYPE = "tidemark:postgres"
"""Is the key of a field's metadata that package pgtypes reads."""

_NO_CATALOG = "a view cannot use PostgreSQL's catalog, or functions of the session such as current_user"


class PlainViewWrite:
    """Is used like a Write."""

    def __init__(self, engine: Engine, target: Target) -> None:
        if target.refusal:
            raise InvalidError(target.refusal)
        if engine._has_begun:
            raise InvalidError("a statement that writes cannot be rolled back, so it is refused after BEGIN")
        if engine._definitions:
            raise InvalidError("the earlier views and macros of a call end with it; send each CREATE VIEW by itself")
        self.command = target.command
        self._engine = engine
        self._target = target

    @staticmethod
    def of(engine: Engine, statement: Statement) -> "PlainViewWrite | None":
        target = target_of(statement) if statement.keyword(0) == "create" else None
        return PlainViewWrite(engine, target) if target and target.command == CREATE_PLAIN_VIEW else None

    def compute(self, run: Run, parameters: Any) -> tuple[Document, Rows]:
        """There are no rows, but their schema is that of the view."""
        engine, target = self._engine, self._target
        names = [*map(full_name, engine._list_tables(None)), *engine._list_views({target.path[-1].lower()})]
        name, _ = resolve(target, names, engine.search_path())
        definition, schema = self._define(run)
        request = {"command": self.command, "table": name, "replace": target.replaces, "if_not_exists": target.if_not_exists}
        return request | definition, (schema, iter(()))

    def _define(self, run: Run) -> tuple[Document, pa.Schema]:
        target = self._target
        written = with_column_names(target.rest, target.path[-1], target.columns).strip()
        statement = with_quoted_at(Statement(written))
        if f"{INTERNAL}pg_catalog" in statement.words:
            raise InvalidError(_NO_CATALOG)
        tables = self._engine.tables_named({name.lower() for _, name in statement.names()})
        tree = query_tree(in_duckdb_terms(statement, tables.names_with_views, has_own_catalog=True))
        sources = self._qualify(tree, tables)
        query = tree.text() if tree.is_changed else tree.statement.text
        run(query, None)  # whose errors quote the query as it was written
        query = self._with_present_columns(Statement(query), sources, tables)
        relation = run(query, None)
        names, types = relation.columns, list(map(str, relation.types))
        if len(set(map(str.lower, names))) < len(names):
            raise InvalidError(f"the columns ({', '.join(names)}) need different names; give them others with AS")
        schema = pa.schema(map(_with_postgres_type, rows_of(relation.limit(0))[0], types))
        columns = self._describe_columns(Statement(query), sources, tables, names, types)
        if _has_star(tree.query):  # the view keeps these columns, as the catalogs list them
            query = f"SELECT {', '.join(map(quote_name, names))} FROM ({query}\n)"
        return {"query": query, "written": written, "sources": sources, "view_columns": columns}, schema

    def _qualify(self, tree: Tree, tables: Tables) -> list[str]:
        """Gives each source its full name, so that no reader's search path changes the view, and returns those names."""
        search_path = self._engine.search_path()
        known = {*map(full_name, tables.names), *tables.views, *self._engine.topics()}
        lineage = Lineage(tree, {})
        sources = set()
        for item in tree.nodes:
            if item.type != "BASE_TABLE" or lineage._named_query(item):
                continue
            name = resolved(item.schema_name, item.table_name, known, search_path)
            if name is None or item["catalog_name"].lower() not in ("", "memory"):
                spelt = ".".join(filter(None, [item.schema_name, item.table_name]))
                raise NotFoundError(f"table {spelt} does not exist; a view reads the server's tables, topics and views")
            if name != f"{item.schema_name}.{item.table_name}" or item["catalog_name"] not in ("", "memory"):
                tree.rename(item, "memory", *name.split(".", 1))
            sources.add(name)
        with_sources(sources & tables.views.keys(), tables.views, known, depth=1)  # which refuses too long a chain
        return sorted(sources)

    def _with_present_columns(self, query: Statement, sources: list[str], tables: Tables) -> str:
        from ..views.shape import Table  # most workers never need these
        from ..views.sources import without_later_columns

        read = {name: self._engine.describe(name, tables) for name in sources}
        tree = query_tree(query)
        without_later_columns(tree, {name: Table(each.schema, [], hidden=each.hidden_columns) for name, each in read.items()})
        try:
            return tree.text() if tree.is_changed else query.text
        except InvalidError:  # DuckDB 1 cannot write some joins again
            warn("a column that is added to a source of this view can change its rows; name each column with its table")
            return query.text

    def _describe_columns(self, query: Statement, sources: list[str], tables: Tables, names: list[str], types: list[str]) -> Document:
        """Returns what the rules for PostgreSQL's meaning must know of the columns when a statement reads the view."""
        from ..views.shape import Table  # most workers never need these
        from ..views.sources import describe_columns

        read = {name: self._engine.describe(name, tables) for name in sources}
        tree = Tree(query, parse(query.text, is_verbose=True), cache(lambda: self._engine.without_rows(query)))
        lineage = Lineage(tree, {name: each.schema.names for name, each in read.items()})
        shapes = {name: Table(each.schema, [], quotients=each.quotient_columns) for name, each in read.items()}
        described = describe_columns(lineage, shapes, names, types)
        text_types = {}
        for name, origins in described["origins"].items():
            for origin in origins:
                if kind := read[origin["table"]].text_types.get(origin["column"]):
                    text_types[name] = kind
        return {"quotients": described["quotients"], "text_types": text_types}


def _has_star(query: Node) -> bool:
    return any(map(expands, query.select_list)) or any(map(_has_star, query.branches))


def _with_postgres_type(field: pa.Field, kind: str) -> pa.Field:
    element = kind.removesuffix("[]")
    return field.with_metadata({POSTGRES_TYPE: element.lower()}) if element in ("UUID", "JSON") else field
