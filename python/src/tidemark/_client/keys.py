"""Reads primary keys as Python callers give them, and looks their rows up."""

from collections.abc import Mapping, Sequence
from typing import Any

import pyarrow as pa

from .columns import convert, from_values
from .connection import Connection, Description, command, refuse_outdated
from .errors import InvalidError
from .frames import gather, to_reader
from .optional import is_instance
from .warnings import warn

_LOOKUP_BYTES = 1 << 20


def lookup(connection: Connection, table: Description, keys: Any, quiet: bool = False) -> pa.Table:
    """Returns the rows of some keys. quiet neither refuses an outdated table nor passes on the server's warnings."""
    if not (quiet or connection.stale_reads):  # pyarrow loses the reason of the server's refusal in an exchange
        refuse_outdated(table)
    warn_of_read(table, None)
    descriptor = command(op="lookup", path=table.path)
    found = [
        connection.exchange(descriptor, part.combine_chunks().to_batches()[0], quiet)
        for part in gather(key_reader(table, keys), _LOOKUP_BYTES)
    ]
    return pa.concat_tables(found) if found else table.schema.empty_table()


def warn_of_read(table: Description, columns: Sequence[str] | None) -> None:
    read = (each for each in table.read_warnings if columns is None or "column" not in each or each["column"] in columns)
    for message in dict.fromkeys(each["message"] for each in read):
        warn(message)


def key_reader(table: Description, keys: Any) -> pa.RecordBatchReader:
    """Returns keys as the first columns of the primary key."""
    is_records = isinstance(keys, list) and bool(keys) and isinstance(keys[0], Mapping)
    is_frame = isinstance(keys, Mapping) or (hasattr(keys, "__arrow_c_stream__") and hasattr(keys, "columns"))
    is_table = is_instance(keys, f"{__package__}.table", "Table")
    if is_records or is_frame or is_table or isinstance(keys, pa.RecordBatchReader):
        reader, _ = to_reader(keys, table.schema, lambda column: True, index=True)
        needed = [*table.primary_key, table.options.get("version_column")]
        names = [name for name in reader.schema.names if name in needed]
        if not names:
            raise InvalidError(f"the keys lack the columns ({', '.join(table.primary_key)})")
        schema = pa.schema([reader.schema.field(name) for name in names])
        return pa.RecordBatchReader.from_batches(schema, (batch.select(names) for batch in reader))
    is_single = isinstance(keys, str | bytes | tuple) or not hasattr(keys, "__iter__")
    rows = [key if isinstance(key, tuple) else (key,) for key in ([keys] if is_single else keys)]
    widths = {len(row) for row in rows}
    if len(widths) > 1 or not widths <= set(range(1, len(table.primary_key) + 1)):
        raise InvalidError(f"a key of {table.name} is ({', '.join(table.primary_key)}); pass several in a list")
    columns = {}
    for name, values in zip(table.primary_key, zip(*rows, strict=True), strict=False):
        field = table.schema.field(name)
        try:
            columns[name] = convert(from_values(values, field.type), field)
        except (pa.ArrowException, OverflowError) as error:
            raise InvalidError(f"a key does not fit the column {name} of type {field.type}: {error}") from None
    return pa.table(columns).to_reader()
