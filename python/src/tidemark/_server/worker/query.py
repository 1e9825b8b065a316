"""The result, schema and parameters of one request to a SQL worker."""

import base64
import json
from collections.abc import Mapping
from typing import Any

import duckdb
import pyarrow as pa

from tidemark._client.connection import Document
from tidemark._client.errors import InvalidError, NotFoundError
from tidemark._client.quoting import quote_text
from tidemark._engine.attachments import view_names
from tidemark._engine.checks.hidden import unnamed
from tidemark._engine.engine import Engine
from tidemark._engine.errors import NotSupportedError
from tidemark._engine.names import in_duckdb_terms, may_name_a_catalog
from tidemark._engine.parameters import texts_by_name
from tidemark._engine.result import Rows, check_types, rows_of, without_dictionaries
from tidemark._engine.syntax.clauses import changed_table
from tidemark._engine.syntax.statement import Statement, split
from tidemark._engine.syntax.tree import scalar_type_name
from tidemark._engine.types import readable
from tidemark._engine.write.change import Change
from tidemark._engine.write.constants import with_read_constants
from tidemark._engine.write.insert import Write

from .plainviews import PlainViewWrite

_CHANGES = {"insert", "update", "delete", "merge", "truncate", "create", "alter", "drop"}
_CHANGES |= {"set", "reset", "use", "begin", "start", "commit", "rollback"}
_NO_QUERY = (
    "the last statement must be a query, INSERT, UPDATE, DELETE, MERGE or CREATE TABLE AS; settings, views and temporary tables "
    "last for one call. Send DROP TABLE or ALTER TABLE by itself. "
    "A view that lasts is made or changed by CREATE OR REPLACE [MATERIALIZED] VIEW, as the last statement"
)
# What a parameter may be if only its type tells which function is called, the likeliest first.
_LIKELY_TYPES = ("TIMESTAMP", "DOUBLE", "BIGINT", "VARCHAR", "INTERVAL")
_MAX_GUESSES = 16


def _writes_inside_with(statement: Statement) -> bool:
    if "with" not in statement.words:
        return False
    openings = (at for at, word in enumerate(statement.words) if word == "(" and statement.words[at - 1] in ("as", "materialized"))
    return any(statement.keyword(at + 1) in ("insert", "update", "delete", "merge") for at in openings)


def _texts_of(values: pa.Table | None) -> dict[str, str]:
    """Returns each text under its column's name and number, since the statement may use either."""
    if values is None:
        return {}
    row = [column[0] for column in values.columns]
    named = {name: value for name, value in zip(values.column_names, row, strict=True) if not name.isdigit()}
    return texts_by_name(named) | texts_by_name(row)


class Query:
    """Statements of which the last gives the result and gets the parameters. Making one runs the others."""

    def __init__(self, engine: Engine, text: str, change: Change | None = None, values: pa.Table | None = None) -> None:
        """With change, the text is the translation of that one's query. values are those with which it will run, if they are known."""
        statements = split(text)
        if not statements:
            raise InvalidError(_NO_QUERY)
        if _writes_inside_with(statements[-1]):
            raise NotSupportedError("WITH cannot have an INSERT, UPDATE, DELETE or MERGE; send that as a statement of its own")
        for statement in statements[:-1]:
            engine.query(statement.text, None, {})
        if not engine.reads_postgres:  # whose constants were read before the text was translated
            statements[-1] = with_read_constants(engine, statements[-1], texts=_texts_of(values))
        self.write = change or PlainViewWrite.of(engine, statements[-1]) or engine.find_write(statements[-1], {})
        verb = statements[-1].keyword(0)
        if self.write is None and (verb in ("insert", "delete") or changed_table(statements[-1])):
            raise NotFoundError("the table to write to does not exist. SHOW TABLES lists the tables")
        if self.write is None and verb in _CHANGES:
            raise InvalidError(_NO_QUERY)
        self._engine = engine
        self.text = statements[-1].text
        if change:
            change.text = self.text
        elif isinstance(self.write, Change):
            self.text = self.write.text
        self._names: list[str] = []
        if not {"?", "$"}.isdisjoint(statements[-1].words):
            parsed = engine.cursor().extract_statements(self._text_for_duckdb())
            self._names = sorted(parsed[-1].named_parameters, key=lambda name: name.zfill(10))

    def run(self, values: pa.Table | None) -> Rows:
        bound = self._bound(values)
        schema, batches = rows_of(self._relation(self.text, bound))
        return self._result_schema(schema, bound), batches

    def run_write(self, values: pa.Table | None) -> tuple[Document, Rows]:
        """Returns what the server is to do, and the rows to do it with."""
        assert self.write is not None
        return self.write.compute(self._relation, self._bound(values))

    def join_batch(self, pending: pa.Table | None) -> bool:
        """Takes what the earlier executions of an INSERT have written. Reports whether a query of it reads the table, and would miss that."""
        assert isinstance(self.write, Change | Write)
        if isinstance(self.write, Change):
            self.write.pending = pending
            statement, allowed = Statement(self.text), 1  # the rows for ON CONFLICT
        else:
            statement, allowed = Statement(self.write.query()), 0
        database, _, table = self.write.name.lower().partition(".")
        schemas = {"", database, *(("main", "public") if database == "default" else ())}
        read = [(node.get("schema_name", "").lower(), node.table_name.lower()) for node in statement.nodes if node.type == "BASE_TABLE"]
        others = [name for schema, name in read if name != table or schema not in schemas]
        if statement.computes_names() or len(read) - len(others) > allowed:
            return True
        return any(self.write.name in view.sources for view in self._engine.catalog.list_views(set(others)).values())

    def returning(self, values: pa.Table | None) -> Document:
        """Returns what the server must know of a write's RETURNING."""
        if not (isinstance(self.write, Change) and self.write.has_returning):
            return {}
        schema = pa.schema(list(self.schema(values))[self.write.returned_from :])
        return {"returning": base64.b64encode(schema.serialize()).decode()}

    def schema(self, values: pa.Table | None) -> pa.Schema:
        """Reads no rows. Parameters without values are taken as null."""
        if not self._names:
            relation = self._relation(self.text, self._bound(values))
            return without_dictionaries(relation.limit(0).to_arrow_reader().schema, relation.columns)
        bound = dict.fromkeys(self._names) if values is None else self._bound(values)
        try:
            empty = self._without_rows(self.text, bound)
        except duckdb.BinderException as error:
            if values is not None:
                raise
            self.text = self._with_typed_parameters(error)
            empty = self._without_rows(self.text, bound)
        return self._result_schema(empty.to_arrow_reader().schema, bound)

    def _without_rows(self, text: str, bound: dict[str, Any] | None) -> duckdb.DuckDBPyRelation:
        return self._relation(f"FROM ({text}\n) LIMIT 0", bound)  # with parameters, DuckDB runs it at once

    def _with_typed_parameters(self, error: Exception) -> str:
        """Casts the parameters whose null fits several functions, as in year(?) or ? - INTERVAL 1 DAY."""
        statement = Statement(self.text).with_numbered_parameters()
        by_function: dict[str, list[str]] = {}
        for node in statement.nodes:
            passed = (
                [each.identifier for each in node.arguments if each.kind == "PARAMETER"]
                if "function_name" in node
                else []
            )
            if passed:
                by_function.setdefault(node["function_name"], []).extend(passed)
        # Two calls of a function fail with the same message, so they are first tried together.
        singles = [[name] for names in by_function.values() if len(names) > 1 for name in names]
        nulls = dict.fromkeys(self._names)
        left = _ambiguity(error)
        for names in [*by_function.values(), *singles][:_MAX_GUESSES]:
            for kind in _LIKELY_TYPES:
                trial = _with_casts(statement, names, kind)
                try:
                    self._without_rows(trial.text, nulls)
                    return trial.text
                except duckdb.Error as other:
                    if _ambiguity(other) not in (None, left):  # another call is now at fault
                        statement, left = trial, _ambiguity(other)
                        break
        raise error

    def _result_schema(self, schema: pa.Schema, bound: dict[str, Any] | None) -> pa.Schema:
        """Undoes the numbers that DuckDB may add to the repeated names of a result with parameters."""
        names = schema.names
        if bound and any(name[-1:].isdigit() for name in names):
            names = [row[0] for row in self._relation(f"DESCRIBE {self.text}", bound).fetchall()]
        return without_dictionaries(schema, names)

    def parameters(self) -> pa.Schema:
        """Gives the types that DuckDB infers, or else text. Only its plan tells them."""
        if not self._names:
            return pa.schema([])
        types: dict[str, str] = {}

        def note(node: dict[str, Any]) -> dict[str, Any]:
            if node.get("expression_class") == "BOUND_PARAMETER":
                types[node["identifier"]] = scalar_type_name(node["return_type"])
            return node

        if self.write is not None:
            self._engine.attach(Statement(self.text))
        cursor = self._with_empty_tables()
        (plan,) = cursor.sql(f"SELECT json_serialize_plan({quote_text(self._text_for_duckdb())})").fetchall()[0]
        json.loads(plan, object_hook=note)
        nulls = ", ".join(f"NULL::{types.get(name, 'VARCHAR')}" for name in self._names)
        return without_dictionaries(cursor.sql(f"SELECT {nulls}").to_arrow_reader().schema, self._names)

    def _text_for_duckdb(self) -> str:
        statement = Statement(self.text)
        return in_duckdb_terms(statement, self._tables_for_respelling(statement)).text

    def _tables_for_respelling(self, statement: Statement) -> list[str]:
        return self._engine.tables_for(statement).names_with_views if may_name_a_catalog(statement) else []

    def _with_empty_tables(self) -> duckdb.DuckDBPyConnection:
        """Replaces the views of the server's tables for good, since DuckDB cannot show a plan that scans Arrow."""
        cursor = self._engine.cursor()
        for name in self._engine.attached_tables():
            table, source = self._engine.catalog.open_table(name)
            hidden = unnamed(table.hidden_columns, [Statement(self.text)])
            cursor.register("tidemark:empty", readable(source).schema.empty_table().drop_columns(hidden))
            for view in view_names(name):
                cursor.execute(f'DROP VIEW IF EXISTS {view}; CREATE TABLE {view} AS FROM "tidemark:empty"')
        return cursor

    def _relation(self, text: str, parameters: dict[str, Any] | None, frames: Mapping[str, Any] | None = None) -> duckdb.DuckDBPyRelation:
        relation = self._engine.query(text, parameters, frames or {}, self.write if isinstance(self.write, Change) else None)
        if relation is None:
            raise InvalidError(_NO_QUERY)
        check_types(relation)
        return relation

    def _bound(self, values: pa.Table | None) -> dict[str, Any] | None:
        given = 0 if values is None else values.num_columns
        if given != len(self._names):
            raise InvalidError(f"the statement has {len(self._names)} parameters, but got {given} values")
        if values is None:
            return None
        if not all(name.isdigit() for name in self._names) and sorted(values.column_names) != sorted(self._names):
            raise InvalidError(f"the values must have the parameters' names: {', '.join(self._names)}")
        columns = [values.column(at if name.isdigit() else name) for at, name in enumerate(self._names)]
        return {name: column[0] for name, column in zip(self._names, columns, strict=True)}


def _ambiguity(error: Exception) -> str | None:
    """Returns the call for which DuckDB cannot choose a function, and None for any other error."""
    first_line = str(error).partition("\n")[0]
    return first_line if "Could not choose a best candidate" in first_line else None


def _with_casts(statement: Statement, parameters: list[str], kind: str) -> Statement:
    texts = {}
    for at in range(len(statement.words) - 1):
        if statement.keyword(at) == "$" and statement.words[at + 1] in map(str.lower, parameters):
            texts[at + 1] = f"{statement.tokens[at + 1].text}::{kind} "
    return statement.replaced(texts)
