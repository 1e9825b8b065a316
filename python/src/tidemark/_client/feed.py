"""Passes the rows of a stream on in large parts, and without much delay if the stream is slow."""

import threading
from collections.abc import Callable
from types import TracebackType
from typing import Self

import pyarrow as pa

_LINGER_SECONDS = 1.0


class Feed:
    """Calls store once it holds size bytes, or has held a row for a second. The calls are in order and never overlap.

    The stream stays in the caller's thread, since its source may be bound to that, as a SQLite cursor is. So a timer
    stores the rows while the caller waits for more, and the next add or flush raises its error.
    """

    def __init__(self, size: int, store: Callable[[pa.Table], None]) -> None:
        self._size = size
        self._store = store
        self._lock = threading.Lock()  # held during store
        self._held: list[pa.RecordBatch] = []
        self._held_bytes = 0
        self._timer: threading.Timer | None = None
        self._failure: BaseException | None = None

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        """Discards the rows that are held, and waits for a store that has begun."""
        with self._lock:
            self._take()

    def add(self, batch: pa.RecordBatch) -> None:
        with self._lock:
            self._raise_failure()
            self._held.append(batch)
            self._held_bytes += batch.nbytes
            if self._held_bytes >= self._size:
                self._store_held()
            elif self._timer is None:
                self._timer = threading.Timer(_LINGER_SECONDS, self._expire)
                self._timer.name = "tidemark-linger"
                self._timer.start()

    def flush(self) -> None:
        with self._lock:
            self._raise_failure()
            self._store_held()

    def _expire(self) -> None:
        with self._lock:
            try:
                self._store_held()
            except BaseException as error:  # noqa: BLE001 - the caller raises it
                self._failure = error

    def _raise_failure(self) -> None:
        if self._failure is not None:
            raise self._failure

    def _store_held(self) -> None:
        held = self._take()
        if held:
            self._store(pa.Table.from_batches(held))

    def _take(self) -> list[pa.RecordBatch]:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        held = self._held
        self._held = []
        self._held_bytes = 0
        return held
