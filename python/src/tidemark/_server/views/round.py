"""Computes a round of a view, and verifies one. Package view of the server explains how rounds are exactly once."""

from collections.abc import Callable, Mapping
from functools import cached_property

import pyarrow as pa

from tidemark._client.connection import Document
from tidemark._client.errors import InvalidError
from tidemark._client.quoting import quote_name
from tidemark._engine.names import INTERNAL
from tidemark._engine.result import Rows

from .changes import Changes, Input, MissingRowsError
from .compare import Comparison
from .copies import numbered
from .filters import Filters, all_of, matching
from .inherit import InconvertibleError, converted
from .plan import ADD, APPEND, Program, layout_of, with_current_averages
from .rounding import variants
from .shape import Table
from .sql import PARTS, Session, listed
from .subtract import Subtraction

_DELETED = f"{INTERNAL}deleted"

NO_ROWS: Rows = (pa.schema([(_DELETED, pa.bool_())]), iter(()))


class Round:
    def __init__(
        self, session: Session, program: Program, view: Input, sources: Mapping[str, Input], has_outlived: bool = False
    ) -> None:
        """has_outlived says that the view has what it made of rows which its log has lost, and that this log has been replaced."""
        self._session = session
        self._program = program
        self._view = view
        self._sources = sources
        self._has_outlived = has_outlived
        self._filters = Filters(session, program.settings)
        self._read_changes: dict[str, Changes] = {}
        self._notes: Document = {}  # for the outcome
        session.configure(program.settings)

    def _changes(self, name: str) -> Changes:
        if name not in self._read_changes:
            self._read_changes[name] = Changes(self._session, self._sources[name])
        return self._read_changes[name]

    @cached_property
    def _written(self) -> Changes:
        """What rounds that were cut off have written since the checkpoint."""
        return Changes(self._session, self._view)

    def run(self, is_full: bool) -> tuple[Document, Rows]:
        """Returns the server's outcome, and the rows to write. All errors of the query are raised before the first row."""
        if outdated := self._changed_source():
            return {"outdated": outdated}, NO_ROWS
        if self._has_outlived and not is_full:
            self._skip_failing()
        try:
            outcome, rows = self._compute(is_full)
        except MissingRowsError:
            return {"lacks_removed": True}, NO_ROWS
        return outcome | self._notes, rows

    def _compute(self, is_full: bool) -> tuple[Document, Rows]:
        if self._program.kind == APPEND:
            return self._unwritten(self._rows_for(self._bind_new_rows))
        tables = {name: Table(source.schema, source.key) for name, source in self._sources.items()}
        program = self._program = with_current_averages(self._session, self._program, tables)
        only_adds = program.only_adds and not is_full and not any(self._changes(j.source).exist for j in program.joins)
        if only_adds and self._has_removed() and any(not self._sources[join.source].key for join in program.joins):
            # A joined log may have lost the partners of the removed rows by now. No later round would find what they gave the view.
            self._notes["has_scanned"] = True
        if only_adds and not program.totals:
            return self._change_rows()
        if not is_full and (program.kind == ADD or only_adds):
            wanted, current = self._add()
        else:
            wanted, current = self._recompute() if program.scope and not is_full else self._full()
            if program.kind == ADD or program.only_adds:
                self._notes["has_scanned"] = True
        return self._differences(self._store(program.with_key(wanted)), current)

    def _skip_failing(self) -> None:
        """A statement may have deleted the row at which the view has stopped, but the replaced table still has it."""
        session, program = self._session, self._program

        def attempt(rows: str) -> None:
            session.bind(program.main, f"FROM {rows}")
            session.keep(program.totals.added if program.totals else f"FROM ({program.query}\n)")

        if failing := self._changes(program.main).skip_failing(attempt):
            self._notes["failing"] = failing

    def inherit(self, former: Input, is_last: bool = True) -> tuple[Document, Rows]:
        """Is `run` for a view that takes the rows of the one it replaces: all of them, or the changes of a log."""
        session, program = self._session, self._program
        if outdated := self._changed_source():
            return {"outdated": outdated}, NO_ROWS
        for name, source in self._sources.items():
            session.bind(name, f"FROM {session.load(source.schema.empty_table())}")
        stored = session.keep(former.rows()) if former.key else session.load(former.changes())
        try:
            rows = converted(session, program, stored, self._view.schema)
            if program.totals is None and self._changes(program.main).exist:
                rows = self._after_statement(rows, former, is_last)
        except InconvertibleError as error:
            return {"inconvertible": str(error)}, NO_ROWS
        totals = program.totals
        if totals is None:
            outcome, written = self._unwritten(self._store(rows))
            return outcome | self._notes if is_last else outcome, written
        parts = f"(FROM ({totals.added}) LIMIT 0) UNION ALL SELECT {totals.stored} FROM ({rows})"
        session.cursor.execute(f"CREATE TEMP VIEW {PARTS} AS {parts}")
        return self._differences(self._store(program.with_key(totals.merge)), session.keep(self._view.rows()))

    def _after_statement(self, rows: str, former: Input, is_last: bool) -> str:
        """Takes a query for a slice of a former view, and leaves out what it made of the rows that a statement has changed.

        Other rows of the source may have given equal ones, in any slice. So each slice holds all of those back, and the last one
        adds as many as remain.
        """
        self._skip_failing()
        removed = self._rows_for(self._bind_removed_rows)
        are_equal = " AND ".join(f"own.{name} IS NOT DISTINCT FROM gone.{name}" for name in map(quote_name, self._view.schema.names))
        others = f"FROM ({rows}) AS own ANTI JOIN {removed} AS gone ON {are_equal}"
        if not is_last:
            return others
        all_rows = converted(self._session, self._program, f"({former.rows()})", self._view.schema)
        held_back = f"FROM ({all_rows}) AS own SEMI JOIN {removed} AS gone ON {are_equal}"
        return f"{others} UNION ALL ({held_back} EXCEPT ALL FROM {removed}) UNION ALL FROM {self._rows_for(self._bind_new_rows)}"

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

    def _bind_changes(self, rows_of: Callable[[Changes], str]) -> None:
        """Without joins, several sources are the logs of a UNION ALL."""
        if self._program.joins:
            self._bind_with_joined(rows_of(self._changes(self._program.main)))
            return
        for name in self._sources:
            self._session.bind(name, f"FROM {rows_of(self._changes(name))}")

    def _bind_new_rows(self) -> None:
        self._bind_changes(lambda changes: changes.after)

    def _bind_removed_rows(self) -> None:
        self._bind_changes(lambda changes: changes.before)

    def _has_removed(self) -> bool:
        return any(self._changes(name).has_removed for name in self._sources)

    def _rows_for(self, bind: Callable[[], None]) -> str:
        """Returns a table with what some rows of the sources give a view without totals."""
        bind()
        return self._store(self._program.with_key(f"FROM ({self._program.query}\n)"))

    def _unwritten(self, new: str) -> tuple[Document, Rows]:
        """Returns the rows of a table that no round has appended since the checkpoint."""
        session, written = self._session, self._written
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
        found = source.rows(all_of([self._filters.among(source.schema, whole.get(value, ""), wanted, each) for value, each in pairs]))
        return session.keep(matching(found, [f"TRY({value})" for value in values], wanted, names))

    def _change_rows(self) -> tuple[Document, Rows]:
        """Gives the view the result for the new rows of a log, and takes out that for the removed ones. It reads no others."""
        session, program, written = self._session, self._program, self._written
        new = self._rows_for(self._bind_new_rows)
        gone = self._rows_for(self._bind_removed_rows) if self._has_removed() else f"(FROM {new} LIMIT 0)"
        if not program.unique:
            new, gone = numbered(session, self._view, written, new, gone)
            if not written.exist:
                return {}, session.stream(f'SELECT *, false AS "{_DELETED}" FROM {new} UNION ALL SELECT *, true FROM {gone}')
        key = listed(program.key)
        touched = [new, gone, written.both()] if written.exist else [new, gone]
        current = self._look_up(" UNION ALL ".join(f"SELECT {key} FROM {rows}" for rows in touched))
        base = written.undone(current)
        if session.fetch(f"SELECT 1 FROM {gone} AS gone ANTI JOIN {base} AS base USING ({key}) LIMIT 1"):
            raise MissingRowsError
        wanted = session.keep(f"FROM {new} UNION ALL FROM {base} AS base ANTI JOIN {gone} AS gone USING ({key})")
        return self._differences(wanted, current)

    def _add(self) -> tuple[str, str]:
        session, program, written = self._session, self._program, self._written
        totals = program.totals
        assert totals is not None
        is_keyed = bool(self._sources[program.main].key)
        self._bind_new_rows()
        parts = added = f"FROM {session.keep(totals.added)}"
        removed = ""
        if is_keyed or self._has_removed():
            self._bind_removed_rows()
            removed = f"FROM {session.keep(totals.added)}"
            parts += f" UNION ALL SELECT {totals.removed} {removed}" if is_keyed else f" UNION ALL {removed}"
        key = listed(program.key)
        keys = f"SELECT {key} FROM ({program.with_key(f'SELECT {totals.groups or 0} FROM ({parts})')})"
        if written.exist:
            keys += f" UNION ALL SELECT {key} FROM {written.both()}"
        current = self._look_up(keys, may_repeat=bool(removed) or written.exist)
        stored = f"SELECT {totals.stored} FROM {written.undone(current)}"
        if removed and not is_keyed:
            parts = self._subtracted(Subtraction(session, totals, stored, added, removed))
        else:
            parts += f" UNION ALL {stored}"
        session.cursor.execute(f"CREATE TEMP VIEW {PARTS} AS {parts}")
        return totals.merge, current

    def _subtracted(self, subtraction: Subtraction) -> str:
        if not self._has_outlived:
            return subtraction.with_reading(self._bind_groups)
        parts, unadjusted = subtraction.without_reading()
        if unadjusted:
            self._notes["unadjusted"] = unadjusted
        return parts

    def _bind_groups(self, groups: str) -> None:
        """Binds the sources to rows that include those of a table's groups."""
        program = self._program
        main = self._sources[program.main]
        known = self._session.cursor.sql(f"FROM {groups}").columns
        within = self._filters.of_scopes(main.schema, [each for each in program.scope if each.column in known], groups, has_old=True)
        for name, source in self._sources.items():
            self._session.bind(name, source.rows(within if name == program.main else None))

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
        if self._written.exist:
            others.append(f"SELECT {listed(columns)} FROM {self._written.both()}")
        touched = " UNION ALL ".join([f"SELECT {select} FROM {changes.both()}", *others])
        scopes = session.keep(f"SELECT DISTINCT * FROM ({touched})")
        if main.key and not others and set(main.key) <= {each.equal for each in program.scope}:
            rows = changes.after
        else:
            within = self._filters.of_scopes(main.schema, program.scope, scopes, has_old=changes.has_removed or self._written.exist)
            rows = session.keep(matching(main.rows(within), origins, scopes, columns))
        self._bind_with_joined(rows)
        if set(columns) == set(program.unique):
            current = self._look_up(f"SELECT {listed(program.key)} FROM ({program.with_key(f'FROM {scopes}')})")
        else:
            stored = self._view.rows(all_of([self._filters.among(self._view.schema, name, scopes, name) for name in columns]))
            current = session.keep(matching(stored, list(map(quote_name, columns)), scopes, columns))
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
