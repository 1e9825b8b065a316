"""Decides how DuckDB gets each column over Flight, so that no value changes unnoticed and no pushed filter is wrong."""

import datetime as dt
import re
from collections.abc import Callable
from dataclasses import replace

import pyarrow as pa
import pyarrow.compute as pc

from tidemark._client.columns import without_float16
from tidemark._client.expression import Call, Column, Node, conjunction_without
from tidemark._client.quoting import quote_name, quote_text
from tidemark._client.scan import Source

MAX_DIGITS = 38
_OLDEST = (1, 5)


def duckdb_version() -> tuple[int, ...]:
    """Returns the numbers of the version, or raises ImportError unless an accepted DuckDB is installed."""
    try:
        import duckdb
    except ImportError as error:
        raise ImportError("db.sql() needs DuckDB: pip install duckdb") from error
    version = tuple(map(int, re.findall(r"\d+", duckdb.__version__)[:3]))
    if version < _OLDEST:
        raise ImportError(f"DuckDB {duckdb.__version__} is too old: pip install --upgrade duckdb")
    return version


def is_duckdb_1() -> bool:
    """DuckDB 1 pushes down filters that it translates wrongly, and has no zoned timestamps in nanoseconds."""
    return duckdb_version() < (2, 0)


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
        elif is_duckdb_1() and not _is_filtered_exactly(readable_field(field)):
            values.append(f"[{name}][1] AS {name}")  # DuckDB pushes no filter past an expression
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
    elif pa.types.is_timestamp(kind) and kind.tz and kind.unit in ("s", "ms") and is_duckdb_1():
        kind = pa.timestamp("us", kind.tz)  # or DuckDB cuts a filter's constant to the unit
    elif pa.types.is_struct(kind):
        kind = pa.struct([readable_field(child) for child in kind])
    elif pa.types.is_map(kind):
        kind = pa.map_(readable_field(kind.key_field), readable_field(kind.item_field), kind.keys_sorted)
    elif pa.types.is_fixed_size_list(kind):
        kind = pa.list_(readable_field(kind.value_field), kind.list_size)
    elif pa.types.is_list(kind):
        kind = pa.list_(readable_field(kind.value_field))
    return field.with_type(kind)


def _is_filtered_exactly(field: pa.Field) -> bool:
    """Reports whether DuckDB 1 is known to push down no wrong filter, apart from those of `without_inexact_lists`."""
    kind = field.type
    types = pa.types
    if b"ARROW:extension:name" in (field.metadata or {}):
        return False
    if types.is_struct(kind):
        return all(map(_is_filtered_exactly, kind))
    if types.is_timestamp(kind):
        return kind.tz is None or kind.unit == "us"
    if types.is_integer(kind):
        return bool(kind != pa.uint64())
    if types.is_time(kind):
        return bool(kind.unit != "ns")
    if types.is_decimal(kind):  # with some joins, 1.5.0 fails on such a filter and closes its database
        return duckdb_version() >= (1, 5, 5)
    gets_no_filter = types.is_nested(kind) or types.is_duration(kind) or kind in (pa.uuid(), pa.null())
    is_text = kind in (pa.string(), pa.large_string(), pa.binary(), pa.large_binary())
    is_plain = types.is_fixed_size_binary(kind) or kind in (pa.bool_(), pa.date32())
    return bool(gets_no_filter or is_text or is_plain)


def without_inexact_lists(filter: pc.Expression | None, schema: pa.Schema) -> pc.Expression | None:
    """Drops the IN lists that DuckDB 1 may have changed. It checks every list again itself.

    It passes their values as Python's dates and times, which have neither nanoseconds nor infinity.
    """

    def is_inexact(node: Node) -> bool:
        match node:
            case Call("is_in", (Column(path),), options):
                kind = pa.struct(schema)
                for name in path:
                    kind = kind.field(name).type
                values = options["value_set"].values
                if not (pa.types.is_timestamp(values.type) or pa.types.is_date(values.type)):
                    return False
                days = values.cast(pa.timestamp("us")).cast(pa.date32()).to_pylist()
                return getattr(kind, "unit", None) == "ns" or dt.date.min in days or dt.date.max in days
            case Call(_, arguments):
                return any(map(is_inexact, arguments))
        return False

    return conjunction_without(filter, is_inexact) if filter is not None and is_duckdb_1() else filter


def _may_lose_nanoseconds(kind: pa.DataType) -> bool:
    if pa.types.is_timestamp(kind):
        return kind.unit == "ns" and kind.tz is not None and is_duckdb_1()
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
    if not is_cut:
        return None
    if pa.types.is_timestamp(kind):
        return "DuckDB 1 keeps only the microseconds of a timestamp with a zone (DuckDB 2 keeps all)"
    return "DuckDB keeps only the microseconds of an interval"
