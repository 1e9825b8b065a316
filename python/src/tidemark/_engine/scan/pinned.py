"""Gives all scans of a table within one statement the same state."""

import mmap
import tempfile
import threading
from collections.abc import Sequence
from typing import Any

import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.dataset as ds
from pyarrow import flight

from tidemark._client.scan import CountedScan, RangeScan, Scan, Source


class PinnedState:
    """The state of a table at its first scan. Safe for concurrent use.

    That of a log is a range of offsets for each bucket. The server has no earlier rows of a primary-key table, so those
    are read once into a temporary file.
    """

    def __init__(self, source: Source, ranges: list[flight.FlightEndpoint] | None = None, count: int = -1) -> None:
        """ranges fixes the state of a log at once, and count is then the number of their rows."""
        self._source = source
        self._lock = threading.Lock()
        self._ranges = ranges
        self._count = count
        self._rows: ds.Dataset | None = None

    def scan(self, columns: Sequence[str], filter: pc.Expression | None) -> Any:
        """Returns a `Scan` or pyarrow's scanner."""
        with self._lock:
            if self._source.keyed:
                if self._rows is None:
                    reader = Scan(self._source).to_reader()
                    on_disk = self._source.connection.may_write_files
                    self._rows = ds.dataset(_spool(reader) if on_disk else reader.read_all())
                return self._rows.scanner(columns=list(columns), filter=filter)
            if self._ranges is None:
                self._ranges = Scan(self._source).endpoints()
            return RangeScan(self._source, columns, filter, self._ranges, self._count)


class PinnedCount:
    """The number of a table's rows now. A scan that needs more than that reads the newest rows."""

    def __init__(self, source: Source) -> None:
        self._source = source
        self._count = Scan(source).count_rows()

    def scan(self, columns: Sequence[str], filter: pc.Expression | None) -> Scan:
        return CountedScan(self._source, columns, filter, self._count)


def _spool(reader: pa.RecordBatchReader) -> pa.Table:
    with tempfile.TemporaryFile() as file:
        with pa.ipc.new_stream(file, reader.schema) as writer:
            for batch in reader:
                writer.write_batch(batch)
        file.flush()
        mapped = mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ)
    return pa.ipc.open_stream(pa.py_buffer(mapped)).read_all()
