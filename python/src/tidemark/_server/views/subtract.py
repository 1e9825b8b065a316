"""Takes the rows that have left a log out of stored totals.

Counts and sums are subtracted. What that cannot settle is in doubt: a maximum that a removed row had, a sum of floats, and, without
the counts that newer plans keep, a sum or a group that may have no row left. A round reads the rows of such groups again if it can.

That read may lack rows which have expired since the round began. So it replaces no total that is subtracted: the round that removes
those rows would subtract them twice. That round finds the same totals in doubt again.
"""

from collections.abc import Callable
from dataclasses import dataclass
from functools import lru_cache

from tidemark._client.quoting import quote_name
from tidemark._engine.names import INTERNAL

from .add import Totals
from .changes import MissingRowsError
from .check import function_of
from .shape import query_of, sql_of
from .sql import Session

_SIDE, _IS_UNSURE, _IS_FOUND = (f'"{INTERNAL}{name}"' for name in ("side", "unsure", "found"))
_STORED, _ADDED, _REMOVED = range(3)
# How a value compares with one that it outdoes.
_OUTDOES = {"max": ">", "bool_or": ">", "min": "<", "bool_and": "<"}


@dataclass(frozen=True)
class _Part:
    """A column of the parts."""

    alias: str
    column: str  # of the view
    function: str  # empty for a group
    call: str  # its argument and its filter

    @property
    def name(self) -> str:
        return quote_name(self.alias)

    @property
    def doubt(self) -> str:
        return quote_name(f"{self.alias}:doubt")


@lru_cache(maxsize=256)
def _parts_of(added: str, stored: str) -> list[_Part]:
    """Reads them from the SQL of a plan, so that the plans of all releases can subtract."""
    parts = []
    for item, cast in zip(query_of(added).select_list, query_of(f"SELECT {stored}").select_list, strict=True):
        function = call = ""
        if not item.alias.startswith(f"{INTERNAL}g"):
            function = function_of(item).removesuffix("_star")
            call = "".join(map(sql_of, item.arguments)) + (f" FILTER {sql_of(item['filter'])}" if item["filter"] else "")
        parts.append(_Part(item.alias, cast.child.column_names[0], function, call))
    return parts


def is_counted(totals: Totals) -> bool:
    """Reports whether counts tell when a group has no row left, and a sum no value."""
    parts = _parts_of(totals.added, totals.stored)
    counted = {part.call for part in parts if part.function == "count"}
    return all(part.call in counted for part in parts if part.function in ("", "sum"))


class Subtraction:
    """Has one part for each group that still has rows."""

    def __init__(self, session: Session, totals: Totals, stored: str, added: str, removed: str) -> None:
        """Takes three queries for parts."""
        self._session = session
        self._plan = totals
        parts = _parts_of(totals.added, totals.stored)
        self._groups = [part for part in parts if not part.function]
        self._totals = [part for part in parts if part.function]
        self._counts = {part.call: part for part in self._totals if part.function == "count"}
        self._types = dict(zip(parts, session.types(added), strict=True))
        sides = f"SELECT *, {_ADDED} AS {_SIDE} FROM ({added}) UNION ALL SELECT *, {_STORED} FROM ({stored})"
        self._table = session.keep(self._combined(f"{sides} UNION ALL SELECT *, {_REMOVED} FROM ({removed})"))

    def _is_float_sum(self, total: _Part) -> bool:
        return total.function == "sum" and self._types[total] in ("DOUBLE", "FLOAT")

    def _value(self, total: _Part) -> str:
        if total.function in _OUTDOES:
            return f"{total.function}({total.name}) FILTER ({_SIDE} <> {_REMOVED})"
        return f"sum(CASE WHEN {_SIDE} = {_REMOVED} THEN -{total.name} ELSE {total.name} END)"

    def _has_values(self, total: _Part) -> str:
        """Is false if a count shows that no value is left."""
        counts = [self._counts[call] for call in dict.fromkeys([total.call, ""]) if call in self._counts]
        return " AND ".join(f"{self._value(count)} > 0" for count in counts) or "true"

    def _doubt(self, total: _Part) -> str:
        value = self._value(total)
        if total.function in _OUTDOES:
            outdoes = _OUTDOES[total.function]
            removed, added = (f"{total.function}({total.name}) FILTER ({_SIDE} = {side})" for side in (_REMOVED, _ADDED))
            doubt = f"({value} {outdoes} {removed} OR {added} {outdoes}= {removed}) IS NOT TRUE"
        elif self._is_float_sum(total):
            doubt = "true"
        elif total.call in self._counts:
            return "false"
        else:
            doubt = f"{value} = {value} - {value}"
        return f"(count({total.name}) FILTER ({_SIDE} = {_REMOVED}) > 0 AND {self._has_values(total)} AND {doubt})"

    def _combined(self, sides: str) -> str:
        columns = [group.name for group in self._groups]
        signs_of_rows = [f"bool_or({_SIDE} = {_ADDED})", f"NOT bool_or({_SIDE} = {_REMOVED})"]
        for total in self._totals:
            value, doubt = self._value(total), self._doubt(total)
            if total.function == "count":
                signs_of_rows.append(f"{value} > 0")
            else:
                value = f"CASE WHEN {self._has_values(total)} THEN {value} END"
                signs_of_rows.append(f"({value} IS NOT NULL AND NOT {doubt})")
            columns += [f"CAST({value} AS {self._types[total]})", doubt]
        is_unsure = f"({' OR '.join(signs_of_rows)}) IS NOT TRUE" if self._groups and "" not in self._counts else "false"
        # The totals get the names of the parts only outside the query in which those names stand for the parts.
        names = [group.name for group in self._groups] + [name for total in self._totals for name in (total.name, total.doubt)]
        grouping = f"GROUP BY {', '.join(group.name for group in self._groups)}" if self._groups else ""
        return f"FROM (SELECT {', '.join(columns)}, {is_unsure} FROM ({sides}) {grouping}) AS combined({', '.join(names)}, {_IS_UNSURE})"

    def _remaining(self) -> str:
        rows = self._counts.get("")
        return f"(FROM {self._table} WHERE {rows.name} > 0)" if rows and self._groups else self._table

    def _selected(self, values: list[str], rows: str) -> str:
        parts = [*self._groups, *self._totals]
        return f"SELECT {', '.join(f'{value} AS {part.name}' for value, part in zip(values, parts, strict=True))} FROM {rows}"

    def without_reading(self) -> tuple[str, list[str]]:
        """Returns a query for the parts, and the view's columns that may still show what was removed. A sum of floats is subtracted."""
        doubts = dict.fromkeys(self._groups, _IS_UNSURE)
        for total in self._totals:
            doubts[total] = f"{total.doubt} AND NOT isfinite({total.name})" if self._is_float_sum(total) else total.doubt
        [found] = self._session.fetch(f"SELECT {', '.join(f'bool_or({doubt})' for doubt in doubts.values())} FROM {self._remaining()}")
        unadjusted = [part.column for part, is_in_doubt in zip(doubts, found, strict=True) if is_in_doubt]
        return self._selected([part.name for part in doubts], self._remaining()), unadjusted

    def with_reading(self, bind: Callable[[str], None]) -> str:
        """Returns a query for the parts. bind makes the sources' names stand for at least the rows of a table's groups."""
        session = self._session
        negative = " OR ".join(f"{count.name} < 0" for count in self._counts.values())
        if negative and session.fetch(f"SELECT 1 FROM {self._table} WHERE {negative} LIMIT 1"):
            raise MissingRowsError
        has_doubt = " OR ".join([_IS_UNSURE, *(total.doubt for total in self._totals)])
        doubtful = f"(FROM {self._remaining()} WHERE {has_doubt})"
        if not session.fetch(f"SELECT 1 FROM {doubtful} LIMIT 1"):
            return self._selected([part.name for part in [*self._groups, *self._totals]], self._remaining())
        bind(session.keep(f"SELECT {self._plan.groups or 0} FROM {doubtful}"))
        is_same = " AND ".join(f"own.{group.name} IS NOT DISTINCT FROM fresh.{group.name}" for group in self._groups) or "true"
        fresh = session.keep(f"SELECT fresh.*, true AS {_IS_FOUND} FROM ({self._plan.added}) AS fresh SEMI JOIN {doubtful} AS own ON {is_same}")
        values = [f"own.{group.name}" for group in self._groups]
        for total in self._totals:
            read = f"fresh.{total.name}"
            if total.function == "sum" and not self._is_float_sum(total):
                read = f"CASE WHEN {read} IS NOT NULL THEN own.{total.name} END"
            values.append(f"CASE WHEN own.{total.doubt} THEN {read} ELSE own.{total.name} END")
        return self._selected(values, f"{self._remaining()} AS own LEFT JOIN {fresh} AS fresh ON {is_same} WHERE {_IS_FOUND} OR NOT {_IS_UNSURE}")
