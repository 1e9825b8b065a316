"""Checks rows before any is stored, and before their table is created. A drop after a refusal could take the rows of another writer."""

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any

import pyarrow as pa
from pyarrow import flight

from .connection import Connection, Description, Document, command, encode_schema
from .errors import PermissionDeniedError
from .frames import gather, split
from .optional import is_instance

_BATCH_BYTES = 3 << 20
_BATCH_ROWS = 8192
_HELD_BYTES = 64 << 20
_TEXT = (pa.string(), pa.large_string())
_FILE_READERS = {"pyarrow.csv": "CSVStreamingReader", "duckdb": "DuckDBPyRelation"}


@contextmanager
def checked(
    connection: Connection, table: Description | None, data: Any, reader: pa.RecordBatchReader, is_in_memory: bool
) -> Iterator[pa.RecordBatchReader]:
    """Gives the rows of a frame or a file once all of them were read, and fit the table. Any other stream may never end."""
    if is_in_memory:
        rows = reader.read_all()
        if table is not None and not _is_one_batch(table, rows):
            _check_values(connection, table, rows.to_reader())
        yield rows.to_reader()
    elif any(is_instance(data, module, kind) for module, kind in _FILE_READERS.items()):
        import tempfile  # which is slow to import

        with tempfile.SpooledTemporaryFile(_HELD_BYTES) as file:
            with pa.ipc.new_stream(file, reader.schema) as copy:
                for batch in reader:
                    copy.write_batch(batch)
            if table is not None:
                file.seek(0)
                _check_values(connection, table, pa.ipc.open_stream(file))
            file.seek(0)
            yield pa.ipc.open_stream(file)
    else:
        yield reader


def _is_one_batch(table: Description, rows: pa.Table) -> bool:
    has_one_bucket = table.options["buckets"] == 1 and not table.options.get("partition_by")
    return bool(rows.num_rows <= 1 or (has_one_bucket and rows.num_rows <= _BATCH_ROWS and rows.nbytes <= _BATCH_BYTES))


def _check_values(connection: Connection, table: Description, reader: pa.RecordBatchReader) -> None:
    """Sends only the columns that the server would convert or hold to a declaration, or that have a null which it would refuse."""
    fields = [field for field in table.schema if reader.schema.names.count(field.name) == 1]
    if table.options.get("add_columns"):  # the write may add fields to a struct, and give a column of nulls a type
        fields = [field for field in fields if not pa.types.is_nested(field.type) and field.type != pa.null()]
    if table.primary_key and "_change" in reader.schema.names:  # a delete needs only its key
        fields = [field.with_nullable(field.name not in table.primary_key) for field in fields]
    for rows in gather(reader, _HELD_BYTES):
        doubtful = pa.schema(field for field in fields if _may_not_fit(rows[field.name], field))
        if doubtful.names:
            with suppress(PermissionDeniedError):  # the write says so itself
                _check(connection, table.name, doubtful, {}, rows.select(doubtful.names))


def _may_not_fit(values: pa.ChunkedArray, field: pa.Field) -> bool:
    has_type = values.type == field.type or (values.type in _TEXT and field.type in _TEXT)
    is_declared = b"tidemark.sql_type" in (field.metadata or {})  # as varchar(n) and an enum are
    return not has_type or is_declared or (values.null_count > 0 and not field.nullable)


def check_first_rows(connection: Connection, name: str, schema: pa.Schema, options: Document, rows: pa.Table) -> None:
    """Raises the error that a new table would give before it stores any of the rows."""
    is_routed = any(options.get(key) for key in ("primary_key", "bucket_key", "partition_by"))
    first = rows if is_routed else next(gather(rows.to_reader(), _BATCH_BYTES))
    _check(connection, name, schema, options, first)


def _check(connection: Connection, name: str, schema: pa.Schema, options: Document, rows: pa.Table) -> None:
    descriptor = command(op="check_rows", name=name, schema=encode_schema(schema), options=options)

    def put(client: flight.FlightClient) -> None:
        writer, _ = client.do_put(descriptor, rows.schema, connection.options())
        with writer, suppress(pa.ArrowException, flight.FlightError):  # the error comes from close
            for batch in _batches(rows):
                writer.write_batch(batch)

    connection.retrying(lambda: connection.on_any_node(put))


def _batches(rows: pa.Table) -> Iterator[pa.RecordBatch]:
    for batch in rows.combine_chunks().to_batches():
        yield from split(batch, _BATCH_BYTES)
