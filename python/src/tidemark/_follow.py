"""Follows the buckets of a table, each in a thread."""

import json
import queue
import threading
import time
from collections.abc import Mapping
from dataclasses import dataclass
from types import TracebackType
from typing import Self

import pyarrow as pa
from pyarrow import flight

from ._connection import Backoff, Connection, Description, Document, encode
from ._errors import AbortedError, InvalidError, NotFoundError, UnavailableError, translated

_DISCOVER_SECONDS = 1.0
_POLL_SECONDS = 0.1


@dataclass(frozen=True)
class _Delivery:
    bucket: str
    rows: pa.RecordBatch
    next_offset: int | None  # None within the current rows of a primary-key table


def _topic(name: str) -> str:
    """Removes the suffix of a topic that is read with a schema, whose offsets are the same."""
    return name.partition("@")[0]


def _key(bucket: Document) -> str:
    if "topic" in bucket:
        return f"{_topic(bucket['topic'])}/{bucket['bucket']}"
    partition = bucket["partition"]
    return f"{bucket['table']}/{'-' if partition is None else partition}/{bucket['bucket']}"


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
        self._selection = selection
        self._timeout = timeout
        self._position = self._resolve(start)
        self._deliveries: queue.Queue[_Delivery | Exception] = queue.Queue(maxsize=8)
        self._closed = threading.Event()
        self._readers: dict[str, flight.FlightStreamReader] = {}
        self._threads: dict[str, threading.Thread] = {}  # by bucket
        self._newest: dict[tuple[str, int], threading.Thread] = {}  # by partition key and bucket number
        self._discover_at = time.monotonic() + _DISCOVER_SECONDS
        self._start_tails(table)

    @property
    def position(self) -> dict[str, int]:
        """The place after the batches returned so far. It is fit for JSON, and for `follow(start=...)`."""
        return dict(self._position)

    def close(self) -> None:
        self._closed.set()
        for reader in list(self._readers.values()):
            reader.cancel()
        for thread in self._threads.values():
            thread.join()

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
        while not self._closed.is_set():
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
            return {
                _key(bucket): self._connection.action("list_offsets", bucket=bucket, spec={"kind": "latest"})["offset"]
                for bucket in buckets
            }
        if isinstance(start, str):
            raise InvalidError(f'start is "earliest", "latest" or the position of a follower, not {start!r}')
        owner = f"{self._table.id or _topic(self._table.path[1])}/"
        if not all(key.startswith(owner) for key in start):
            raise InvalidError(f"the position is of another table, or {self._table.name} was created again")
        return dict(start)

    def _poll(self) -> pa.RecordBatch | None:
        if time.monotonic() >= self._discover_at:
            table = self._connection.describe(self._table.name)
            if table.id != self._table.id:
                raise NotFoundError(f"table {table.name} was dropped and created again")
            self._start_tails(table)
            self._discover_at = time.monotonic() + _DISCOVER_SECONDS
        try:
            delivery = self._deliveries.get(timeout=_POLL_SECONDS)
        except queue.Empty:
            return None
        if isinstance(delivery, Exception):
            raise delivery
        if delivery.next_offset is not None:
            self._position[delivery.bucket] = delivery.next_offset
        return delivery.rows

    def _start_tails(self, table: Description) -> None:
        for placement in table.placements:
            key = _key(placement["bucket"])
            if key in self._threads:
                continue
            # The rows of a partition that was dropped and created again follow the deletes of the old one.
            target = (placement.get("partition_key", ""), placement["bucket"]["bucket"])
            arguments = (placement["bucket"], self._position.get(key), self._newest.get(target))
            thread = threading.Thread(target=self._run, args=arguments, name="tidemark-follow", daemon=True)
            self._threads[key] = thread
            self._newest[target] = thread
            thread.start()

    def _run(self, bucket: Document, offset: int | None, previous: threading.Thread | None) -> None:
        if previous:
            previous.join()
        try:
            self._tail(bucket, offset)
        except NotFoundError as error:
            if bucket["partition"] is None or self._table.primary_key:  # whose deletes were missed
                self._deliver(error)
        except Exception as error:  # noqa: BLE001 - the consumer raises it
            self._deliver(error)
        finally:
            self._readers.pop(_key(bucket), None)

    def _tail(self, bucket: Document, offset: int | None) -> None:
        key = _key(bucket)
        keyed = bool(self._table.primary_key)
        backoff = Backoff(self._connection.retry_seconds)
        in_snapshot = False
        while not self._closed.is_set():
            try:
                reader = self._open(bucket=bucket, offset=offset, changes=keyed, snapshot=keyed and offset is None)
                self._readers[key] = reader
                with translated():
                    for chunk in reader:
                        info = json.loads(chunk.app_metadata.to_pybytes())
                        in_snapshot = info.get("snapshot", False)
                        if not in_snapshot:
                            offset = info["last_offset"] + 1
                        if not self._deliver(_Delivery(key, chunk.data, offset)):
                            reader.cancel()
                            return
                        backoff.reset()
                return  # its partition was dropped
            except UnavailableError as error:
                if in_snapshot:
                    raise AbortedError(f"the read of current rows was interrupted; follow again: {error}") from None
                backoff.wait(error)

    def _open(self, **fields: object) -> flight.FlightStreamReader:
        fixed = {"op": "tail", "schema_id": self._table.schema_id, "forward": True, "max_bytes": -1}
        ticket = flight.Ticket(encode({**fixed, **self._selection, **fields}))
        return self._connection.on_any_node(lambda client: client.do_get(ticket, self._connection.options(None)))

    def _deliver(self, delivery: _Delivery | Exception) -> bool:
        while not self._closed.is_set():
            try:
                self._deliveries.put(delivery, timeout=_POLL_SECONDS)
            except queue.Full:
                continue
            return True
        return False
