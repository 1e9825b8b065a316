"""Runs DuckDB in this process over the tables that a query names."""

import re
import threading
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Any

import pyarrow as pa
import pyarrow.compute as pc

from ._errors import InvalidError
from ._pushdown import quote_name
from ._scan import Scan, Source
from ._table import Table

if TYPE_CHECKING:
    import duckdb

# DuckDB reads a table's first column when it needs none, as for count(*). This hidden one costs no transfer.
_ROW = "__tidemark_row"
_COUNT_BATCH_ROWS = 1 << 20
_CREATE_TABLE = re.compile(r"\s*create\s+(or\s+replace\s+)?table\b", re.IGNORECASE)


def mentions(query: str, name: str) -> bool:
    """Reports whether a query may refer to a name. A false match costs only the table's description."""
    return name.lower() in query.lower() and bool(re.search(rf"(?<!\w){re.escape(name)}(?!\w)", query, re.IGNORECASE))


class Engine:
    """A DuckDB database in memory that holds a view for each table. Safe for concurrent use."""

    def __init__(self) -> None:
        self._lock = threading.Lock()  # concurrent changes of DuckDB's catalog conflict
        self._root: duckdb.DuckDBPyConnection | None = None

    def query(
        self, query: str, parameters: Any, sources: Sequence[Source], frames: Mapping[str, Any]
    ) -> "duckdb.DuckDBPyRelation":
        if _CREATE_TABLE.match(query):
            raise InvalidError("that table would exist only in this process; use db.write(name, db.sql(...))")
        with self._lock:
            cursor = self._cursor()
            for source in sources:
                _attach(cursor, source)
        for name, frame in frames.items():
            cursor.register(name, frame)
        return cursor.sql(query, params=parameters)

    def _cursor(self) -> "duckdb.DuckDBPyConnection":
        if self._root is None:
            try:
                import duckdb
            except ImportError as error:
                raise ImportError("db.sql() needs DuckDB: pip install duckdb") from error
            # Replacement scans would find the variables of this module.
            self._root = duckdb.connect(config={"python_enable_replacements": False})
        return self._root.cursor()


def _attach(cursor: "duckdb.DuckDBPyConnection", source: Source) -> None:
    """Makes a view of a table. The view is shared, but resolves to what each cursor has registered."""
    database, table = source.name.split(".", 1)
    registered = f"tidemark:{source.name}"
    cursor.register(registered, _CountingTable(source))
    cursor.execute(f"CREATE SCHEMA IF NOT EXISTS {quote_name(database)}")
    views = [f"{quote_name(database)}.{quote_name(table)}"]
    if database == "default":
        views.append(quote_name(table))
    for view in views:
        cursor.execute(f"CREATE OR REPLACE VIEW {view} AS SELECT * EXCLUDE ({_ROW}) FROM {quote_name(registered)}")


class _CountingTable(Table):
    """A table with the hidden first column."""

    def __init__(self, source: Source) -> None:
        super().__init__(replace(source, schema=source.schema.insert(0, pa.field(_ROW, pa.null()))), {})
        self._rows = source

    def scanner(self, columns: Sequence[str] | None = None, filter: pc.Expression | None = None, **tuning: Any) -> Any:
        names = self.schema.names if columns is None else list(columns)
        scan = Scan(self._rows, [name for name in names if name != _ROW], filter)
        return _WithRowColumn(scan, names.index(_ROW)) if _ROW in names else scan


class _WithRowColumn:
    def __init__(self, scan: Scan, position: int) -> None:
        self._scan = scan
        self._position = position

    def to_reader(self) -> pa.RecordBatchReader:
        field = pa.field(_ROW, pa.null())
        schema = self._scan.projected_schema.insert(self._position, field)
        if len(schema) > 1:
            batches = (b.add_column(self._position, field, pa.nulls(b.num_rows)) for b in self._scan.to_batches())
        else:
            rows = self._scan.count_rows()
            sizes = (min(_COUNT_BATCH_ROWS, rows - start) for start in range(0, rows, _COUNT_BATCH_ROWS))
            batches = (pa.record_batch([pa.nulls(size)], schema=schema) for size in sizes)
        return pa.RecordBatchReader.from_batches(schema, batches)
