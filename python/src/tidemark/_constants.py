"""Refuses a comparison of a column with a constant that DuckDB would change without a word.

The server's filters take constants exactly, so such a statement would have two answers. It passes them all to a worker.
"""

import datetime as dt
import re
from dataclasses import dataclass
from decimal import Decimal
from typing import Any

import pyarrow as pa

from ._errors import InvalidError
from ._sqlparameters import by_name
from ._sqltypes import is_duckdb_1
from ._statement import Statement
from ._syntax import Node, column_of, comparisons, text_of, type_keyword

# The forms of values, as DuckDB reads them from text.
_INSTANT = re.compile(
    r"(?P<day>\d{4}-\d\d?-\d\d?)(?:[ T](?P<clock>\d\d?:\d\d(?::\d\d)?)(?:\.(?P<fraction>\d+))?)?"
    r" ?(?:Z|UTC|(?P<sign>[-+])(?P<hours>\d\d)(?::?(?P<minutes>\d\d))?)?"
)
_CLOCK = re.compile(r"\d\d?:\d\d:\d\d\.(?P<fraction>\d+)")
_NUMBER = re.compile(r"[-+]?(\d+\.?\d*|\.\d+)([eE][-+]?\d{1,3})?")
_UNIT_DIGITS = {"s": 0, "ms": 3, "us": 6, "ns": 9}
_KEYWORD_TYPES = {
    "date": pa.date32(),
    "time": pa.time64("us"),
    "timestamp": pa.timestamp("us"),
    "timestamptz": pa.timestamp("us", "UTC"),
}
# With these, cutting a constant to the column's unit selects the same rows.
_SAME_WHEN_CUT = ("<=", ">")


@dataclass(frozen=True)
class _Constant:
    text: str
    keyword: str  # such as date, or empty


def check_constants(statement: Statement, schemas: list[pa.Schema], parameters: Any) -> None:
    """Raises InvalidError with the way to write the constant. schemas are those of the statement's tables."""
    types: dict[str, list[pa.DataType]] = {}
    fields = [field for schema in schemas for field in schema]
    for field in fields:  # which grows
        types.setdefault(field.name.lower(), []).append(field.type)
        if pa.types.is_struct(field.type):
            fields += field.type.fields
    if not types:
        return
    for node in statement.nodes:
        for alias in [node.get("alias", ""), *node.get("column_name_alias", ()), *node.get("aliases", ())]:
            if "class" in node or alias != node.get("alias"):  # not that of a table
                types.pop(alias.lower(), None)  # the name may stand for a value of any type
    values = by_name(parameters)
    for left, operator, right in (each for node in statement.nodes for each in comparisons(node)):
        column = column_of(left)
        constant = _constant_of(right, values)
        if column is None or column not in types or constant is None:
            continue
        changes = [_change(constant, kind, operator) for kind in types[column]]
        if all(changes):
            spelt = f"{constant.keyword} '{constant.text}'".lstrip()
            raise InvalidError(f"to compare {spelt} with the column {column}, DuckDB would {changes[0]}")


def _constant_of(node: Node, parameters: dict[str, Any]) -> _Constant | None:
    """Takes text in quotes, also after a type, and a parameter that is text."""
    keyword = type_keyword(node) or ""
    value: Any = text_of(node["child"] if keyword in _KEYWORD_TYPES else node)
    if node.get("class") == "PARAMETER":
        value = parameters.get(node["identifier"].lower())
    return _Constant(value, keyword) if isinstance(value, str) else None


def _change(constant: _Constant, column: pa.DataType, operator: str) -> str | None:
    """Returns what DuckDB would do to a constant and what to write instead, or None if the same rows match."""
    text = constant.text.strip()
    kind = _KEYWORD_TYPES.get(constant.keyword, column)
    if (pa.types.is_integer(kind) or pa.types.is_decimal(kind)) and _NUMBER.fullmatch(text):
        denominator = Decimal(text).as_integer_ratio()[1]
        is_exact = 10 ** max(getattr(kind, "scale", 0), 0) % denominator == 0
        return None if is_exact else "round it. Write the number without quotes"
    if pa.types.is_time(kind) and (clock := _CLOCK.fullmatch(text)):
        return _cut_fraction(clock["fraction"], 9 if kind.unit == "ns" else 6, column, operator)
    if (pa.types.is_timestamp(kind) or pa.types.is_date(kind)) and (instant := _INSTANT.fullmatch(text)):
        return _change_of_instant(instant, kind, column, operator)
    return None


def _change_of_instant(instant: re.Match[str], kind: pa.DataType, column: pa.DataType, operator: str) -> str | None:
    offset = dt.timedelta(hours=int(instant["hours"] or 0), minutes=int(instant["minutes"] or 0))
    is_zoned = pa.types.is_timestamp(kind) and kind.tz is not None
    fraction = instant["fraction"] or ""
    if offset and not is_zoned:
        return f"drop its offset. Write the time in UTC{_in_utc(instant, offset)}"
    if pa.types.is_date(kind):
        has_time = ((instant["clock"] or "") + fraction).strip("0:") != ""
        if not has_time or (operator in _SAME_WHEN_CUT and pa.types.is_date(column)):
            return None
        return "drop its time of day. Write a date, or TIMESTAMP before the quotes"
    digits = _UNIT_DIGITS[kind.unit]
    if is_zoned and (digits < 6 or is_duckdb_1()):
        digits = 6
    if digits < 6 and fraction[digits:].strip("0"):
        return "round it to the column's unit. Write TIMESTAMP before the quotes"
    return _cut_fraction(fraction, digits, column, operator)


def _cut_fraction(fraction: str, digits: int, column: pa.DataType, operator: str) -> str | None:
    is_finer = getattr(column, "unit", None) == "ns" and digits < 9
    if not fraction[digits:].strip("0") or (operator in _SAME_WHEN_CUT and not is_finer):
        return None
    advice = ", or no type before the quotes (for a column with a zone, that needs DuckDB 2)" if is_finer else ""
    return f"cut it to a precision of {digits} decimals. Write no more than those{advice}"


def _in_utc(instant: re.Match[str], offset: dt.timedelta) -> str:
    try:
        local = dt.datetime.fromisoformat(f"{instant['day']} {instant['clock'] or '00:00'}")
        utc = local - offset if instant["sign"] == "+" else local + offset
    except (ValueError, OverflowError):
        return ""
    return f", as '{utc}{'.' + instant['fraction'] if instant['fraction'] else ''}'"
