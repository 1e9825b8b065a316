"""Translates the filters that DuckDB and Polars push down into the server's filter language."""

import math
import re
from dataclasses import dataclass
from decimal import Decimal

import pyarrow as pa

from .errors import InvalidError
from .expression import Call, Column, Literal, Node, columns_of, decode, operands
from .lazy import pc
from .quoting import quote_name, quote_text

MAX_FILTER_BYTES = 200_000  # below the server's limit
_COMPARISONS = {
    "equal": "=",
    "not_equal": "<>",
    "less": "<",
    "less_equal": "<=",
    "greater": ">",
    "greater_equal": ">=",
}
_CONNECTIVES = {"and_kleene": " AND ", "or_kleene": " OR "}
_UNIT_DIGITS = {"s": 0, "ms": 3, "us": 6, "ns": 9}
_MATCH_NULLS = 0  # of Arrow's SetLookupOptions::NullMatchingBehavior
_PARENTHESIS_OR_QUOTED = re.compile(r"""[()]|'[^']*'|"[^"]*"|`[^`]*`|--[^\n]*|/\*.*?(?:\*/|$)""", re.DOTALL)


class _UntranslatableError(Exception):
    pass


@dataclass(frozen=True)
class Pushdown:
    where: str | None
    """The conditions that the server can check."""
    complete: bool
    """Whether those are the whole filter."""
    columns: set[str] | None
    """The columns that the filter reads; None if they are unknown."""


def translate(expression: pc.Expression) -> Pushdown:
    root = decode(expression)
    if root is None:
        return Pushdown(None, False, None)
    conditions = operands(root, "and_kleene")
    texts = []
    size = 0
    for condition in conditions:
        try:
            text = _condition(condition)
        except (_UntranslatableError, pa.ArrowException, LookupError, TypeError, AttributeError):  # unknown options
            continue
        if size + len(text.encode()) <= MAX_FILTER_BYTES:
            texts.append(text)
            size += len(text.encode())
    return Pushdown(" AND ".join(texts) or None, len(texts) == len(conditions), columns_of(root))


def both(first: str | None, second: str | None) -> str | None:
    """Returns the conjunction of two filters. The line break ends a comment."""
    return f"({first}\n) AND ({second}\n)" if first and second else first or second


def check_parentheses(filter: str) -> None:
    """Refuses a filter that closes more than it opens, which in `both` would select rows that the other rules out."""
    depth = 0
    for token in _PARENTHESIS_OR_QUOTED.finditer(filter):
        depth += {"(": 1, ")": -1}.get(token[0], 0)
        if depth < 0:
            raise InvalidError(f'invalid filter at position {token.start() + 1}: unexpected ")"')


def _condition(node: Node) -> str:
    match node:
        case Column() | Literal():
            return _operand(node)
        case Call(function, (left, right)) if function in _COMPARISONS:
            return f"{_operand(left)} {_COMPARISONS[function]} {_operand(right)}"
        case Call(function) if function in _CONNECTIVES:  # as one chain, which stays below the server's limit of depth
            return "(" + _CONNECTIVES[function].join(map(_condition, operands(node, function))) + ")"
        case Call("invert", (inner,)):
            return f"NOT ({_condition(inner)})"
        case Call("is_valid", (Column() as column,)):
            return f"{_operand(column)} IS NOT NULL"
        case Call("is_null", (Column() as column,), options) if not (options and options["nan_is_null"].as_py()):
            return f"{_operand(column)} IS NULL"
        case Call("is_nan", (Column() as column,)):
            return f"{_operand(column)} = 'NaN'"
        case Call("is_in", (Column() as column,), options) if options["null_matching_behavior"].as_py() == _MATCH_NULLS:
            values = options["value_set"].values
            nulls = "IS NULL OR" if values.null_count else "IS NOT NULL AND"  # Arrow's is_in is never null
            return f"({_operand(column)} {nulls} {membership(column, values)})"
        case Call(
            "if_else", (Call("is_valid", (Column() as column,)), Call("is_in", (tested,), options), Literal(other))
        ):
            # DuckDB's form of SQL's IN.
            values = options["value_set"].values
            if tested == column and not other.is_valid and len(values) > values.null_count:
                return membership(column, values)
    raise _UntranslatableError


def membership(column: Column, values: pa.Array) -> str:
    """Returns the filter for rows that have one of the values that are not null."""
    literals = [_literal(value) for value in values if value.is_valid]
    return f"{_operand(column)} IN ({', '.join(literals)})" if literals else "FALSE"


def _operand(node: Node) -> str:
    if isinstance(node, Column):
        return ".".join(map(quote_name, node.path))
    if isinstance(node, Literal):
        return _literal(node.value)
    raise _UntranslatableError


def _literal(value: pa.Scalar) -> str:
    kind = value.type
    if not value.is_valid:
        return "NULL"
    if pa.types.is_timestamp(kind):
        utc = value.cast(pa.timestamp(kind.unit)).cast(pa.string()).as_py()
        return f"TIMESTAMP '{utc}{'Z' if kind.tz else ''}'"
    if pa.types.is_date(kind):
        return f"DATE '{value.cast(pa.string()).as_py()}'"
    if pa.types.is_time(kind):
        return f"TIME '{value.cast(pa.string()).as_py()}'"
    if pa.types.is_duration(kind):
        return f"INTERVAL '{Decimal(value.value).scaleb(-_UNIT_DIGITS[kind.unit]):f} seconds'"
    match value.as_py():
        case bool(truth):
            return "TRUE" if truth else "FALSE"
        case float(number) if math.isnan(number):
            return "'NaN'"
        case float(number) if math.isinf(number):
            return "'Infinity'" if number > 0 else "'-Infinity'"
        case int(number) | float(number):
            return repr(number)
        case Decimal() as exact:
            return f"{exact:f}"
        case str(text):
            return quote_text(text)
        case bytes(data):
            return f"X'{data.hex()}'"
    raise _UntranslatableError
