"""Writes the SQL that gives the result of DuckDB's avg from a sum and a count.

DuckDB divides the digits of an exact sum by the scaled count, for most types as C's long double. On x86 that rounds the
quotient to 64 bits before it becomes a double. But in some queries DuckDB 2 divides a float copy of the sum. So a
query of the same form is tried on values for which these ways differ.
"""

from dataclasses import dataclass

from .sql import INTEGERS, Session

_LONG_DOUBLE_ROWS = 2731  # 1 / 2731 is the first quotient that long double rounds differently
_FLOAT_COPY_ROWS = 7  # 0.1 / 7 is not 1 / 70


@dataclass
class Average:
    """An avg in its query."""

    kind: str  # the type of its values
    has_filter: bool
    is_grouped: bool
    others: list[str]  # the functions of the query's other aggregates

    def sql(self, session: Session, total: str, count: str) -> str:
        of_copy = f"{total}::DOUBLE / {count}"
        if self.kind not in INTEGERS and not self.kind.startswith("DECIMAL"):
            return of_copy
        scale = 0 if self.kind in INTEGERS else int(self.kind.rstrip(")").rpartition(",")[2])
        digits = f"replace({total}::VARCHAR, '.', '')::HUGEINT" if scale else f"{total}::HUGEINT"
        of_digits = f"({digits}::DOUBLE / ({count}::DOUBLE * 1e{scale}))"
        if self._divides_float(session, 0.5 if scale else 1, _LONG_DOUBLE_ROWS):
            return of_digits if scale and not self._divides_float(session, 0.1, _FLOAT_COPY_ROWS) else of_copy
        shift = f"(63 - floor(log2(nullif(abs({of_digits}), 0)))::INTEGER)"
        bits = f"(((abs({digits}) << ({shift} + 1)) // ({count}::HUGEINT * {10**scale}) + 1) // 2)"
        # That overflows if the scaled count has more than 18 digits.
        return f"coalesce(TRY(sign({total}) * {bits}::DOUBLE / pow(2, {shift})), {of_digits})"

    def _divides_float(self, session: Session, value: float, rows: int) -> bool:
        """Reports whether the mean of a value and some zeros is the quotient of the two numbers as floats."""
        calls = [f"avg(if(i = 0, {value}, 0)::{self.kind}){' FILTER (i >= 0)' if self.has_filter else ''}"]
        calls += [f"{function}(i + {at})" for at, function in enumerate(self.others)]
        groups = "GROUP BY i < 0" if self.is_grouped else ""
        [(mean, *_)] = session.fetch(f"SELECT {', '.join(calls)} FROM range({rows}) AS numbers(i) {groups}")
        return bool(mean == value / rows)
