"""Computes a round of a view, and verifies one. Package view of the server explains how rounds are exactly once."""

import datetime as dt
from collections.abc import Mapping
from contextlib import suppress
from functools import cached_property, reduce
from operator import and_
from typing import Protocol

import pyarrow as pa
import pyarrow.compute as pc

from tidemark._client.connection import Document
from tidemark._client.errors import InvalidError
from tidemark._client.quoting import quote_name
from tidemark._engine.names import INTERNAL
from tidemark._engine.result import Rows

from .compare import Comparison
from .inherit import InconvertibleError, converted
from .plan import ADD, APPEND, Program, layout_of, with_current_averages
from .rounding import variants
from .shape import Table
from .sql import PARTS, Session, listed

_CHANGE, _NUMBER, _DELETED = (f"{INTERNAL}{name}" for name in ("change", "number", "deleted"))
_FILTER_VALUES = 10_000

NO_ROWS: Rows = (pa.schema([(_DELETED, pa.bool_())]), iter(()))


class Input(Protocol):
    """A source with the columns that the query reads, or the view, at the offsets of a round."""

    schema: pa.Schema
    key: list[str]
    has_history: bool  # it can be read at earlier offsets

    def rows(self, filter: pc.Expression | None = None) -> str:
        """Returns a query for the rows. It may have some that do not match."""

    def changes(self) -> pa.Table:
        """Returns those since the checkpoint, in the order of each key. With a key, their last column has their kinds."""

    def lookup(self, keys: pa.Table) -> pa.Table:
        """Returns the current rows of some distinct keys."""


class _Changes:
    """Of each key only the first and the last change count, so a row that came and went cannot fail a round."""

    def __init__(self, session: Session, source: Input) -> None:
        self._session = session
        self._source = source
        self._rows = source.changes()
        self.exist = self._rows.num_rows > 0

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
        """The table of the rows that were replaced or deleted. The source must have a key."""
        return self._outermost("min", "('-U', '-D')")

    @cached_property
    def after(self) -> str:
        """The table of the new rows."""
        return self._outermost("max", "('+I', '+U')") if self._source.key else self._table

    def both(self) -> str:
        return f"(FROM {self.before} UNION ALL FROM {self.after})" if self._source.key else self.after


class Round:
    def __init__(self, session: Session, program: Program, view: Input, sources: Mapping[str, Input]) -> None:
        self._session = session
        self._program = program
        self._view = view
        self._sources = sources
        self._read_changes: dict[str, _Changes] = {}
        session.configure(program.settings)

    def _changes(self, name: str) -> _Changes:
        if name not in self._read_changes:
            self._read_changes[name] = _Changes(self._session, self._sources[name])
        return self._read_changes[name]

    def run(self, is_full: bool) -> tuple[Document, Rows]:
        """Returns the server's outcome, and the rows to write. All errors of the query are raised before the first row."""
        if outdated := self._changed_source():
            return {"outdated": outdated}, NO_ROWS
        if self._program.kind == APPEND:
            return self._append()
        tables = {name: Table(source.schema, source.key) for name, source in self._sources.items()}
        program = self._program = with_current_averages(self._session, self._program, tables)
        only_adds = program.only_adds and not is_full and not any(self._changes(j.source).exist for j in program.joins)
        if only_adds and not program.totals and not _Changes(self._session, self._view).exist:
            return self._add_rows()
        if not is_full and (program.kind == ADD or (only_adds and program.totals)):
            wanted, current = self._add()
        elif not is_full and program.scope:
            wanted, current = self._recompute()
        else:
            wanted, current = self._full()
        return self._differences(self._store(self._program.with_key(wanted)), current)

    def inherit(self, former: Input) -> tuple[Document, Rows]:
        """Is `run` for a view that takes the rows of the one it replaces: all of them, or the changes of a log."""
        session, program = self._session, self._program
        if outdated := self._changed_source():
            return {"outdated": outdated}, NO_ROWS
        for name, source in self._sources.items():
            session.bind(name, f"FROM {session.load(source.schema.empty_table())}")
        stored = session.keep(former.rows()) if former.key else session.load(former.changes())
        try:
            rows = converted(session, program, stored, self._view.schema)
        except InconvertibleError as error:
            return {"inconvertible": str(error)}, NO_ROWS
        totals = program.totals
        if totals is None:
            return self._unwritten(self._store(rows))
        parts = f"(FROM ({totals.added}) LIMIT 0) UNION ALL SELECT {totals.stored} FROM ({rows})"
        session.cursor.execute(f"CREATE TEMP VIEW {PARTS} AS {parts}")
        return self._differences(self._store(program.with_key(totals.merge)), session.keep(self._view.rows()))

    def _changed_source(self) -> str:
        """Returns the name of a source that the plan no longer fits, or nothing."""
        program, session = self._program, self._session
        with_new_fields = ""
        for name, source in self._sources.items():
            layout = layout_of(source.schema, source.key, source.has_history)
            if not program.layouts[name].items() <= layout.items():
                return name
            gained = layout.keys() - program.layouts[name].keys()
            if any(path.startswith(f"{whole}.") for path in gained for whole in program.whole.get(name, ())):
                return name
            if gained:
                with_new_fields = name
        if not with_new_fields:
            return ""
        for name, source in self._sources.items():
            session.bind(name, f"FROM {session.load(source.schema.empty_table())}")
        return "" if session.types(program.query) == program.types else with_new_fields

    def _check_types(self) -> None:
        program = self._program
        for name, was, now in zip(program.names, program.types, self._session.types(program.query), strict=True):
            if was != now:
                raise InvalidError(
                    f"its query now gives {now} in place of {was} for the column {name}; to follow, use `tidemark view rebuild`"
                )

    def _store(self, query: str) -> str:
        """Returns a table with the result of a query, in the view's types."""
        self._check_types()
        table = self._session.load(self._view.schema.empty_table())
        self._session.fetch(f"INSERT INTO {table} {query}")
        return table

    def _bind_all_rows(self) -> None:
        for name, source in self._sources.items():
            self._session.bind(name, source.rows())

    def _bind_new_rows(self) -> None:
        """Without joins, several sources are the logs of a UNION ALL."""
        if self._program.joins:
            self._bind_with_joined(self._changes(self._program.main).after)
            return
        for name in self._sources:
            self._session.bind(name, f"FROM {self._changes(name).after}")

    def _append(self) -> tuple[Document, Rows]:
        self._bind_new_rows()
        return self._unwritten(self._store(f"FROM ({self._program.query}\n)"))

    def _unwritten(self, new: str) -> tuple[Document, Rows]:
        """Returns the rows of a table that no round has appended since the checkpoint."""
        session = self._session
        written = _Changes(session, self._view)
        if written.exist:
            if session.fetch(f"SELECT 1 FROM (FROM {written.after} EXCEPT ALL FROM {new}) LIMIT 1"):
                return {"is_ahead": True}, NO_ROWS
            new = f"(FROM {new} EXCEPT ALL FROM {written.after})"
        return {}, session.stream(f'SELECT *, false AS "{_DELETED}" FROM {new}')

    def _full(self) -> tuple[str, str]:
        """Like the other plans, returns a query for some rows that the view should have, and a table of those it has."""
        session = self._session
        self._bind_all_rows()
        current = session.keep(self._view.rows())
        return self._result(), current

    def _result(self) -> str:
        """Returns a query for the rows that the bound sources give the view."""
        totals = self._program.totals
        if totals is None:
            return f"FROM ({self._program.query}\n)"
        self._session.cursor.execute(f"CREATE TEMP VIEW {PARTS} AS {totals.added}")
        return totals.merge

    def _bind_with_joined(self, rows: str) -> None:
        """Binds the main table to a table of some of its rows, and the other sources to the rows that those need."""
        program = self._program
        tables = [rows]
        needed = {program.main: f"FROM {rows}"}
        for join in program.joins:
            tables.append(self._search(join.source, join.values, tables[join.parent], join.parent_values))
            found = f"FROM {tables[-1]}"
            if join.source in needed:  # each has all copies of a row or none
                found += f" UNION ALL ({needed[join.source]} EXCEPT ALL {found})"
            needed[join.source] = found
        for name, query in needed.items():
            self._session.bind(name, query)

    def _search(self, name: str, values: list[str], rows: str, others: list[str]) -> str:
        """Returns a table with the rows of a source whose values equal other values of some rows."""
        session, source = self._session, self._sources[name]
        names = [f"{INTERNAL}joined{at}" for at in range(len(values))]
        named = ", ".join(f"TRY({value}) AS {quote_name(each)}" for value, each in zip(others, names, strict=True))
        wanted = session.keep(f"FROM (SELECT DISTINCT {named} FROM {rows}) WHERE COLUMNS(*) IS NOT NULL")
        if not session.fetch(f"SELECT 1 FROM {wanted} LIMIT 1"):
            return session.load(source.schema.empty_table())
        whole = {quote_name(column): column for column in source.schema.names}
        pairs = zip(values, names, strict=True)
        found = source.rows(_all_of([self._among(source, whole.get(value, ""), wanted, each) for value, each in pairs]))
        return session.keep(_matching(found, [f"TRY({value})" for value in values], wanted, names))

    def _add_rows(self) -> tuple[Document, Rows]:
        """Gives the view the result for the new rows of a log, and reads no older ones."""
        session, program = self._session, self._program
        self._bind_new_rows()
        new = self._store(program.with_key(self._result()))
        if program.unique:  # which no row of the view may have yet
            current = self._look_up(f"SELECT {listed(program.key)} FROM {new}")
            return self._differences(session.keep(f"FROM {new} UNION ALL FROM {current}"), current)
        digest, copy = map(quote_name, program.key)
        digests = [each for (each,) in session.fetch(f"SELECT DISTINCT {digest} FROM {new}")]
        counts = session.load(pa.table([digests, self._count_copies(digests)], schema=self._key_schema()))
        numbered = f"new.* REPLACE (new.{copy} + counts.{copy} AS {copy})"
        return {}, session.stream(
            f'SELECT {numbered}, false AS "{_DELETED}" FROM {new} AS new JOIN {counts} AS counts USING ({digest})'
        )

    def _key_schema(self) -> pa.Schema:
        return pa.schema(map(self._view.schema.field, self._program.key))

    def _count_copies(self, digests: list[str]) -> list[int]:
        """The copies of a row are numbered from 1, so a binary search finds the last without reading them all."""
        present = dict.fromkeys(digests, 0)
        absent: dict[str, int] = {}
        while probes := {
            digest: (low + absent[digest]) // 2 if digest in absent else 2 * low + 1
            for digest, low in present.items()
            if absent.get(digest) != low + 1
        }:
            keys = pa.table([list(probes), list(probes.values())], schema=self._key_schema())
            found = set(self._view.lookup(keys).column(self._program.key[0]).to_pylist())
            for digest, number in probes.items():
                (present if digest in found else absent)[digest] = number
        return list(present.values())

    def _add(self) -> tuple[str, str]:
        session, program = self._session, self._program
        totals = program.totals
        assert totals is not None
        main = self._sources[program.main]
        changes = self._changes(program.main)
        self._bind_new_rows()
        parts = f"FROM {session.keep(totals.added)}"
        if main.key:
            session.bind(program.main, f"FROM {changes.before}")
            parts += f" UNION ALL SELECT {totals.removed} FROM {session.keep(totals.added)}"
        key = listed(program.key)
        keys = f"SELECT {key} FROM ({program.with_key(f'SELECT {totals.groups or 0} FROM ({parts})')})"
        written = _Changes(session, self._view)
        if written.exist:
            keys += f" UNION ALL SELECT {key} FROM {written.both()}"
        current = self._look_up(keys, may_repeat=bool(main.key) or written.exist)
        base = current
        if written.exist:
            base = f"(FROM {current} ANTI JOIN {written.after} USING ({key}) UNION ALL FROM {written.before})"
        session.cursor.execute(f"CREATE TEMP VIEW {PARTS} AS {parts} UNION ALL SELECT {totals.stored} FROM {base}")
        return totals.merge, current

    def _look_up(self, keys: str, may_repeat: bool = True) -> str:
        found = self._session.arrow(f"SELECT DISTINCT * FROM ({keys})" if may_repeat else keys).drop_null()
        return self._session.load(self._view.lookup(found))

    def _recompute(self) -> tuple[str, str]:
        session, program = self._session, self._program
        main = self._sources[program.main]
        changes = self._changes(program.main)
        columns = [each.column for each in program.scope]
        origins = [
            f"TRY({each.origin})" for each in program.scope
        ]  # the query may filter out a row before it would fail
        select = ", ".join(f"{origin} AS {quote_name(name)}" for origin, name in zip(origins, columns, strict=True))
        others = [f"SELECT {select} FROM {rows}" for rows in self._with_changed_joins()]
        written = _Changes(session, self._view)
        if written.exist:
            others.append(f"SELECT {listed(columns)} FROM {written.both()}")
        touched = " UNION ALL ".join([f"SELECT {select} FROM {changes.both()}", *others])
        scopes = session.keep(f"SELECT DISTINCT * FROM ({touched})")
        if main.key and not others and set(main.key) <= {each.equal for each in program.scope}:
            rows = changes.after
        else:
            filters = [self._among(main, each.equal, scopes, each.column) for each in program.scope]
            filters += [self._not_before(main, each.not_before, scopes, each.column) for each in program.scope]
            rows = session.keep(_matching(main.rows(_all_of(filters)), origins, scopes, columns))
        self._bind_with_joined(rows)
        if set(columns) == set(program.unique):
            current = self._look_up(f"SELECT {listed(program.key)} FROM ({program.with_key(f'FROM {scopes}')})")
        else:
            stored = self._view.rows(_all_of([self._among(self._view, name, scopes, name) for name in columns]))
            current = session.keep(_matching(stored, list(map(quote_name, columns)), scopes, columns))
        return self._result(), current

    def _with_changed_joins(self) -> list[str]:
        """Returns tables with the rows of the main table from which joins lead to a changed row, or did so before."""
        joins = self._program.joins
        sources = [self._program.main, *(join.source for join in joins)]
        found: list[list[str]] = [[] for _ in sources]
        for number, join in reversed(list(enumerate(joins, 1))):
            changes = self._changes(join.source)
            if touched := found[number] + ([changes.both()] if changes.exist else []):
                rows = f"(FROM {' UNION ALL FROM '.join(touched)})"
                found[join.parent].append(self._search(sources[join.parent], join.parent_values, rows, join.values))
        return found[0]

    def _among(self, source: Input, column: str, table: str, values: str) -> pc.Expression | None:
        """Returns a filter that spares reading the rows whose column has none of some values, if there is one."""
        kind = source.schema.field(column).type if column else pa.null()
        tests = (pa.types.is_integer, pa.types.is_string, pa.types.is_large_string, pa.types.is_date32)
        if not any(test(kind) for test in tests) and not (pa.types.is_timestamp(kind) and kind.unit != "ns"):
            return None
        found = self._session.arrow(f"SELECT DISTINCT {quote_name(values)} FROM {table} LIMIT {_FILTER_VALUES}").column(
            0
        )
        if len(found) < _FILTER_VALUES:
            with suppress(pa.ArrowException):  # a value is out of the column's range
                matches = pc.field(column).isin(found.drop_null().combine_chunks().cast(kind))
                return matches | pc.field(column).is_null() if found.null_count else matches
        return None

    def _not_before(self, source: Input, column: str, table: str, starts: str) -> pc.Expression | None:
        if not column:
            return None
        start = quote_name(starts)
        [(earliest, is_plain)] = self._session.fetch(
            f"SELECT epoch(min({start})), bool_and(coalesce(year({start}) BETWEEN 1700 AND 2200, false)) FROM {table}"
        )
        if not is_plain:
            return None
        # DuckDB may round nanoseconds up, and in another time zone a day may begin before it does in UTC.
        margin = 86_400 if "TimeZone" in self._program.settings else 2
        bound = dt.datetime.fromtimestamp(int(earliest) - margin, dt.UTC)
        return pc.field(column) >= pa.scalar(bound, source.schema.field(column).type)

    def _differences(self, wanted: str, current: str) -> tuple[Document, Rows]:
        session, program = self._session, self._program
        key = listed(program.key)
        has_null = " OR ".join(f"{quote_name(name)} IS NULL" for name in program.key)
        shown = ", ".join(f"min({quote_name(name)})::VARCHAR" for name in program.unique or program.key)
        suspects = f"{wanted} WHERE {has_null}" if program.kind == ADD else wanted  # it has merged equal keys
        for values in session.fetch(
            f"SELECT {shown} FROM {suspects} GROUP BY {key} HAVING count(*) > 1 OR {has_null} LIMIT 1"
        ):
            if None in values and not program.derived:
                return {"null_key": program.key[values.index(None)]}, NO_ROWS
            described = ", ".join(f"{name} = {value}" for name, value in zip(program.unique, values, strict=False))
            raise InvalidError(
                f"two rows of its query have the key {described}; remove one, or use `tidemark view alter --primary-key`"
            )
        names = map(quote_name, self._view.schema.names)
        are_equal = " AND ".join(f"{wanted}.{name} IS NOT DISTINCT FROM {current}.{name}" for name in names)
        upserts = f'SELECT *, false AS "{_DELETED}" FROM {wanted} ANTI JOIN {current} ON {are_equal}'
        return {}, session.stream(f"{upserts} UNION ALL SELECT *, true FROM {current} ANTI JOIN {wanted} USING ({key})")

    def verify(self) -> Document:
        """Compares the columns of the query. A first pass holds no rows, so a view that is exactly right may be of any size."""
        session, program = self._session, self._program
        self._bind_all_rows()
        self._check_types()
        names = list(map(quote_name, program.names))
        stored = f"SELECT {', '.join(names)} FROM ({self._view.rows()})"
        types = dict(zip(names, session.types(stored), strict=True))
        casts = ", ".join(f"CAST({name} AS {types[name]}) AS {name}" for name in names)

        def as_stored(query: str) -> str:
            return f"SELECT {casts} FROM ({query}\n) AS result({', '.join(names)})"

        wanted = as_stored(program.query)
        digest = f"SELECT count(*), sum(hash(CAST(row({', '.join(names)}) AS VARCHAR))) FROM"
        [(rows, checksum)] = session.fetch(f"{digest} ({stored})")
        result: Document = {"rows": rows, "missing": 0, "extra": 0, "examples": []}
        if session.fetch(f"{digest} ({wanted})") == [(rows, checksum)]:
            return result
        has_one_row = not program.unique and len(program.key) == 1
        unique = [] if has_one_row else list(map(quote_name, program.unique)) or names
        comparison = Comparison(session, types, unique)
        return result | comparison.run(wanted, stored, lambda: list(map(as_stored, variants(program.query))))


def _matching(rows: str, values: list[str], table: str, columns: list[str]) -> str:
    """Returns a query for the rows whose values equal the values of a row of a table."""
    names = [f'"{INTERNAL}v{at}"' for at in range(len(values))]
    wanted = ", ".join(f"{quote_name(column)} AS {name}" for column, name in zip(columns, names, strict=True))
    are_equal = " AND ".join(f"{value} IS NOT DISTINCT FROM {name}" for value, name in zip(values, names, strict=True))
    return f'FROM ({rows}) AS "{INTERNAL}rows" SEMI JOIN (SELECT {wanted} FROM {table}) AS "{INTERNAL}values" ON {are_equal}'


def _all_of(filters: list[pc.Expression | None]) -> pc.Expression | None:
    known = [each for each in filters if each is not None]
    return reduce(and_, known) if known else None
