"""Says how DuckDB gets from a lake's files the values and types that it would get over Flight."""

from dataclasses import dataclass
from typing import TYPE_CHECKING

import pyarrow as pa

from tidemark._client.connection import Document
from tidemark._client.quoting import quote_name, quote_text

if TYPE_CHECKING:
    import duckdb

_MICROSECONDS = {"s": 1_000_000, "ms": 1000, "us": 1}
_SCHEMA_TYPE = "MAP(INTEGER, STRUCT(name VARCHAR, type VARCHAR, default_value VARCHAR))"


@dataclass(frozen=True)
class FileColumns:
    """The columns of a table, in SQL."""

    fields: str
    """The argument schema of read_parquet. Its names are c0, c1..., so that they hide no virtual column."""
    values: list[str]
    """Each column as an expression of those, with its name."""


def file_columns(cursor: duckdb.DuckDBPyConnection, schema: pa.Schema, stored: list[Document]) -> FileColumns | None:
    """Returns None if a column would not certainly be the same as over Flight."""
    if any(column.get("differs") for column in stored) or not all(map(_is_readable, schema)):
        return None
    over_flight = cursor.from_arrow(schema.empty_table())
    fields = []
    values = []
    for at, (field, column) in enumerate(zip(schema, stored, strict=True)):
        kind = str(over_flight.types[at])
        value = f"c{at}"
        if pa.types.is_null(field.type):
            value = "NULL"
        elif pa.types.is_duration(field.type):
            kind = "BIGINT"
            value = f"to_microseconds({value} * {_MICROSECONDS[field.type.unit]})"
        elif "exact_id" in column:
            kind = "BIGINT"
            value = f"make_timestamp_ns({value})"
        if field_id := column.get("exact_id", column["field_id"]):
            fields.append(f"{field_id}: {{name: 'c{at}', type: {quote_text(kind)}, default_value: NULL}}")
        values.append(f"{value} AS {quote_name(over_flight.columns[at])}")
    if not fields:
        return None
    # A statement binds this twice, and one cast of text takes less time than an expression for each column.
    ((text,),) = cursor.execute(f"SELECT MAP {{{', '.join(fields)}}}::VARCHAR").fetchall()
    return FileColumns(f"{quote_text(text)}::{_SCHEMA_TYPE}", values)


def _is_readable(field: pa.Field) -> bool:
    kind = field.type
    if b"ARROW:extension:name" in (field.metadata or {}):  # one that pyarrow does not know, but DuckDB may
        return False
    if pa.types.is_duration(kind):
        return kind.unit in _MICROSECONDS
    return kind in (pa.null(), pa.uuid(), pa.timestamp("ns"), pa.binary(16)) or _is_cast(kind)


def _is_cast(kind: pa.DataType) -> bool:
    """Reports whether a cast of the stored type gives the values, at any depth."""
    types = pa.types
    if types.is_struct(kind) or types.is_list(kind) or types.is_large_list(kind) or types.is_map(kind):
        return kind.num_fields > 0 and all(_is_cast(kind.field(at).type) for at in range(kind.num_fields))
    if types.is_timestamp(kind) or types.is_time(kind):
        return kind.unit in _MICROSECONDS
    if types.is_decimal(kind):
        return not types.is_decimal256(kind) and 0 <= kind.scale <= kind.precision
    if types.is_fixed_size_binary(kind):
        return bool(kind.byte_width != 16)  # which within another column may be stored as a UUID
    text = (pa.string(), pa.large_string(), pa.binary(), pa.large_binary())
    return types.is_integer(kind) or kind in (pa.bool_(), pa.float32(), pa.float64(), pa.date32(), *text)
