"""Fetches the files of lakes before DuckDB asks for them, and keeps them for later statements.

DuckDB reads one file at a time in each of its threads. On a distant store, a query over many small files would mostly wait.
Of larger files it reads only some columns. These are at about the same place in neighbouring files, relative to their sizes.
"""

import threading
from collections import Counter, OrderedDict
from concurrent.futures import CancelledError, Future, ThreadPoolExecutor
from typing import NamedTuple

from pyarrow import flight

from tidemark._client.connection import CALL_SECONDS, Connection, encode
from tidemark._client.errors import Error

_SMALL_FILE_BYTES = 1 << 20
_FOOTER_BYTES = 64 << 10
_FILES_AHEAD = 40
_MAX_PLANS = 64
_MAX_SIMILAR_BYTES = 32 << 20  # larger files have several row groups, whose places differ
_MARGIN_SHARE = 64  # the part of a file that is fetched on each side of an expected range


class File(NamedTuple):
    """A Parquet file of a lake. Its content never changes."""

    table: int
    size: int
    name: str


class _Range(NamedTuple):
    file: File
    start: int
    end: int

    @property
    def size(self) -> int:
        return self.end - self.start

    def contains(self, other: _Range) -> bool:
        return self.start <= other.start and other.end <= self.end

    def scaled_to(self, file: File, margin: int = 0) -> _Range:
        start = self.start * file.size // self.file.size - margin
        end = self.end * file.size // self.file.size + margin
        return _Range(file, max(start, 0), min(end, file.size))


def _tail(file: File) -> _Range:
    """Returns all of a small file, and about the footer of a large one."""
    return _Range(file, 0 if file.size <= _SMALL_FILE_BYTES else file.size - _FOOTER_BYTES, file.size)


class _Plan:
    def __init__(self, files: list[File]) -> None:
        self.files = files
        self.indexes = {file: index for index, file in enumerate(files)}
        self.read_bytes: Counter[File] = Counter()  # outside the tails, and with their margins
        self.most_read_bytes = 1

    def after(self, file: File, count: int) -> list[File]:
        first = self.indexes[file] + 1
        return self.files[first : first + min(count, _FILES_AHEAD)]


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
        self.predicts_columns = True  # of files that are not small
        self._connection = connection
        self._capacity = capacity
        self._threads = ThreadPoolExecutor(_FILES_AHEAD, "tidemark-lake")
        self._lock = threading.Lock()
        self._plans: OrderedDict[int, _Plan] = OrderedDict()  # by table
        self._entries: OrderedDict[File, dict[_Range, Future[bytes]]] = OrderedDict()  # the most recently used last
        self._bytes = 0

    def expect(self, table: int, files: list[File]) -> None:
        """Takes the files of a table's newest plan, in the order in which they will be read."""
        with self._lock:
            self._plans[table] = _Plan(files)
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
        wanted = _Range(file, start, end)
        with self._lock:
            plan = self._plans.get(file.table)
            if plan is None or file not in plan.indexes:
                return None
            if _tail(file).contains(wanted):
                fetched, entry = self._entry(wanted, _tail(file))
                self._prefetch_tails(plan, file)
            elif self.predicts_columns and file.size <= _MAX_SIMILAR_BYTES and wanted.size <= self._capacity // 8:
                fetched, entry = self._entry(wanted, wanted)
                self._prefetch_similar(plan, wanted)
            else:
                return None
        try:
            return entry.result()[start - fetched.start : end - fetched.start]
        except (Error, CancelledError):
            with self._lock:
                self._remove(file)
            return None

    def _prefetch_tails(self, plan: _Plan, current: File) -> None:
        left = self._capacity // 2
        for file in plan.after(current, 4 * plan.indexes[current]):  # a query with a limit may need only the first files
            tail = _tail(file)
            left -= tail.size
            if left < 0:
                return
            self._entry(tail, tail)

    def _prefetch_similar(self, plan: _Plan, read: _Range) -> None:
        size = read.file.size
        plan.read_bytes[read.file] += read.size + 2 * size // _MARGIN_SHARE
        plan.most_read_bytes = max(plan.most_read_bytes, plan.read_bytes[read.file])
        # A filter may rule out most files by their footers, so this looks ahead only as far as the files just before were read.
        index = plan.indexes[read.file]
        read_before = sum(file in plan.read_bytes for file in plan.files[max(index - _FILES_AHEAD, 0) : index])
        for file in plan.after(read.file, min(2 * read_before, self._capacity // 3 // plan.most_read_bytes)):
            if size // 2 <= file.size <= min(2 * size, _MAX_SIMILAR_BYTES):
                self._entry(read.scaled_to(file), read.scaled_to(file, file.size // _MARGIN_SHARE))

    def _entry(self, wanted: _Range, to_fetch: _Range) -> tuple[_Range, Future[bytes]]:
        """Returns an entry that contains the wanted range. If there is none, it begins to fetch one."""
        entries = self._entries.setdefault(wanted.file, {})
        self._entries.move_to_end(wanted.file)
        for fetched, entry in entries.items():
            if fetched.contains(wanted):
                return fetched, entry
        entry = self._threads.submit(fetch_range, self._connection, *to_fetch, CALL_SECONDS)
        entries[to_fetch] = entry
        self._bytes += to_fetch.size
        while self._bytes > self._capacity:
            self._remove(next(iter(self._entries)))
        return to_fetch, entry

    def _remove(self, file: File) -> None:
        for fetched, entry in self._entries.pop(file, {}).items():
            entry.cancel()
            self._bytes -= fetched.size
