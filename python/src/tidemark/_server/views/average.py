"""Writes the SQL that gives the result of DuckDB's avg from a sum and a count.

DuckDB divides the digits of an exact sum by the scaled count, for most types as C's long double. On x86 that rounds the
quotient to 64 bits before it becomes a double. But DuckDB divides a float copy of the sum if the query has
no groups, or needs that sum or count anyway. So a query of the same form is tried on values for which these ways differ.
"""

from dataclasses import dataclass

import pyarrow as pa

from tidemark._client.quoting import quote_name

from .sql import INTEGERS, Session

_LONG_DOUBLE_ROWS = 2731  # 1 / 2731 is the first quotient that long double rounds differently
_FLOAT_COPY_ROWS = 7  # 0.1 / 7 is not 1 / 70


@dataclass
class Average:
    """An avg in its query."""

    kind: str  # the type of its values
    has_filter: bool
    is_grouped: bool
    functions: list[str]  # of the query's aggregates of the same values, in alphabetical order, so avg is the first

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
        # The scale's powers of two are part of the shift. With a million rows and a scale of 18, it still overflows.
        bits = f"(((abs({digits}) << ({shift} + 1 - {scale})) // ({count}::HUGEINT * {5**scale}) + 1) // 2)"
        return f"coalesce(TRY(sign({total}) * {bits}::DOUBLE / pow(2, {shift})), {of_digits})"

    def _divides_float(self, session: Session, value: float, rows: int) -> bool:
        """Reports whether the mean of a value and some zeros is the quotient of the two numbers as floats."""
        name = session.new_name()
        # Like the server's rows, these have no statistics, which also change DuckDB's choice.
        session.cursor.register(name, pa.table({"n": [value] + [0] * (rows - 1), "g": [0] * rows}))
        call = f"(n::{self.kind}){' FILTER (g = 0)' if self.has_filter else ''}"
        calls = ", ".join(function + call for function in self.functions)
        groups = "GROUP BY g" if self.is_grouped else ""
        [(mean, *_)] = session.fetch(f"SELECT {calls} FROM {quote_name(name)} {groups}")
        return bool(mean == value / rows)
