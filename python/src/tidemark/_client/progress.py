"""A progress bar on standard error."""

import sys
import time

_QUIET_SECONDS = 2.0
_REDRAW_SECONDS = 0.2
_WIDTH = 24


def is_interactive() -> bool:
    return "ipykernel" in sys.modules or (sys.stderr is not None and sys.stderr.isatty())


class Progress:
    """Shows the rows of a transfer once it has taken some time."""

    def __init__(self, label: str, total: int | None, enabled: bool) -> None:
        self.rows = 0
        self._label = label
        self._total = total
        self._enabled = enabled
        self._began = time.monotonic()
        self._next_draw = self._began + _QUIET_SECONDS
        self._drawn = False

    def add(self, rows: int) -> None:
        self.rows += rows
        if self._enabled and time.monotonic() >= self._next_draw:
            self._draw("")

    def finish(self) -> None:
        if self._drawn:
            self._draw("\n")

    def _draw(self, end: str) -> None:
        now = time.monotonic()
        self._next_draw = now + _REDRAW_SECONDS
        self._drawn = True
        bar = ""
        if self._total:
            done = min(self.rows / self._total, 1.0)
            bar = f" [{'#' * int(done * _WIDTH):<{_WIDTH}}] {done:4.0%}"
        print(
            f"\r{self._label}{bar} {self.rows:,} rows, {now - self._began:.0f} s", end=end, file=sys.stderr, flush=True
        )
