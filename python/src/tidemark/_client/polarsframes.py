"""Gives Polars a table, and keeps from it the filters that it translates wrongly."""

from dataclasses import replace
from typing import TYPE_CHECKING, Any

import pyarrow as pa

from .scan import Source

if TYPE_CHECKING:
    import polars as pl


def with_storage_types(source: Source) -> Source:
    """Polars has no UUIDs, and its versions differ in what they make of extension types."""
    fields = [
        pa.field(f.name, f.type.storage_type, f.nullable) if isinstance(f.type, pa.BaseExtensionType) else f
        for f in source.schema
    ]
    return replace(source, schema=pa.schema(fields))


def scan(table: Any) -> pl.LazyFrame:
    """Polars does not check a pushed filter again. It pushes none past a Python function, so unsafe columns get one."""
    import polars as pl

    is_old = pl.__version__.startswith("1.")  # it pastes values into Python source without escaping them
    frame = pl.scan_pyarrow_dataset(table)
    types = frame.collect_schema()
    guarded = [
        pl.nth(position).map_batches(_same, types[field.name], is_elementwise=True)
        for position, field in enumerate(table.schema)
        if is_old or not _is_translated_exactly(field.type)
    ]
    return frame.with_columns(guarded) if guarded else frame


def _same(values: pl.Series) -> pl.Series:
    return values


def _is_translated_exactly(kind: pa.DataType) -> bool:
    """Polars shifts times that have a zone and cuts nanoseconds, and orders NaN unlike pyarrow."""
    if pa.types.is_timestamp(kind):
        return kind.tz in (None, "UTC") and kind.unit == "us"
    return pa.types.is_integer(kind) or kind in (pa.string(), pa.bool_(), pa.date32())
