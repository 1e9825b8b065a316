"""Has the server keep the files that results may still read."""

import threading
import time
import weakref
from contextlib import suppress

from tidemark._client.connection import Connection
from tidemark._client.errors import Error

_RENEWALS = 5  # within the time for which the server holds files, so that some may fail


class Holds:
    """Safe for concurrent use. It has a thread while there is something to hold."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection
        self._lock = threading.Lock()
        self._held: list[tuple[weakref.ref[object], str, int]] = []
        self._is_running = False

    def add(self, user: object, table: str, version: int, seconds: float) -> None:
        """Renews the hold on a version of a table's lake, which lasts so many seconds, as long as an object exists."""
        with self._lock:
            self._held.append((weakref.ref(user), table, version))
            if not self._is_running:
                threading.Thread(target=self._run, args=[seconds / _RENEWALS], daemon=True).start()
                self._is_running = True

    def _run(self, interval: float) -> None:
        while True:
            time.sleep(interval)
            self.renew()
            with self._lock:
                if not self._held:
                    self._is_running = False
                    return

    def renew(self) -> None:
        with self._lock:
            self._held = [held for held in self._held if held[0]() is not None]
            versions = {(table, version) for _, table, version in self._held}
        for table, version in versions:
            with suppress(Error):  # a read says if a file is gone
                self._connection.action_once("hold_files", name=table, version=version)
