"""Gives DuckDB the values of parameters whole. Its own conversion passes through Python's times and floats."""

import sys
from collections.abc import Callable, Mapping
from decimal import Decimal
from typing import TYPE_CHECKING, Any

import pyarrow as pa

from tidemark._client.columns import _has_nanoseconds, from_values, without_float16
from tidemark._client.errors import InvalidError
from tidemark._client.quoting import quote_name, quote_text
from tidemark._engine.syntax.statement import Statement

from .names import INTERNAL
from .types import MAX_DIGITS, cut_nanoseconds, is_duckdb_1, readable_field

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


def run_with_parameters(cursor: duckdb.DuckDBPyConnection, text: str, parameters: Any) -> duckdb.DuckDBPyRelation:
    """DuckDB 1 holds Python's global lock while it fetches the result of a query with parameters, and so waits forever
    for a scan that needs the lock. It gets the values as variables of the cursor instead.
    """
    if not parameters or not is_duckdb_1():
        return cursor.sql(text, params=parameters)
    try:  # which also checks that the parameters are those of the query
        names = [row[0] for row in cursor.execute(f"DESCRIBE FROM ({text}\n)", parameters).fetchall()]
    except sys.modules["duckdb"].ParserException:  # it is no query
        return cursor.sql(text, params=parameters)
    expressions = {}
    for number, (name, value) in enumerate(by_name(parameters).items()):
        if constant := _without_type(value):  # a variable would give it that of an integer
            expressions[name] = constant
            continue
        variable = f"{INTERNAL}parameter{number}"
        cursor.execute(f"SET VARIABLE {quote_name(variable)} = ?", [value])
        expressions[name] = f"getvariable({quote_text(variable)})"
        if isinstance(value, int):  # as a bare constant, it would take a narrower type from the value beside it
            expressions[name] = f"coalesce({expressions[name]}, NULL)"
    result = cursor.sql(_substituted(Statement(text), expressions))
    if result.columns == names:
        return result
    return result.project(", ".join(f"#{at} AS {quote_name(name)}" for at, name in enumerate(names, 1)))


def _without_type(value: Any) -> str | None:
    """Returns the SQL of a value that has only nulls and lists, and otherwise None."""
    if value is None:
        return "NULL"
    if not isinstance(value, list | tuple):
        return None
    items = []
    for each in value:
        item = _without_type(each)
        if item is None:
            return None
        items.append(item)
    return f"[{', '.join(items)}]"


def _substituted(statement: Statement, expressions: Mapping[str, str]) -> str:
    """Puts expressions, which are named as by by_name, in the place of ?, ?1, $1 and $name."""
    replacements = {}
    highest = 0
    for at, token in enumerate(statement.tokens):
        if statement.keyword(at) not in ("?", "$"):
            continue
        name = str(highest + 1)
        for after in statement.tokens[at + 1 : at + 2]:
            if token.text == "$" or (after.start == token.end and after.text.isdecimal()):
                name = after.text.lower()
                replacements[at + 1] = ""
        if name.isdecimal():
            name = str(int(name))
            highest = max(highest, int(name))
        replacements[at] = f" ({expressions[name]}) "
    return statement.replaced(replacements).text


def _exact(cursor: duckdb.DuckDBPyConnection, value: Any, report_cut: Callable[[str], None]) -> Any:
    if isinstance(value, Decimal) and value.is_finite():
        if len(f"{value.copy_abs():f}".lstrip("0").replace(".", "")) > MAX_DIGITS:  # DuckDB would make it a float
            raise InvalidError(f"DuckDB has no decimal with more than {MAX_DIGITS} digits, as the parameter {value}")
        return value
    if _has_nanoseconds(value):
        value = from_values([value], None)[0]
    while isinstance(value, pa.UnionScalar | pa.DictionaryScalar | pa.RunEndEncodedScalar) and value.is_valid:
        value = value.value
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
