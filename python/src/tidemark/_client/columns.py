"""Gives columns the types of a table where a library has no way to, and no value changes."""

import math
import uuid
from decimal import Decimal
from typing import Any

import pyarrow as pa

from .errors import InvalidError
from .lazy import pc
from .optional import is_instance


def from_values(values: Any, kind: pa.DataType | None) -> Any:
    """Converts Python values or a pandas series for a column, whose type is None if it is new.

    The type is inferred, because a direct conversion would cut 1.5 to 1. But maps and large unsigned numbers cannot be.
    """
    if isinstance(values, pa.Array | pa.ChunkedArray):
        return values
    is_series = is_instance(values, "pandas", "Series")
    if is_series and values.dtype != object:
        return pa.array(values)
    if kind is not None and pa.types.is_map(kind):
        return _to_map(values, kind, is_series)
    try:
        inferred = pa.array(values)
    except OverflowError:
        if any(isinstance(value, float) and not math.isnan(value) for value in values):
            raise
        return pa.array(values, pa.uint64())
    except pa.ArrowInvalid:
        if not any(isinstance(value, uuid.UUID) for value in values):
            raise
        return pa.array([value.bytes if isinstance(value, uuid.UUID) else value for value in values]).cast(pa.uuid())
    finer = _in_nanoseconds(inferred.type)
    return pa.array(values, finer) if finer != inferred.type and any(map(has_nanoseconds, values)) else inferred


def _in_nanoseconds(kind: pa.DataType) -> pa.DataType:
    if pa.types.is_timestamp(kind):
        return pa.timestamp("ns", kind.tz)
    if pa.types.is_duration(kind):
        return pa.duration("ns")
    if pa.types.is_list(kind):
        return pa.list_(_in_nanoseconds(kind.value_type))
    if pa.types.is_struct(kind):
        return pa.struct([field.with_type(_in_nanoseconds(field.type)) for field in kind])
    return kind


def has_nanoseconds(value: Any) -> bool:
    """pyarrow infers microseconds also for the times of pandas, and drops the rest."""
    if isinstance(value, dict | list | tuple):
        return any(map(has_nanoseconds, value.values() if isinstance(value, dict) else value))
    return bool(getattr(value, "nanosecond", 0) > 0 or getattr(value, "nanoseconds", 0) > 0)


def _to_map(values: Any, kind: pa.DataType, from_pandas: bool) -> pa.Array:
    """Takes dicts, or lists of pairs."""

    def entries(value: Any) -> Any:
        if value is None or (from_pandas and isinstance(value, float)):  # NaN is pandas' null
            return None
        return [{"key": key, "value": item} for key, item in (value.items() if isinstance(value, dict) else value)]

    lists = from_values([entries(value) for value in values], None)
    entry = pa.struct([kind.key_field.with_name("key"), kind.item_field.with_name("value")])
    lists = lists.cast(pa.list_(entry))
    pairs = lists.values
    return pa.MapArray.from_arrays(lists.offsets, pairs.field(0), pairs.field(1), kind, mask=lists.is_null())


def conform(reader: pa.RecordBatchReader, types: dict[str, pa.DataType]) -> pa.RecordBatchReader:
    """Converts the columns that the server would refuse for their types, although their values fit."""
    fields = [
        field.with_type(types[field.name]) if _is_convertible(field.type, types.get(field.name)) else field
        for field in reader.schema
    ]
    schema = pa.schema(fields)
    if schema.equals(reader.schema):
        return reader

    def converted(batch: pa.RecordBatch) -> pa.RecordBatch:
        return pa.record_batch([convert(values, field) for values, field in zip(batch, fields, strict=True)], schema)

    return pa.RecordBatchReader.from_batches(schema, map(converted, reader))


def _is_convertible(have: pa.DataType, want: pa.DataType | None) -> bool:
    if want is None:
        return False
    if want == pa.uuid():
        return _is_text(have)
    if pa.types.is_date(want) and pa.types.is_timestamp(have):
        return have.tz is None  # pandas has no type for dates
    if pa.types.is_duration(want) and have == pa.month_day_nano_interval():
        return True  # DuckDB has no type for durations
    is_number = pa.types.is_integer(want) or pa.types.is_floating(want) or pa.types.is_decimal(want)
    return pa.types.is_floating(have) and not is_number  # as pandas reads a column that has no values


def _is_text(kind: pa.DataType) -> bool:
    return kind in (pa.string(), pa.large_string(), pa.string_view())


def convert(values: pa.Array, field: pa.Field) -> pa.Array:
    """Returns the same values in the type of a field, or raises InvalidError."""
    kind = field.type
    if values.type == kind:
        return values
    if values.null_count == len(values):
        return pa.nulls(len(values), kind)
    try:
        if kind == pa.uuid() and _is_text(values.type):
            ids = [None if text is None else uuid.UUID(text).bytes for text in values.to_pylist()]
            return pa.array(ids, pa.binary(16)).cast(kind)
        if pa.types.is_date(kind) and pa.types.is_timestamp(values.type):
            days = values.cast(kind)
            if not days.cast(values.type).equals(values):
                raise ValueError("a value has a time of day")
            return days
        if pa.types.is_duration(kind) and values.type == pa.month_day_nano_interval():
            return _to_durations(values, kind)
        if pa.types.is_floating(values.type) and not (pa.types.is_integer(kind) or pa.types.is_floating(kind)):
            raise ValueError(f"it is {values.type}")
        return values.cast(kind)
    except (pa.ArrowException, ValueError, OverflowError) as error:
        raise InvalidError(f"a value does not fit the column {field.name!r} of type {kind}: {error}") from None


def _to_durations(intervals: pa.Array, kind: pa.DataType) -> pa.Array:
    parts = intervals.to_pylist()
    if any(part and part.months for part in parts):
        raise ValueError("an interval has months")
    counts = [None if part is None else part.days * 86_400 * 10**9 + part.nanoseconds for part in parts]
    return pa.array(counts, pa.duration("ns")).cast(kind)


def is_exact_cast(given: pa.Array, cast: pa.Array) -> bool:
    """Reports whether a cast has kept all values. Even a safe one rounds numbers, and cuts times to dates.

    It may leave out fields of a struct, as a read may leave out columns. It must not fill a missing field with nulls.
    """
    if pa.types.is_dictionary(given.type):
        given = given.dictionary_decode()
    if given.type == cast.type or given.null_count == len(given):
        return True
    if pa.types.is_struct(given.type) and pa.types.is_struct(cast.type):
        given_fields = dict(zip(given.type.names, given.flatten(), strict=True))
        cast_fields = zip(cast.type.names, cast.flatten(), strict=True)
        return all(name in given_fields and is_exact_cast(given_fields[name], field) for name, field in cast_fields)
    if pa.types.is_nested(given.type) and pa.types.is_nested(cast.type):
        return is_exact_cast(_items(given), _items(cast))
    if pa.types.is_string(given.type) or pa.types.is_large_string(given.type):
        if not pa.types.is_floating(cast.type):  # such text is parsed exactly or not at all
            return True
        return all(map(_is_text_of_float, given.drop_null().to_pylist(), cast.drop_null().to_pylist(), strict=True))
    back = cast.cast(given.type, safe=False)
    if pa.types.is_floating(given.type):  # NaN differs from itself
        is_number = pc.invert(pc.is_nan(given))
        return bool(back.filter(is_number).equals(given.filter(is_number)))
    return bool(back.equals(given))


def _is_text_of_float(text: str, value: float) -> bool:
    """Reports whether they differ by less than one in the text's last digit. Programs print floats with more or fewer digits."""
    number = Decimal(text)
    exponent = number.as_tuple().exponent
    if isinstance(exponent, str):  # NaN or an infinity
        return True
    return abs(number - Decimal(value)) < Decimal(1).scaleb(exponent)


def _items(values: pa.Array) -> pa.Array:
    """Returns the items of lists, or the entries of maps."""
    if pa.types.is_map(values.type):
        values = values.cast(pa.list_(values.type.field(0)))
    return values.flatten()


def without_float16(field: pa.Field) -> pa.Field:
    """Widens half-precision floats at any depth. DuckDB refuses a whole table that has one."""
    kind = field.type
    if pa.types.is_float16(kind):
        kind = pa.float32()
    elif kind.num_fields == 0:
        return field
    elif pa.types.is_struct(kind):
        kind = pa.struct([without_float16(child) for child in kind])
    elif pa.types.is_map(kind):
        kind = pa.map_(without_float16(kind.key_field), without_float16(kind.item_field), kind.keys_sorted)
    elif pa.types.is_fixed_size_list(kind):
        kind = pa.list_(without_float16(kind.value_field), kind.list_size)
    elif pa.types.is_list(kind):
        kind = pa.list_(without_float16(kind.value_field))
    return field.with_type(kind)
