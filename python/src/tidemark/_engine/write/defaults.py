"""Spells the defaults of columns in SQL, for the statements that name them or see the rows that get them."""

import json

import pyarrow as pa

from tidemark._client.connection import Description
from tidemark._client.defaults import constant_array, constant_json, defaults_to_now, has_default
from tidemark._client.quoting import quote_text
from tidemark._engine.errors import NotSupportedError

from .literals import literals_of

_UNITS = {"s": "second", "ms": "millisecond"}


def default_sql(column: pa.Field) -> str:
    """Returns the expression for the word DEFAULT."""
    if defaults_to_now(column):
        return _now_sql(column.type)
    text = constant_json(column)
    if text is None and has_default(column):
        raise NotSupportedError(f"the default of column {column.name} is not applied; give its value")
    if text is None:
        return "NULL"
    for _, (literal,) in literals_of(pa.table({"value": constant_array(column)})):
        if literal:
            return literal
    return quote_text(json.loads(text) if text.startswith('"') else text)  # which the server converts


def _now_sql(kind: pa.DataType) -> str:
    if pa.types.is_date(kind):
        return "CAST(now() AS DATE)"
    now = "now()" if kind.tz else "CAST(now() AS TIMESTAMP)"
    return f"date_trunc('{_UNITS[kind.unit]}', {now})" if kind.unit in _UNITS else now


def missing_defaults(table: Description, given: list[pa.Field]) -> dict[str, str]:
    """Returns the expressions for the columns that an INSERT leaves out. The server refuses it if one has a default that is not applied."""
    names = {column.name for column in given}
    applied = (column for column in table.schema if defaults_to_now(column) or constant_json(column))
    return {column.name: default_sql(column) for column in applied if column.name not in names}
