"""Makes the filters that spare a round the reading of rows which it does not need."""

import datetime as dt
import sys
from collections.abc import Mapping
from contextlib import suppress
from functools import reduce
from itertools import pairwise
from operator import and_, or_

import pyarrow as pa
import pyarrow.compute as pc

from tidemark._client.quoting import quote_name
from tidemark._engine.names import INTERNAL

from .plan import Scope
from .sql import Session

_FILTER_VALUES = 10_000
# The end of a time bucket is looked for at 1, 2, 4 and more seconds after its start, up to two years.
_PROBES = 27


def all_of(filters: list[pc.Expression | None]) -> pc.Expression | None:
    known = [each for each in filters if each is not None]
    return reduce(and_, known) if known else None


def matching(rows: str, values: list[str], table: str, columns: list[str]) -> str:
    """Returns a query for the rows whose values equal the values of a row of a table."""
    names = [f'"{INTERNAL}v{at}"' for at in range(len(values))]
    wanted = ", ".join(f"{quote_name(column)} AS {name}" for column, name in zip(columns, names, strict=True))
    are_equal = " AND ".join(f"{value} IS NOT DISTINCT FROM {name}" for value, name in zip(values, names, strict=True))
    return f'FROM ({rows}) AS "{INTERNAL}rows" SEMI JOIN (SELECT {wanted} FROM {table}) AS "{INTERNAL}values" ON {are_equal}'


class Filters:
    """Each method returns None if it knows no filter for a table with some schema."""

    def __init__(self, session: Session, settings: Mapping[str, str]) -> None:
        self._session = session
        # DuckDB may round nanoseconds up, and in another time zone a day may begin before it does in UTC.
        self._margin = 86_400 if "TimeZone" in settings else 2

    def among(self, schema: pa.Schema, column: str, table: str, values: str) -> pc.Expression | None:
        """Leaves out the rows whose column has none of some values."""
        kind = schema.field(column).type if column else pa.null()
        tests = (pa.types.is_integer, pa.types.is_string, pa.types.is_large_string, pa.types.is_date32)
        if not any(test(kind) for test in tests) and not (pa.types.is_timestamp(kind) and kind.unit != "ns"):
            return None
        found = self._session.arrow(f"SELECT DISTINCT {quote_name(values)} FROM {table} LIMIT {_FILTER_VALUES}").column(0)
        if len(found) < _FILTER_VALUES:
            with suppress(pa.ArrowException):  # a value is out of the column's range
                matches = pc.field(column).isin(found.drop_null().combine_chunks().cast(kind))
                return matches | pc.field(column).is_null() if found.null_count else matches
        return None

    def of_scopes(self, schema: pa.Schema, scope: list[Scope], table: str, has_old: bool) -> pc.Expression | None:
        """Leaves out the rows outside the scopes of a table. has_old says that those may be the oldest ones of a log."""
        filters = [self.among(schema, each.equal, table, each.column) for each in scope]
        filters += [self._in_buckets(schema, each, table, has_old) for each in scope if each.not_before]
        return all_of(filters)

    def _in_buckets(self, schema: pa.Schema, scope: Scope, table: str, has_old: bool) -> pc.Expression | None:
        start = quote_name(scope.column)
        [(starts, is_plain)] = self._session.fetch(
            f"SELECT list(DISTINCT epoch({start})), bool_and(coalesce(year({start}) BETWEEN 1700 AND 2200, false)) FROM {table}"
        )
        if not is_plain:
            return None
        starts.sort()
        column = schema.field(scope.not_before)
        if not has_old:
            return pc.field(column.name) >= _time(column, starts[0] - self._margin)
        ranges = [(starts[0], starts[-1])]
        if len(starts) > 1:  # a round may have both the oldest buckets and the newest
            last_old, first_new = max(pairwise(starts), key=lambda pair: pair[1] - pair[0])
            ranges = [(starts[0], last_old), (first_new, starts[-1])]
        return reduce(or_, (self._between(column, scope.origin, first, last) for first, last in ranges))

    def _between(self, column: pa.Field, origin: str, first: float, last: float) -> pc.Expression:
        """Takes the starts of two buckets, in seconds since 1970."""
        within = pc.field(column.name) >= _time(column, first - self._margin)
        times = pa.array([_time(column, last + 2**power) for power in range(_PROBES)], column.type)
        probes = self._session.load(pa.table({column.name: times}))
        try:
            [(end,)] = self._session.fetch(f"SELECT epoch(min({quote_name(column.name)})) FROM {probes} WHERE epoch(TRY({origin})) > {last}")
        except sys.modules["duckdb"].BinderException:  # the bucket depends on other columns too
            return within
        return within if end is None else within & (pc.field(column.name) < _time(column, end + self._margin))


def _time(column: pa.Field, seconds: float) -> pa.Scalar:
    return pa.scalar(dt.datetime.fromtimestamp(int(seconds), dt.UTC), column.type)
