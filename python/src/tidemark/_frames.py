"""Turns the data frames of various libraries into streams of Arrow batches."""

import sys
import warnings
from collections.abc import Callable, Iterator, Mapping
from typing import Any

import pyarrow as pa

from ._errors import InvalidError


def to_reader(data: Any, takes_column: Callable[[str], bool], index: bool) -> tuple[pa.RecordBatchReader, int | None]:
    """Returns the rows, and their number if it is known. takes_column tells which levels of a pandas index fit."""
    pandas = sys.modules.get("pandas")
    polars = sys.modules.get("polars")
    try:
        if pandas and isinstance(data, pandas.DataFrame):
            data = _from_pandas(data, takes_column, index)
        elif polars and isinstance(data, polars.DataFrame | polars.LazyFrame):
            data = data.lazy().collect().to_arrow()
        elif isinstance(data, Mapping):
            for name, values in data.items():
                if isinstance(values, str | bytes):  # pyarrow would make a row of each character
                    raise InvalidError(f"column {name!r} is one value, not a list; for one row, pass [row]")
            data = pa.table(dict(data))
        elif isinstance(data, list) and all(isinstance(row, Mapping) for row in data):
            names = dict.fromkeys(name for row in data for name in row)
            data = pa.table({name: [row.get(name) for row in data] for name in names})
    except (pa.ArrowInvalid, pa.ArrowTypeError, OverflowError) as error:
        raise InvalidError(f"the data has no Arrow form: {error}") from error
    if isinstance(data, pa.RecordBatchReader):
        return data, None
    if not hasattr(data, "__arrow_c_stream__"):
        raise TypeError(
            f"cannot write a {type(data).__name__}: pass a data frame, a dict of columns or a list of dicts"
        )
    rows = data.num_rows if isinstance(data, pa.Table | pa.RecordBatch) else None
    return pa.RecordBatchReader.from_stream(data), rows


def _from_pandas(frame: Any, takes_column: Callable[[str], bool], keep_index: bool) -> pa.Table:
    table = pa.Table.from_pandas(frame, preserve_index=False).replace_schema_metadata()
    index = frame.index
    if not keep_index or (index.names == [None] and index.equals(sys.modules["pandas"].RangeIndex(len(index)))):
        return table
    position = 0
    for level, label in enumerate(index.names):
        unnamed = "index" if index.nlevels == 1 else f"level_{level}"
        name = unnamed if label is None else str(label)
        values = pa.array(index.get_level_values(level), from_pandas=True)
        if name in table.column_names:
            if table[name].equals(pa.chunked_array(values)):
                continue
            reason = f"the frame has another column {name!r}"
        elif takes_column(name):
            table = table.add_column(position, name, values)
            position += 1
            continue
        else:
            reason = f"the table has no column {name!r}"
        warnings.warn(f"the pandas index is not written, since {reason}; pass index=False to drop it", stacklevel=4)
    return table


def gather(reader: pa.RecordBatchReader, size: int) -> Iterator[pa.Table]:
    """Yields the rows in tables of about size bytes, whose slices are cheap to send."""
    schema = pa.schema([_plain_field(field) for field in reader.schema])
    held: list[pa.RecordBatch] = []
    held_bytes = 0
    for batch in reader:
        for part in split(batch if batch.schema.equals(schema) else batch.cast(schema), size):
            held.append(part)
            held_bytes += part.nbytes
            if held_bytes >= size:
                yield pa.Table.from_batches(held, schema)
                held = []
                held_bytes = 0
    if held:
        yield pa.Table.from_batches(held, schema)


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
