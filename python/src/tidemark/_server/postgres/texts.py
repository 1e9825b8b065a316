"""The rules for values that become text or JSON."""

import re

from tidemark._engine.syntax.node import Node
from tidemark._engine.syntax.parser import VARIABLE
from tidemark._engine.syntax.tree import Tree

from .corrections import Call
from .functions import steps

_ARRAY = "the text of an array is [1, 2] here, and {1,2} in PostgreSQL; to choose its form, use array_to_string"
_NESTED = "the times, intervals, bytes, reals and unnamed fields of a row become other JSON than in PostgreSQL; use json_build_object"


def _float(digits: int) -> str:
    """PostgreSQL writes an exponent from 10 ** digits on, and DuckDB from 10 ** 16."""
    return steps(
        "text := CAST($1 AS VARCHAR)",
        rf"""CASE WHEN regexp_full_match(@text, '-?\d{{{digits + 1},}}\.\d*')
            THEN regexp_replace(regexp_replace(replace(@text, '.', ''), '\d', '\0.'), '\.?0*$', '')
                || printf('e+%02d', strpos(ltrim(@text, '-'), '.') - 2)
            ELSE replace(regexp_replace(regexp_replace(@text, '\.0$', ''), '-?nan', 'NaN'), 'inf', 'Infinity') END""",
    )


FLOAT_TEXTS = {"DOUBLE": _float(15), "FLOAT": _float(6)}
# PostgreSQL has a plural for -1, and a sign on the part after a negative one.
_INTERVAL = r"""regexp_replace(regexp_replace(replace(CAST($1 AS VARCHAR), 'month', 'mon'),
    '-1 (year|mon|day)\b', '\0s', 'g'), '(-\d+ \w+ )(\d)', '\1+\2', 'g')"""
_TEXTS = {"BLOB": r"'\x' || lower(hex($1))", "INTERVAL": _INTERVAL}
LEADING_POINT = r"^(-?)\."
"""DuckDB prints no zero before the point of a decimal whose digits all come after it."""

WITH_LEADING_ZERO = rf"regexp_replace(CAST($1 AS VARCHAR), '{LEADING_POINT}', '\10.')"
_TIMESTAMP = "regexp_replace(CAST($1 AS VARCHAR), ' ', 'T')"
_NOT_FINITE = "to_json(replace(regexp_replace(CAST($1 AS VARCHAR), '-?nan', 'NaN'), 'inf', 'Infinity'))"
_JSON_VALUES = _TEXTS | dict.fromkeys(["TIMESTAMP", "TIMESTAMP_S", "TIMESTAMP_MS", "TIMESTAMP_NS"], _TIMESTAMP)
_JSON_VALUES |= {
    "TIMESTAMP WITH TIME ZONE": rf"regexp_replace({_TIMESTAMP}, '[+-]\d\d$', '\0:00')",
    "DOUBLE": f"CASE WHEN isfinite($1) THEN to_json($1) ELSE {_NOT_FINITE} END",
    "FLOAT": f"CASE WHEN isfinite($1) THEN CAST(CAST($1 AS VARCHAR) AS JSON) ELSE {_NOT_FINITE} END",
}
JSON_FLOAT = rf"CASE WHEN isfinite($1) THEN CAST(regexp_replace(CAST($1 AS VARCHAR), '\.0$', '') AS JSON) ELSE {_NOT_FINITE} END"


def print_operands(call: Call) -> None:
    """Floats already have their text, and so have the arrays in a cast."""
    is_concat = call.name.startswith("concat")
    for at, kind in enumerate(call.types):
        if kind in _TEXTS:
            call.convert(at, _TEXTS[kind])
        elif re.fullmatch(r"DECIMAL\((\d+), ?\1\)", kind) and call.session.corrects_digits:
            call.convert(at, WITH_LEADING_ZERO)
        elif kind == "BOOLEAN" and is_concat:
            call.convert(at, "left(CAST($1 AS VARCHAR), 1)")
        elif kind.endswith("]") and call.name not in ("::", "format"):
            call.warn(_ARRAY)


def is_hashed(tree: Tree, node: Node) -> bool:
    """Reports whether JSON serves only to compare tables, as in the dbt adapter."""
    return any(each.function == "md5_number_lower" for each in tree.ancestors(node))


def make_json(call: Call) -> None:
    if is_hashed(call.tree, call.node):
        return
    values = _JSON_VALUES | dict.fromkeys(FLOAT_TEXTS if call.session.corrects_digits else (), JSON_FLOAT)
    for at, kind in enumerate(call.types):
        element = kind.removesuffix("[]")
        if kind in values:
            call.convert(at, values[kind])
        elif element in values:
            call.convert(at, f"list_transform($1, lambda {VARIABLE}: {values[element].replace('$1', VARIABLE)})")
        elif call.operands[at].row_values or re.search(r"\b(BLOB|INTERVAL|FLOAT|TIMESTAMP\w*)\b", kind):
            call.warn(_NESTED)
