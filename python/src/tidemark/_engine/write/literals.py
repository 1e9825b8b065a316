"""Writes values as expressions of DuckDB."""

import re
from collections.abc import Iterator

import pyarrow as pa

from tidemark._client.quoting import quote_text
from tidemark._engine.syntax.parser import parser_database
from tidemark._engine.types import cut_nanoseconds, readable_schema, select_list

_FLOAT = re.compile(r'(?<!")\bFLOAT\b(?!")')  # which has 64 bits for a client of PostgreSQL


def literals_of(rows: pa.Table, is_postgres: bool = True) -> Iterator[tuple[str, list[str | None]]]:
    """Yields the columns whose values DuckDB can hold. The others stay text, which the server converts when it stores them."""
    names = [each.name for each in rows.schema if select_list(pa.schema([each])) is None and not cut_nanoseconds(rows[each.name].combine_chunks())]
    if not names:
        return
    rows = rows.select(names)
    with parser_database().cursor() as cursor:
        relation = cursor.from_arrow(rows.cast(readable_schema(rows.schema)))
        texts = relation.project("COLUMNS(*)::VARCHAR").fetchall()
        kinds = [_FLOAT.sub("REAL", str(kind)) for kind in relation.types]
    for name, kind, column in zip(names, kinds, zip(*texts, strict=True), strict=True):
        yield name, [None if text is None else _typed(quote_text(text), kind, is_postgres) for text in column]


def _typed(quoted: str, kind: str, is_postgres: bool) -> str:
    if is_postgres:  # where a cast would be given PostgreSQL's meaning
        return f"cast_to_type({quoted}::VARCHAR, NULL::{kind})"
    return f"{quoted}::{kind}"  # which a long statement parses in a third of the time
