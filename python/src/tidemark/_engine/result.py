"""Turns a result of DuckDB into batches for the server, with every value whole."""

from collections.abc import Iterator
from typing import TYPE_CHECKING, Any

import pyarrow as pa

from tidemark._client.errors import InvalidError
from tidemark._client.quoting import quote_text

if TYPE_CHECKING:
    import duckdb

_BATCH_ROWS = 1 << 15
_BATCH_BYTES = 4 << 20
_MAX_HOURS = 2**63 // (3600 * 10**9)
# DuckDB would export other values, or its own encoding of them.
_LOST_IN_ARROW = {"uhugeint", "bignum", "bit", "time with time zone"}

Rows = tuple[pa.Schema, Iterator[pa.RecordBatch]]


def check_types(relation: duckdb.DuckDBPyRelation) -> None:
    for name, kind in zip(relation.columns, relation.types, strict=True):
        if _contains(kind, _LOST_IN_ARROW):
            raise InvalidError(f"Arrow has no type for the {kind} of column {name}; cast it to VARCHAR")


def rows_of(relation: duckdb.DuckDBPyRelation) -> Rows:
    """Starts a query. Its batches are not empty, and have a few megabytes at most."""
    check_types(relation)
    reader = _with_checked_intervals(relation).to_arrow_reader(_BATCH_ROWS)
    schema = without_dictionaries(reader.schema, relation.columns)
    return schema, (part for batch in reader for part in _parts(_conformed(batch, schema)))


def _contains(kind: Any, ids: set[str]) -> bool:
    if kind.id in ("list", "array", "struct", "map", "union"):
        return any(_contains(child, ids) for _, child in kind.children if not isinstance(child, int))
    return kind.id in ids


def _with_checked_intervals(relation: duckdb.DuckDBPyRelation) -> duckdb.DuckDBPyRelation:
    """Fails on an interval whose hours overflow Arrow's nanoseconds, which DuckDB would export as another value."""
    if not any(_contains(kind, {"interval"}) for kind in relation.types):
        return relation
    values = []
    for at, (name, kind) in enumerate(zip(relation.columns, relation.types, strict=True), 1):
        value = f"#{at}"
        if _contains(kind, {"interval"}):
            hours = f"[abs(hour({value}))]"
            if kind.id != "interval":
                hours = rf"regexp_extract_all({value}::VARCHAR, '(\d+):\d\d:\d\d', 1)::DOUBLE[]"
            reason = f"an interval in column {name} has too many hours for Arrow; cast it to VARCHAR"
            value = f"[{value}][if(list_max({hours}) >= {_MAX_HOURS}, error({quote_text(reason)}), 1)]"
        values.append(value)
    return relation.project(", ".join(values))


def without_dictionaries(schema: pa.Schema, names: list[str]) -> pa.Schema:
    return pa.schema([_plain(field).with_name(name) for field, name in zip(schema, names, strict=True)])


def _plain(field: pa.Field) -> pa.Field:
    """Makes text of enums, since results are sent as single batches."""
    kind = field.type
    if pa.types.is_dictionary(kind):
        kind = kind.value_type
    elif pa.types.is_map(kind):
        kind = pa.map_(_plain(kind.key_field), _plain(kind.item_field))
    elif pa.types.is_struct(kind):
        kind = pa.struct([_plain(child) for child in kind])
    elif pa.types.is_list(kind):
        kind = pa.list_(_plain(kind.value_field))
    elif pa.types.is_fixed_size_list(kind):
        kind = pa.list_(_plain(kind.value_field), kind.list_size)
    return field.with_type(kind)


def _conformed(batch: pa.RecordBatch, schema: pa.Schema) -> pa.RecordBatch:
    pairs = zip(batch.columns, schema.types, strict=True)
    return pa.record_batch([each if each.type == kind else each.cast(kind) for each, kind in pairs], schema=schema)


def _parts(batch: pa.RecordBatch) -> Iterator[pa.RecordBatch]:
    """Bounds what the server holds of a result at once."""
    if batch.num_rows > 1 and pa.ipc.get_record_batch_size(batch) > _BATCH_BYTES:
        yield from _parts(batch.slice(0, batch.num_rows // 2))
        yield from _parts(batch.slice(batch.num_rows // 2))
    elif batch.num_rows:
        yield batch
