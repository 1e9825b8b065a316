"""Refuses a comparison of a column with a constant that DuckDB would change without a word.

The server's filters take constants exactly, so such a statement would have two answers. It passes them all to a worker.
"""

import datetime as dt
import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from decimal import Decimal
from typing import Any

import pyarrow as pa

from ._errors import InvalidError
from ._sqltypes import is_duckdb_1
from ._statement import Statement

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
# An operand beside one of these is only a part of what is compared.
_BINDS_TIGHTER = {*"+-*/%|&^:.[(", "at", "collate"}
# With these, cutting a constant to the column's unit selects the same rows.
_SAME_WHEN_CUT = ("<=", ">")
_MIRRORED = {"<": ">", ">": "<", "<=": ">=", ">=": "<="}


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
    for before, word in zip(statement.words, statement.words[1:], strict=False):
        if before == "as":  # the name may stand for a value of any type
            types.pop(word, None)
    for column, operator, constant in _Comparisons(statement, parameters).find(types):
        changes = [_change(constant, kind, operator) for kind in types[column]]
        if all(changes):
            spelt = f"{constant.keyword} '{constant.text}'".lstrip()
            raise InvalidError(f"to compare {spelt} with the column {column}, DuckDB would {changes[0]}")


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


class _Comparisons:
    """Finds where a whole column is compared with text in quotes, or with a parameter that is text."""

    def __init__(self, statement: Statement, parameters: Any) -> None:
        self._tokens = statement.tokens
        self._words = [*statement.words, "", "", ""]
        self._parameters = parameters
        marks = (at for at, token in enumerate(self._tokens) if token.text == "?" and not token.is_name)
        self._numbers = {at: str(number) for number, at in enumerate(marks, 1)}

    def find(self, columns: Mapping[str, Any]) -> Iterator[tuple[str, str, _Constant]]:
        """Yields the name of a column in lower case, an operator and the constant on its right."""
        words = self._words
        for at in range(len(self._tokens)):
            if words[at - 1] in _BINDS_TIGHTER - {"(", "["}:
                continue
            column, end = self._column(at)
            if column in columns:
                yield from ((column, operator, each) for operator, each in self._after_column(end) if each)
            constant, end = self._constant(at)
            if constant and words[at - 1] not in _KEYWORD_TYPES:
                operator, end = self._operator(end)
                column, end = self._column(end)
                if operator and column in columns and words[end] not in _BINDS_TIGHTER:
                    yield column, _MIRRORED.get(operator, operator), constant

    def _after_column(self, at: int) -> Iterator[tuple[str, _Constant | None]]:
        words = self._words
        operator, end = self._operator(at)
        if operator:
            yield operator, self._constant(end)[0]
            return
        at += words[at] == "not"
        if words[at] == "between":
            low, end = self._constant(at + 1)
            yield ">=", low
            if words[end] == "and":
                yield "<=", self._constant(end + 1)[0]
        elif words[at : at + 2] == ["in", "("]:
            end = at + 1
            while end == at + 1 or words[end] == ",":
                item, end = self._constant(end + 1)
                yield "=", item

    def _operator(self, at: int) -> tuple[str, int]:
        end = at
        while self._words[end] in ("=", "<", ">", "!"):
            end += 1
        return "".join(self._words[at:end]), end

    def _column(self, at: int) -> tuple[str, int]:
        """Returns the last part of a name, which is empty if there is none, and the index after it."""
        while at < len(self._tokens) and self._tokens[at].is_name:
            if self._words[at + 1] != ".":
                return self._words[at], at + 1
            at += 2
        return "", at

    def _constant(self, at: int) -> tuple[_Constant | None, int]:
        """Returns None for any other operand. The index is that after the constant, or after one token."""
        keyword = self._words[at] if self._words[at] in _KEYWORD_TYPES else ""
        at += bool(keyword)
        if at >= len(self._tokens) or self._tokens[at].is_name:
            return None, at + 1
        text = self._tokens[at].text
        value = None
        if text.startswith("'"):
            value = text[1:-1]
        elif text in ("?", "$"):
            name = self._numbers.get(at, self._words[at + 1])
            at += text == "$"
            value = self._parameter(name)
        is_whole = keyword or self._words[at + 1] not in _BINDS_TIGHTER
        return (_Constant(value, keyword) if isinstance(value, str) and is_whole else None), at + 1

    def _parameter(self, name: str) -> Any:
        if isinstance(self._parameters, Mapping):
            return self._parameters.get(name)
        if isinstance(self._parameters, list) and name.isdigit() and 0 < int(name) <= len(self._parameters):
            return self._parameters[int(name) - 1]
        return None
