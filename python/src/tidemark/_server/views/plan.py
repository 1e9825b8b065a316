"""Chooses how a view's rounds work, and its key."""

import sys
from collections import Counter
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import asdict, dataclass, field, replace
from difflib import get_close_matches

import pyarrow as pa

from tidemark._client.connection import Document
from tidemark._client.errors import InvalidError, NotFoundError
from tidemark._client.quoting import quote_name
from tidemark._client.warnings import warn
from tidemark._engine.checks.collations import collated_keys
from tidemark._engine.checks.constants import check_constants
from tidemark._engine.checks.texttypes import TextComparisons, TextType, text_types
from tidemark._engine.emulation.rewrite import emulated, refusals, refuse_text_comparisons
from tidemark._engine.errors import ParseError
from tidemark._engine.names import INTERNAL, in_duckdb_terms
from tidemark._engine.plainviews import PlainViews, expanded, named_views, with_sources
from tidemark._engine.syntax.node import Node, walk
from tidemark._engine.syntax.parser import parse, tokenize
from tidemark._engine.syntax.statement import Statement, split
from tidemark._engine.syntax.withclause import inlined
from tidemark._engine.write.view import KEPT_SETTINGS, with_quoted_at

from .add import Totals, plan_totals
from .check import check_deterministic, function_of, with_ordered_texts
from .columns import confined_columns, used_columns
from .fields import path_of, whole_structs
from .joins import Join, plan_joins, scans_of_joins, why_scanned
from .shape import Column, Relation, Shape, Table, UnsupportedError, is_further, sql_of
from .sources import describe_columns, lineage_of, without_hidden, without_unnamed
from .sql import INTEGERS, PARTS, Session, listed, unused_name

ADD, APPEND, RECOMPUTE, FULL = "add", "append", "recompute", "full"

_TEXTS = ("VARCHAR", "JSON", "UUID")
_FLOATS = ("FLOAT", "DOUBLE")
_NEWER_FIELDS = ("joins", "only_adds", "settings", "former_columns")
_UNITS = {"microseconds", "second", "minute", "hour", "day", "week", "month", "quarter", "year"}


@dataclass
class Scope:
    """A column of the result whose values divide the main table and the view alike."""

    column: str
    origin: str  # SQL over the main table
    equal: str = ""  # the main table's column, if the origin is just that
    not_before: str = ""  # its column, if the origin is the start of that one's time bucket


@dataclass
class Program:
    """What rounds need of a plan. The server stores it, so later releases must read it."""

    kind: str
    query: str
    names: list[str]
    types: list[str]
    columns: dict[str, list[str]]  # that the query reads of each source
    layouts: dict[str, dict[str, str]]  # of those columns; see layout_of
    whole: dict[str, list[str]] = field(default_factory=dict)  # see whole_structs
    main: str = ""
    unique: list[str] = field(default_factory=list)  # the columns of the result that the key is made of
    key: list[str] = field(default_factory=list)
    derived: dict[str, str] = field(default_factory=dict)  # the SQL of the key's columns that are not in the result
    scope: list[Scope] = field(default_factory=list)
    totals: Totals | None = None
    joins: list[Join] = field(default_factory=list)
    # While no joined table changes, the new rows of the main one, a log, only add rows or totals to the view.
    # Without joins, that holds for all sources, which are the logs of a UNION ALL.
    only_adds: bool = False
    settings: dict[str, str] = field(default_factory=dict)
    former_columns: dict[str, str] = field(default_factory=dict)  # see the function of that name

    @staticmethod
    def of(document: Document) -> Program:
        program = Program(**{name: value for name, value in document.items() if name != "lookups"})
        program.scope = [Scope(**each) for each in document["scope"]]
        program.totals = Totals(**document["totals"]) if document["totals"] else None
        program.joins = [Join(**each) for each in document.get("joins", ())]
        for name, values in document.get("lookups", {}).items():
            key = [quote_name(token.text) for token in tokenize(program.layouts[name]["key"]) if token.is_name]
            program.joins.append(Join(name, key, 0, values))
        return program

    def document(self) -> Document:
        """Release 0.6.0 refuses fields that it does not know, so they are left out unless they are needed."""
        document = asdict(self)
        lookups = {
            join.source: join.parent_values
            for join in self.joins
            if join.parent == 0 and ", ".join(join.values) == self.layouts[join.source]["key"]
        }
        if len(lookups) == len(self.joins):
            document |= {"lookups": lookups, "joins": []}
        return {name: value for name, value in document.items() if value or name not in _NEWER_FIELDS}

    def with_key(self, query: str) -> str:
        """Adds the derived columns to those of a query."""
        derived = [f"{text} AS {quote_name(name)}" for name, text in self.derived.items()]
        return f"SELECT *, {', '.join(derived)} FROM ({query}\n)" if derived else query


def layout_of(schema: pa.Schema, key: list[str], has_history: bool) -> dict[str, str]:
    """Returns what a plan assumes of a source: its key, and the type of each column and nested field."""
    layout = {"key": listed(key), "history": str(has_history)}

    def add(path: str, kind: pa.DataType) -> None:
        layout[path] = str(kind).partition("<")[0] if kind.num_fields else str(kind)
        for child in map(kind.field, range(kind.num_fields)):
            add(path_of(path, kind, child), child.type)

    for column in schema:
        add(quote_name(column.name), column.type)
    return layout


class Planner:
    """Plans one query. Making it checks the query, and finds its sources."""

    def __init__(self, session: Session, text: str, names: list[str], describe: Callable[[str], Table], views: PlainViews | None = None) -> None:
        """names are the full ones of all tables."""
        self._session = session
        self._names = names
        self._is_counted = False
        statements = split(text)
        if not statements:
            raise InvalidError("a view has one query")
        settings = dict(map(_setting_of, statements[:-1]))
        session.configure(settings)
        statement = in_duckdb_terms(with_quoted_at(statements[-1]), [*names, *(views or ())])
        self._views: PlainViews = {}
        if views and _tree_of(statement):
            topics = [source for view in views.values() for source in view.sources if source.startswith("kafka.")]  # refused below
            self._views = with_sources(named_views(statement, views, names, ()), views, {*names, *topics})
            statement = expanded(statement, self._views, names)
        unordered, statement = statement, with_ordered_texts(statement)
        trees = inlined(_tree_of(statement))
        found = [self._name_of(node) for node in walk(trees) if node.type == "BASE_TABLE"]
        self._tables = {name: without_unnamed(describe(name), statement) for name in dict.fromkeys(found)}
        if not self._tables:
            raise InvalidError("a view reads at least one table")
        if len({name.lower().removeprefix("default.").removeprefix("main.") for name in self._tables}) < len(
            self._tables
        ):
            raise InvalidError(f"DuckDB cannot tell the tables {', '.join(self._tables)} apart")
        schemas = [table.schema for table in self._tables.values()]
        self._notes = check_deterministic(trees, {name.lower() for schema in schemas for name in schema.names})
        if statement is not unordered:
            self._notes.append("A string_agg without ORDER BY sorts its values, since the rows of a table have no order.")
        check_constants(statement, schemas, None)
        self._query_with_hidden = trees[0]
        statement = emulated(without_hidden(session, statement, self._tables), self._tables)
        trees = inlined(_tree_of(statement))
        columns = {name: list(table.schema.names) for name, table in self._tables.items()}
        result, types = self._result(statement.text, columns)
        repeated = [name for name, count in Counter(map(str.lower, result)).items() if count > 1]
        if not all(map(is_further, repeated)):
            raise InvalidError(f"the columns ({', '.join(result)}) need different names; give them others with AS")
        if repeated:  # in a subquery, DuckDB numbers them
            statement = Statement(f"SELECT * FROM ({statement.text}\n)")
            trees = inlined(_tree_of(statement))
            result, types = self._result(statement.text, columns)
        self._query = trees[0]
        self._knows_columns = False
        if len(trees) == 1:
            used = used_columns(self._query, self._tables, self._name_of)
            with suppress(sys.modules["duckdb"].BinderException):  # it names a column in a way that is not known here
                self._knows_columns = self._result(statement.text, used) == (result, types)
            columns = used if self._knows_columns else columns
        read = self._schemas(columns)
        whole = whole_structs(session, statement.text, trees, read)
        self._result(statement.text, columns)
        layouts = {name: layout_of(read[name], table.key, table.has_history) for name, table in self._tables.items()}
        self._program = Program(FULL, statement.text, result, types, columns, layouts, whole, settings=settings)

    @property
    def query(self) -> str:
        """The one that rounds run, with the queries of plain views in the place of their names."""
        return self._program.query

    def _schemas(self, columns: dict[str, list[str]]) -> dict[str, pa.Schema]:
        return {name: pa.schema(map(table.schema.field, columns[name])) for name, table in self._tables.items()}

    def _result(self, query: str, columns: dict[str, list[str]]) -> tuple[list[str], list[str]]:
        """Binds the sources to empty tables with some columns, and returns the names and types of the query."""
        for name, schema in self._schemas(columns).items():
            self._session.bind(name, f"FROM {self._session.load(schema.empty_table())}")
        return list(self._session.cursor.sql(query).columns), self._session.types(query)

    def _name_of(self, node: Node) -> str:
        database, table = node.schema_name, node.table_name
        if database.lower() == "kafka":
            raise InvalidError(
                "a view reads tables, not topics; fill a table from the topic with `tidemark ingest create`"
            )
        wanted = [f"{database or 'default'}.{table}", *([f"default.{table}"] if database.lower() == "main" else [])]
        similar = [name for name in self._names if name.lower() in map(str.lower, wanted)]
        exact = [name for name in wanted if name in similar] or similar
        if not exact:
            close = get_close_matches(wanted[0], self._names, n=1)
            raise NotFoundError(f"table {wanted[0]} does not exist" + (f"; did you mean {close[0]}?" if close else ""))
        if len(exact) > 1:
            raise InvalidError(f"{wanted[0]} could be {' or '.join(exact)}")
        return exact[0]

    def plan(
        self, primary_key: list[str], null_keys: bool, drops_expired: bool = False, is_counted: bool | None = None
    ) -> tuple[Document, pa.Schema]:
        """Returns the server's document of the plan, and the columns of the view.

        is_counted adds counts to totals, as in `plan_totals`. By default it holds if rows expire, or the view could not be computed again after that.
        """
        program = self._program
        expires = any(table.expires for table in self._tables.values())
        self._is_counted = (expires or not drops_expired) if is_counted is None else is_counted
        shape = Shape(self._tables, self._name_of)
        result = self._analyse(shape)
        if not primary_key and (groups := self._groups_behind_star(result)) is not None:
            result.key = groups
            null_keys = True
        unique = _key_names(result)
        chosen = [self._column(name) for name in primary_key]
        is_own_key = bool(chosen) and set(chosen) != set(unique or ())
        program.main = shape.reads[0].table if shape.reads else ""
        if shape.has_union:
            reason = self._choose_for_union(chosen if is_own_key else unique)
        else:
            reason = self._choose(shape, result, chosen if is_own_key else [])
        if program.kind == APPEND and drops_expired and self._tables[program.main].expires:  # a log cannot lose just those rows
            program.kind, program.only_adds = RECOMPUTE, True
            reason = f"new rows of {program.main} only add to its rows, and those that expire must leave it"
        if program.kind == ADD and expires:  # so no null will change its keys later
            null_keys = True
        lineage = self._lineage()  # before the stream, which keeps the cursor busy
        rows = program.totals.merge if program.totals else program.query
        columns = list(self._session.cursor.sql(rows).columns)
        bucket_key = [] if program.kind == APPEND else self._set_key(chosen or unique, null_keys, columns)
        schema, _ = self._session.stream(program.with_key(rows))
        if own := schema.names[len(program.names) :]:
            self._notes.append(f"The view has hidden columns for its key and its rounds: {', '.join(own)}.")
        self._note_retention(drops_expired)
        scans = self._note_scans()
        document = {"kind": program.kind, "reason": reason, "scans": scans, "sources": list(self._tables)}
        document |= {"key": program.key, "bucket_key": bucket_key, "notes": self._notes, "columns": program.columns}
        document["lineage"] = lineage
        document["plain_views"] = {name: view.document["hash"] for name, view in self._views.items()}
        if self._knows_columns:
            document["confined"] = confined_columns(self._query, self._tables, self._name_of, program.names, unique)
        return document | {"program": program.document()}, schema

    def _lineage(self) -> Document:
        """Describes the columns of the result, and refuses or notes the captured ones that the query compares otherwise than their source."""
        program = self._program
        lineage = lineage_of(self._session, Statement(program.query), self._tables)
        types = text_types(self._tables)
        misread = TextComparisons(lineage, types, {}).misread_types()
        refuse_text_comparisons(misread)
        _check_labels(misread)
        collated = [key.warning for key in collated_keys(lineage, types)]  # whose later values cannot be checked
        for message in dict.fromkeys([*sorted(each.warning() for each in misread), *collated]):
            warn(message)
            self._notes.append(f"The {message}.")
        return describe_columns(lineage, self._tables, program.names, program.types)

    def _analyse(self, shape: Shape) -> Relation:
        """Returns the result with DuckDB's names for its columns. It has none if the shape does not know them all."""
        names = self._program.names
        result = shape.query(self._query)
        is_known = len(result.columns) == len(names) and all(
            column.name.lower() == name.lower() or column.name.startswith(INTERNAL)
            for column, name in zip(result.columns, names, strict=True)
        )
        if not is_known:
            return Relation([])
        for column, name in zip(result.columns, names, strict=True):
            column.name = name
        return result

    def _groups_behind_star(self, result: Relation) -> list[Column] | None:
        """If a star repeats the rows of a view whose hidden key is made of its groups, returns those, so that lookups by them work."""
        whole = Shape(self._tables, self._name_of).query(self._query_with_hidden)
        if not whole.key or not result.columns:
            return None
        *copies, last = whole.key
        if last.name != ("_nulls" if copies else "_key") or last.name in self._program.names or last.origin is None:
            return None
        shown = {column.name: column for column in result.columns}
        by_copy = {
            f"_{_whole_column(column.origin.expression)}": shown[column.name]
            for column in whole.columns
            if column.name in shown and column.origin and column.origin.read is last.origin.read
        }
        return [by_copy[each.name] for each in copies] if all(each.name in by_copy for each in copies) else None

    def _column(self, name: str) -> str:
        for column in self._program.names:
            if column.lower() == name.lower():
                return column
        raise InvalidError(
            f"the query has no column {name} for the primary key; it has {', '.join(self._program.names)}"
        )

    def _choose(self, shape: Shape, result: Relation, own_key: list[str]) -> str:
        """Sets the kind of plan and what that needs, and returns the reason."""
        program = self._program
        if shape.obstacle:
            return shape.obstacle
        try:
            joins = plan_joins(self._session, shape)
        except UnsupportedError as error:
            return str(error)
        is_log = not self._tables[program.main].key
        is_row_by_row = is_log and not shape.reads[0].divisions
        if is_row_by_row and not joins and not own_key:
            program.kind = APPEND
            return "each row of the result comes from one row of a log"
        no_totals = ""
        if result.columns and not own_key and (is_log or not joins):
            try:
                program.totals = self._totals(shape, result)
            except UnsupportedError as error:
                no_totals = f"{error}, and " if str(error) else ""
        if program.totals and not joins:
            program.kind = ADD
            with suppress(UnsupportedError):  # it narrows the search for the rows of a group whose maximum has expired
                program.scope = [self._scope(column) for column in _scope_columns(shape, result, [])] if is_log else []
            return "its totals can be adjusted by the changed rows"
        program.only_adds = bool(joins) and (is_row_by_row or program.totals is not None)
        try:
            program.scope = [self._scope(column) for column in _scope_columns(shape, result, own_key)]
        except UnsupportedError as error:
            if not program.only_adds:
                return f"{no_totals}{error}"
        program.kind = RECOMPUTE
        program.joins = joins
        if program.only_adds:
            added = "totals" if program.totals else "rows"
            return f"new rows of {program.main} only add to its {added}, and a change of a joined table corrects them"
        scope = " and ".join(each.column for each in program.scope)
        return f"{no_totals}a change affects only the rows with the same {scope}"

    def _choose_for_union(self, unique: list[str] | None) -> str:
        """Is `_choose` for a query with a UNION ALL, whose key is already chosen.

        Programs rely on what the plan full gives such a view: its key, its changelog, and that expired rows leave it.
        The plans append and add would change those.
        """
        program = self._program
        shape = Shape(self._tables, self._name_of, enters_unions=True)
        result = self._analyse(shape)
        if shape.obstacle or shape.links:
            return shape.obstacle or "it combines several queries, and has a join"
        if shape.reads[0].divisions:
            with suppress(UnsupportedError):
                if unique is not None and unique == _key_names(result):
                    program.totals = self._totals(shape, result)
            if program.totals is None:
                return "it combines several queries, and needs more than their rows or totals"
        program.kind = RECOMPUTE
        program.main = shape.reads[0].table
        program.only_adds = True
        return f"new rows of its logs only add to its {'totals' if program.totals else 'rows'}"

    def _totals(self, shape: Shape, result: Relation) -> Totals:
        program = self._program
        try:
            totals = plan_totals(self._session, shape, result, program.names, self._is_counted)
            self._session.cursor.execute(f"CREATE OR REPLACE TEMP VIEW {PARTS} AS {totals.added}")
            types = self._session.types(totals.merge)
        except sys.modules["duckdb"].BinderException:
            raise UnsupportedError("its expressions cannot be separated from its aggregates") from None
        if types[: len(program.types)] != program.types:
            raise UnsupportedError("its totals would have other types than its aggregates")
        for column in result.key or ():
            kind = program.types[program.names.index(column.name)]
            if kind not in _FLOATS and _placeholder(kind) is None:
                raise UnsupportedError(f"it groups by a value of type {kind}")
        return totals

    def _scope(self, column: Column) -> Scope:
        assert column.origin is not None
        origin = column.origin.expression
        scope = Scope(column.name, sql_of(origin), equal=_whole_column(origin))
        bucketed = _whole_column(_bucketed(origin))
        if bucketed and pa.types.is_timestamp(self._tables[self._program.main].schema.field(bucketed).type):
            scope.not_before = bucketed
        return scope

    def _set_key(self, unique: list[str] | None, null_keys: bool, taken: list[str]) -> list[str]:
        """Returns the bucket key. unique is None if no columns are known to tell the rows apart."""
        program = self._program
        types = dict(zip(program.names, program.types, strict=True))

        def derive(wanted: str, text: str) -> None:
            program.derived[unused_name(wanted, [*taken, *program.derived])] = text

        program.unique = unique or []
        if unique is None:
            row = f"md5(CAST(row({listed(program.names)}) AS VARCHAR))"
            derive("_key", row)
            derive("_copy", f"row_number() OVER (PARTITION BY {row})")
        elif not unique:
            derive("_key", "0")
        elif null_keys or any(_placeholder(types[name]) is None for name in unique):
            for name in unique:
                derive(f"_{name}", _without_null(quote_name(name), types[name]))
            derive("_nulls", " || ".join(f"({quote_name(name)} IS NULL)::INTEGER::VARCHAR" for name in unique))
        program.key = list(program.derived) or program.unique
        return program.key[: len(program.unique) or 1]

    def _note_scans(self) -> bool:
        """Reports whether each round scans a source."""
        program = self._program
        if program.kind != RECOMPUTE:
            return program.kind == FULL
        main = self._tables[program.main]
        always, sometimes = scans_of_joins(self._tables, program.main, program.joins)
        if program.joins and not program.scope:
            joined = " or ".join(dict.fromkeys(join.source for join in program.joins))
            sometimes = [f"A round in which {joined} has changed scans all sources, because any row may then change."]
        elif not program.only_adds and (main.key or not any(each.not_before for each in program.scope)):
            reason = why_scanned(main, [each.origin for each in program.scope])
            always += [f"Each round scans {program.main}, because {reason}."] if reason else []
        self._notes += dict.fromkeys([*always, *sometimes])
        return bool(always)

    def _note_retention(self, drops_expired: bool) -> None:
        for name, table in self._tables.items():
            if table.expires and not drops_expired and self._program.kind in (ADD, APPEND):
                self._notes.append(f"The view keeps what it has made of the rows of {name} after they expire.")
            elif table.expires and self._program.kind == FULL:
                self._notes.append(f"When rows of {name} expire, the view is computed again without them.")
            elif table.expires:
                self._notes.append(f"When rows of {name} expire, they are taken out of the view.")


def review(session: Session, program: Program, tables: Mapping[str, Table]) -> Document:
    """Returns the lineage that a plan of a release before 0.8.0 lacks. The tables have the columns that it reads."""
    statement = Statement(program.query)
    for name, table in tables.items():
        session.bind(name, f"FROM {session.load(table.schema.empty_table())}")
    columns = describe_columns(lineage_of(session, statement, tables), tables, program.names, program.types)
    return columns | {"reads_hidden": without_hidden(session, statement, tables) is not statement}


def review_comparisons(session: Session, program: Program, tables: Mapping[str, Table]) -> tuple[bool, bool]:
    """Takes a plan of a release before 0.12.0. Reports whether a new one would compare other values, and whether it would be refused."""
    statement = Statement(program.query)
    rewritten = emulated(statement, tables)
    misread = TextComparisons(lineage_of(session, rewritten, tables), text_types(tables), {}).misread_types()
    _check_labels(misread)
    return rewritten is not statement, bool(refusals(misread))


def _check_labels(misread: set[TextType]) -> None:
    for kind in misread:
        if kind.lacks_labels and not kind.emulated:
            raise InvalidError(f'the order of the enum in column "{kind.column}" is not known; if its capture is new to this release, try again in a minute')


def with_current_averages(session: Session, program: Program, tables: Mapping[str, Table]) -> Program:
    """Release 0.6.0 divided a float copy of each sum, which rounds twice. Its totals suit the present division too."""
    totals = program.totals
    if totals is None or f'AS DOUBLE) / "{INTERNAL}t' not in totals.merge:
        return program
    known = (program.query, totals.merge, totals.stored)
    if known not in _merges:
        with session.cursor.cursor() as cursor:
            own = Session(cursor)
            own.configure(program.settings)
            plan, _ = Planner(own, program.query, list(tables), tables.__getitem__).plan([], False, is_counted=False)
        current = Program.of(plan["program"]).totals
        _merges[known] = current.merge if current and current.stored == totals.stored else totals.merge
    return replace(program, totals=replace(totals, merge=_merges[known]))


_merges: dict[tuple[str, str, str], str] = {}  # planning takes longer than a round


def _setting_of(statement: Statement) -> tuple[str, str]:
    """Returns the name and the value that a statement before the query sets."""
    if statement.keyword(0) != "set":
        raise InvalidError("a view has one query")
    names = {name.lower(): name for name in KEPT_SETTINGS}
    match statement.words:
        case [_, name, "=" | "to", _] if name in names:
            return names[name], statement.tokens[-1].text.strip("'")
    raise InvalidError(f"before its query, a view can have only SET name = 'value' for {', '.join(KEPT_SETTINGS)}")


def _tree_of(statement: Statement) -> Node:
    document = parse(statement.text, is_verbose=True)
    if document.get("error_type") == "parser":
        raise ParseError(document["error_message"])
    if len(document.get("statements", ())) != 1:
        raise InvalidError(
            "a view has one SELECT whose columns do not depend on the rows; a PIVOT needs its values after IN"
        )
    return document.query


def _key_names(result: Relation) -> list[str] | None:
    return None if result.key is None else [column.name for column in result.key]


def _scope_columns(shape: Shape, result: Relation, own_key: list[str]) -> list[Column]:
    """A key of the user's choice must contain the scope, or a round could not see that two rows have the same."""
    main = shape.reads[0]
    scope = [each for each in result.columns if each.origin and each.origin.read is main and each.origin.divides()]
    in_key = [column for column in scope if column.name in own_key] if own_key else []
    if not own_key and result.key and all(column in scope for column in result.key):
        in_key = result.key
    if own_key and scope and not in_key:
        raise UnsupportedError("no column of the primary key divides the rows")
    if not scope:
        raise UnsupportedError(f"it selects no value of {main.table} that is in every GROUP BY and PARTITION BY")
    return in_key or scope


def _whole_column(origin: Node | None) -> str:
    names = origin.column_names if origin else []
    return str(names[0]) if len(names) == 1 else ""


def _bucketed(origin: Node) -> Node | None:
    """Returns the time of which an expression is the start of a bucket."""
    if origin.kind == "CAST":
        return origin.child if origin["type_expr"]["type_name"].lower() == "date" else None
    given = origin.arguments if function_of(origin) else []
    if len(given) < 2:
        return None
    is_cut = function_of(origin) in ("date_trunc", "datetrunc") and (given[0].text or "").lower() in _UNITS
    return (_bucketed(given[1]) or given[1]) if is_cut or function_of(origin) == "time_bucket" else None


def _placeholder(kind: str) -> str | None:
    """Returns the value that a key has in place of null, or None unless a key can have the type."""
    if kind.endswith("]"):
        return None
    if kind in INTEGERS or kind == "BOOLEAN" or kind.startswith("DECIMAL"):
        return "0"
    if kind in (*_TEXTS, "BLOB") or kind.startswith("ENUM"):
        return "''"
    if kind == "TIMESTAMP WITH TIME ZONE":
        return "'1970-01-01 00:00:00+00'"
    if kind == "DATE" or kind.startswith("TIMESTAMP"):
        return "'1970-01-01'"
    return "'00:00:00'" if kind in ("TIME", "TIME_NS") else None


def _without_null(value: str, kind: str) -> str:
    placeholder = _placeholder(kind)
    if kind in _FLOATS:  # both zeros are one group, and so are all NaNs
        return f"CASE WHEN {value} = 0 THEN '0' WHEN isnan({value}) THEN 'nan' ELSE coalesce({value}::VARCHAR, '') END"
    if placeholder is None or (placeholder == "''" and kind != "BLOB"):
        return f"coalesce({value}::VARCHAR, '')"
    return f"coalesce({value}, CAST({placeholder} AS {kind}))"
