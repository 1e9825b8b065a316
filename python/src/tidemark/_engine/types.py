"""Decides how DuckDB gets each column over Flight, so that no value changes unnoticed."""

from collections.abc import Callable
from dataclasses import replace

import pyarrow as pa
import pyarrow.compute as pc

from tidemark._client.columns import without_float16
from tidemark._client.quoting import quote_name, quote_text
from tidemark._client.scan import Source

MAX_DIGITS = 38


def readable(source: Source) -> Source:
    """Returns a source with types that DuckDB reads, and without the columns that have no such type."""
    fields = [readable_field(field) for field in source.schema if not _has(field.type, _is_too_wide)]
    return replace(source, schema=pa.schema(fields, source.schema.metadata))


def readable_schema(schema: pa.Schema) -> pa.Schema:
    """Returns the columns that SQL shows of a table. One that is too wide is a float, as in `select_list`."""
    return pa.schema(each.with_type(pa.float64()) if _has(each.type, _is_too_wide) else readable_field(without_float16(each)) for each in schema)


def select_list(schema: pa.Schema) -> list[str] | None:
    """Returns the columns of a table as expressions of its `readable` source, or None if they need none."""
    values = []
    for field in schema:
        name = quote_name(field.name)
        if _has(field.type, _is_too_wide):
            reason = f"DuckDB has no decimal with more than {MAX_DIGITS} digits; leave out the column {name}"
            values.append(f"error({quote_text(reason)})::DOUBLE AS {name}")
        else:
            values.append(name)
    return None if values == list(map(quote_name, schema.names)) else values


def _is_too_wide(kind: pa.DataType) -> bool:
    return pa.types.is_decimal(kind) and _digits(kind) > MAX_DIGITS


def _digits(decimal: pa.DataType) -> int:
    return int(max(decimal.precision, decimal.scale, decimal.precision - decimal.scale))


def _has(kind: pa.DataType, test: Callable[[pa.DataType], bool]) -> bool:
    return test(kind) or any(_has(kind.field(at).type, test) for at in range(kind.num_fields))


def readable_field(field: pa.Field) -> pa.Field:
    """Returns a field with the same values, in a type that DuckDB reads and filters."""
    kind = field.type
    if pa.types.is_decimal(kind) and (pa.types.is_decimal256(kind) or not 0 <= kind.scale <= kind.precision):
        kind = pa.decimal128(_digits(kind), max(kind.scale, 0))
    elif pa.types.is_struct(kind):
        kind = pa.struct([readable_field(child) for child in kind])
    elif pa.types.is_map(kind):
        kind = pa.map_(readable_field(kind.key_field), readable_field(kind.item_field), kind.keys_sorted)
    elif pa.types.is_fixed_size_list(kind):
        kind = pa.list_(readable_field(kind.value_field), kind.list_size)
    elif pa.types.is_list(kind):
        kind = pa.list_(readable_field(kind.value_field))
    return field.with_type(kind)


def _may_lose_nanoseconds(kind: pa.DataType) -> bool:
    return kind in (pa.duration("ns"), pa.month_day_nano_interval())


def cut_nanoseconds(values: pa.Array) -> str | None:
    """Returns the reason if DuckDB would drop nanoseconds of some of the values, at any depth."""
    kind = values.type
    if not _has(kind, _may_lose_nanoseconds):
        return None
    if pa.types.is_struct(kind):
        return next(filter(None, map(cut_nanoseconds, values.flatten())), None)
    if pa.types.is_union(kind):
        return next(filter(None, (cut_nanoseconds(values.field(at)) for at in range(kind.num_fields))), None)
    if pa.types.is_map(kind):
        return cut_nanoseconds(values.cast(pa.list_(kind.field(0))))
    if pa.types.is_nested(kind):
        return cut_nanoseconds(values.flatten())
    if kind == pa.month_day_nano_interval():
        is_cut = any(value.nanoseconds % 1000 for value in values.drop_null().to_pylist())
    else:
        counts = values.cast(pa.int64())
        is_cut = pc.any(pc.not_equal(pc.multiply(pc.divide(counts, 1000), 1000), counts)).as_py()
    return "DuckDB keeps only the microseconds of an interval" if is_cut else None
