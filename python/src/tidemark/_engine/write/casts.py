"""Chooses how DuckDB casts the values of an INSERT.

DuckDB would silently round a number or time to its column's type. So those reach the server as they are, which converts
them exactly or refuses them. DuckDB makes the casts that lose nothing, or that need the statement's time zone.
"""

import dataclasses
from collections.abc import Mapping, Sequence
from typing import Any

import pyarrow as pa

from tidemark._client.connection import Description
from tidemark._client.quoting import quote_name, quote_text
from tidemark._engine.types import MAX_DIGITS

_INTEGERS = {f"{sign}{size}" for sign in ("", "u") for size in ("tinyint", "smallint", "integer", "bigint", "hugeint")}
_NUMBERS = {*_INTEGERS, "decimal", "float", "double"}
_BELOW_MICROSECONDS = r":\d\d\.\d{6}\d*[1-9]"
_HEX_BYTEA = r"\\x([0-9a-fA-F]{2}){2,}"


@dataclasses.dataclass(frozen=True)
class TextColumn:
    """What PostgreSQL would know of a column of a query's result, and DuckDB does not."""

    name: str = ""  # in lower case
    is_padded: bool = False  # as a char(n) is
    metadata: Mapping[bytes, bytes] = dataclasses.field(default_factory=dict)  # for a new table


def text_columns_of(names: Sequence[str], known: Sequence[TextColumn]) -> list[TextColumn]:
    """Returns one for each column of a result. Their numbers can differ, as when a * leaves out hidden columns."""
    if len(known) == len(names):
        return list(known)
    by_name = {each.name: each for each in known}
    return [by_name.get(name.lower(), TextColumn()) for name in names]


def has_declared_scale(kind: pa.DataType) -> bool:
    """A numeric without a precision is stored as decimal(38, 9), but PostgreSQL would keep all its digits."""
    return pa.types.is_decimal(kind) and 0 <= kind.scale <= kind.precision <= MAX_DIGITS and (kind.precision, kind.scale) != (38, 9)


def _rounded(value: str, given: Any, column: pa.DataType) -> str | None:
    """Returns None unless PostgreSQL may round a number for a column. Of a float it first keeps only the digits that are certain."""
    if given.id == "list" and pa.types.is_list(column):
        element = _rounded("element", given.children[0][1], column.value_type)
        return element and f"[{element} FOR element IN {value}]"
    if not has_declared_scale(column) or given.id not in ("decimal", "float", "double"):
        return None
    number = {"double": f"printf('%.15g', {value})", "float": f"printf('%.6g', {value})"}.get(given.id, value)
    return f"CAST({number} AS DECIMAL({column.precision}, {column.scale}))"


def assigned(value: str, given: Any, source: TextColumn, table: Description, column: pa.Field, rounds: bool) -> str:
    """Is `for_column`, but a char(n) loses its padding in a column of other text. rounds gives a number its column's declared scale."""
    if rounds and (rounded := _rounded(value, given, column.type)):
        return rounded
    if source.is_padded and not table.text_types.get(column.name, {}).get("padded"):
        value = {"VARCHAR": f"rtrim({value}, ' ')", "VARCHAR[]": f"[rtrim(element, ' ') FOR element IN {value}]"}.get(str(given), value)
    return for_column(value, given, column)


def for_column(value: str, given: Any, column: pa.Field) -> str:
    """Returns an expression for a value of one of DuckDB's types, in a type from which the server can fill a column."""
    read, sent = _types(given, column.type)
    cast = f"{value}::{read}::{sent}"
    if read in ("TIMESTAMPTZ", "INTERVAL") and given.id in ("varchar", "timestamp_ns"):
        reason = quote_text(f"DuckDB would cut a value for the column {column.name} to microseconds")
        is_cut = f"regexp_matches({value}::VARCHAR, '{_BELOW_MICROSECONDS}')"
        return f"CASE WHEN {is_cut} THEN error({reason}) ELSE {cast} END"
    if read == "BLOB" and given.id == "varchar":
        reason = f"DuckDB would read only the first byte of a value for the column {column.name} as hex; "
        reason += "write unhex('00ff'), or for a PostgreSQL client, ::bytea after the quotes"
        return f"CASE WHEN regexp_full_match({value}, '{_HEX_BYTEA}') THEN error({quote_text(reason)}) ELSE {cast} END"
    if given.id == "varchar" and (pa.types.is_list(column.type) or pa.types.is_large_list(column.type)):
        return f"CASE {value} WHEN '{{}}' THEN '[]' ELSE {value} END"  # as PostgreSQL's clients write an empty list
    return cast


def _is_zoned(given: Any) -> bool:
    return str(given).startswith("TIMESTAMP") and ("TZ" in str(given) or "ZONE" in str(given))


def _types(given: Any, column: pa.DataType) -> tuple[str, str]:
    """Returns the type as which DuckDB reads a value, and that in which it sends it."""
    if column == pa.uuid():
        return "UUID", "VARCHAR"
    if isinstance(column, pa.BaseExtensionType):
        return ("JSON", "VARCHAR") if column.extension_name == "arrow.json" else _types(given, column.storage_type)
    if pa.types.is_duration(column):
        return "INTERVAL", "VARCHAR"
    if pa.types.is_nested(column):
        return _nested_types(given, column)
    plain = _plain_type(given, column) or str(given)
    return plain, plain


def _nested_types(given: Any, column: pa.DataType) -> tuple[str, str]:
    if pa.types.is_map(column) and given.id == "map":
        (_, key), (_, value) = given.children
        keys, values = _types(key, column.key_type), _types(value, column.item_type)
        return f"MAP({keys[0]}, {values[0]})", f"MAP({keys[1]}, {values[1]})"
    if hasattr(column, "value_type") and given.id in ("list", "array"):
        read, sent = _types(given.children[0][1], column.value_type)
        return f"{read}[]", f"{sent}[]"
    if pa.types.is_struct(column) and given.id in ("struct", "tuple"):
        fields = []
        for at, (name, child) in enumerate(given.children):
            similar = [field for field in column if field.name.lower() == name.lower()] if name else list(column)[at:]
            field = next((field for field in similar if field.name == name), similar[0] if similar else None)
            if field is None:  # the server refuses it by name
                fields.append((quote_name(name or f"field {at + 1}"), str(child), str(child)))
            else:
                fields.append((quote_name(field.name), *_types(child, field.type)))
        read, sent = (", ".join(f"{field[0]} {field[side]}" for field in fields) for side in (1, 2))
        return f"STRUCT({read})", f"STRUCT({sent})"
    return "VARCHAR", "VARCHAR"  # null, or JSON


def _plain_type(given: Any, column: pa.DataType) -> str | None:
    """Returns None if the server converts the value."""
    types = pa.types
    is_text = given.id == "varchar"
    is_timestamp = str(given).startswith("TIMESTAMP")
    if types.is_integer(column) or types.is_decimal(column):
        return None if is_text or given.id in _NUMBERS else "BIGINT"
    if types.is_floating(column):  # a fraction means the nearest float
        return None if given.id in _INTEGERS else "DOUBLE" if types.is_float64(column) else "FLOAT"
    if types.is_timestamp(column) and column.tz:
        return None if _is_zoned(given) else "TIMESTAMPTZ_NS" if column.unit == "ns" else "TIMESTAMPTZ"
    if types.is_timestamp(column) or types.is_date(column):
        if _is_zoned(given):
            return "TIMESTAMP_NS" if str(given).endswith("_NS") else "TIMESTAMP"
        return None if is_text or is_timestamp else "DATE"
    if types.is_time(column):
        return None if is_text or given.id == "time_ns" else "TIME"
    if types.is_string(column) or types.is_large_string(column):
        return "VARCHAR"
    if types.is_binary(column) or types.is_large_binary(column) or types.is_fixed_size_binary(column):
        return "BLOB"
    if types.is_boolean(column):
        return None if given.id in _NUMBERS else "BOOLEAN"
    return "INTERVAL" if types.is_interval(column) else None
