"""Makes the query that a plain view runs, when it is stored and again whenever its sources have other types."""

import base64
import json
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass, field, replace
from functools import lru_cache

import duckdb
import pyarrow as pa

from tidemark._client.connection import Description, Document
from tidemark._client.errors import NotFoundError
from tidemark._client.quoting import quote_name
from tidemark._engine.emulation.rewrite import emulated
from tidemark._engine.names import in_duckdb_terms
from tidemark._engine.plainviews import (
    CHECKED_VALUES,
    PlainView,
    PlainViews,
    columns_among,
    misfit,
    query_tree,
    resolved,
    types_digest,
)
from tidemark._engine.result import rows_of
from tidemark._engine.syntax.lineage import Lineage
from tidemark._engine.syntax.node import Node
from tidemark._engine.syntax.statement import Statement
from tidemark._engine.syntax.tree import expands
from tidemark._engine.write.view import with_quoted_at

from .shape import Table
from .sources import describe_columns, lineage_of, without_later_columns
from .translation import Sources, translator

_MAX_KEPT = 512


def qualified(query: str, known: Collection[str], search_path: Sequence[str]) -> tuple[str, list[str]]:
    """Gives each source its full name, so that no reader's search path changes the view. Returns the query and those names."""
    tree = query_tree(in_duckdb_terms(with_quoted_at(Statement(query)), list(known), has_own_catalog=True))
    lineage = Lineage(tree, {})
    sources = set()
    for item in tree.nodes:
        if item.type != "BASE_TABLE" or lineage.named_query(item):
            continue
        name = resolved(item.schema_name, item.table_name, known, search_path)
        if name is None or item["catalog_name"].lower() not in ("", "memory"):
            spelt = ".".join(filter(None, [item.schema_name, item.table_name]))
            raise NotFoundError(f"table {spelt} does not exist; a view reads the server's tables, topics and views")
        if name != f"{item.schema_name}.{item.table_name}" or item["catalog_name"] not in ("", "memory"):
            tree.rename(item, "memory", *name.split(".", 1))
        sources.add(name)
    return tree.text() if tree.is_changed else tree.statement.text, sorted(sources)


def with_present_columns(query: str, sources: Sources) -> str:
    tree = query_tree(Statement(query))
    without_later_columns(tree, {name: Table(each.schema, [], hidden_columns=each.hidden_columns) for name, each in sources.items()})
    return tree.text() if tree.is_changed else query


def with_fixed_star(query: str, names: list[str]) -> str:
    """A view keeps its columns, as the catalogs list them."""
    if _has_star(query_tree(Statement(query)).query):
        return f"SELECT {', '.join(map(quote_name, names))} FROM ({query}\n)"
    return query


def _has_star(query: Node) -> bool:
    return any(map(expands, query.select_list)) or any(map(_has_star, query.branches))


def current_views(views: PlainViews, describe: Callable[[str], Description]) -> dict[str, PlainView]:
    """Takes a result of `with_sources`, and what describes a table or topic. Each view follows the types of those before it."""
    current: dict[str, PlainView] = {}
    for name, view in views.items():
        sources = {each: current[each].description() if each in current else describe(each) for each in view.sources}
        if not view.fits(sources):
            columns = {each: source.schema.names for each, source in sources.items()}
            view = _kept(_Request(json.dumps(view.document), types_digest(sources, columns), view, sources))
        current[name] = view
    return current


@dataclass(frozen=True)
class _Request:
    """Its first two fields stand for the others."""

    document: str
    digest: str
    view: PlainView = field(compare=False)
    sources: Sources = field(compare=False)


@lru_cache(maxsize=_MAX_KEPT)
def _kept(request: _Request) -> PlainView:
    return translated(request.view, request.sources)


def translated(view: PlainView, sources: Sources) -> PlainView:
    """Returns a view with the query and the columns that it has for some sources. It keeps the hash of the stored one."""
    stored = view.columns.get("before_emulation") or view.statement.text
    written = view.document["written"] or stored
    names = view.description().schema.names
    read = view.columns.get("read") or {name: source.schema.names for name, source in sources.items()}
    sources = {name: replace(each, schema=columns_among(each.schema, read[name])) for name, each in sources.items()}
    try:
        with translator(sources, written) as own:
            translation = own.current(written, stored, view.columns.get("dialect"), is_utc=False)
            query = translation.query
            if query != stored:
                query, _ = qualified(query, sources, view.columns["dialect"]["search_path"])
                query = with_fixed_star(with_present_columns(query, sources), names)
            translated_query, query = query, emulated(Statement(query), sources).text
            types = list(own.columns(query).values())
            schema, _ = rows_of(own.session.cursor.sql(query).limit(0))
            tables = {
                name: Table(each.schema, [], text_types=each.text_types, quotients=each.quotient_columns, retyped=each.retyped_columns)
                for name, each in sources.items()
            }
            described = describe_columns(lineage_of(own.session, Statement(query), tables), tables, schema.names, types)
    except duckdb.Error as error:
        raise misfit(view.name, error) from None
    columns: Document = {
        "dialect": translation.dialect,
        "read": read,
        "digest": types_digest(sources, read),
        "types": dict(zip(schema.names, types, strict=True)),
        "quotients": described["quotients"],
        "retyped": sorted({*described["retyped"], *translation.retyped}),
        "text_types": _text_types(described["origins"], sources),
        "caveats": translation.caveats,
        "assumes_utc": translation.assumes_utc,
        CHECKED_VALUES: True,
    }
    if query != translated_query:  # it has the labels that enums have now
        columns["before_emulation"] = translated_query
    return PlainView(view.document | {"query": query, "schema": encoded(schema), "columns": columns})


def encoded(schema: pa.Schema) -> str:
    return base64.b64encode(schema.serialize()).decode()


def _text_types(origins: Document, sources: Sources) -> Document:
    kinds = ((name, sources[each["table"]].text_types.get(each["column"])) for name, found in origins.items() for each in found)
    return {name: kind for name, kind in kinds if kind}
