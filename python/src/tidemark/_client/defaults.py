"""Reads the defaults of columns from their metadata, which package arrowcast of the server writes."""

import json
import re
from collections.abc import Mapping
from decimal import Decimal
from typing import Any

import pyarrow as pa

from .errors import InvalidError

_PER_SECOND = {"s": 1, "ms": 10**3, "us": 10**6, "ns": 10**9}
_ESCAPED_BYTE = re.compile(rb"\\x([0-9A-F]{2})")


def has_default(field: pa.Field) -> bool:
    """It may be one that tables do not apply, such as a sequence."""
    return (field.metadata or {}).get(b"tidemark.has_default") == b"true"


def defaults_to_now(field: pa.Field) -> bool:
    return (field.metadata or {}).get(b"tidemark.default_now") == b"true"


def constant_json(field: pa.Field) -> str | None:
    """Returns None unless the default is a constant."""
    text: bytes | None = (field.metadata or {}).get(b"tidemark.default")
    return None if text is None or defaults_to_now(field) else text.decode()


def constant_array(field: pa.Field) -> pa.Array:
    """Returns the one value of a default that has a `constant_json`."""
    parsed = json.loads(constant_json(field) or "null", parse_float=str)  # which keeps the digits of a decimal
    try:
        return pa.array([_stored(parsed, field.type)], field.type)
    except (pa.ArrowException, ValueError, TypeError) as error:
        raise InvalidError(f"the default of {field.name!r} has no form in Python; give its value") from error


def _stored(parsed: Any, kind: pa.DataType) -> Any:
    """Returns what pyarrow takes for a value of a type. A time is its count."""
    types = pa.types
    if parsed is None:
        return None
    if isinstance(kind, pa.BaseExtensionType):
        return _stored(parsed, kind.storage_type)
    if types.is_struct(kind):
        return {field.name: _stored(parsed.get(field.name), field.type) for field in kind}
    if types.is_map(kind):
        return [(_stored(key, kind.key_type), _stored(item, kind.item_type)) for key, item in parsed.items()]
    if types.is_nested(kind):
        return [_stored(item, kind.value_type) for item in parsed]
    return _count(parsed, kind) if types.is_temporal(kind) else _scalar(parsed, kind)


def _scalar(parsed: Any, kind: pa.DataType) -> Any:
    """The key of a map is text, whatever its type."""
    types = pa.types
    if types.is_boolean(kind):
        return parsed in (True, "true")
    if types.is_binary(kind) or types.is_large_binary(kind) or types.is_fixed_size_binary(kind):
        return _ESCAPED_BYTE.sub(lambda found: bytes.fromhex(found[1].decode()), parsed.encode())
    if types.is_integer(kind):
        return int(parsed)
    if types.is_floating(kind):
        return float(parsed)
    return Decimal(parsed) if types.is_decimal(kind) else parsed


def _count(text: str, kind: pa.DataType) -> int:
    if text.endswith("infinity"):
        largest: int = 2 ** (kind.bit_width - 1) - 1
        return -largest if text.startswith("-") else largest
    if pa.types.is_duration(kind):
        return int(text.removesuffix(kind.unit))
    if pa.types.is_time(kind):
        hours, minutes, seconds = map(Decimal, text.split(":"))
        return int((hours * 3600 + minutes * 60 + seconds) * _PER_SECOND[kind.unit])
    return int(pa.scalar(text).cast(kind).value)


def with_defaults(data: Any, schema: pa.Schema) -> Any:
    """Completes the dicts of a list that lack a column which others have. The server could not tell that from a null."""
    if not isinstance(data, list) or not any(map(has_default, schema)) or not all(isinstance(row, Mapping) for row in data):
        return data
    rows = list(data)
    for field in filter(has_default, schema):
        # A delete needs only its key.
        lacking = [at for at, row in enumerate(rows) if field.name not in row and row.get("_change") not in ("-D", "-U")]
        if lacking and constant_json(field) is None:
            raise InvalidError(f"row {lacking[0]} lacks {field.name!r}, and the default of that column is not applied; give its value, or None")
        if lacking and any(field.name in row for row in rows):
            value = constant_array(field)[0].as_py()
            for at in lacking:
                rows[at] = {**rows[at], field.name: value}
    return rows
