"""Reads the defaults of columns from their metadata, which package arrowcast of the server writes."""

import json
import re
from collections.abc import Iterable, Iterator, Mapping
from decimal import Decimal
from typing import Any

import pyarrow as pa

from .errors import InvalidError
from .optional import is_instance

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
    """Completes the dicts that lack a column or field which others have. The server could not tell that from a null."""
    if not any(map(_has_defaults, schema)):
        return data
    kinds = {field.name: field.type for field in schema}
    if isinstance(data, dict):
        return {name: _completed_column(values, kinds.get(name)) for name, values in data.items()}
    if is_instance(data, "pandas", "DataFrame"):
        frame = data.copy(deep=False)
        for at, name in enumerate(data.columns):
            series = data.iloc[:, at]
            completed = _completed_column(series, kinds.get(str(name)))
            if completed is not series:
                frame.isetitem(at, completed.array)
        return frame
    if not isinstance(data, list) or not all(isinstance(row, Mapping) for row in data):
        return data
    return _completed_dicts(data, schema)


def _has_defaults(field: pa.Field) -> bool:
    return has_default(field) or any(_has_defaults(field.type.field(at)) for at in range(field.type.num_fields))


def _completed_column(values: Any, kind: pa.DataType | None) -> Any:
    """Only a list, or a pandas series of objects, can have dicts. kind is None for a new column."""
    if kind is None or not _has_defaults(pa.field("", kind)):
        return values
    if is_instance(values, "pandas", "Series") and values.dtype == object:
        return type(values)(_completed(list(values), kind), index=values.index, dtype=object)
    return _completed(values, kind) if isinstance(values, list) else values


def _is_sequence(value: Any) -> bool:
    """pandas keeps a list as an array of NumPy."""
    return isinstance(value, list | tuple) or (is_instance(value, "numpy", "ndarray") and value.ndim == 1)


def _completed(values: list[Any], kind: pa.DataType) -> list[Any]:
    """Returns the values of a column with the defaults of the fields within them. It leaves those of a wrong shape as they are."""
    if not _has_defaults(pa.field("", kind)):
        return values
    if pa.types.is_struct(kind):
        dicts = iter(_completed_dicts([value for value in values if isinstance(value, Mapping)], kind))
        return [next(dicts) if isinstance(value, Mapping) else value for value in values]
    if pa.types.is_map(kind):
        maps = [list(value.items()) if isinstance(value, dict) else value for value in values]
        items = iter(_completed([item for pairs in maps if isinstance(pairs, list) for _, item in pairs], kind.item_type))
        return [_with_items(value, items) if isinstance(value, dict | list) else value for value in values]
    items = iter(_completed([item for value in values if _is_sequence(value) for item in value], kind.value_type))
    return [[next(items) for _ in value] if _is_sequence(value) else value for value in values]


def _with_items(entries: dict[Any, Any] | list[Any], items: Iterator[Any]) -> Any:
    """A map is a dict, or a list of pairs."""
    return {key: next(items) for key in entries} if isinstance(entries, dict) else [(key, next(items)) for key, _ in entries]


def _completed_dicts(dicts: list[Any], fields: Iterable[pa.Field]) -> list[Any]:
    rows = [dict(row) for row in dicts]
    for field in filter(_has_defaults, fields):
        if has_default(field):
            _add_default(rows, field)
        having = [row for row in rows if field.name in row]
        for row, value in zip(having, _completed([row[field.name] for row in having], field.type), strict=True):
            row[field.name] = value
    return rows


def _add_default(rows: list[dict[str, Any]], field: pa.Field) -> None:
    # A delete needs only its key.
    lacking = [at for at, row in enumerate(rows) if field.name not in row and row.get("_change") not in ("-D", "D", "delete", "-U")]
    if lacking and constant_json(field) is None:
        raise InvalidError(f"row {lacking[0]} lacks {field.name!r}, and the default of that column is not applied; give its value, or None")
    if lacking and any(field.name in row for row in rows):
        value = constant_array(field)[0].as_py()
        for at in lacking:
            rows[at][field.name] = value
