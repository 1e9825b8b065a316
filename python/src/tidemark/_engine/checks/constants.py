"""Refuses a comparison of a column with a constant that DuckDB would change without a word.

The server's filters take constants exactly, so such a statement would have two answers. It passes them all to a worker.
DuckDB itself says how it reads a time.
"""

import json
import string
from dataclasses import dataclass
from decimal import Decimal, InvalidOperation
from typing import Any

import pyarrow as pa

from tidemark._client.errors import InvalidError
from tidemark._engine.parameters import by_name
from tidemark._engine.syntax.node import Node
from tidemark._engine.syntax.parser import evaluate
from tidemark._engine.syntax.statement import Statement

_UNIT_DIGITS = {"s": 0, "ms": 3, "us": 6, "ns": 9}
_KEYWORD_TYPES = {
    "date": pa.date32(),
    "time": pa.time64("us"),
    "timestamp": pa.timestamp("us"),
    "timestamptz": pa.timestamp("us", "UTC"),
}
# With these, cutting a constant to the column's unit selects the same rows.
_SAME_WHEN_CUT = ("<=", ">")
_READ_TIMES = """
SELECT text, day IS NOT NULL, clock IS NOT NULL, wall IS DISTINCT FROM try(day::TIMESTAMP),
    CASE WHEN wall <> utc THEN utc::VARCHAR END, coalesce(date_part('timezone', clock) <> 0, false)
FROM (
    SELECT text, try(text::DATE) AS day, try(text::TIMETZ) AS clock, try(text::TIMESTAMP) AS wall,
        try(text::TIMESTAMPTZ::TIMESTAMP) AS utc
    FROM (SELECT unnest(from_json($1, '["VARCHAR"]')) AS text)
)"""


@dataclass(frozen=True)
class _Constant:
    text: str
    keyword: str  # such as date, or empty


@dataclass(frozen=True)
class _Time:
    """What DuckDB finds in a text."""

    text: str
    has_day: bool
    has_clock: bool
    is_after_midnight: bool
    in_utc: str | None  # if it has a day, and an offset or a zone
    clock_has_offset: bool

    @property
    def fraction(self) -> str:
        """The decimals of the seconds, of which DuckDB has no type that keeps all."""
        rest = self.text.partition(".")[2]
        return rest.removesuffix(rest.lstrip(string.digits))


def check_constants(statement: Statement, schemas: list[pa.Schema], parameters: Any, is_postgres: bool = False) -> None:
    """Raises InvalidError with the way to write the constant. schemas describe the statement's tables."""
    types = _column_types(statement, schemas)
    if not types:
        return
    values = by_name(parameters)
    compared = []
    for left, operator, right in (each for node in statement.nodes for each in node.comparisons()):
        column = left.column
        constant = _constant_of(right, values)
        if column is not None and column in types and constant is not None:
            compared.append((column, operator, constant))
    texts = {each.text for column, _, each in compared if any(map(pa.types.is_temporal, types[column]))}
    times = {row[0]: _Time(*row) for row in evaluate(_READ_TIMES, json.dumps(list(texts)))} if texts else {}
    for column, operator, constant in compared:
        changes = [_change(constant, times.get(constant.text), kind, operator, is_postgres) for kind in types[column]]
        if all(changes):
            spelt = f"{constant.keyword} '{constant.text}'".lstrip()
            raise InvalidError(f"to compare {spelt} with the column {column}, DuckDB would {changes[0]}")


def _column_types(statement: Statement, schemas: list[pa.Schema]) -> dict[str, list[pa.DataType]]:
    """Returns the types that each name may have, of a column or a field of a struct."""
    types: dict[str, list[pa.DataType]] = {}
    fields = [field for schema in schemas for field in schema]
    for field in fields:  # which grows
        types.setdefault(field.name.lower(), []).append(field.type)
        if pa.types.is_struct(field.type):
            fields += field.type.fields
    for node in statement.nodes if types else ():
        for alias in [node.alias, *node.column_aliases, *node.get("aliases", ())]:
            if "class" in node or alias != node.alias:  # not that of a table
                types.pop(alias.lower(), None)  # the name may stand for a value of any type
    return types


def _constant_of(node: Node, parameters: dict[str, Any]) -> _Constant | None:
    """Takes text in quotes, also after a type, and a parameter that is text."""
    keyword = node.type_keyword or ""
    value: Any = (node.child if keyword in _KEYWORD_TYPES else node).text
    if node.kind == "PARAMETER":
        value = parameters.get(node.identifier.lower())
    return _Constant(value, keyword) if isinstance(value, str) else None


def _change(constant: _Constant, time: _Time | None, column: pa.DataType, operator: str, is_postgres: bool) -> str | None:
    """Returns what DuckDB would do to a constant and what to write instead, or None if the same rows match."""
    types = pa.types
    kind = _KEYWORD_TYPES.get(constant.keyword, column)
    if types.is_integer(kind) or types.is_decimal(kind):
        is_exact = count_decimals(constant.text) <= max(getattr(kind, "scale", 0), 0)
        return None if is_exact else "round it. Write the number without quotes"
    if types.is_binary(kind) or types.is_large_binary(kind) or types.is_fixed_size_binary(kind):
        is_misread = is_postgres and _is_hex_bytea(constant.text)
        return "read only the first byte as hex. Write ::bytea after the quotes" if is_misread else None
    if time is None:
        return None
    if types.is_time(kind) and time.has_clock:
        if time.clock_has_offset:
            return "drop its offset. Write the time without one"
        return _cut_fraction(time.fraction, 9 if kind.unit == "ns" else 6, column, operator)
    if (types.is_timestamp(kind) or types.is_date(kind)) and time.has_day:
        return _change_of_instant(time, kind, column, operator)
    return None


def count_decimals(text: str) -> int:
    """Returns how many a number needs, or 0 for other text."""
    try:
        _, digits, exponent = Decimal(text).as_tuple()
    except InvalidOperation:
        return 0
    if isinstance(exponent, str) or not any(digits):
        return 0
    zeros = next(at for at, digit in enumerate(reversed(digits)) if digit)
    return -exponent - zeros


def _is_hex_bytea(text: str) -> bool:
    """Reports whether a text has several bytes as PostgreSQL prints them."""
    return text.startswith("\\x") and len(text) > 4 and len(text) % 2 == 0 and not text[2:].strip(string.hexdigits)


def _change_of_instant(time: _Time, kind: pa.DataType, column: pa.DataType, operator: str) -> str | None:
    is_zoned = pa.types.is_timestamp(kind) and kind.tz is not None
    fraction = time.fraction
    if time.in_utc and not is_zoned:
        seconds = time.in_utc.partition(".")[0]
        return f"drop its offset. Write the time in UTC, as '{seconds}{'.' + fraction if fraction else ''}'"
    if pa.types.is_date(kind):
        has_time = time.is_after_midnight or fraction.strip("0")
        if not has_time or (operator in _SAME_WHEN_CUT and pa.types.is_date(column)):
            return None
        return "drop its time of day. Write a date, or TIMESTAMP before the quotes"
    digits = _UNIT_DIGITS[kind.unit]
    if is_zoned and digits < 6:
        digits = 6
    if digits < 6 and fraction[digits:].strip("0"):
        return "round it to the column's unit. Write TIMESTAMP before the quotes"
    return _cut_fraction(fraction, digits, column, operator)


def _cut_fraction(fraction: str, digits: int, column: pa.DataType, operator: str) -> str | None:
    is_finer = getattr(column, "unit", None) == "ns" and digits < 9
    if not fraction[digits:].strip("0") or (operator in _SAME_WHEN_CUT and not is_finer):
        return None
    advice = ", or no type before the quotes" if is_finer else ""
    return f"cut it to a precision of {digits} decimals. Write no more than those{advice}"
