"""The result, schema and parameters of one request to a SQL worker."""

import json
from collections.abc import Iterator
from typing import Any

import duckdb
import pyarrow as pa

from ._errors import InvalidError
from ._pushdown import quote_text
from ._sql import Engine, _views
from ._sqlnames import in_duckdb_terms
from ._sqltypes import readable
from ._statement import Statement, split

_BATCH_ROWS = 1 << 15
_BATCH_BYTES = 4 << 20
_MAX_HOURS = 2**63 // (3600 * 10**9)
# DuckDB would export other values, or its own encoding of them.
_LOST_IN_ARROW = {"uhugeint", "bignum", "bit", "time with time zone"}
_CHANGES = {"insert", "update", "delete", "merge", "truncate", "create", "alter", "drop"}
_CHANGES |= {"set", "reset", "use", "begin", "start", "commit", "rollback"}
_NO_QUERY = (
    "the last statement must be a query: SQL changes no table, and settings, views and temporary tables "
    "last for one call. Write rows with `tidemark write`, db.write or bulk ingest"
)


class Query:
    """Statements of which the last gives the result and gets the parameters. Making one runs the others."""

    def __init__(self, engine: Engine, text: str) -> None:
        statements = split(text)
        if not statements or statements[-1].words[0] in _CHANGES:
            raise InvalidError(_NO_QUERY)
        for statement in statements[:-1]:
            engine.query(statement.text, None, {})
        self._engine = engine
        self._text = statements[-1].text
        self._names: list[str] = []
        if not {"?", "$"}.isdisjoint(statements[-1].words):
            parsed = engine._cursor().extract_statements(self._text_for_duckdb())
            self._names = sorted(parsed[-1].named_parameters, key=lambda name: name.zfill(10))

    def run(self, values: pa.Table | None) -> tuple[pa.Schema, Iterator[pa.RecordBatch]]:
        bound = self._bound(values)
        relation = self._relation(self._text, bound)
        reader = _with_checked_intervals(relation).to_arrow_reader(_BATCH_ROWS)
        schema = self._result_schema(_without_dictionaries(reader.schema, relation.columns), bound)
        return schema, (part for batch in reader for part in _parts(_conformed(batch, schema)))

    def schema(self, values: pa.Table | None) -> pa.Schema:
        """Reads no rows. Parameters without values are taken as null."""
        if not self._names:
            relation = self._relation(self._text, self._bound(values))
            return _without_dictionaries(relation.limit(0).to_arrow_reader().schema, relation.columns)
        bound = dict.fromkeys(self._names) if values is None else self._bound(values)
        empty = self._relation(f"FROM ({self._text}\n) LIMIT 0", bound)  # with parameters, DuckDB runs it at once
        return self._result_schema(empty.to_arrow_reader().schema, bound)

    def _result_schema(self, schema: pa.Schema, bound: dict[str, Any] | None) -> pa.Schema:
        """Undoes the numbers that DuckDB may add to the repeated names of a result with parameters."""
        names = schema.names
        if bound and any(name[-1:].isdigit() for name in names):
            names = [row[0] for row in self._relation(f"DESCRIBE {self._text}", bound).fetchall()]
        return _without_dictionaries(schema, names)

    def parameters(self) -> pa.Schema:
        """Gives the types that DuckDB infers, or else text. Only its plan tells them."""
        if not self._names:
            return pa.schema([])
        types: dict[str, str] = {}

        def note(node: dict[str, Any]) -> dict[str, Any]:
            if node.get("expression_class") == "BOUND_PARAMETER":
                types[node["identifier"]] = _type_name(node["return_type"])
            return node

        cursor = self._with_empty_tables()
        (plan,) = cursor.sql(f"SELECT json_serialize_plan({quote_text(self._text_for_duckdb())})").fetchall()[0]
        json.loads(plan, object_hook=note)
        nulls = ", ".join(f"NULL::{types.get(name, 'VARCHAR')}" for name in self._names)
        return _without_dictionaries(cursor.sql(f"SELECT {nulls}").to_arrow_reader().schema, self._names)

    def _text_for_duckdb(self) -> str:
        return in_duckdb_terms(Statement(self._text), self._engine._list_tables(None)).text

    def _with_empty_tables(self) -> duckdb.DuckDBPyConnection:
        """Replaces the views of the server's tables for good, since DuckDB cannot show a plan that scans Arrow."""
        cursor = self._engine._cursor()
        for name in self._engine._attached:
            cursor.register("tidemark:empty", readable(self._engine._open_table(name)[1]).schema.empty_table())
            for view in _views(name):
                cursor.execute(f'DROP VIEW IF EXISTS {view}; CREATE TABLE {view} AS FROM "tidemark:empty"')
        return cursor

    def _relation(self, text: str, parameters: dict[str, Any] | None) -> duckdb.DuckDBPyRelation:
        relation = self._engine.query(text, parameters, {})
        if relation is None:
            raise InvalidError(_NO_QUERY)
        for name, kind in zip(relation.columns, relation.types, strict=True):
            if _contains(kind, _LOST_IN_ARROW):
                raise InvalidError(f"Arrow has no type for the {kind} of column {name}; cast it to VARCHAR")
        return relation

    def _bound(self, values: pa.Table | None) -> dict[str, Any] | None:
        given = 0 if values is None else values.num_columns
        if given != len(self._names):
            raise InvalidError(f"the statement has {len(self._names)} parameters, but got {given} values")
        if values is None:
            return None
        if not all(name.isdigit() for name in self._names) and sorted(values.column_names) != sorted(self._names):
            raise InvalidError(f"the values must have the parameters' names: {', '.join(self._names)}")
        columns = [values.column(at if name.isdigit() else name) for at, name in enumerate(self._names)]
        return {name: column[0] for name, column in zip(self._names, columns, strict=True)}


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


def _type_name(described: dict[str, Any]) -> str:
    name: str = described["id"]
    if name == "DECIMAL":
        return f"DECIMAL({described['type_info']['width']}, {described['type_info']['scale']})"
    is_simple = described.get("type_info") is None and name not in ("UNKNOWN", "ANY", "NULL", "INVALID")
    return name if is_simple else "VARCHAR"


def _without_dictionaries(schema: pa.Schema, names: list[str]) -> pa.Schema:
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
