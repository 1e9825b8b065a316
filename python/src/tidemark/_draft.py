"""Checks the first rows of a table before it is created. A drop after a refusal could take the rows of another writer."""

from collections.abc import Iterator
from contextlib import suppress
from itertools import chain

import pyarrow as pa
from pyarrow import flight

from ._connection import Connection, Document, command, encode_schema
from ._errors import InvalidError
from ._frames import gather, split

_BATCH_BYTES = 3 << 20
_ROUTED_BYTES = 64 << 20  # what a writer routes by key before it stores a row
_OLDER_SERVER = 'bad JSON document: json: unknown field "name"'


def check_first_rows(
    connection: Connection, name: str, schema: pa.Schema, options: Document, reader: pa.RecordBatchReader
) -> pa.RecordBatchReader:
    """Raises the error that a new table would give. Returns a reader of all rows, also the checked ones."""
    is_routed = any(options.get(key) for key in ("primary_key", "bucket_key", "partition_by"))
    parts = gather(reader, _ROUTED_BYTES if is_routed else _BATCH_BYTES)
    first = next(parts, None)
    if first is None:
        return reader.schema.empty_table().to_reader()
    descriptor = command(op="check_rows", name=name, schema=encode_schema(schema), options=options)

    def put(client: flight.FlightClient) -> None:
        writer, _ = client.do_put(descriptor, first.schema, connection.options())
        with writer, suppress(pa.ArrowException, flight.FlightError):  # the error comes from close
            for batch in _batches(first):
                writer.write_batch(batch)

    try:
        connection.retrying(lambda: connection.on_any_node(put))
    except InvalidError as error:
        if str(error) != _OLDER_SERVER:
            raise
    batches = (batch for part in chain([first], parts) for batch in part.to_batches())
    return pa.RecordBatchReader.from_batches(first.schema, batches)


def _batches(rows: pa.Table) -> Iterator[pa.RecordBatch]:
    for batch in rows.combine_chunks().to_batches():
        yield from split(batch, _BATCH_BYTES)
