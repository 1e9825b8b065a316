"""The server's plain views, which are stored queries: finds those that a statement reads, and puts them in the place of their names."""

import hashlib
import json
import re
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import lru_cache

import pyarrow as pa

from tidemark._client.connection import Description, Document, decode_schema
from tidemark._client.errors import InvalidError, NotFoundError
from tidemark._engine.syntax.lineage import Lineage
from tidemark._engine.syntax.node import Node, walk
from tidemark._engine.syntax.parser import parse
from tidemark._engine.syntax.statement import Statement
from tidemark._engine.syntax.tree import Tree
from tidemark._engine.syntax.withclause import inlined

from .errors import ParseError

TABLE_FUNCTIONS = ("unnest", "range", "generate_series", "json_each", "json_tree")
"""Those that read nothing but their arguments."""

QUERY_NODES = ("SELECT_NODE", "SET_OPERATION_NODE", "CTE_NODE", "RECURSIVE_CTE_NODE")
CHECKED_VALUES = "checked_values"
"""Marks the views that release 0.12.0 or a later one has translated or planned. Earlier ones gave numbers other digits."""

_PRINTS_NUMBERS = re.compile(r"(?i)[-#]>|\|\||json|text|char|concat|format|quote_literal")
MAX_DEPTH = 32
_MAX_COPIES = 256  # each view of a chain could double their number


@dataclass(frozen=True)
class PlainView:
    """Type PlainView of the server's package tablecatalog describes the document."""

    document: Document

    @property
    def name(self) -> str:
        return str(self.document["name"])

    @property
    def sources(self) -> list[str]:
        return list(self.document["sources"] or ())

    @property
    def statement(self) -> Statement:
        return _checked(self.name, self.document["query"], tuple(self.sources))

    @property
    def columns(self) -> Document:
        """What a SQL worker has found when it translated the view; see `translated` in the server's code."""
        return self.document.get("columns") or {}

    @property
    def caveats(self) -> list[str]:
        """Each continues a sentence about the view."""
        return list(self.columns.get("caveats", ()))

    def fits(self, sources: Mapping[str, Description]) -> bool:
        """Reports whether the view was translated for the types of some sources. Releases before 0.9.0 did not record those."""
        may_print_numbers = self.columns.get("dialect") and _PRINTS_NUMBERS.search(self.document["written"])
        if may_print_numbers and CHECKED_VALUES not in self.columns:
            return False
        return "digest" in self.columns and self.columns["digest"] == types_digest(sources, self.columns["read"])

    def description(self) -> Description:
        """Describes the columns as they were when the view was translated."""
        columns = self.columns
        return Description(
            name=self.name,
            id=0,
            options={},
            schema=decode_schema(self.document["schema"]),
            schema_id=0,
            placements=[],
            topic_id="",
            quotient_columns=columns.get("quotients", ()),
            retyped_columns=columns.get("retyped", ()),
            duckdb_types=columns.get("types", {}),
            text_types=columns.get("text_types", {}),
        )


PlainViews = Mapping[str, PlainView]
"""By their full names."""


def columns_among(schema: pa.Schema, names: Sequence[str]) -> pa.Schema:
    """Returns the columns that a source had when a view was stored. If none is left, the view can still count the rows."""
    wanted = set(map(str.lower, names))
    return pa.schema([each for each in schema if each.name.lower() in wanted] or schema)


def types_digest(sources: Mapping[str, Description], columns: Mapping[str, Sequence[str]]) -> str:
    """Stands for all that a translation may depend on in some columns of each source."""
    facts = []
    for name, source in sorted(sources.items()):
        for each in columns_among(source.schema, columns[name]):
            marks = [each.name in names for names in (source.hidden_columns, source.quotient_columns, source.retyped_columns)]
            kinds = [source.duckdb_types.get(each.name) or str(each.type), source.text_types.get(each.name)]
            facts.append([name, each.name, kinds, marks])
    return hashlib.sha256(json.dumps(facts, sort_keys=True).encode()).hexdigest()[:32]


def misfit(name: str, error: Exception) -> InvalidError:
    reason = str(error).partition("\n\nLINE ")[0]
    return InvalidError(f"view {name} no longer fits its sources; replace it. {reason}")


def views_of(documents: Iterable[Document]) -> dict[str, PlainView]:
    return {each["name"]: PlainView(each) for each in documents}


def query_tree(statement: Statement) -> Tree:
    """Refuses all but one query that reads only tables. A view also runs in the process of a reader, who may have files."""
    document = parse(statement.text, is_verbose=True)
    if document.get("error_type") == "parser":
        raise ParseError(document["error_message"])
    if len(document.get("statements", ())) != 1:
        raise InvalidError("a view has one SELECT whose columns do not depend on the rows; a PIVOT needs its values after IN")
    tree = Tree(statement, document)
    for node in tree.nodes:
        if node.kind == "PARAMETER":
            raise InvalidError("the query of a view has no parameters")
        if node.type == "TABLE_FUNCTION" and node.call.function not in TABLE_FUNCTIONS:
            raise InvalidError(f"a view reads tables and {', '.join(TABLE_FUNCTIONS)}, not {node.call.function}")
        writes = node.type.endswith("_NODE") and node.type not in QUERY_NODES
        if writes or node.type == "SHOW_REF" or node.function == "json_serialize_plan":
            raise InvalidError("a view only reads rows; it cannot write, describe or plan")
    return tree


@lru_cache(maxsize=64)
def _checked(name: str, query: str, sources: tuple[str, ...]) -> Statement:
    """Another user has written the view. The server has checked rights and cycles only by its list of sources."""
    if not query:
        raise InvalidError(f"this release cannot read the stored view {name}; replace or drop it")
    statement = Statement(query)
    for table in _tables(query_tree(statement).query):
        if f"{table.schema_name}.{table.table_name}" not in sources or table["catalog_name"] not in ("", "memory"):
            raise InvalidError(f"view {name} reads {table.table_name}, which is not among its sources; replace it")
    return statement


def _tables(query: Node) -> Iterator[Node]:
    """Leaves out the names of WITH clauses."""
    return (node for node in walk(inlined(query)) if node.type == "BASE_TABLE")


def resolved(schema: str | None, table: str, names: Collection[str], search_path: Sequence[str]) -> str | None:
    """Returns the one of some full names that DuckDB would read."""
    databases = [schema] if schema else [*search_path, "default"]
    for database in databases:
        for each in [database, "default"] if database.lower() == "main" else [database]:
            wanted = f"{each}.{table}"
            if wanted in names:
                return wanted
            if similar := [name for name in names if name.lower() == wanted.lower()]:
                return similar[0]
    return None


def named_views(statement: Statement, views: PlainViews, tables: Collection[str], search_path: Sequence[str]) -> list[str]:
    """Returns those that a statement itself reads. tables has full names."""
    query = parse(statement.with_quoted_default().text, is_verbose=True).query
    named = [(each.schema_name, each.table_name) for each in _tables(query)] if query else statement.names()
    known = {*views, *tables}
    found = (resolved(schema, table, known, search_path) for schema, table in dict.fromkeys(named))
    return [name for name in found if name is not None and name in views]


def with_sources(names: Iterable[str], views: PlainViews, tables: Collection[str], depth: int = 0) -> dict[str, PlainView]:
    """Returns some views and all that they read, each after its sources. depth counts the views that read those."""
    ordered: dict[str, PlainView] = {}

    def visit(name: str, depth: int) -> None:
        if depth >= MAX_DEPTH:  # which also ends a cycle that two concurrent replacements have made
            raise InvalidError(f"view {name} reads itself, or is in a chain of more than {MAX_DEPTH} views")
        for source in views[name].sources:
            if source in views and source not in ordered:
                visit(source, depth + 1)
            elif source not in views and source not in tables:
                raise NotFoundError(f"view {name} reads {source}, which does not exist, or which you have no right to read")
        ordered[name] = views[name]

    for name in names:
        visit(name, depth)
    return ordered


def expanded(statement: Statement, views: PlainViews, tables: Collection[str], search_path: Sequence[str] = ()) -> Statement:
    """Returns a query with subqueries in place of the names of views, which are a result of `with_sources`."""
    known = {name: () for name in [*tables, *views]}
    copies = 0

    def expand(query: Statement) -> Tree:
        nonlocal copies
        copies += 1
        if copies > _MAX_COPIES:
            raise InvalidError(f"the query uses plain views in more than {_MAX_COPIES} places; materialize some of them")
        tree = Tree(query, parse(query.text, is_verbose=True))
        lineage = Lineage(tree, known, search_path)
        for item, name in [(item, lineage.table_of(item)) for item in tree.nodes]:
            if name not in views:
                continue
            spelt = [name.lower(), f"{item.schema_name}.{item.table_name}".lower()]
            sample = item["sample"]
            item["alias"] = item.alias or item.table_name
            tree.replace_table(item, "(SELECT 1)")
            item["subquery"]["node"] = expand(views[name].statement).query
            item["sample"] = sample
            for reference in tree.nodes:  # a subquery has no database
                if ".".join(reference.column_names[-3:-1]).lower() in spelt:
                    reference["column_names"] = reference.column_names[-2:]
        return tree

    return Statement(expand(statement).text()) if views else statement
