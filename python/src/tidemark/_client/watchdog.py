"""Ends reads that wait for a hung node, without mistaking a slow link for one."""

import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future, InvalidStateError
from contextlib import contextmanager, suppress
from dataclasses import dataclass

from pyarrow import flight

from .errors import UnavailableError

_CHECK_SECONDS = 0.5
_QUIET_SECONDS = 1.0  # an idle tail sends more often


@dataclass(eq=False)
class _Wait:
    address: str
    end: Callable[[], None]
    began: float


class Watchdog:
    """Asks whether a node is down while a read gets nothing from it. Its thread runs only while reads wait."""

    def __init__(self, is_down: Callable[[str], bool]) -> None:
        self._is_down = is_down
        self._lock = threading.Lock()
        self._waits: set[_Wait] = set()
        self._thread: threading.Thread | None = None

    @contextmanager
    def watching(self, address: str, end: Callable[[], None]) -> Iterator[None]:
        """Calls end, from another thread, if the node is down before the block has ended."""
        wait = _Wait(address, end, time.monotonic())
        with self._lock:
            self._waits.add(wait)
            if self._thread is None or not self._thread.is_alive():  # as in the child of a fork
                self._thread = threading.Thread(target=self._run, name="tidemark-watchdog", daemon=True)
                self._thread.start()
        try:
            yield
        finally:
            with self._lock:
                self._waits.remove(wait)

    def _run(self) -> None:
        while True:
            time.sleep(_CHECK_SECONDS)
            with self._lock:
                if not self._waits:
                    self._thread = None
                    return
                quiet = {wait.address for wait in self._waits if time.monotonic() - wait.began > _QUIET_SECONDS}
            for address in filter(self._is_down, quiet):
                with self._lock:
                    for wait in self._waits:
                        if wait.address == address:
                            wait.end()


class WatchedReader:
    """The chunks of a DoGet."""

    def __init__(self, do_get: Callable[[], flight.FlightStreamReader], watchdog: Watchdog, address: str) -> None:
        self._watchdog = watchdog
        self._address = address
        opened: Future[flight.FlightStreamReader] = Future()

        def open_reader() -> None:
            with suppress(InvalidStateError):  # the caller has given up
                try:
                    opened.set_result(do_get())
                except Exception as error:  # noqa: BLE001 - the caller raises it
                    opened.set_exception(error)

        def give_up() -> None:
            with suppress(InvalidStateError):
                opened.set_exception(UnavailableError("the node does not answer, and the cluster goes on without it"))

        # do_get waits for the schema, and cannot be cancelled before it returns.
        threading.Thread(target=open_reader, name="tidemark-read", daemon=True).start()
        with watchdog.watching(address, give_up):
            self._reader = opened.result()

    def __iter__(self) -> WatchedReader:
        return self

    def __next__(self) -> flight.FlightStreamChunk:
        with self._watchdog.watching(self._address, self.cancel):
            return self._reader.read_chunk()

    def cancel(self) -> None:
        self._reader.cancel()


Reader = flight.FlightStreamReader | WatchedReader
