"""The rows that a table may show. This file knows nothing of the server."""

from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from typing import Any

Row = dict[str, Any]  # without its nulls. Each written row has an id, and a seq that no other has
State = dict[int, Row]  # by id, or in a log table by seq


@dataclass(frozen=True)
class Change:
    row: Row
    is_delete: bool = False


@dataclass
class Timeline:
    """The states that a table of one shape goes through."""

    rule: str  # a key of options.RULES
    states: list[State]
    deleted: set[int] = field(default_factory=set)

    def key(self, row: Row) -> Any:
        return row.get("seq" if self.rule == "log" else "id")

    def write(self, changes: list[Change], keeps_missing_columns: bool) -> None:
        state = dict(self.states[-1])
        for change in changes:
            row, key = change.row, self.key(change.row)
            stored = state.get(key)
            if change.is_delete:
                state.pop(key, None)
                self.deleted.add(key)
            elif self._wins(row, stored):
                if stored and self.rule == "aggregate":
                    row = row | {"amount": stored["amount"] + row["amount"]}
                state[key] = stored | row if stored and keeps_missing_columns else row
                self.deleted.discard(key)
        self.states.append(state)

    def _wins(self, row: Row, stored: Row | None) -> bool:
        if stored is None:  # a negative seq is lower than every earlier one
            return not (self.rule == "versioned deletes" and row["id"] in self.deleted and row["seq"] < 0)
        if self.rule in ("version", "versioned deletes"):
            return bool(row["seq"] >= stored["seq"])
        return self.rule != "first"

    def reshaped(self, reshape: Callable[[list[Row]], Iterable[Row]], rule: str) -> "Timeline":
        """reshape gets the rows of each state, in a log table in the order of writing."""
        result = Timeline(rule, [], set(self.deleted))
        result.states = [{result.key(row): row for row in reshape(list(state.values()))} for state in self.states]
        return result

    def only_last(self) -> "Timeline":
        return Timeline(self.rule, self.states[-1:], set(self.deleted))

    def differences(self, answer: list[Row], selects: Callable[[Row], bool]) -> list[str]:
        """Each key may be as of another state, since a write is not atomic across buckets."""
        got = {self.key(row): row for row in answer}
        found = [f"{len(answer) - len(got)} keys are repeated"] if len(got) < len(answer) else []
        for key in set(got).union(*self.states):
            had = [state[key] if key in state and selects(state[key]) else None for state in self.states]
            if got.get(key) not in had:
                found.append(f"key {key} has {got.get(key)}, not {had[-1]}")
        return found


@dataclass(frozen=True)
class Age:
    """A moment between two writes to a log table."""

    ms: int  # since 1970
    seq: int  # the highest that was written before

    def is_before(self, row: Row) -> bool:
        return bool(abs(row["seq"]) > self.seq)


def require(what: str, answer: list[Row], timelines: list[Timeline], selects: Callable[[Row], bool] = lambda row: True) -> None:
    """The whole answer must be of one timeline, so a table that is partly reshaped fails."""
    found = min((timeline.differences(answer, selects) for timeline in timelines), key=len)
    assert not found, f"{what} gave {len(answer)} rows with {len(found)} differences: {'; '.join(found[:2])}"
