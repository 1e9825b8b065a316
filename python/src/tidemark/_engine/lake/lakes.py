"""Plans a table for DuckDB as the Parquet files of its lake, without their deleted rows, and the rest of its log."""

import logging
from contextlib import closing
from dataclasses import replace
from typing import TYPE_CHECKING, Any

import pyarrow as pa
import pyarrow.compute as pc
from pyarrow import flight

from tidemark._client.connection import Connection, Description, Document, encode
from tidemark._client.errors import Error
from tidemark._client.scan import fetch
from tidemark._engine.names import INTERNAL

from .cache import File, FileCache
from .columns import FileColumns, file_columns
from .holds import Holds
from .plan import LakePlan

if TYPE_CHECKING:
    import duckdb

_PLAN_SECONDS = 20.0
# The changes that the lake lacks are held in memory.
_MAX_CHANGES = 1 << 21
_MAX_CHANGE_BYTES = 256 << 20
# Up to these sizes, fetching all newer rows of a log table costs less than a scan of the columns and rows needed.
_SHORT_TAIL_ROWS = 1 << 13
_SHORT_TAIL_BYTES = 2 << 20
_BLOCK_BYTES = 2 << 20
_CACHE_BYTES = 64 << 20
_FEW_FILES = 32
_ROWS_PER_FOOTER = 2000  # that take as long over Flight

_log = logging.getLogger("tidemark")


class _NoPlanError(Error):
    """The table must be read over Flight."""


class Lakes:
    """The lakes of one connection. Safe for concurrent use."""

    def __init__(self, connection: Connection, cache_bytes: int = _CACHE_BYTES) -> None:
        self.cache = FileCache(connection, cache_bytes)
        self._connection = connection
        self._holds = Holds(connection)
        self._is_registered = False
        self._columns: dict[str, tuple[tuple[int, int], FileColumns | None]] = {}  # with the ids of table and schema

    def register(self, root: duckdb.DuckDBPyConnection) -> None:
        """Gives a database the file system, if fsspec is installed."""
        try:
            from .filesystem import LakeFileSystem
        except ImportError:
            return
        root.register_filesystem(LakeFileSystem(self._connection, self.cache))
        # DuckDB takes these files for local ones, which it would not cache, or in blocks that are too small for a call.
        if root.execute("FROM duckdb_settings() WHERE name = 'cache_local_files'").fetchall():
            root.execute("SET GLOBAL cache_local_files = true")
            root.execute(f"SET GLOBAL external_file_cache_local_max_block_size = {_BLOCK_BYTES}")
            self.cache.predicts_columns = False  # it reads those blocks ahead by itself
        root.execute("SET GLOBAL parquet_metadata_cache = true")
        self._is_registered = True

    def hold(self, cursor: duckdb.DuckDBPyConnection, plans: list[LakePlan]) -> None:
        """Has the server keep the files of some plans while a cursor, or a result of it, exists."""
        if not plans:
            return
        anchor = pa.table({"anchor": pa.nulls(0)})
        cursor.register(f"{INTERNAL}:anchor", anchor)
        for plan in plans:
            self._holds.add(anchor, plan.table.name, plan.version, plan.hold_seconds)

    def plan(
        self, cursor: duckdb.DuckDBPyConnection, table: Description, restricted: dict[str, str], at: Any = None
    ) -> LakePlan | None:
        """Returns the state of a table now or at some offsets, or None if it is to be read over Flight.

        restricted has the statement's restrictions. They only choose the faster way.
        """
        if not table.options.get("lake"):
            return None
        try:
            return self._plan(cursor, table, restricted, at)
        except Error as error:  # if it matters, the read over Flight raises it
            _log.info("%s is read over Flight: %s", table.name, error)
            return None

    def _plan(
        self, cursor: duckdb.DuckDBPyConnection, table: Description, restricted: dict[str, str], at: Any
    ) -> LakePlan:
        if not self._is_registered:
            raise _NoPlanError("fsspec is not installed")
        if table.primary_key and all(restricted.get(name.lower()) in ("=", "in") for name in table.primary_key):
            raise _NoPlanError("the server looks up keys faster")
        plan = self._connection.action_once("plan_files", timeout=_PLAN_SECONDS, name=table.name, at=at)
        if "files" not in plan:
            raise _NoPlanError(plan.get("reason", "its lake has no rows yet"))
        if (plan["table"], plan["schema_id"]) != (table.id, table.schema_id):
            raise _NoPlanError("it has just changed")
        if _has_small_partitions(table, plan["files"]) and not _partition_columns(table).isdisjoint(restricted):
            raise _NoPlanError("the server skips partitions faster")
        columns = self._columns_of(cursor, table, plan["columns"])
        deletes = [delete for file in plan["files"] for delete in file.get("deletes", ())]
        self.cache.expect(table.id, [File(table.id, file["bytes"], file["name"]) for file in deletes + plan["files"]])
        files = LakePlan(table, columns, plan["version"], plan["hold_ms"] / 1000, plan["files"])
        return self._with_newer_rows(files, plan) if plan.get("tickets") else files

    def _with_newer_rows(self, files: LakePlan, plan: Document) -> LakePlan:
        tail = [flight.FlightEndpoint(encode(ticket), []) for ticket in plan["tickets"]]
        count = plan["tail_rows"]
        if not files.table.primary_key:
            rows = self._fetch(tail, _SHORT_TAIL_BYTES) if count <= _SHORT_TAIL_ROWS else None
            return replace(files, tail=tail, tail_rows=count) if rows is None else replace(files, newer=rows)
        changes = self._fetch(tail, _MAX_CHANGE_BYTES) if count <= _MAX_CHANGES else None
        if changes is None:
            raise _NoPlanError("its lake is far behind")
        rows, replaced = _reduce(changes, files.table.primary_key)
        return replace(files, newer=rows, replaced_keys=None if plan.get("located") else replaced)

    def _columns_of(
        self, cursor: duckdb.DuckDBPyConnection, table: Description, stored: list[Document]
    ) -> FileColumns:
        ids, columns = self._columns.get(table.name, (None, None))
        if ids != (table.id, table.schema_id):
            columns = file_columns(cursor, table.schema, stored)
            self._columns[table.name] = ((table.id, table.schema_id), columns)
        if columns is None:
            raise _NoPlanError("DuckDB would read a column of its files differently")
        return columns

    def _fetch(self, tail: list[flight.FlightEndpoint], max_bytes: int) -> pa.Table | None:
        """Returns None if the rows are larger than that."""
        fetched = []
        size = 0
        with closing(fetch(self._connection, tail)) as batches:
            for batch in batches:
                fetched.append(batch)
                size += batch.get_total_buffer_size()
                if size > max_bytes:
                    return None
        return pa.Table.from_batches(fetched)


def _partition_columns(table: Description) -> set[str]:
    """Returns their names in lower case, also out of a period such as day(ts)."""
    return {field.rpartition("(")[2].removesuffix(")").lower() for field in table.options.get("partition_by", [])}


def _has_small_partitions(table: Description, files: list[Document]) -> bool:
    """Reports whether reading a partition over Flight costs less than the footers of all files, which DuckDB opens."""
    partitions = (len(table.placements) + table.omitted_buckets) // table.options["buckets"]
    rows = sum(file["rows"] for file in files)
    return len(files) > _FEW_FILES and rows < partitions * len(files) * _ROWS_PER_FOOTER


def _reduce(changes: pa.Table, key: list[str]) -> tuple[pa.Table, pa.Table | None]:
    """Returns the rows that are left of some changes, and the keys that were updated or deleted."""
    kinds = changes.column(changes.num_columns - 1)
    rows = changes.remove_column(changes.num_columns - 1)
    replaced = rows.select(key).filter(pc.is_in(kinds, pa.array(["+U", "-D"])))
    if replaced.num_rows == 0:
        return rows, None
    keys = {f"key{at}": _storage(rows[name]) for at, name in enumerate(key)}
    numbered = pa.table(keys | {"row": pa.arange(0, rows.num_rows)})
    last = numbered.group_by(list(keys), use_threads=False).aggregate([("row", "max")])["row_max"]
    return rows.take(last.filter(pc.not_equal(kinds.take(last), "-D"))), replaced


def _storage(column: pa.ChunkedArray) -> pa.ChunkedArray:
    return column.cast(column.type.storage_type) if isinstance(column.type, pa.BaseExtensionType) else column
