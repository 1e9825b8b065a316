"""Keeps copies of small tables in the database that plain queries share. DuckDB reads its own tables much faster than Arrow."""

from contextlib import suppress
from dataclasses import replace

import duckdb
import pyarrow as pa

from tidemark._client.connection import Document
from tidemark._client.errors import Error
from tidemark._client.quoting import quote_name
from tidemark._client.scan import Scan, Source
from tidemark._engine.names import INTERNAL
from tidemark._engine.types import cut_nanoseconds, readable, select_list

MAX_ROWS = 1 << 15
_MAX_ARROW_BYTES = 4 << 20
_MAX_FIELDS = 64  # DuckDB may take a block of 256 KiB for each, also for nested ones
_USED_BYTES = "SELECT memory_usage_bytes FROM system.main.duckdb_memory() WHERE tag = 'IN_MEMORY_TABLE'"


class KeptTables:
    """A copy is used only if the server has just given its version, which it does only to a caller who may read the table.

    A table is copied when a second statement finds the same version, so one that keeps changing costs nothing more.
    """

    def __init__(self, max_bytes: int) -> None:
        self.may_copy = False  # during the running statement
        self._max_bytes = max_bytes
        # These have versions, by the tables' full names.
        self._copies: dict[str, str] = {}
        self._refused: dict[str, str] = {}
        self._read_before: dict[str, str] = {}
        self._read_now: dict[str, str] = {}

    def end_statement(self) -> None:
        if self.may_copy:
            self._read_before |= self._read_now
        self._read_now = {}
        self.may_copy = False

    def select(self, cursor: duckdb.DuckDBPyConnection, source: Source, small: Document | None) -> str | None:
        """Returns a query for the rows of a table, or None if they are not kept."""
        name = source.name
        version = small["version"] if small else None
        if name in self._copies and self._copies[name] != version:
            cursor.execute(f"DROP TABLE {_table(self._copies.pop(name))}")
        if small is None or version is None or self._refused.get(name) == version:
            return None
        self._read_now[name] = version
        if name not in self._copies and self.may_copy and self._read_before.get(name) == version:
            is_copied = self._copy(cursor, replace(source, selection={"at": small["at"]}), _table(version))
            (self._copies if is_copied else self._refused)[name] = version
        return f"FROM {_table(version)}" if name in self._copies else None

    def _copy(self, cursor: duckdb.DuckDBPyConnection, source: Source, table: str) -> bool:
        """Reports whether the copy fits, and has the types and values that a scan gives DuckDB."""
        with suppress(Error, duckdb.Error, pa.ArrowException):  # a scan raises it again, if the statement needs those values
            rows = _read(readable(source))
            if rows is None:
                return False
            name = f"{INTERNAL}kept:arrow"
            cursor.register(name, rows)
            select = f"SELECT {', '.join(select_list(source.schema) or '*')} FROM {quote_name(name)}"
            cursor.execute(f"CREATE TABLE {table} AS {select}")
            if cursor.execute(_USED_BYTES).fetchall()[0][0] <= self._max_bytes:
                return True
        cursor.execute(f"DROP TABLE IF EXISTS {table}")
        return False


def _table(version: str) -> str:
    return f"memory.main.{quote_name(f'{INTERNAL}kept:{version}')}"


def _count_fields(kind: pa.DataType) -> int:
    return sum(1 + _count_fields(kind.field(at).type) for at in range(kind.num_fields))


def _read(source: Source) -> pa.Table | None:
    """Returns None if the rows are too large, or DuckDB would drop some of their nanoseconds."""
    if _count_fields(pa.struct(source.schema)) > _MAX_FIELDS:
        return None
    batches = []
    size = 0
    for batch in Scan(source).to_batches():
        size += batch.nbytes
        if size > _MAX_ARROW_BYTES or any(map(cut_nanoseconds, batch.columns)):
            return None
        batches.append(batch)
    return pa.Table.from_batches(batches, source.schema)
