"""Gives DuckDB the values of parameters whole. Its own conversion passes through Python's times and floats."""

import sys
from collections.abc import Callable, Mapping
from decimal import Decimal
from typing import TYPE_CHECKING, Any

import pyarrow as pa

from tidemark._client.columns import from_values, has_nanoseconds, without_float16
from tidemark._client.errors import InvalidError

from .types import MAX_DIGITS, cut_nanoseconds, readable_field

if TYPE_CHECKING:
    import duckdb


def exact_parameters(cursor: duckdb.DuckDBPyConnection, parameters: Any, report_cut: Callable[[str], None]) -> Any:
    """Takes a sequence or mapping of Python values and Arrow scalars."""
    if isinstance(parameters, Mapping):
        return {name: _exact(cursor, value, report_cut) for name, value in parameters.items()}
    if isinstance(parameters, list | tuple):
        return [_exact(cursor, value, report_cut) for value in parameters]
    return parameters


def by_name(parameters: Any) -> dict[str, Any]:
    """Returns the values of a sequence or mapping under the numbers or names of their parameters, in lower case."""
    if isinstance(parameters, Mapping):
        return {str(name).lower(): value for name, value in parameters.items()}
    return {str(number): value for number, value in enumerate(parameters or (), 1)}


def texts_by_name(parameters: Any) -> dict[str, str]:
    """Is `by_name` for the values that are text."""
    if not isinstance(parameters, Mapping | list | tuple):
        return {}
    values = {name: _unwrapped(value) for name, value in by_name(parameters).items()}
    texts = {name: value.as_py() if isinstance(value, pa.StringScalar) else value for name, value in values.items()}
    return {name: text for name, text in texts.items() if isinstance(text, str)}


def _unwrapped(value: Any) -> Any:
    while isinstance(value, pa.UnionScalar | pa.DictionaryScalar | pa.RunEndEncodedScalar) and value.is_valid:
        value = value.value
    return value


def _exact(cursor: duckdb.DuckDBPyConnection, value: Any, report_cut: Callable[[str], None]) -> Any:
    if isinstance(value, Decimal) and value.is_finite():
        if len(f"{value.copy_abs():f}".lstrip("0").replace(".", "")) > MAX_DIGITS:  # DuckDB would make it a float
            raise InvalidError(f"DuckDB has no decimal with more than {MAX_DIGITS} digits, as the parameter {value}")
        return value
    if has_nanoseconds(value):
        value = from_values([value], None)[0]
    value = _unwrapped(value)
    if not isinstance(value, pa.Scalar):
        return value
    if not value.is_valid:
        return None
    if pa.types.is_decimal(value.type) or not _needs_duckdb(value.type):  # text and numbers adapt to their place
        return _exact(cursor, value.as_py(), report_cut)
    values = pa.repeat(value, 1)
    if reason := cut_nanoseconds(values):
        report_cut(f"a parameter has nanoseconds, but {reason}")
    field = readable_field(without_float16(pa.field("value", value.type)))
    relation = cursor.from_arrow(pa.table({"value": values.cast(field.type)}))
    ((text,),) = relation.project("value::VARCHAR").fetchall()
    return sys.modules["duckdb"].Value(text, relation.types[0])


def _needs_duckdb(kind: pa.DataType) -> bool:
    if pa.types.is_nested(kind):
        return any(_needs_duckdb(kind.field(at).type) for at in range(kind.num_fields))
    return bool(pa.types.is_temporal(kind) or pa.types.is_decimal(kind) or kind in (pa.float16(), pa.float32()))
