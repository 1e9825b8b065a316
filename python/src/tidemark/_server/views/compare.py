"""Finds the rows in which a view differs from its query by more than the rounding of floats."""

import sys
from collections.abc import Callable
from contextlib import suppress

from tidemark._client.connection import Document
from tidemark._engine.names import INTERNAL

from .sql import Session

_NUMBER, _IS_STORED = f'"{INTERNAL}number"', f'"{INTERNAL}stored"'
_EXAMPLES = 10
# A sum of floats depends on the order of its terms.
_TOLERANCES = {"DOUBLE": 1e-9, "FLOAT": 1e-5}


class Comparison:
    def __init__(self, session: Session, types: dict[str, str], unique: list[str]) -> None:
        """types has the type of each column, and unique the columns that tell the rows apart. All names are quoted."""
        self._session = session
        self._types = types
        self._floats = [name for name, kind in types.items() if kind in _TOLERANCES]
        self._exact = [name for name in types if name not in self._floats]
        self._key = [name for name in unique if name in self._exact]

    def run(self, wanted: str, stored: str, variants: Callable[[], list[str]]) -> Document:
        """Takes two queries. variants gives the first with the errors of rounding that it might have had."""
        session = self._session
        wanted, stored = session.keep(wanted), session.keep(stored)
        missing = session.keep(self._numbered(f"FROM {wanted} EXCEPT ALL FROM {stored}", self._exact))
        extra = session.keep(self._numbered(f"FROM {stored} EXCEPT ALL FROM {wanted}", self._exact))
        missing, extra = self._unmatched(missing, extra), self._unmatched(extra, missing)
        result = self._report(missing, extra)
        possible = [wanted]
        for query in variants() if result["examples"] else ():
            with suppress(sys.modules["duckdb"].DataError):  # a round could not have stored that variant
                possible.append(session.keep(query))
        if len(possible) == 1:
            return result
        wrong = self._keys_outside(stored, possible)
        are_same = " AND ".join(map(_same, self._key)) or "true"
        missing, extra = (f"(FROM {rows} AS a SEMI JOIN {wrong} AS b ON {are_same})" for rows in (missing, extra))
        return self._report(missing, extra)

    def _numbered(self, query: str, same: list[str]) -> str:
        """Numbers the rows that have the same values in some columns, so that those of two queries pair off."""
        number = f"row_number() OVER (PARTITION BY {', '.join(same) or 'NULL'} ORDER BY {', '.join(self._types)})"
        return f"SELECT *, {number} AS {_NUMBER} FROM ({query})"

    def _unmatched(self, own: str, other: str) -> str:
        """Returns the rows of a numbered table for which another has none that differs only within the tolerances."""
        are_close = list(map(_same, [_NUMBER, *self._exact]))
        are_close += [f"({_same(name)} OR {self._near(name, f'a.{name}', f'b.{name}')})" for name in self._floats]
        return f"(FROM {own} AS a ANTI JOIN {other} AS b ON {' AND '.join(are_close)})"

    def _near(self, name: str, a: str, b: str) -> str:
        """Returns the condition that two values of a column of floats are within its tolerance."""
        bound = f"{_TOLERANCES[self._types[name]]} * greatest(abs({a}), abs({b}))"
        return f"(isfinite({a}) AND isfinite({b}) AND abs({a} - {b}) <= {bound})"

    def _keys_outside(self, stored: str, possible: list[str]) -> str:
        """Returns a table with the keys at which the stored rows are not within the range of some possible results.

        Rounding can change more than floats: a cast can give the next value, and HAVING can keep or drop a row.
        """
        rows = " UNION ALL ".join(
            f"SELECT *, {table == stored} AS {_IS_STORED} FROM ({self._numbered(f'FROM {table}', self._key)})"
            for table in [stored, *possible]
        )
        are_within = ["count(*) > 1"]
        for name in self._types:
            value = f"min({name}) FILTER ({_IS_STORED})"
            low, high = (f"{function}({name}) FILTER (NOT {_IS_STORED})" for function in ("min", "max"))
            tests = [f"{value} BETWEEN {low} AND {high}"]
            tests += [f"{value} IS NULL AND bool_or({name} IS NULL) FILTER (NOT {_IS_STORED})"]
            tests += [self._near(name, value, end) for end in (low, high) if name in self._floats]
            are_within.append(f"({' OR '.join(tests)})")
        may_be_absent = f"count(*) < {len(possible)}"
        is_right = f"CASE WHEN bool_or({_IS_STORED}) THEN {' AND '.join(are_within)} ELSE {may_be_absent} END"
        key = ", ".join([*self._key, _NUMBER])
        return self._session.keep(f"SELECT {key} FROM ({rows}) GROUP BY {key} HAVING ({is_right}) IS NOT TRUE")

    def _report(self, missing: str, extra: str) -> Document:
        text = f"left(CAST(struct_pack({', '.join(self._types)}) AS VARCHAR), 500)"
        result: Document = {"missing": 0, "extra": 0, "examples": []}
        for kind, rows in [("missing", missing), ("extra", extra)]:
            query = f"SELECT {text}, count(*) OVER () FROM {rows} ORDER BY 1 LIMIT {_EXAMPLES}"
            for example, count in self._session.fetch(query):
                result[kind] = count
                result["examples"].append(f"{kind}: {example}")
        return result


def _same(name: str) -> str:
    return f"a.{name} IS NOT DISTINCT FROM b.{name}"
