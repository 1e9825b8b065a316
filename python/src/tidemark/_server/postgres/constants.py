"""Writes values in PostgreSQL's text format as constants of DuckDB, in which their text stands only within quotes."""

import re
from decimal import Decimal

from tidemark._client.quoting import quote_text
from tidemark._engine.errors import InvalidTextError, NumberRangeError
from tidemark._engine.types import MAX_DIGITS

from .functions import unsupported

_INTEGERS = {"SMALLINT", "INTEGER", "BIGINT", "INT2", "INT4", "INT8"}
_WITHOUT_ZONE = {"DATE", "TIME", "TIMESTAMP"}
_TIMES = {*_WITHOUT_ZONE, "TIMESTAMPTZ", "TIMESTAMP WITH TIME ZONE"}
BYTES = {"BLOB", "BYTEA"}
CONVERTED = {*_INTEGERS, *_TIMES, *BYTES, "DECIMAL"}
"""Has the types whose text DuckDB may read otherwise than PostgreSQL."""

HEX_BYTES = re.compile(r"\\x((?:[0-9a-fA-F]{2})*)")
_ESCAPED_BYTE = re.compile(rb"\\(\\|[0-3][0-7]{2})?")
_NUMBER = re.compile(r"\s*[+-]?(\d+\.?\d*|\.\d+)([eE][+-]?\d{1,3})?\s*", re.ASCII)
_WITH_OFFSET = re.compile(r"(\d+-\d\d-\d\d |(?:\d+-\d\d-\d\d[ T])?\d\d:[\d:.]+ ?)(?:Z|[+-]\d\d[\d:]*)")
# An element of an array, in quotes or without the white space around it, and the comma or brace that follows.
_ELEMENT = re.compile(r'\s*(?:"((?:[^"\\]|\\.)*)"|((?:\s*(?:[^\s"\\{},]|\\.))+))\s*(?:,|(\})\s*\Z)', re.DOTALL | re.ASCII)


def constant(text: str | None, kind: str) -> str:
    """kind is a type of DuckDB. It is empty for text, which takes the type of its place."""
    cast = f"::{kind}" if kind else ""
    if text is None:
        return "NULL" + cast
    if kind.endswith("[]"):
        values = [constant(each, kind.removesuffix("[]")) for each in elements(text)]
        would_round = kind == "DECIMAL[]" and values
        return f"[{', '.join(values)}]{'' if would_round else cast}"
    if kind == "DECIMAL":
        if exact := exact_number(text):
            return exact
        raise InvalidTextError(f"{text!r:.100} is not a finite number")
    if kind in BYTES:
        return f"unhex('{_hex(text)}')"
    if kind in _INTEGERS and re.search("[.eE]", text):  # DuckDB would round it
        raise InvalidTextError(f"invalid input syntax for type {kind.lower()}: {text!r:.100}")
    return quote_text(_time(text, kind) if kind in _TIMES else text) + cast


def untyped_array(text: str) -> str:
    """Takes an array in braces. Returns a list whose elements take the type of their place."""
    return f"[{', '.join(constant(each, '') for each in elements(text))}]"


def elements(array: str) -> list[str | None]:
    """Reads an array in braces."""
    if re.match(r"\s*\{\s*\{", array):
        raise unsupported("an array must have one dimension")
    if re.fullmatch(r"\s*\{\s*\}\s*", array):
        return []
    found: list[str | None] = []
    part = re.match(r"\s*\{", array)
    while part and (part := _ELEMENT.match(array, part.end())):
        quoted, bare, closing = part.groups()
        is_null = bare is not None and bare.upper() == "NULL"
        found.append(None if is_null else re.sub(r"(?s)\\(.)", r"\1", bare or quoted))
        if closing:
            return found
    raise InvalidTextError(f"malformed array literal: {array!r:.100}")


def exact_number(text: str) -> str | None:
    """Gives a number the decimal type that holds just its digits. Returns None for other text."""
    if not _NUMBER.fullmatch(text):
        return None
    plain = f"{Decimal(text):f}"
    whole, _, decimals = plain.lstrip("-0").partition(".")
    precision = max(len(whole + decimals), 1)
    if precision > MAX_DIGITS:
        raise NumberRangeError(
            f"DuckDB has no decimal with more than {MAX_DIGITS} digits, as {text:.100}"
        )
    return f"'{plain}'::DECIMAL({precision}, {len(decimals)})"


def _hex(text: str) -> str:
    """Reads bytes in the hex format, or in the older one with octal escapes."""

    def byte(escape: re.Match[bytes]) -> bytes:
        if escape[1] is None:
            raise InvalidTextError("invalid input syntax for type bytea")
        return b"\\" if escape[1] == b"\\" else bytes([int(escape[1], 8)])

    digits = HEX_BYTES.fullmatch(text)
    return digits[1] if digits else _ESCAPED_BYTE.sub(byte, text.encode()).hex()


def _time(text: str, kind: str) -> str:
    """Moves the era to where DuckDB reads it. Removes an offset that the type lacks, as PostgreSQL does: JDBC always sends one."""
    time = text.removesuffix(" BC")
    if kind in _WITHOUT_ZONE and (parts := _WITH_OFFSET.fullmatch(time)):
        time = parts[1]
    if text.endswith(" BC"):
        day, _, clock = time.partition(" ")
        time = f"{day} (BC) {clock}"
    return time.strip()
