"""The rules for the parts of times, and for time zones."""

import re

from tidemark._client.quoting import quote_text

from .corrections import Call

_VARIABLE_UNIT = "with a unit that is no constant, seconds lose their fraction and centuries begin a year earlier than in PostgreSQL; choose with CASE"
_CENTURY = "date_trunc begins a century or millennium in 2000 here, and in 2001 in PostgreSQL; use extract and make_date"
_FRACTIONS = dict.fromkeys(["s", "sec", "secs", "second", "seconds"], "0.000001")
_FRACTIONS |= dict.fromkeys(["ms", "msec", "msecs", "mseconds", "millisecond", "milliseconds"], "0.001")

# To PostgreSQL these are fixed offsets, in hours east of UTC. DuckDB takes them for places, some on other continents.
_OFFSETS = {"HST": -10, "PST": -8, "MST": -7, "CST": -6, "EST": -5, "AST": -4, "WET": 0, "BST": 1, "CET": 1, "MET": 1}
_OFFSETS |= {"EET": 2, "IST": 2, "EAT": 3, "JST": 9}
_NAMED_ZONE = r"(?i)utc|gmt|uct|.*/.*|[a-z][a-z-]{3,}|[a-z]{3}\d[a-z]{3}"
# No zone has the name that the last case gives, so DuckDB fails with it.
_ZONE = rf"""CASE WHEN regexp_full_match($1, '{_NAMED_ZONE}') THEN $1
    {" ".join(f"WHEN upper($1) = '{name}' THEN 'Etc/GMT{-hours:+}'" for name, hours in _OFFSETS.items())}
    WHEN regexp_full_match($1, '(?i)(utc|gmt)[+-]\d\d?') THEN printf('Etc/GMT%+d', CAST(substr($1, 4) AS INTEGER))
    ELSE 'name a place such as Europe/Oslo, not ' || $1 END"""

MISREAD_TIME = "write a date as 2026-01-31, and a zone as an offset or a place, since PostgreSQL reads this text otherwise"
_YEAR_LAST = r"^\s*\d\d?[-/]\d\d?[-/]\d\d?(\s|$)"
_ABBREVIATED = r":\d\d(\.\d+)? *([a-fh-tv-z][a-z][a-z]|(utc|gmt)[+-][\d:]+)\s*$"
_MISREAD = f"(?i){_YEAR_LAST}|^\\s*\\d+-\\d+-\\d+[ t]\\d[\\d:]*{_ABBREVIATED}"
READABLE_TIME = f"regexp_replace($1, {quote_text(_MISREAD)}, '({MISREAD_TIME}) \\0')"
"""Gives a text that DuckDB would misread a prefix with which its cast fails."""


def is_misread(text: str) -> bool:
    return len(text) < 60 and bool(re.search(_MISREAD, text))


def extract_part(call: Call) -> None:
    """DuckDB drops the fraction of seconds."""
    factor = _FRACTIONS.get((call.text(0) or "").lower())
    if factor and len(call.operands) == 2:
        exact = f"microsecond($2) * {factor}"
        call.replace(exact if call.spelling == "extract" else f"CAST({exact} AS DOUBLE)")
    elif call.is_variable(0) and call.operands[0].function != "list_value":  # which gives a struct
        call.warn(_VARIABLE_UNIT)


def truncate(call: Call) -> None:
    if call.is_variable(0):
        call.warn(_VARIABLE_UNIT)
    elif (call.text(0) or "").lower().startswith(("cent", "mil")) and not (call.text(0) or "").lower().startswith("millis"):
        call.warn(_CENTURY)
    _date_as_instant(call, "TIMESTAMP WITH TIME ZONE")


def move_to_zone(call: Call) -> None:
    if len(call.operands) == 2 and call.types[0] != "INTERVAL":
        name_zone(call, 0)
    _date_as_instant(call, "TIMESTAMP")


def make_instant(call: Call) -> None:
    if len(call.operands) == 7:
        name_zone(call, 6)


def name_zone(call: Call, at: int) -> None:
    zone = call.text(at)
    if zone is not None and zone.upper() in _OFFSETS:
        call.convert(at, f"'Etc/GMT{-_OFFSETS[zone.upper()]:+}'")
    elif call.is_variable(at) or (zone is not None and not re.fullmatch(_NAMED_ZONE, zone)):
        call.convert(at, _ZONE)


def _date_as_instant(call: Call, result_type: str) -> None:
    """Where a function takes no date, PostgreSQL makes a timestamptz of it, and DuckDB a timestamp."""
    if call.types[1:] == ["DATE"]:
        call.convert(1, "CAST($1 AS TIMESTAMPTZ)")
        call.result_type = result_type
