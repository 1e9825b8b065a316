"""Reads the rows of a table that match a filter."""

import json
from collections import deque
from collections.abc import Callable, Generator, Iterator, Sequence
from contextlib import closing
from dataclasses import dataclass, replace
from itertools import islice
from typing import Any

import pyarrow as pa
from pyarrow import flight

from .columns import is_exact_cast
from .connection import Connection, Description, Document, command, encode
from .errors import AbortedError, InvalidError, UnavailableError, translated
from .lazy import pc
from .progress import Progress
from .pushdown import Pushdown, both, translate
from .warnings import warn_of
from .watchdog import Reader

_OPEN_STREAMS = 4  # the server fills those that are not read yet, as far as flow control lets it
# Small endpoints mostly wait for the object store, so more of them are open.
_OPEN_SMALL_STREAMS = 40
_SMALL_BYTES = 256 << 10
_SMALL_OFFSETS = 1 << 14

# The columns that tell where a row of a log is. The partition is its id, or -1.
POSITION = ("tidemark:partition", "tidemark:bucket", "tidemark:offset")


@dataclass(frozen=True)
class Source:
    """The rows and columns that a `Table` stands for."""

    connection: Connection
    name: str
    schema: pa.Schema
    where: str | None
    selection: Document  # further fields of the read command
    progress: bool
    keyed: bool
    described: pa.Schema  # the table's own columns when the source was made
    local: pc.Expression | None = None  # a further filter, which the server cannot evaluate
    unselected: tuple[str, ...] = ()  # the columns that only that filter may still read
    widened: frozenset[str] = frozenset()  # stored in narrower types, to which the server would round a filter's values
    quiet: bool = False  # its reads neither warn nor refuse an outdated table, since their statement does
    inspectors: Sequence[Callable[[pa.RecordBatch], None]] = ()  # are shown each batch that DuckDB gets
    has_emulated_types: bool = False  # so a user's filter needs `corrected_filter`
    uncorrected: str | None = None  # such a filter, which each scan corrects for the labels that enums have by then


def corrected_filter(connection: Connection, name: str, filter: str, follow: bool = False) -> str:
    """Returns a filter of the stored texts that compares enums and their like as PostgreSQL does."""
    return str(connection.action("correct_filter", name=name, filter=filter, follow=follow)["filter"])


def table_source(connection: Connection, table: Description, selection: Document, progress: bool) -> Source:
    """Returns the source of a whole table, or of what a selection chooses."""
    schema = table.schema
    if selection.get("changes"):
        schema = schema.append(pa.field("_change", pa.string(), nullable=False))
    source = Source(connection, table.name, schema, None, selection, progress, bool(table.primary_key), described=schema)
    return replace(source, has_emulated_types=table.has_emulated_types)


def at_offsets(source: Source, offsets: Document) -> Source:
    """Takes the fields at and at_commit of a read. Without any offset, the table had no rows."""
    return replace(source, selection=offsets) if offsets["at"] else replace(source, where="false")


def names_of(columns: Sequence[str]) -> list[str]:
    """Takes a string as one name, not as its letters."""
    return [columns] if isinstance(columns, str) else list(columns)


def select(schema: pa.Schema, columns: Sequence[str]) -> pa.Schema:
    columns = names_of(columns)
    for name in columns:
        if name not in schema.names:
            raise InvalidError(f"no column {name!r}; the columns are {', '.join(schema.names)}")
    return pa.schema([schema.field(name) for name in columns])


class Scan:
    """A read with some columns and a filter. Each of its methods reads the table again."""

    def __init__(
        self,
        source: Source,
        columns: Sequence[str] | None = None,
        filter: pc.Expression | None = None,
        limit: int | None = None,
    ) -> None:
        if source.uncorrected:
            corrected = corrected_filter(source.connection, source.name, source.uncorrected)
            source = replace(source, where=both(source.where, corrected), uncorrected=None)
        if source.local is not None:
            filter = source.local if filter is None else source.local & filter
        self.projected_schema: pa.Schema = source.schema if columns is None else select(source.schema, columns)
        self._source = replace(source, local=None)
        self._filter = filter
        self._limit = limit
        self._pushdown = None if filter is None else translate(filter)
        if self._pushdown and not source.widened.isdisjoint(self._pushdown.columns or ()):
            self._pushdown = Pushdown(None, False, self._pushdown.columns)

    @property
    def where(self) -> str | None:
        """The filter that is sent to the server."""
        return both(self._source.where, self._pushdown.where if self._pushdown else None)

    def endpoints(self) -> list[flight.FlightEndpoint]:
        return self._plan().endpoints

    def to_batches(self) -> Iterator[pa.RecordBatch]:
        return self._batches(self._plan())

    def to_reader(self) -> pa.RecordBatchReader:
        return pa.RecordBatchReader.from_batches(self.projected_schema, self.to_batches())

    def to_table(self) -> pa.Table:
        return pa.Table.from_batches(self.to_batches(), self.projected_schema)

    def count_rows(self) -> int:
        """Counts on the server, unless the filter needs the client."""
        source = self._source
        if source.selection.keys() <= {"at", "at_commit"} and self._limit is None and (self._pushdown is None or self._pushdown.complete):
            try:
                counted = source.connection.action(
                    "count_rows", quiet=source.quiet, name=source.name, filter=self.where, **source.selection
                )
                return int(counted["rows"])
            except InvalidError:
                pass  # a read either gets by without the server's filter, or raises the same
        return sum(batch.num_rows for batch in Scan(source, [], self._filter, self._limit).to_batches())

    def _plan(self) -> _Plan:
        pushdown = self._pushdown
        if pushdown is None or pushdown.where is None:
            return self._request(self._source.where, self._filter)
        try:
            return self._request(self.where, None if pushdown.complete else self._filter)
        except InvalidError:  # such as a comparison of types that only pyarrow has
            return self._request(self._source.where, self._filter)

    def _request(self, where: str | None, local: pc.Expression | None) -> _Plan:
        source = self._source
        available = [*source.schema.names, *source.unselected]
        wanted = set(self.projected_schema.names)
        if local is not None:
            read = self._pushdown.columns if self._pushdown else None
            wanted |= set(available) if read is None else read
        columns = [name for name in available if name in wanted]
        if source.selection.get("changes"):
            columns = [name for name in columns if name != "_change"]
        limit = self._limit if local is None else None
        return _Plan(*self._endpoints(columns or source.schema.names[:1], where, limit), local)

    def _endpoints(self, columns: list[str], where: str | None, limit: int | None) -> tuple[list[Any], int]:
        """Returns the parts of a read, and the number of its rows or -1."""
        source = self._source
        path = source.name.split(".", 1)
        descriptor = command(op="read", path=path, columns=columns, filter=where, limit=limit, **source.selection)
        connection = source.connection
        info = connection.retrying(
            lambda: connection.on_any_node(lambda client: client.get_flight_info(descriptor, connection.options(quiet=source.quiet)))
        )
        if info.app_metadata:
            warn_of(json.loads(info.app_metadata), source.quiet)
        return info.endpoints, info.total_records

    def _batches(self, plan: _Plan) -> Iterator[pa.RecordBatch]:
        total = plan.rows
        progress = Progress(f"reading {self._source.name}", total if total > 0 else None, self._source.progress)
        left = self._limit
        try:
            with closing(fetch(self._source.connection, plan.endpoints)) as batches:
                for received in batches:
                    progress.add(received.num_rows)
                    kept = received if plan.local is None else _filter(self._widen(received), plan.local)
                    batch = self._conform(kept)
                    if left is not None:
                        batch = batch.slice(0, left)
                        left -= batch.num_rows
                    if batch.num_rows:
                        yield batch
                    if left == 0:
                        return
        finally:
            progress.finish()

    def _widen(self, batch: pa.RecordBatch) -> pa.RecordBatch:
        source = self._source
        if not source.widened:
            return batch
        widened = pa.schema(source.schema.field(f.name) if f.name in source.widened else f for f in batch.schema)
        return self._cast(batch, widened)

    def _conform(self, batch: pa.RecordBatch) -> pa.RecordBatch:
        """Gives a batch the schema that the caller was told, which the table may have left since."""
        batch = batch.select(self.projected_schema.names)
        if batch.schema.equals(self.projected_schema):
            return batch
        return self._cast(batch, self.projected_schema)

    def _cast(self, batch: pa.RecordBatch, schema: pa.Schema) -> pa.RecordBatch:
        """Checks only the columns whose types have changed in the table. The source's own conversions lose nothing."""
        described = {field.name: field.type for field in self._source.described}
        try:
            cast = batch.cast(schema)
            for name, given, result in zip(schema.names, batch.columns, cast.columns, strict=True):
                if given.type != described.get(name) and not is_exact_cast(given, result):
                    raise ValueError(f"the former type of {name} would change a value")
        except (pa.ArrowException, ValueError, ArithmeticError) as error:
            raise AbortedError(f"the columns of {self._source.name} have changed; call db.table() again") from error
        return cast


class PositionScan(Scan):
    """A read of a log whose source also has the columns of POSITION. The server's filter would lose those, so it only selects buckets."""

    def to_batches(self) -> Iterator[pa.RecordBatch]:
        source = self._source
        tested = self._pushdown.columns if self._pushdown else ()
        stored = [name for name in source.schema.names if name not in POSITION]
        columns = [name for name in stored if tested is None or name in tested or name in self.projected_schema.names] or stored[:1]
        try:
            endpoints, _ = self._endpoints(columns, self.where, None)
        except InvalidError:  # such as a filter on a position
            endpoints, _ = self._endpoints(columns, source.where, None)
        tickets = (json.loads(each.ticket.ticket) | {"filter": source.where} for each in endpoints)
        whole = [flight.FlightEndpoint(encode(ticket), each.locations) for ticket, each in zip(tickets, endpoints, strict=True)]
        with closing(fetch(source.connection, whole, with_positions=True)) as batches:
            for received in batches:
                batch = self._conform(received if self._filter is None else _filter(self._widen(received), self._filter))
                if batch.num_rows:
                    yield batch

    def count_rows(self) -> int:
        return sum(batch.num_rows for batch in self.to_batches())


class CountedScan(Scan):
    """Has a given number of rows if they are only counted."""

    def __init__(self, source: Source, columns: Sequence[str], filter: pc.Expression | None, count: int) -> None:
        super().__init__(source, columns, filter)
        self._count = count

    def count_rows(self) -> int:
        return self._count if self._filter is None else super().count_rows()


class RangeScan(Scan):
    """Reads given ranges instead of the newest."""

    def __init__(
        self,
        source: Source,
        columns: Sequence[str],
        filter: pc.Expression | None,
        ranges: list[flight.FlightEndpoint],
        count: int,
    ) -> None:
        super().__init__(source, columns, filter)
        self._ranges = ranges
        self._count = count

    def count_rows(self) -> int:
        if self._count >= 0 and self._filter is None:
            return self._count
        return sum(batch.num_rows for batch in self.to_batches())

    def _endpoints(self, columns: list[str], where: str | None, limit: int | None) -> tuple[list[Any], int]:
        if where is not None:
            super()._endpoints(columns, where, limit)  # which refuses a filter while the client can still apply it

        def narrowed(whole: flight.FlightEndpoint) -> flight.FlightEndpoint:
            ticket = json.loads(whole.ticket.ticket) | {"columns": columns, "filter": where}
            return flight.FlightEndpoint(encode(ticket), whole.locations)

        return [narrowed(endpoint) for endpoint in self._ranges], -1


@dataclass(frozen=True)
class _Plan:
    endpoints: list[flight.FlightEndpoint]
    rows: int
    local: pc.Expression | None  # the filter that the client applies


def _filter(batch: pa.RecordBatch, expression: pc.Expression) -> pa.RecordBatch:
    kept = pa.Table.from_batches([batch]).filter(expression).combine_chunks().to_batches()
    return kept[0] if kept else batch.slice(0, 0)


def fetch(
    connection: Connection, endpoints: Sequence[flight.FlightEndpoint], with_positions: bool = False
) -> Generator[pa.RecordBatch]:
    """Yields the batches of the endpoints in order."""
    waiting = iter(endpoints)
    streams: deque[_Stream] = deque()
    wanted = _OPEN_STREAMS
    try:
        while True:
            for endpoint in islice(waiting, max(wanted - len(streams), 0)):
                streams.append(_Stream(connection, endpoint))
            if not streams:
                return
            batches = streams[0].batches()
            yield from map(streams[0].with_positions, batches) if with_positions else batches
            ended = streams.popleft()
            wanted = min(2 * wanted, _OPEN_SMALL_STREAMS) if ended.is_small() else _OPEN_STREAMS
    finally:
        for stream in streams:
            stream.cancel()


class _Stream:
    """The DoGet of one endpoint, which is repeated until it has delivered a row."""

    def __init__(self, connection: Connection, endpoint: flight.FlightEndpoint) -> None:
        self._connection = connection
        self._ticket = endpoint.ticket
        self._addresses = [location.uri.decode().partition("://")[2] for location in endpoint.locations]
        self._bytes = 0
        self._position: pa.Buffer | None = None  # the metadata of the last batch
        self._reader = connection.retrying(self._open)

    def is_small(self) -> bool:
        """Reports whether the server has read little for it. The offset also counts the rows that a filter has dropped."""
        if self._bytes > _SMALL_BYTES:
            return False
        return not self._position or json.loads(self._position.to_pybytes()).get("last_offset", 0) < _SMALL_OFFSETS

    def with_positions(self, batch: pa.RecordBatch) -> pa.RecordBatch:
        """Takes the latest batch of a log that is read without a filter."""
        assert self._position is not None
        info = json.loads(self._position.to_pybytes())
        first, rows = info["base_offset"], batch.num_rows
        if info["last_offset"] != first + rows - 1:
            raise AbortedError("the server has not told the offset of each row")
        bucket = info.get("bucket") or json.loads(self._ticket.ticket)["bucket"]
        partition = -1 if bucket.get("partition") is None else bucket["partition"]
        columns = [pa.repeat(partition, rows), pa.repeat(bucket["bucket"], rows), pa.arange(first, first + rows)]
        for name, column in zip(POSITION, columns, strict=True):
            batch = batch.append_column(name, column)
        return batch

    def _open(self) -> Reader:
        return self._connection.read(self._ticket, self._addresses)

    def _next(self) -> pa.RecordBatch | None:
        with translated():
            for chunk in self._reader:
                self._position = chunk.app_metadata
                if self._position and b"result_warnings" in (info := self._position.to_pybytes()):
                    warn_of(json.loads(info), quiet=True)  # the plan has given the others
                batch = chunk.data
                if batch is not None and batch.num_rows:
                    self._bytes += batch.get_total_buffer_size()
                    return batch
        return None

    def _reopen(self) -> pa.RecordBatch | None:
        self._reader = self._open()
        return self._next()

    def batches(self) -> Iterator[pa.RecordBatch]:
        try:
            batch = self._next()
        except UnavailableError:
            batch = self._connection.retrying(self._reopen)
        while batch is not None:
            yield batch
            try:
                batch = self._next()
            except UnavailableError as error:
                raise UnavailableError(f"the read was interrupted; run it again: {error}") from None

    def cancel(self) -> None:
        self._reader.cancel()
