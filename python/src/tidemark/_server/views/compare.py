"""Finds the rows in which a view differs from its query by more than the rounding of floats."""

from collections.abc import Callable

from ..._connection import Document
from ..._pushdown import quote_name
from ..._sqlnames import INTERNAL
from .sql import Session

_NUMBER = f'"{INTERNAL}number"'
_EXAMPLES = 10
# A sum of floats depends on the order of its terms.
_TOLERANCES = {"DOUBLE": 1e-9, "FLOAT": 1e-5}


class Comparison:
    def __init__(self, session: Session, types: dict[str, str]) -> None:
        """types are those of the columns, by their quoted names."""
        self._session = session
        self._types = types
        self._exact = [name for name, kind in types.items() if kind not in _TOLERANCES]
        # For each float, a column that says how much further it may be off.
        self._spreads = {name: quote_name(INTERNAL + name) for name, kind in types.items() if kind in _TOLERANCES}

    def run(self, wanted: str, stored: str, variants: Callable[[], list[str]]) -> Document:
        """Takes two queries. variants gives the first with the errors of rounding that it might have had."""
        wanted, stored = self._session.keep(wanted), self._session.keep(stored)
        missing = self._numbered(f"FROM {wanted} EXCEPT ALL FROM {stored}")
        extra = self._numbered(f"FROM {stored} EXCEPT ALL FROM {wanted}")
        result = self._unmatched(missing, extra, dict.fromkeys(self._spreads, "0"))
        queries = variants() if result["examples"] and self._spreads else []
        if not queries:
            return result
        spreads = self._spreads_among(queries)
        columns = ", ".join(self._spreads.values())
        are_same = " AND ".join(map(_same, self._exact)) or "true"
        missing, extra = (
            f"(SELECT a.*, {columns} FROM {rows} AS a LEFT JOIN {spreads} AS b ON {are_same})"
            for rows in (missing, extra)
        )
        return self._unmatched(missing, extra, {name: f"coalesce(a.{each}, 0)" for name, each in self._spreads.items()})

    def _numbered(self, query: str) -> str:
        """Pairs off the rows that differ only in floats."""
        number = (
            f"row_number() OVER (PARTITION BY {', '.join(self._exact) or 'NULL'} ORDER BY {', '.join(self._types)})"
        )
        return self._session.keep(f"SELECT *, {number} AS {_NUMBER} FROM ({query})")

    def _unmatched(self, missing: str, extra: str, spreads: dict[str, str]) -> Document:
        are_close = list(map(_same, [_NUMBER, *self._exact]))
        for name, spread in spreads.items():
            bound = f"{_TOLERANCES[self._types[name]]} * greatest(abs(a.{name}), abs(b.{name})) + {spread}"
            is_near = f"isfinite(a.{name}) AND isfinite(b.{name}) AND abs(a.{name} - b.{name}) <= {bound}"
            are_close.append(f"({_same(name)} OR ({is_near}))")
        text = f"left(CAST(struct_pack({', '.join(self._types)}) AS VARCHAR), 500)"
        result: Document = {"missing": 0, "extra": 0, "examples": []}
        for kind, own, other in [("missing", missing, extra), ("extra", extra, missing)]:
            differing = f"FROM {own} AS a ANTI JOIN {other} AS b ON {' AND '.join(are_close)}"
            query = f"SELECT {text}, count(*) OVER () {differing} ORDER BY 1 LIMIT {_EXAMPLES}"
            for example, count in self._session.fetch(query):
                result[kind] = count
                result["examples"].append(f"{kind}: {example}")
        return result

    def _spreads_among(self, queries: list[str]) -> str:
        """Returns a table that tells for the exact values of a row how far its floats differ among some queries."""
        rows = " UNION ALL ".join(f"FROM {self._numbered(query)}" for query in queries)
        ranges = [f"max({name}) - min({name}) AS {name}" for name in self._spreads]
        widest = [f"max({name}) FILTER (isfinite({name})) AS {each}" for name, each in self._spreads.items()]
        by_row = f"SELECT {', '.join([*self._exact, _NUMBER, *ranges])} FROM ({rows}) GROUP BY ALL"
        return self._session.keep(f"SELECT {', '.join([*self._exact, *widest])} FROM ({by_row}) GROUP BY ALL")


def _same(name: str) -> str:
    return f"a.{name} IS NOT DISTINCT FROM b.{name}"
