"""What the planning and the rounds of a view do in DuckDB. Queries run unchanged, with other rows under the names of their tables."""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from itertools import count
from typing import TYPE_CHECKING, Any

import pyarrow as pa

from tidemark._client.quoting import quote_name, quote_text
from tidemark._engine.attachments import view_names
from tidemark._engine.names import INTERNAL
from tidemark._engine.result import Rows, rows_of

if TYPE_CHECKING:
    import duckdb

PARTS = f'"{INTERNAL}parts"'
INTEGERS = {sign + size for sign in ("", "U") for size in ("TINYINT", "SMALLINT", "INTEGER", "BIGINT", "HUGEINT")}


def listed(names: list[str]) -> str:
    return ", ".join(map(quote_name, names))


def unused_name(wanted: str, taken: list[str]) -> str:
    folded = {name.lower() for name in taken}
    names = (wanted if number == 1 else f"{wanted}{number}" for number in count(1))
    return next(name for name in names if name.lower() not in folded)


class Session:
    """Has a cursor to itself, whose temporary tables hold the steps of one task."""

    def __init__(self, cursor: duckdb.DuckDBPyConnection) -> None:
        self.cursor = cursor
        self._numbers = count()
        self._schemas = {"memory.main"}
        self._tables: list[str] = []

    def configure(self, settings: Mapping[str, str]) -> None:
        """The settings end with the cursor."""
        for name, value in settings.items():
            self.cursor.execute(f"SET SESSION {quote_name(name)} = {quote_text(value)}")

    def new_name(self) -> str:
        return f"{INTERNAL}{next(self._numbers)}"

    def keep(self, query: str) -> str:
        """Runs a query, and returns the table that has its result."""
        table = quote_name(self.new_name())
        self.cursor.execute(f"CREATE TEMP TABLE {table} AS {query}").fetchall()
        self._tables.append(table)
        return table

    @contextmanager
    def scratch(self) -> Iterator[None]:
        """Drops the tables that are made within it."""
        first = len(self._tables)
        try:
            yield
        finally:
            while len(self._tables) > first:
                self.cursor.execute(f"DROP TABLE {self._tables.pop()}")

    def load(self, rows: pa.Table) -> str:
        """Returns a table with a copy of some rows. DuckDB reads that faster than Arrow, and knows its size."""
        name = self.new_name()
        self.cursor.register(name, rows)
        table = self.keep(f"FROM {quote_name(name)}")
        self.cursor.unregister(name)
        return table

    def bind(self, source: str, query: str) -> None:
        """Makes the name of a source stand for the rows of a query."""
        for view in view_names(source):
            schema = view.rpartition('."')[0]
            if schema.replace('"', "") not in self._schemas:
                self.cursor.execute(f"CREATE SCHEMA IF NOT EXISTS {schema}")
                self._schemas.add(schema.replace('"', ""))
            self.cursor.execute(f"CREATE OR REPLACE VIEW {view} AS {query}")

    def types(self, query: str) -> list[str]:
        """A table stores a column without a type as integers, so this does not tell the two apart."""
        return [str(kind).replace('"NULL"', "INTEGER") for kind in self.cursor.sql(query).types]

    def fetch(self, query: str) -> list[Any]:
        rows: list[Any] = self.cursor.execute(query).fetchall()
        return rows

    def stream(self, query: str) -> Rows:
        return rows_of(self.cursor.sql(query))

    def arrow(self, query: str) -> pa.Table:
        schema, batches = self.stream(query)
        return pa.Table.from_batches(list(batches), schema)
