"""Checks the first rows of a table before it is created. A drop after a refusal could take the rows of another writer."""

from collections.abc import Iterator
from contextlib import suppress

import pyarrow as pa
from pyarrow import flight

from ._connection import Connection, Document, command, encode_schema
from ._frames import gather, split

_BATCH_BYTES = 3 << 20


def check_first_rows(connection: Connection, name: str, schema: pa.Schema, options: Document, rows: pa.Table) -> None:
    """Raises the error that a new table would give before it stores any of the rows."""
    is_routed = any(options.get(key) for key in ("primary_key", "bucket_key", "partition_by"))
    first = rows if is_routed else next(gather(rows.to_reader(), _BATCH_BYTES))
    descriptor = command(op="check_rows", name=name, schema=encode_schema(schema), options=options)

    def put(client: flight.FlightClient) -> None:
        writer, _ = client.do_put(descriptor, first.schema, connection.options())
        with writer, suppress(pa.ArrowException, flight.FlightError):  # the error comes from close
            for batch in _batches(first):
                writer.write_batch(batch)

    connection.retrying(lambda: connection.on_any_node(put))


def _batches(rows: pa.Table) -> Iterator[pa.RecordBatch]:
    for batch in rows.combine_chunks().to_batches():
        yield from split(batch, _BATCH_BYTES)
