"""Fetches the files of lakes before DuckDB asks for them, and keeps them for later statements.

DuckDB reads one file at a time in each of its threads. On a distant store, a query over many small files would mostly wait.
"""

import threading
from collections import OrderedDict
from concurrent.futures import CancelledError, Future, ThreadPoolExecutor
from typing import NamedTuple

from pyarrow import flight

from ._connection import CALL_SECONDS, Connection, encode
from ._errors import Error

_SMALL_FILE_BYTES = 1 << 20
_FOOTER_BYTES = 64 << 10
_FILES_AHEAD = 40
_MAX_PLANS = 64


class File(NamedTuple):
    """A Parquet file of a lake. Its content never changes."""

    table: int
    size: int
    name: str

    @property
    def cached_bytes(self) -> int:
        """How much of its end is cached: all of a small file, and about the footer of a large one."""
        return self.size if self.size <= _SMALL_FILE_BYTES else _FOOTER_BYTES


def fetch_range(connection: Connection, file: File, start: int, end: int, timeout: float | None) -> bytes:
    """Tries each node once. The range is not empty."""
    ticket = flight.Ticket(
        encode({"op": "read_file", "table": file.table, "file": file.name, "offset": start, "length": end - start})
    )

    def read(client: flight.FlightClient) -> bytes:
        parts = client.do_get(ticket, connection.options(timeout)).read_all().column(0)
        return b"".join(memoryview(part.buffers()[2])[: part.total_values_length] for part in parts.chunks)

    return connection.on_any_node(read)


class FileCache:
    """Safe for concurrent use. It serves only the files of a plan, for which the server has checked the caller's rights."""

    def __init__(self, connection: Connection, capacity: int) -> None:
        """capacity is in bytes."""
        self._connection = connection
        self._capacity = capacity
        self._threads = ThreadPoolExecutor(_FILES_AHEAD, "tidemark-lake")
        self._lock = threading.Lock()
        self._plans: OrderedDict[int, tuple[list[File], dict[File, int]]] = OrderedDict()  # by table, with each file's index
        self._entries: OrderedDict[File, Future[bytes]] = OrderedDict()  # the most recently used last
        self._bytes = 0

    def expect(self, table: int, files: list[File]) -> None:
        """Takes the files of a table's newest plan, in the order in which they will be read."""
        with self._lock:
            self._plans[table] = (files, {file: index for index, file in enumerate(files)})
            self._plans.move_to_end(table)
            if len(self._plans) > _MAX_PLANS:
                self._plans.popitem(last=False)

    def end_plans(self, keeps_files: bool) -> None:
        """Serves no file until it is expected again."""
        with self._lock:
            self._plans.clear()
            while self._entries and not keeps_files:
                self._remove(next(iter(self._entries)))

    def read(self, file: File, start: int, end: int) -> bytes | None:
        """Returns None if the caller must fetch the range itself. That is also how it learns of an error."""
        first = file.size - file.cached_bytes
        with self._lock:
            files, indexes = self._plans.get(file.table, ([], {}))
            index = indexes.get(file)
            if index is None or start < first:
                return None
            entry = self._entry(file)
            ahead = min(4 * index, _FILES_AHEAD)  # a query with a limit may need only the first files
            self._prefetch(files[index + 1 : index + 1 + ahead])
        try:
            return entry.result()[start - first : end - first]
        except (Error, CancelledError):
            with self._lock:
                self._remove(file)
            return None

    def _prefetch(self, files: list[File]) -> None:
        left = self._capacity // 2
        for file in files:
            left -= file.cached_bytes
            if left < 0:
                return
            self._entry(file)

    def _entry(self, file: File) -> Future[bytes]:
        if file in self._entries:
            self._entries.move_to_end(file)
            return self._entries[file]
        start = file.size - file.cached_bytes
        entry = self._threads.submit(fetch_range, self._connection, file, start, file.size, CALL_SECONDS)
        self._entries[file] = entry
        self._bytes += file.cached_bytes
        while self._bytes > self._capacity:
            self._remove(next(iter(self._entries)))
        return entry

    def _remove(self, file: File) -> None:
        entry = self._entries.pop(file, None)
        if entry is not None:
            entry.cancel()
            self._bytes -= file.cached_bytes
