"""Writes rows exactly once: batches are numbered for each bucket, and sent again until they are acknowledged."""

import base64
import json
import os
import random
import re
import threading
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass, field
from functools import cache
from itertools import chain

import pyarrow as pa
from pyarrow import flight

from .connection import Backoff, Connection, Description, Document, command, encode
from .errors import AbortedError, Error, InvalidError, NotFoundError, ReplacedError, UnavailableError
from .feed import Feed
from .frames import plain_batches, split
from .progress import Progress
from .warnings import warn

_NUMBER = re.compile(r"-?(0|[1-9][0-9]*)(\.[0-9]+)?")  # zeros in front show that the writer has seen to the order
_GATHER_BYTES = 64 << 20  # so that rows which spread over many buckets still make large batches
_BATCH_BYTES = 3 << 20
_MIN_COMPRESSED_BYTES = 4 << 10
_KEYED_BATCH_ROWS = 8192
_SAMPLE_ROWS = 256
_ROUTE_ROWS = 1 << 20
_WINDOW = 5  # the batches that the server recognises in a retry
_CONCURRENT_BUCKETS = 16
_MAX_KEYS = 256  # of the partitions that one call finds or creates
_EPOCH = 1 << 48  # added to a writer id, it fences the batches sent before
_MAX_SEQUENCES = 100_000  # of one writer id
_CHANGE = "_change"
_CHANGE_TYPES = {None: 1, "+A": 0, "+I": 1, "-U": 2, "+U": 3, "-D": 4}

_Target = tuple[str, int]  # a partition key and a bucket number


@dataclass
class _Bucket:
    """What the writer knows of a bucket. One thread uses it at a time."""

    target: _Target
    writer_id: int
    id: Document | None = None  # None until its partition is known to exist
    leader: str | None = None
    has_leader: bool = False  # whether leader was looked up; it stays None for a lone server
    sequence: int = 0  # of the first pending batch
    sent: int = 0  # the sequence after the last that this write has sent
    pending: deque[pa.RecordBatch] = field(default_factory=deque)
    is_uncertain: bool = False  # whether a call that broke may have stored pending batches


@dataclass
class _Identity:
    """A writer id, and how it goes on in each bucket that it has written to. One write uses it at a time."""

    id: int
    process: int  # a child of a fork must not go on with its parent's numbers
    resume: dict[tuple[int, _Target], tuple[int, int]] = field(default_factory=dict)  # the id with its epoch; a sequence


class WriterPool:
    """The writer ids of a connection. The server remembers each for days, so there is one for each concurrent write."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection
        self._idle: deque[_Identity] = deque()

    def take(self) -> _Identity:
        while True:
            try:
                identity = self._idle.pop()
            except IndexError:
                return _Identity(int(self._connection.action("init_writer")["writer_id"]), os.getpid())
            if identity.process == os.getpid() and len(identity.resume) < _MAX_SEQUENCES:
                return identity

    def give_back(self, identity: _Identity) -> None:
        """Only a write that has succeeded knows its sequences."""
        self._idle.append(identity)


def _refuse_sums(options: Document, schema: pa.Schema) -> None:
    """Refuses the updates of a changelog for a table that sums: each +U has a total, which would be added to the one before."""
    for column, function in options.get("aggregates", {}).items():
        if function == "sum" and column in schema.names:
            raise InvalidError(
                f"the table sums column {column!r} and cannot take back a row of the type -U; "
                "apply the changelog to a table without aggregates"
            )


def _warn_of_text_order(table: Description, rows: pa.RecordBatch) -> None:
    """Warns of each text column by whose order the table keeps one value of a key, if its first value is a number."""
    uses = (table.options.get("aggregates") or {}) | {table.options.get("version_column"): "version"}
    for name, use in uses.items():
        if name in rows.schema.names and name in table.schema.names and table.schema.field(name).type in (pa.string(), pa.large_string()):
            first = rows.column(name).slice(0, _SAMPLE_ROWS).to_pylist()
            if _NUMBER.fullmatch(next((str(value) for value in first if value is not None), "")):
                effect = 'so "9" is greater than "10"; if it holds numbers, give it a numeric type'
                warn(f'the {use} column "{name}" is compared as text, {effect}')


class Writer:
    """One write or delete."""

    def __init__(self, connection: Connection, pool: WriterPool, delete: bool, progress: Progress) -> None:
        self._connection = connection
        self._delete = delete
        self._pool = pool
        self._stopped = threading.Event()
        self._progress_lock = threading.Lock()
        self._progress = progress
        self._renames: list[dict[str, str]] = []  # of each rebuild since the write began
        self._has_begun = False

    def _begin(self, table: Description) -> None:
        if table.id == 0:
            raise InvalidError(f"{table.name} is a topic: write to it with a Kafka producer")
        self._identity = self._pool.take()
        self._bind(table)
        self._has_begun = True

    def _bind(self, table: Description) -> None:
        self._table = table
        self._turn = random.randrange(table.options["buckets"])
        self._buckets: dict[_Target, _Bucket] = {}
        self._is_partial = table.omitted_buckets > 0  # whether partitions that are older than the write may be unknown
        self._add_placements(table.placements)

    def _add_placements(self, placements: list[Document]) -> None:
        for placement in placements:
            target = (placement.get("partition_key", ""), placement["bucket"]["bucket"])
            if target not in self._buckets:
                self._add_bucket(target, placement["bucket"], placement["leader"].get("address"))

    def _add_bucket(self, target: _Target, id: Document | None, leader: str | None) -> None:
        writer_id, sequence = self._identity.resume.get((self._table.id, target), (self._identity.id, 0))
        self._buckets[target] = _Bucket(target, writer_id, id, leader, has_leader=id is not None, sequence=sequence)

    def _find_partitions(self, targets: Iterable[_Target]) -> None:
        """Adds the buckets of those partitions that exist, and that the description has left out."""
        if not self._is_partial:
            return
        keys = sorted({target[0] for target in targets if target not in self._buckets})
        for start in range(0, len(keys), _MAX_KEYS):
            found = self._connection.action("find_partitions", table=self._table.id, keys=keys[start : start + _MAX_KEYS])["buckets"]
            self._connection.learn_leaders(found)
            self._add_placements(found)

    def _create_partitions(self, buckets: list[_Bucket]) -> None:
        """Creates the missing partitions of some buckets with one call. If that is refused, each bucket tries by itself."""
        missing = [bucket for bucket in buckets if bucket.id is None]
        if len(missing) < 2:
            return
        keys = list(dict.fromkeys(bucket.target[0] for bucket in missing))
        with suppress(InvalidError, NotFoundError):
            firsts = dict(zip(keys, self._connection.action("create_partitions", name=self._table.name, keys=keys)["buckets"], strict=True))
            for bucket in missing:
                first = firsts[bucket.target[0]]
                if first["table"] == self._table.id:
                    bucket.id = {**first, "bucket": bucket.target[1]}
                    bucket.has_leader = False

    def write(self, table: Description, reader: pa.RecordBatchReader) -> int:
        """Returns the number of rows once all are durable."""
        self._begin(table)
        return self.write_new(lambda _: table, reader)

    def write_new(self, create: Callable[[pa.Table | None], Description], reader: pa.RecordBatchReader) -> int:
        """Like write, for a table that create makes. That gets the first rows, or None if there are none."""
        pool = ThreadPoolExecutor(_CONCURRENT_BUCKETS, "tidemark-write")
        is_checked = not self._has_begun  # the creation of a table has its own warning

        def store(rows: pa.Table) -> None:
            if not self._has_begun:
                self._begin(create(rows))
            self._store(pool, self._adapt(rows, self._renames))

        try:
            with pool, Feed(_GATHER_BYTES, store) as feed:
                try:
                    for batch in plain_batches(reader, _GATHER_BYTES):
                        if not is_checked and batch.num_rows:
                            is_checked = True
                            _warn_of_text_order(self._table, batch)
                        feed.add(batch)
                    feed.flush()
                finally:
                    self._stopped.set()
            if not self._has_begun:
                self._begin(create(None))
        except Error as error:
            if self._progress.rows or (self._has_begun and isinstance(error, UnavailableError)):
                error.add_note(f"{self._progress.rows:,} rows were acknowledged, and others may have been stored.")
            raise
        finally:
            self._progress.finish()
        for bucket in self._buckets.values():
            if bucket.sequence:
                self._identity.resume[self._table.id, bucket.target] = (bucket.writer_id, bucket.sequence)
        self._pool.give_back(self._identity)
        return self._progress.rows

    def _store(self, pool: ThreadPoolExecutor, rows: pa.Table) -> None:
        """Returns once the rows are durable. Those that a replaced table does not have go to its successor."""
        while True:
            if self._try_enqueue(rows):
                self._flush_all(pool)
                refused = [batch for bucket in self._buckets.values() for batch in bucket.pending]
                if not refused or self._stopped.is_set():
                    return
                rows = pa.Table.from_batches(refused)
            successor = self._connection.describe(self._table.name)
            renames = successor.renames_since(self._table)
            if renames is None:
                raise NotFoundError(f"table {self._table.name} was dropped and created again")
            self._bind(successor)
            self._renames += renames
            rows = self._adapt(rows, renames)

    def _adapt(self, rows: pa.Table, renames: list[dict[str, str]]) -> pa.Table:
        """Follows rebuilds that have renamed columns, or turned integers into text."""
        for names in renames:
            rows = rows.rename_columns([names.get(name, name) for name in rows.schema.names])
        for i, given in enumerate(rows.schema if renames else []):
            is_text = given.name in self._table.schema.names and self._table.schema.field(given.name).type == pa.string()
            if is_text and pa.types.is_integer(given.type):
                rows = rows.set_column(i, given.name, rows.column(i).cast(pa.string()))
        return rows

    def _is_replaced(self) -> bool:
        with suppress(NotFoundError):
            return self._connection.describe(self._table.name).renames_since(self._table) is not None
        return False

    def _try_enqueue(self, rows: pa.Table) -> bool:
        """Returns False, with nothing sent, if the server may have routed the rows for a table's successor."""
        try:
            self._enqueue(rows)
        except (InvalidError, NotFoundError):
            if self._is_replaced():
                return False
            raise
        # Rows that were all routed for the successor are refused in their order. Those of several calls may not be.
        return rows.num_rows <= _ROUTE_ROWS or not self._is_replaced()

    def _enqueue(self, rows: pa.Table) -> None:
        if self._has_changes(rows.schema):
            changes = set(rows[_CHANGE].unique().to_pylist())
            if "-U" in changes:
                _refuse_sums(self._table.options, rows.schema)
            unknown = changes - _CHANGE_TYPES.keys()
            if unknown:
                raise InvalidError(f"column {_CHANGE!r} has {unknown.pop()!r} instead of +I, -U, +U or -D")
        is_replaced = cache(self._is_replaced)
        parts = rows.combine_chunks().to_batches(max_chunksize=_ROUTE_ROWS)
        routed = list(chain.from_iterable(map(self._route, parts)))
        self._find_partitions(target for target, _ in routed)
        for target, batch in routed:
            if target not in self._buckets:
                if self._delete and not self._table.options.get("versioned_deletes") and not is_replaced():
                    self._acknowledge(batch.num_rows)  # a partition that does not exist has none of the keys
                    continue
                self._add_bucket(target, None, None)
            self._buckets[target].pending.append(batch)

    def _route(self, rows: pa.RecordBatch) -> Iterator[tuple[_Target, pa.RecordBatch]]:
        options = self._table.options
        if not options.get("partition_by") and (options["buckets"] == 1 or not options.get("bucket_key")):
            for batch in self._split(rows):
                self._turn = (self._turn + 1) % options["buckets"]
                yield ("", self._turn), batch
            return
        # The server routes, so that its casts, hashes and partition keys exist once.
        keys = [*options.get("bucket_key", []), *options.get("partition_by", [])]
        names = [name for name in rows.schema.names if any(key == name or key.endswith(f"({name})") for key in keys)]
        descriptor = command(op="route", path=self._table.path)
        groups = self._connection.exchange(descriptor, rows.select(names or [0]))
        for partition, bucket, indices in zip(groups["partition"], groups["bucket"], groups["rows"], strict=True):
            for batch in self._split(rows if groups.num_rows == 1 else rows.take(indices.values)):
                yield (partition.as_py(), bucket.as_py()), batch

    def _split(self, rows: pa.RecordBatch) -> Iterator[pa.RecordBatch]:
        return split(rows, _BATCH_BYTES, _KEYED_BATCH_ROWS if self._table.primary_key else _BATCH_BYTES)

    def _has_changes(self, schema: pa.Schema) -> bool:
        return bool(self._table.primary_key) and not self._delete and _CHANGE in schema.names

    def _acknowledge(self, rows: int) -> None:
        with self._progress_lock:
            self._progress.add(rows)

    def _flush_all(self, pool: ThreadPoolExecutor) -> None:
        """Creates partitions a few hundred at a time, so that rows which the table refuses leave few empty ones."""
        waiting = [bucket for bucket in self._buckets.values() if bucket.pending]
        for start in range(0, len(waiting), _MAX_KEYS):
            if self._stopped.is_set():
                return
            page = waiting[start : start + _MAX_KEYS]
            self._create_partitions(page)
            self._flush_each(pool, page)

    def _flush_each(self, pool: ThreadPoolExecutor, buckets: list[_Bucket]) -> None:
        flushes = []
        for bucket in buckets:
            try:
                flushes.append(pool.submit(self._flush, bucket))
            except RuntimeError as error:
                # Python closes all pools when the main thread ends. After other errors the pool may still do the work.
                if "cannot schedule new futures" not in str(error):
                    raise
                self._flush(bucket)
        try:
            for flush in flushes:
                flush.result()
        finally:
            for flush in flushes:
                flush.cancel()

    def _flush(self, bucket: _Bucket) -> None:
        """Leaves batches pending only if a rebuild has replaced the table, and the bucket does not have them."""
        try:
            self._put_pending(bucket)
        except (ReplacedError, InvalidError):
            if not self._is_replaced():
                raise
        except NotFoundError:
            if bucket.is_uncertain or not self._is_replaced():  # only the old table could tell
                raise

    def _put_pending(self, bucket: _Bucket) -> None:
        backoff = Backoff(self._connection.retry_seconds)
        interrupted = False
        while bucket.pending and not self._stopped.is_set():
            sequence = bucket.sequence
            try:
                self._put(bucket, find_leader=interrupted)
            except UnavailableError as error:
                interrupted = True
                bucket.is_uncertain = bucket.sent > bucket.sequence
                if bucket.sequence != sequence:
                    backoff.reset()
                backoff.wait(error)
            except NotFoundError as error:
                if not bucket.target[0] or bucket.id is None:
                    raise
                bucket.id = None  # its partition was dropped or has expired
                backoff.wait(UnavailableError(str(error)))
            except InvalidError as error:
                if "too_large" not in error.reasons or bucket.pending[0].num_rows == 1:
                    raise
                # Only the server knows the size of the rows that a batch replaces.
                whole = bucket.pending.popleft()
                half = whole.num_rows // 2
                bucket.pending.extendleft([whole.slice(half), whole.slice(0, half)])
                if interrupted:
                    bucket.writer_id += _EPOCH
                    interrupted = False

    def _put(self, bucket: _Bucket, find_leader: bool) -> None:
        connection = self._connection
        if bucket.id is None:
            first = connection.action("create_partition", name=self._table.name, key=bucket.target[0])
            if first["table"] != self._table.id:
                raise NotFoundError(f"table {self._table.name} was dropped and created again")
            bucket.id = {**first, "bucket": bucket.target[1]}
            find_leader = True
        if find_leader or not bucket.has_leader:
            bucket.leader = connection.action_once("find_leader", bucket=bucket.id).get("address")
            bucket.has_leader = True
        if bucket.leader:
            connection.on_node(bucket.leader, lambda client: self._send(client, bucket))
        else:
            connection.on_any_node(lambda client: self._send(client, bucket))

    def _compression(self, bucket: _Bucket) -> str:
        chosen: str | None = self._connection.compression or self._table.options.get("compression")
        if chosen:
            return chosen
        worthwhile = any(batch.nbytes >= _MIN_COMPRESSED_BYTES for batch in bucket.pending)
        return "zstd" if worthwhile and pa.Codec.is_available("zstd") else "none"

    def _send(self, client: flight.FlightClient, bucket: _Bucket) -> None:
        """Sends the pending batches in one call, and removes those that are acknowledged."""
        if not bucket.pending:
            return
        descriptor = command(op="append", bucket=bucket.id, writer_id=bucket.writer_id, delete=self._delete)
        schema = self._message(bucket.pending[0], 0)[0].schema
        options = self._connection.options(compression=self._compression(bucket))
        writer, results = client.do_put(descriptor, schema, options)
        unacknowledged = 0
        sent_before = bucket.sent
        try:
            while bucket.pending and not self._stopped.is_set():
                while unacknowledged < min(_WINDOW, len(bucket.pending)):
                    message = self._message(bucket.pending[unacknowledged], bucket.sequence + unacknowledged)
                    # After a refusal, the results that precede it must still be read. The error comes from close.
                    with suppress(pa.ArrowException, flight.FlightError):
                        writer.write_with_metadata(*message)
                    unacknowledged += 1
                    bucket.sent = max(bucket.sent, bucket.sequence + unacknowledged)
                result = results.read()
                if result is None:
                    break
                if bucket.sequence >= sent_before and json.loads(result.to_pybytes()).get("duplicated"):
                    raise AbortedError("another client has this writer's id, as after the server's data was replaced")
                unacknowledged -= 1
                bucket.sequence += 1
                bucket.is_uncertain = bucket.is_uncertain and bucket.sequence < sent_before
                self._acknowledge(bucket.pending.popleft().num_rows)
        finally:
            writer.close()
        if bucket.pending and not self._stopped.is_set():
            raise UnavailableError("the server ended the write early")

    def _message(self, batch: pa.RecordBatch, sequence: int) -> tuple[pa.RecordBatch, pa.Buffer]:
        metadata: Document = {"batch_sequence": sequence % (1 << 31)}
        if self._has_changes(batch.schema):
            changes = bytes(_CHANGE_TYPES[change] for change in batch[_CHANGE].to_pylist())
            metadata["changes"] = base64.b64encode(changes).decode()
            batch = batch.drop_columns(_CHANGE)
        return batch, pa.py_buffer(encode(metadata))
