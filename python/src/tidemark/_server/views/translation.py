"""Translates the written query of a view again, for the types that its sources have now.

The passes for PostgreSQL's meaning choose their casts by those types. So what a view stores beside the user's text is only a
cached translation. A view's dialect has the author's part of what it depends on:

    None                                        a release before 0.9.0 has stored the view, and the settings are unknown
    {}                                          the text is in DuckDB's dialect, and is not translated
    {"postgres_semantics", "search_path", ...}  a client of PostgreSQL has written it; "notices" has those that the author got

Without "corrects_calls", a release before 0.10.0 has stored the view. Its functions keep DuckDB's meaning, so that its rows still
fit its query. Without "strict", one before 0.11.0 has, and the same holds for its comparisons and its divisions by zero.
"""

import json
import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from itertools import product

import duckdb
import pyarrow as pa

from tidemark._client.connection import Description, Document
from tidemark._client.errors import InvalidError
from tidemark._client.quoting import quote_name
from tidemark._engine.checks.hidden import unnamed
from tidemark._engine.library import new_database
from tidemark._engine.names import in_duckdb_terms
from tidemark._engine.syntax.node import Node, walk
from tidemark._engine.syntax.parser import parse
from tidemark._engine.syntax.statement import Statement, split
from tidemark._engine.syntax.tree import Tree
from tidemark._engine.types import readable_schema
from tidemark._engine.write.view import with_quoted_at
from tidemark._server.postgres.catalog import Catalog
from tidemark._server.postgres.numbers import INTEGERS
from tidemark._server.postgres.objects import Objects
from tidemark._server.postgres.parameters import Parameters
from tidemark._server.postgres.rewrite import rewrite
from tidemark._server.postgres.session import CORRECTS_CALLS, IS_STRICT, KEEPS_DIGITS, SETTING
from tidemark._server.postgres.session import Session as Rewriting
from tidemark._server.postgres.tokens import respelled

from .sql import Session

Sources = Mapping[str, Description]
"""By their full names."""

DIFFERS = "was stored by an earlier release, or for other types of its sources, and may differ from its written query"
_HEAD = "CREATE VIEW v AS "


@dataclass
class Translation:
    query: str
    dialect: Document | None
    caveats: list[str] = field(default_factory=list)  # each continues a sentence about the view, for its readers
    retyped: list[str] = field(default_factory=list)  # see Description.retyped_columns
    assumes_utc: bool = False  # in another time zone, the query is not what a client of PostgreSQL has meant


class Translator:
    """Has a database of its own, in which the sources of one view have no rows."""

    def __init__(self, session: Session, sources: Sources) -> None:
        self.session = session
        self._sources = sources

    def current(self, written: str, stored: str, dialect: Document | None, is_utc: bool) -> Translation:
        """Returns the stored translation unless a new one differs. is_utc says that the query will run in no other time zone."""
        if dialect is None:
            return self._check_earlier(written, stored, is_utc)
        if not dialect:
            return Translation(stored, dialect)
        query, notices = self._translate(written, dialect[SETTING], dialect["search_path"], is_utc, True, dialect.keys())
        known = dialect.get("notices", notices)
        caveats = [f"has followed a change of its sources, so that {notice}" for notice in notices if notice not in known]
        return Translation(stored if is_equivalent(query, stored) else query, dialect | {"notices": known}, caveats)

    def _check_earlier(self, written: str, stored: str, is_utc: bool) -> Translation:
        """Looks for settings that give the stored query today. Those releases gave the columns of a view no types of their own."""
        path = sorted({name.partition(".")[0] for name in self._sources})

        def translate(follows_postgres: bool, in_utc: bool, stores_result: bool = False) -> str:
            return self._translate(written, follows_postgres, path, in_utc, stores_result, rules=())[0]

        result = Translation(stored, None)
        try:
            today = translate(True, is_utc, stores_result=True)
            if is_equivalent(today, stored):
                return result
            settings = product([is_utc] if is_utc else [False, True], [True, False])
            zone = next((in_utc for in_utc, follows in settings if is_equivalent(translate(follows, in_utc), stored)), None)
        except InvalidError:  # today's passes refuse it
            today, zone = stored, None
        if zone is None and not is_equivalent(in_duckdb_terms(with_quoted_at(Statement(written)), []).text, stored):
            result.caveats.append(DIFFERS)
        result.assumes_utc = bool(zone) and not is_utc
        with suppress(duckdb.Error):
            self.session.configure({"search_path": ",".join(f"memory.{quote_name(each)}" for each in path)})
            before, after = self.columns(stored), self.columns(today)
            result.retyped = [name for name, kind in before.items() if _is_retyped(kind, after.get(name, kind))]
        return result

    def _translate(
        self, written: str, follows_postgres: bool, path: list[str], is_utc: bool, stores_result: bool, rules: Collection[str]
    ) -> tuple[str, list[str]]:
        """Returns a query and its notices. rules has the keys of a dialect."""
        cursor = self.session.cursor
        databases = {name.partition(".")[0] for name in self._sources}
        self.session.configure({"search_path": ",".join(f"memory.{quote_name(each)}" for each in path if each in databases)})
        rewriting = Rewriting(
            follows_postgres=follows_postgres,
            is_utc=is_utc,
            parameters=Parameters([], {}),
            objects=Objects(Catalog({"user": "", "schemas": path, "settings": {}}, cursor, None), cursor),
            tables=list(self._sources),
            planner=lambda _: cursor,
            described=lambda: dict(self._sources),
            keeps_result_types=not stores_result,
            keeps_calls=CORRECTS_CALLS not in rules,
            keeps_comparisons=IS_STRICT not in rules,
            keeps_digits=KEEPS_DIGITS in rules,
        )
        statement = respelled(Statement(_HEAD + written))
        if any(word == "$" for word in statement.words):
            raise InvalidError("the query of a view has no parameters")
        query = rewrite(statement.text, rewriting).removeprefix(_HEAD.strip()).strip()
        if IS_STRICT in rules and rewriting.notices:  # its author got none
            raise InvalidError(f"with the types that the view's sources have now, {min(rewriting.notices)}. Replace the view")
        return query, sorted(rewriting.notices | rewriting.remarks)

    def columns(self, query: str) -> dict[str, str]:
        """Returns DuckDB's type of each column of a query."""
        text = in_duckdb_terms(with_quoted_at(Statement(query)), list(self._sources)).text
        return dict(zip(self.session.cursor.sql(text).columns, self.session.types(text), strict=True))


@contextmanager
def translator(sources: Sources, written: str) -> Iterator[Translator]:
    """Another user has written the query, so it is planned in a database that can reach nothing."""
    with new_database(threads=1, enable_external_access=False, autoload_known_extensions=False) as cursor:
        session = Session(cursor)
        session.configure({"TimeZone": "UTC"})
        for name, source in sources.items():
            hidden = unnamed(source.hidden_columns, [Statement(written)])
            schema = pa.schema(each for each in readable_schema(source.schema) if each.name not in hidden)
            types = dict(zip(schema.names, cursor.from_arrow(schema.empty_table()).types, strict=True))
            types |= {column: cursor.sqltype(kind) for column, kind in source.duckdb_types.items() if column in types}
            nulls = ", ".join(f"NULL::{kind} AS {quote_name(column)}" for column, kind in types.items())
            session.bind(name, f"FROM {session.keep(f'SELECT {nulls}')}")
        yield Translator(session, sources)


def _is_retyped(before: str, after: str) -> bool:
    return (before in INTEGERS) != (after in INTEGERS) or (before == "DOUBLE" and after.startswith("DECIMAL"))


def split_settings(text: str) -> tuple[str, str]:
    """Divides the text of a materialized view into its SET statements and its query."""
    *settings, query = split(text) or [Statement(text)]
    return "".join(f"{each.text.strip()};\n" for each in settings), query.text


def is_equivalent(one: str, other: str) -> bool:
    """Takes two translations of one query. Only their expressions count, since a view also adds names, databases and subqueries."""
    return one == other or _expressions(one) == _expressions(other)


def _expressions(query: str) -> Sequence[object]:
    statement = with_quoted_at(Statement(query)).with_quoted_default()
    document = parse(statement.text, is_verbose=True)
    if not document.query:
        return [query]
    document = parse(Tree(statement, document).text(), is_verbose=True)  # which has one spelling for each expression
    nodes = (node for node in walk(document.query) if node.kind not in ("", "COLUMN_REF", "STAR") or "null_order" in node)
    return list(map(_essence, nodes))


def _essence(node: Node) -> str:
    fields = ("class", "type", "function_name", "null_order", "try_cast", "type_name", "literal")
    return re.sub(r'"query_location\w*": \d+', "", json.dumps([node.get(name) for name in fields]))
