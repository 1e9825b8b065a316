"""Computes the rows of a plain INSERT and of CREATE TABLE AS. The server checks and stores them."""

import json
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Any

import pyarrow as pa
from pyarrow import flight

from tidemark._client.connection import Connection, Description, Document, command
from tidemark._client.defaults import defaults_to_now
from tidemark._client.errors import AbortedError, Error, InvalidError, UnavailableError, translated
from tidemark._client.quoting import quote_name
from tidemark._client.warnings import warn_of
from tidemark._engine.result import Rows, rows_of
from tidemark._engine.syntax.target import CREATE, VIEW_COMMANDS, Target

from .casts import TextColumn, assigned, text_columns_of
from .defaults import default_sql

if TYPE_CHECKING:
    import duckdb

Run = Callable[[str, Any], "duckdb.DuckDBPyRelation"]


class Write:
    """A statement that writes to a table of the server."""

    def __init__(
        self, target: Target, name: str, table: Description | None, reads_table: Callable[[str], bool]
    ) -> None:
        """table is None if it is to be created. reads_table reports whether a query may read it."""
        if target.refusal:
            raise InvalidError(target.refusal)
        if target.replaces and table and (not table.primary_key or table.options.get("merge", "last") != "last"):
            raise InvalidError(f"a new row does not always replace one of table {name}; leave out OR REPLACE")
        self.command = target.command
        self._target = target
        self.name = name
        self._table = table
        self._reads_table = reads_table
        self.text_columns: Sequence[TextColumn] = ()
        self.rounds = False  # numbers for the declared scale of their column

    def compute(self, run: Run, parameters: Any) -> tuple[Document, Rows]:
        """Returns the request to the server, and its rows. run gives the result of a query with parameters."""
        request: Document = {"command": self.command, "table": self.name}
        if self.command in VIEW_COMMANDS:
            target = self._target
            request |= {"query": target.rest, "if_not_exists": target.if_not_exists, "if_exists": target.if_exists}
            request |= {"replace": target.replaces, "cascade": target.cascades}
            if target.keeps_expired is not None:
                request["keep_expired"] = target.keeps_expired
            return request, (pa.schema([("none", pa.bool_())]), iter(()))
        if self.command == CREATE or self._table is None:
            request["if_not_exists"] = self._target.if_not_exists
            return request, self._created(run(self.query(), parameters))
        table = self._table
        request["table_id"] = table.id
        if self._target.replaces:
            request["upserts"] = True
        schema, batches = rows_of(self._inserted(run(self.query(), parameters), table))
        if self._reads_table(self._target.rest):  # a scan that begins late would find the new rows
            batches = iter(list(batches))
        return request, (schema, batches)

    def query(self) -> str:
        """The parentheses keep any other statement from running."""
        return f"({self._target.rest}\n)"

    def _created(self, relation: duckdb.DuckDBPyRelation) -> Rows:
        given = self._target.columns or []
        if len(given) > len(relation.columns):
            raise InvalidError(f"the statement names {len(given)} columns, but its query has {len(relation.columns)}")
        names = [*given, *relation.columns[len(given) :]]
        if len(set(map(str.lower, names))) < len(names):
            raise InvalidError(f"the columns ({', '.join(names)}) need different names; give them others with AS")
        schema, batches = rows_of(relation.project(", ".join(f"#{at} AS {quote_name(name)}" for at, name in enumerate(names, 1))))
        pairs = zip(schema, text_columns_of(relation.columns, self.text_columns), strict=True)
        fields = (field.with_metadata({**(field.metadata or {}), **source.metadata}) if source.metadata else field for field, source in pairs)
        return pa.schema(fields), batches

    def _inserted(self, relation: duckdb.DuckDBPyRelation, table: Description) -> duckdb.DuckDBPyRelation:
        names = relation.columns if self._target.by_name else self._target.columns or table.schema.names
        if len(names) != len(relation.columns):
            raise InvalidError(
                f"the columns ({', '.join(names)}) need {len(names)} values, but got {len(relation.columns)}"
            )
        fields = [field_of(table, name) for name in names]
        if len({field.name for field in fields}) < len(fields):
            raise InvalidError(f"the columns ({', '.join(names)}) name one twice")
        sources = text_columns_of(relation.columns, self.text_columns)
        columns = enumerate(zip(relation.types, sources, fields, strict=True), 1)
        values = (f"{assigned(f'#{at}', kind, source, table, field, self.rounds)} AS {quote_name(field.name)}" for at, (kind, source, field) in columns)
        # The server adds the constants, but does not know the statement's time zone.
        times = (f"{default_sql(field)} AS {quote_name(field.name)}" for field in table.schema if defaults_to_now(field) and field not in fields)
        return relation.project(", ".join([*values, *times]))


def field_of(table: Description, name: str) -> pa.Field:
    exact = [field for field in table.schema if field.name == name]
    similar = exact or [field for field in table.schema if field.name.lower() == name.lower()]
    if len(similar) != 1:
        raise InvalidError(f"table {table.name} has no column {name}; it has {', '.join(table.schema.names)}")
    return similar[0]


def store(connection: Connection, request: Document, rows: Rows) -> int:
    """Sends a write to the server, once, and returns the number of its rows when they are durable."""
    client = connection.on_any_node(lambda client: client)  # which has just listed the tables
    failures: list[Exception] = []
    try:
        with translated():
            return _put(client, connection, request, rows, failures)
    except UnavailableError as error:
        raise AbortedError(f"{error}. The statement may have changed rows") from None
    except Error as error:
        if failures:  # the server tells what was stored
            raise InvalidError(f"{failures[0]}\n{error}") from failures[0]
        raise


def _put(
    client: flight.FlightClient, connection: Connection, request: Document, rows: Rows, failures: list[Exception]
) -> int:
    """Adds an error of the query to failures. The server then misses the last batch, and fails the call."""
    schema, batches = rows
    writer, results = client.do_put(command(op="sql_write", **request), schema, connection.options(None))
    result = None
    with writer, suppress(pa.ArrowException, flight.FlightError):  # the error comes from close
        while True:
            try:
                batch = next(batches, None)
            except Exception as error:  # noqa: BLE001 - DuckDB's errors come as those of Arrow, or as OSError
                failures.append(error)
                break
            if batch is None:
                writer.write_with_metadata(pa.RecordBatch.from_pylist([], schema), b"last")
                break
            writer.write_batch(batch)
        writer.done_writing()
        result = results.read()
    if result is None:
        raise UnavailableError("the server did not answer")
    done = json.loads(result.to_pybytes())
    warn_of(done)
    return int(done["rows"])
