"""Turns the data frames of various libraries into streams of Arrow batches."""

import sys
from collections.abc import Callable, Iterator, Mapping
from typing import Any

import pyarrow as pa

from .columns import conform, from_values
from .errors import InvalidError
from .optional import is_instance
from .pandasframes import from_pandas


def to_reader(
    data: Any, schema: pa.Schema | None, takes_column: Callable[[str], bool], index: bool
) -> tuple[pa.RecordBatchReader, int | None]:
    """Returns the rows for a table, and their number if it is known.

    schema is None for a new table. takes_column tells which levels of a pandas index fit.
    """
    types = {field.name: field.type for field in schema or ()}
    try:
        if is_instance(data, "pandas", "DataFrame"):
            data = from_pandas(data, types, takes_column, index)
        elif is_instance(data, "polars", "DataFrame", "LazyFrame"):
            data = data.lazy().collect().to_arrow()
        elif isinstance(data, Mapping):
            for name, values in data.items():
                if isinstance(values, str | bytes):  # pyarrow would make a row of each character
                    raise InvalidError(f"column {name!r} is one value, not a list; for one row, pass [row]")
            data = pa.table({name: from_values(values, types.get(name)) for name, values in data.items()})
        elif isinstance(data, list) and all(isinstance(row, Mapping) for row in data):
            names = dict.fromkeys(name for row in data for name in row)
            data = pa.table({name: from_values([row.get(name) for row in data], types.get(name)) for name in names})
    except (pa.ArrowInvalid, pa.ArrowTypeError, OverflowError) as error:
        raise InvalidError(f"the data has no Arrow form: {error}") from error
    if isinstance(data, pa.RecordBatchReader):
        return conform(data, types), None
    if not hasattr(data, "__arrow_c_stream__"):
        raise TypeError(
            f"cannot write a {type(data).__name__}: pass a data frame, a dict of columns or a list of dicts"
        )
    rows = data.num_rows if isinstance(data, pa.Table | pa.RecordBatch) else None
    return conform(pa.RecordBatchReader.from_stream(data), types), rows


def gather(reader: pa.RecordBatchReader, size: int) -> Iterator[pa.Table]:
    """Yields the rows in tables of about size bytes, whose slices are cheap to send."""
    held: list[pa.RecordBatch] = []
    held_bytes = 0
    for part in plain_batches(reader, size):
        held.append(part)
        held_bytes += part.nbytes
        if held_bytes >= size:
            yield pa.Table.from_batches(held)
            held = []
            held_bytes = 0
    if held:
        yield pa.Table.from_batches(held)


def plain_batches(reader: pa.RecordBatchReader, size: int) -> Iterator[pa.RecordBatch]:
    """Yields the rows as they come, in batches of at most size bytes whose slices are cheap to send."""
    schema = pa.schema([_plain_field(field) for field in reader.schema])
    for batch in reader:
        plain = batch if batch.schema.equals(schema) else batch.cast(schema)
        yield from split(plain.replace_schema_metadata(), size)


def split(batch: pa.RecordBatch, size: int, max_rows: int = sys.maxsize) -> Iterator[pa.RecordBatch]:
    """Yields slices that have rows, and at most size bytes unless they are one row."""
    rows = batch.num_rows
    parts = min(rows, max(-(-batch.nbytes // size), -(-rows // max_rows)))
    if parts == 1:
        yield batch
        return
    for i in range(parts):
        start = rows * i // parts
        yield from split(batch.slice(start, rows * (i + 1) // parts - start), size, max_rows)


def _plain_field(field: pa.Field) -> pa.Field:
    """Replaces views and dictionaries, of which every slice would carry all values."""
    return field.with_type(_plain_type(field.type))


def _plain_type(kind: pa.DataType) -> pa.DataType:
    if pa.types.is_string_view(kind):
        return pa.large_string()
    if pa.types.is_binary_view(kind):
        return pa.large_binary()
    if pa.types.is_dictionary(kind):
        return _plain_type(kind.value_type)
    if pa.types.is_struct(kind):
        return pa.struct([_plain_field(field) for field in kind])
    if pa.types.is_map(kind):
        return pa.map_(_plain_field(kind.key_field), _plain_field(kind.item_field), kind.keys_sorted)
    if pa.types.is_list(kind):
        return pa.list_(_plain_field(kind.value_field))
    if pa.types.is_large_list(kind):
        return pa.large_list(_plain_field(kind.value_field))
    if pa.types.is_fixed_size_list(kind):
        return pa.list_(_plain_field(kind.value_field), kind.list_size)
    return kind
