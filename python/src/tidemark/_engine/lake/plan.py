"""Writes the SQL that reads one state of a table from the Parquet files of its lake and the rows that are newer."""

from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

import pyarrow as pa
from pyarrow import flight

from tidemark._client.connection import Description, Document
from tidemark._client.quoting import quote_name, quote_text
from tidemark._engine.names import ROW

from .columns import FileColumns

if TYPE_CHECKING:
    import duckdb

_ROWS_PER_SCAN = 200_000  # that pass through a join in the time that DuckDB takes to plan one more scan


@dataclass(frozen=True, eq=False)
class LakePlan:
    """One state of a table."""

    table: Description
    columns: FileColumns
    version: int
    hold_seconds: float
    files: list[Document]
    newer: pa.Table | None = None
    """The rows that the files lack, unless they are left in the tail."""
    tail: list[flight.FlightEndpoint] | None = None
    """The rows that follow the files of a log table, if they are too many to fetch for every statement."""
    tail_rows: int = 0
    replaced_keys: pa.Table | None = None
    """The keys whose rows in the files, if any, are out of date, unless the server has given their positions."""

    def selects(self, cursor: duckdb.DuckDBPyConnection, prefix: str) -> list[str]:
        """Returns queries for all rows but the tail, with the hidden first column.

        What they need is put into the cursor, under names with a prefix.
        """
        values = ", ".join(self.columns.values)
        selects = [f"SELECT NULL AS {ROW}, {values} FROM {source}" for source in self._sources()]
        if self.replaced_keys is not None:
            keys = _copy(cursor, f"{prefix}:replaced", self.replaced_keys)
            same = " AND ".join(map(_same_key, self.replaced_keys.schema))
            selects = [f"SELECT * FROM ({' UNION ALL '.join(selects)}) AS data ANTI JOIN {keys} AS keys ON {same}"]
        if self.newer is not None:
            selects.append(f"SELECT NULL AS {ROW}, * FROM {_copy(cursor, f'{prefix}:newer', self.newer)}")
        return selects

    def _sources(self) -> list[str]:
        """Returns FROM clauses that together have the current rows of the files."""
        trimmed = [file for file in self.files if file.get("skip")]
        joined = [file for file in self.files if _has_deleted_rows(file)]
        whole = [file for file in self.files if not file.get("skip") and not _has_deleted_rows(file)]
        if joined and _rows(whole) < _ROWS_PER_SCAN:
            joined += whole
            whole = []
        sources = []
        if trimmed:  # first, which keeps each bucket's rows in order
            skips = [file["skip"] for file in trimmed]
            sources.append(f"{self._read(trimmed)} WHERE file_row_number >= {skips}[file_index::BIGINT + 1]")
        if joined:  # a bitmap of the deleted rows in SQL is slower than this join
            same = "data.file_row_number = deleted.pos AND data.file_index = deleted.file"
            sources.append(f"{self._read(joined)} AS data ANTI JOIN ({self._deleted(joined)}) AS deleted ON {same}")
        if whole:
            sources.append(self._read(whole))
        return sources

    def _read_parquet(self, files: list[Document], *options: str) -> str:
        paths = (f"tidemark://{self.table.id}/{file['bytes']}/{file['name']}" for file in files)
        options = ("hive_partitioning = false", f"explicit_cardinality = {_rows(files)}", *options)
        return f"read_parquet([{', '.join(map(quote_text, paths))}], {', '.join(options)})"

    def _read(self, files: list[Document]) -> str:
        # Parquet's statistics leave out NaN, so DuckDB would skip row groups that have it.
        schema = f"schema = {self.columns.fields}"
        return self._read_parquet(files, schema, "can_have_nan = true", "binary_as_string = false")

    def _deleted(self, files: list[Document]) -> str:
        """Returns a query for the rows to skip, each as the index of its file and its position."""
        selects = []
        indexes, deletes = _flattened(files, "deletes")
        if deletes:
            file = f"('{indexes}'::UBIGINT[])[file_index::BIGINT + 1]"
            selects.append(f"SELECT {file} AS file, pos FROM {self._read_parquet(deletes)}")
        indexes, positions = _flattened(files, "replaced")
        if positions:
            # DuckDB casts text to a list much faster than it parses one.
            listed = list(map(int, positions))
            selects.append(f"SELECT unnest('{indexes}'::UBIGINT[]) AS file, unnest('{listed}'::BIGINT[]) AS pos")
        return " UNION ALL ".join(selects)


def _rows(files: list[Document]) -> int:
    return sum(file["rows"] for file in files)


def _has_deleted_rows(file: Document) -> bool:
    return bool(file.get("deletes") or file.get("replaced"))


def _flattened(files: list[Document], field: str) -> tuple[list[int], list[Any]]:
    """Returns the index of the file for each item of the files' lists, and the items."""
    indexes = [at for at, file in enumerate(files) for _ in file.get(field, ())]
    return indexes, [item for file in files for item in file.get(field, ())]


def _same_key(field: pa.Field) -> str:
    is_text = field.type in (pa.string(), pa.large_string())
    collation = ' COLLATE "binary"' if is_text else ""  # whatever the setting default_collation
    return f"data.{quote_name(field.name)}{collation} = keys.{quote_name(field.name)}"


def _copy(cursor: duckdb.DuckDBPyConnection, name: str, rows: pa.Table) -> str:
    """Makes a table that ends with the cursor. DuckDB knows its size, and filters it without pyarrow."""
    table = quote_name(name)
    cursor.register(f"{name}:arrow", rows.__arrow_c_stream__())  # which gives up each batch once it is read
    cursor.execute(f"CREATE TEMP TABLE {table} AS FROM {quote_name(f'{name}:arrow')}")
    return table
