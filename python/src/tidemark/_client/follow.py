"""Follows the buckets of a table, each in a thread."""

import json
import queue
import threading
import time
import weakref
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from types import TracebackType
from typing import Self

import pyarrow as pa
from pyarrow import flight

from .connection import Backoff, Connection, Description, Document, encode
from .errors import (
    AbortedError,
    InvalidError,
    NotFoundError,
    OutOfRangeError,
    ReplacedError,
    UnavailableError,
    translated,
)
from .watchdog import Reader

_DISCOVER_SECONDS = 1.0
_POLL_SECONDS = 0.1
_IN_SNAPSHOT = -1  # the offset within the current rows of a primary-key table
_FOLLOW_AGAIN = 'discard the position and follow from start="earliest"'


@dataclass(frozen=True)
class _Delivery:
    bucket: str
    rows: pa.RecordBatch | None
    next_offset: int | None  # None once the partition is dropped


def _key(table: Description, bucket: Document) -> str:
    partition = bucket["partition"]
    return f"{table.identity}/{'-' if partition is None else partition}/{bucket['bucket']}"


def _replaced(table: Description) -> ReplacedError:
    return ReplacedError(f"{table.name} was rebuilt, and its offsets begin again; {_FOLLOW_AGAIN}")


def _describe_again(connection: Connection, known: Description) -> Description:
    table = connection.describe_whole(known.name)
    if table.renames_since(known) is not None:
        raise _replaced(table)
    if table.identity != known.identity:
        raise NotFoundError(f"{table.name} was deleted and created again, or swapped with another; {_FOLLOW_AGAIN}")
    return table


class Follower:
    """An iterator of record batches that waits for new rows. Close it, or use it in a `with` statement."""

    def __init__(
        self,
        connection: Connection,
        table: Description,
        selection: Document,
        start: str | Mapping[str, int],
        timeout: float | None,
    ) -> None:
        self._connection = connection
        self._table = table
        self._timeout = timeout
        self._position = self._resolve(start)
        self._discover_at = time.monotonic() + _DISCOVER_SECONDS
        self._tails = _Tails(connection, table, selection)
        weakref.finalize(self, self._tails.stop).atexit = False
        self._tails.start(table, self._position)

    @property
    def position(self) -> dict[str, int]:
        """The place after the batches returned so far. It is fit for JSON, and for `follow(start=...)`."""
        return dict(self._position)

    def close(self) -> None:
        self._tails.stop()
        self._tails.join()

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> pa.RecordBatch:
        began = time.monotonic()
        while not self._tails.stopped.is_set():
            try:
                rows = self._poll()
            except Exception:
                self.close()
                raise
            if rows is not None and rows.num_rows:
                return rows
            if self._timeout is not None and time.monotonic() - began >= self._timeout:
                break
        raise StopIteration

    def __repr__(self) -> str:
        return f"tidemark.Follower {self._table.name} at {self._position}"

    def _resolve(self, start: str | Mapping[str, int]) -> dict[str, int]:
        if start == "earliest":
            return {}
        if start == "latest":
            buckets = [placement["bucket"] for placement in self._table.placements]
            ends = [self._connection.action("list_offsets", bucket=each, spec={"kind": "latest"}) for each in buckets]
            return {_key(self._table, bucket): end["offset"] for bucket, end in zip(buckets, ends, strict=True)}
        if not isinstance(start, Mapping):
            raise InvalidError(f'start is "earliest", "latest" or the position of a follower, not {start!r}')
        ids = {key.partition("/")[0] for key in start}
        if any(each.isdecimal() and self._table.may_have_replaced(int(each)) for each in ids):
            raise _replaced(self._table)
        if not all(key.startswith(f"{self._table.identity}/") for key in start):
            cause = f"the position is of another table, or {self._table.name} was deleted and created again"
            raise InvalidError(f"{cause}; {_FOLLOW_AGAIN}")
        if _IN_SNAPSHOT in start.values():
            raise AbortedError("the position is within the current rows, whose read cannot resume; follow again")
        existing = {_key(self._table, placement["bucket"]) for placement in self._table.placements}
        if self._table.primary_key and not existing.issuperset(start):
            raise AbortedError("a partition was dropped since the position, and its deletes are gone; follow again")
        return {key: offset for key, offset in start.items() if key in existing}

    def _poll(self) -> pa.RecordBatch | None:
        if time.monotonic() >= self._discover_at:
            self._tails.start(_describe_again(self._connection, self._table), self._position)
            self._discover_at = time.monotonic() + _DISCOVER_SECONDS
        try:
            delivery = self._tails.deliveries.get(timeout=_POLL_SECONDS)
        except queue.Empty:
            return None
        if isinstance(delivery, Exception):
            raise delivery
        if delivery.next_offset is None:
            self._position.pop(delivery.bucket, None)
        else:
            self._position[delivery.bucket] = delivery.next_offset
        return delivery.rows


class _Tails:
    """The threads of a follower. They do not refer to it, so that one that is abandoned is collected and stops them."""

    def __init__(self, connection: Connection, table: Description, selection: Document) -> None:
        self.deliveries: queue.Queue[_Delivery | Exception] = queue.Queue(maxsize=8)
        self.stopped = threading.Event()
        self._connection = connection
        self._table = table
        self._selection = selection
        self._readers: dict[str, Reader] = {}
        self._threads: dict[str, threading.Thread] = {}  # by bucket
        self._newest: dict[tuple[str, int], threading.Thread] = {}  # by partition key and bucket number

    def start(self, table: Description, position: Mapping[str, int]) -> None:
        """Starts a thread for each new bucket, and forgets those of dropped partitions that have ended."""
        placements = {_key(self._table, placement["bucket"]): placement for placement in table.placements}
        self._threads = {key: thread for key, thread in self._threads.items() if key in placements or thread.is_alive()}
        self._newest = {target: thread for target, thread in self._newest.items() if thread.is_alive()}
        for key, placement in placements.items():
            if key in self._threads:
                continue
            # The rows of a partition that was dropped and created again follow the deletes of the old one.
            target = (placement.get("partition_key", ""), placement["bucket"]["bucket"])
            arguments = (placement["bucket"], position.get(key), self._newest.get(target))
            thread = threading.Thread(target=self._run, args=arguments, name="tidemark-follow", daemon=True)
            self._threads[key] = thread
            self._newest[target] = thread
            thread.start()

    def stop(self) -> None:
        self.stopped.set()
        for reader in list(self._readers.values()):
            reader.cancel()

    def join(self) -> None:
        for thread in self._threads.values():
            thread.join()

    def _run(self, bucket: Document, offset: int | None, previous: threading.Thread | None) -> None:
        if previous:
            previous.join()
        dropped = _Delivery(_key(self._table, bucket), None, None)
        try:
            self._tail(bucket, offset)
            self._deliver(dropped)
        except NotFoundError as error:
            is_fatal = bucket["partition"] is None or self._table.primary_key  # whose deletes were missed
            self._deliver(error if is_fatal else dropped)
        except Exception as error:  # noqa: BLE001 - the consumer raises it
            self._deliver(error)
        finally:
            self._readers.pop(_key(self._table, bucket), None)

    def _tail(self, bucket: Document, offset: int | None) -> None:
        """Delivers the rows of a bucket until the follower stops or the partition is dropped."""
        key = _key(self._table, bucket)
        keyed = bool(self._table.primary_key)
        backoff = Backoff(self._connection.retry_seconds)
        in_snapshot = False
        while not self.stopped.is_set():
            try:
                reader = self._open(bucket=bucket, offset=offset, changes=keyed, snapshot=keyed and offset is None)
                self._readers[key] = reader
                verified = "topic" not in bucket  # a ticket has the id of a table, but only the name of a topic
                with translated():
                    for rows, next_offset in _with_offsets(reader):
                        if not verified:
                            _describe_again(self._connection, self._table)
                            verified = True
                        in_snapshot = next_offset == _IN_SNAPSHOT
                        if not in_snapshot:
                            offset = next_offset
                        if not self._deliver(_Delivery(key, rows, next_offset)):
                            reader.cancel()
                            return
                        backoff.reset()
                return
            except OutOfRangeError:
                _describe_again(self._connection, self._table)  # which may name the cause
                raise
            except UnavailableError as error:
                if in_snapshot:
                    raise AbortedError(f"the read of current rows was interrupted; follow again: {error}") from None
                backoff.wait(error)

    def _open(self, **fields: object) -> Reader:
        fixed = {"op": "tail", "schema_id": self._table.schema_id, "forward": True, "max_bytes": -1}
        ticket = flight.Ticket(encode({**fixed, **self._selection, **fields}))
        return self._connection.read(ticket)

    def _deliver(self, delivery: _Delivery | Exception) -> bool:
        while not self.stopped.is_set():
            try:
                self.deliveries.put(delivery, timeout=_POLL_SECONDS)
            except queue.Full:
                continue
            return True
        return False


def _with_offsets(reader: Reader) -> Iterator[tuple[pa.RecordBatch, int]]:
    """Yields the batches of a tail, each with the offset after it.

    Current rows are held back by one batch, so that the last gets the offset of the empty batch that ends them.
    """
    held = None
    for chunk in reader:
        info = json.loads(chunk.app_metadata.to_pybytes())
        if not info.get("snapshot"):
            if held is not None:
                yield held, info["base_offset"]
                held = None
            yield chunk.data, info["last_offset"] + 1
        elif chunk.data.num_rows:
            if held is not None:
                yield held, _IN_SNAPSHOT
            held = chunk.data
