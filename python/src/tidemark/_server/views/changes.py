"""The tables that a round reads, and their changes since the checkpoint."""

import sys
from collections.abc import Callable
from functools import cached_property
from typing import Protocol

import pyarrow as pa
import pyarrow.compute as pc

from tidemark._engine.names import INTERNAL

from .sql import Session, listed

_CHANGE, _NUMBER = (f"{INTERNAL}{name}" for name in ("change", "number"))


class MissingRowsError(Exception):
    """The rows that have left a log cannot be taken out of the view, because they are deleted or the view lacks them."""


class Input(Protocol):
    """A source with the columns that the query reads, or the view, at the offsets of a round."""

    schema: pa.Schema
    key: list[str]
    has_history: bool  # it can be read at earlier offsets

    def rows(self, filter: pc.Expression | None = None) -> str:
        """Returns a query for the rows. It may have some that do not match. A log may have lost further old rows."""

    def changes(self) -> pa.Table:
        """Returns those since the checkpoint, in the order of each key. With a key, their last column has their kinds."""

    def removed(self) -> pa.Table:
        """Returns the rows that a log had at the checkpoint, and that are to leave the view. May raise MissingRowsError."""

    def lookup(self, keys: pa.Table) -> pa.Table:
        """Returns the current rows of some distinct keys."""


class Changes:
    """Of each key only the first and the last change count, so a row that came and went cannot fail a round."""

    def __init__(self, session: Session, source: Input) -> None:
        self._session = session
        self._source = source
        self._rows = source.changes()
        self._removed = source.removed()
        self.has_removed = self._removed.num_rows > 0
        self.exist = self._rows.num_rows > 0 or self.has_removed

    def skip_failing(self, attempt: Callable[[str], object]) -> int:
        """Leaves out the rows of a log on which a function of a table fails. Returns how many more of them are new than removed."""
        before = self._rows.num_rows - self._removed.num_rows
        self._rows = _without_failing(self._session, self._rows, attempt)
        self._removed = _without_failing(self._session, self._removed, attempt)
        return int(before - (self._rows.num_rows - self._removed.num_rows))

    @cached_property
    def _table(self) -> str:
        rows = self._rows
        if self._source.key:
            numbers = pc.cumulative_sum(pa.repeat(1, rows.num_rows))
            rows = rows.rename_columns([*rows.column_names[:-1], _CHANGE]).append_column(_NUMBER, numbers)
        return self._session.load(rows)

    def _outermost(self, function: str, kinds: str) -> str:
        is_outermost = f'"{_NUMBER}" = {function}("{_NUMBER}") OVER (PARTITION BY {listed(self._source.key)})'
        columns = listed(self._source.schema.names)
        return self._session.keep(
            f'SELECT {columns} FROM {self._table} QUALIFY {is_outermost} AND "{_CHANGE}" IN {kinds}'
        )

    @cached_property
    def before(self) -> str:
        """The table of the rows that were replaced, deleted or removed."""
        return self._outermost("min", "('-U', '-D')") if self._source.key else self._session.load(self._removed)

    @cached_property
    def after(self) -> str:
        """The table of the new rows."""
        return self._outermost("max", "('+I', '+U')") if self._source.key else self._table

    def both(self) -> str:
        return f"(FROM {self.before} UNION ALL FROM {self.after})" if self._source.key or self.has_removed else self.after

    def undone(self, current: str) -> str:
        """Takes a table with the current rows of some keys, which include the changed ones. Returns their rows at the checkpoint."""
        if not self.exist:
            return current
        return f"(FROM {current} ANTI JOIN {self.after} USING ({listed(self._source.key)}) UNION ALL FROM {self.before})"


def _without_failing(session: Session, rows: pa.Table, attempt: Callable[[str], object]) -> pa.Table:
    """Halves the rows until each part passes, or is one row. If that takes too long, the server gives the next round fewer."""
    duckdb = sys.modules["duckdb"]
    passed = [rows.slice(0, 0)]
    untried = [rows] if rows.num_rows else []
    while untried:
        part = untried.pop()
        try:
            with session.scratch():
                attempt(session.load(part))
        except (duckdb.DataError, duckdb.InvalidInputException):
            if half := part.num_rows // 2:
                untried += [part.slice(half), part.slice(0, half)]
        else:
            passed.append(part)
    return pa.concat_tables(passed)
