"""Makes queries for the rows of a table, with the hidden first column.

What a query needs is put into a cursor of DuckDB, under names with a prefix.
report_cut is told of nanoseconds that DuckDB is about to drop. Its exception ends the statement.
"""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Any

import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.dataset as ds

from tidemark._client.errors import Error
from tidemark._client.quoting import quote_name
from tidemark._client.scan import POSITION, PositionScan, Scan, Source
from tidemark._client.table import Table
from tidemark._engine.lake.plan import LakePlan
from tidemark._engine.names import INTERNAL, ROW
from tidemark._engine.types import cut_nanoseconds, readable, select_list

from .pinned import PinnedCount, PinnedState

if TYPE_CHECKING:
    import duckdb

_COUNT_BATCH_ROWS = 1 << 20
_ESTIMATE_SECONDS = 2


def _register(cursor: duckdb.DuckDBPyConnection, name: str, schema: pa.Schema, rows: _CountingTable) -> str:
    """Returns a query for the rows of a table, whose own columns are described by the schema."""
    cursor.register(name, rows)
    values = select_list(schema)
    if values is None:
        return f"FROM {quote_name(name)}"
    return f"SELECT {ROW}, {', '.join(values)} FROM {quote_name(name)}"


def select_rows(
    cursor: duckdb.DuckDBPyConnection,
    prefix: str,
    source: Source,
    report_cut: Callable[[str], None],
    *,
    is_repeated: bool,
    may_join: bool,
) -> str:
    """Returns a query for the rows that the server sends. Repeated scans get the same state."""
    shown = readable(source)
    rows = _CountingTable(shown, PinnedState(shown) if is_repeated else None, report_cut)
    scan = _register(cursor, f"{prefix}:scan", source.schema, rows)
    size = _size(source) if may_join else 0
    if not size:
        return scan
    # DuckDB expects one row of an Arrow scan, and so may join large tables without a condition. It has no way to be
    # told better, except a union with something that it expects to have so many distinct rows, and that has none.
    nothing = _register(cursor, f"{prefix}:none", source.schema, _EmptyTable(shown, None, report_cut))
    tables = f"system.main.range({size}) AS numbers(n), ({nothing}) AS nothing"
    expected = f"SELECT CASE WHEN system.main.hash(numbers.n) = 0 THEN COLUMNS(nothing.*) END FROM {tables}"
    return f"{expected} UNION ALL {scan}"


def select_counted(
    cursor: duckdb.DuckDBPyConnection, prefix: str, source: Source, report_cut: Callable[[str], None]
) -> str:
    """Returns a query for rows that a statement only counts. Like a lake's files, they show the table as it is now."""
    shown = readable(source)
    try:
        state = PinnedCount(shown)
    except Error:  # a scan raises it again, if the statement needs one
        state = None
    return _register(cursor, f"{prefix}:scan", source.schema, _CountingTable(shown, state, report_cut))


def select_nulls(cursor: duckdb.DuckDBPyConnection, source: Source) -> str:
    """Returns a query that has the columns of a table, and does not read it."""
    schema = readable(source).schema
    types = dict(zip(schema.names, cursor.from_arrow(schema.empty_table()).types, strict=True))
    nulls = (f"NULL::{types.get(name, 'DOUBLE')} AS {quote_name(name)}" for name in source.schema.names)  # as select_list
    return f"SELECT NULL AS {ROW}, {', '.join(nulls)}"


def _size(source: Source) -> int:
    """Returns the number of a table's rows, or 0 if the server does not tell it at once."""
    try:
        counted = source.connection.action_once("count_rows", timeout=_ESTIMATE_SECONDS, quiet=True, name=source.name)
        return int(counted["rows"])
    except Error:  # a scan raises it again, if the statement needs one
        return 0


def select_plan(
    cursor: duckdb.DuckDBPyConnection, prefix: str, source: Source, plan: LakePlan, report_cut: Callable[[str], None]
) -> str:
    """Returns a query for the rows of a lake's files and of the rest of its log."""
    selects = plan.selects(cursor, prefix)
    if plan.tail:
        shown = readable(source)
        tail = _CountingTable(shown, PinnedState(shown, plan.tail, plan.tail_rows), report_cut)
        selects.append(_register(cursor, f"{prefix}:tail", source.schema, tail))
    return " UNION ALL ".join(selects)


def register_handle(
    cursor: duckdb.DuckDBPyConnection, name: str, source: Source, report_cut: Callable[[str], None], may_join: bool
) -> None:
    """Gives DuckDB the result of db.table() with the same care as a table that a statement names."""
    select = select_rows(cursor, f"{INTERNAL}handle:{name}", source, report_cut, is_repeated=False, may_join=may_join)
    cursor.execute(f"CREATE TEMP VIEW {quote_name(name)} AS SELECT * EXCLUDE ({ROW}) FROM ({select})")


class _CountingTable(Table):
    """A table with the hidden first column."""

    def __init__(
        self, source: Source, state: PinnedState | PinnedCount | None, report_cut: Callable[[str], None]
    ) -> None:
        super().__init__(replace(source, schema=source.schema.insert(0, pa.field(ROW, pa.null()))), {})
        self._rows = source
        self._state = state
        self._report_cut = report_cut

    def scanner(self, columns: Sequence[str] | None = None, filter: pc.Expression | None = None, **tuning: Any) -> Any:
        names = self.schema.names if columns is None else list(columns)
        stored = [name for name in names if name != ROW]
        kind = PositionScan if POSITION[0] in self._rows.schema.names else Scan
        scan = self._state.scan(stored, filter) if self._state else kind(self._rows, stored, filter)
        return _DuckDBScan(scan, names.index(ROW) if ROW in names else None, self._check)

    def _check(self, batch: pa.RecordBatch) -> None:
        for inspect in self._rows.inspectors:
            inspect(batch)
        for name, values in zip(batch.schema.names, batch.columns, strict=True):
            if reason := cut_nanoseconds(values):
                self._report_cut(f"the column {name} of {self.name} has nanoseconds, but {reason}")


class _EmptyTable(_CountingTable):
    """Has the columns of a table, and no rows."""

    def scanner(self, columns: Sequence[str] | None = None, filter: pc.Expression | None = None, **tuning: Any) -> Any:
        schema = self.schema if columns is None else pa.schema(map(self.schema.field, columns))
        return ds.Scanner.from_batches(iter(()), schema=schema)


class _DuckDBScan:
    """A scan whose batches are checked, and get the hidden column at a position unless that is None."""

    def __init__(self, scan: Scan, position: int | None, check: Callable[[pa.RecordBatch], None]) -> None:
        self._scan = scan
        self._position = position
        self._check = check

    def to_reader(self) -> pa.RecordBatchReader:
        if self._position is None:
            return pa.RecordBatchReader.from_batches(
                self._scan.projected_schema, self._checked(self._scan.to_batches())
            )
        field = pa.field(ROW, pa.null())
        schema = self._scan.projected_schema.insert(self._position, field)
        if len(schema) > 1:
            checked = self._checked(self._scan.to_batches())
            batches = (b.add_column(self._position, field, pa.nulls(b.num_rows)) for b in checked)
        else:
            rows = self._scan.count_rows()
            sizes = (min(_COUNT_BATCH_ROWS, rows - start) for start in range(0, rows, _COUNT_BATCH_ROWS))
            batches = (pa.record_batch([pa.nulls(size)], schema=schema) for size in sizes)
        return pa.RecordBatchReader.from_batches(schema, batches)

    def _checked(self, batches: Iterator[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
        for batch in batches:
            self._check(batch)
            yield batch
