"""Chooses how DuckDB reads each table of a statement. This is the second of the three steps that prepare a cursor."""

from collections.abc import Callable, Mapping
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING

import pyarrow as pa

from tidemark._client.connection import Description, Document
from tidemark._client.quoting import quote_name
from tidemark._client.scan import Source, at_offsets
from tidemark._client.warnings import warn
from tidemark._engine.attachments import TableView, variable_of
from tidemark._engine.checks.collations import CollationCheck
from tidemark._engine.checks.hidden import unnamed
from tidemark._engine.checks.warnings import TextOrder, ordered_names, reads, server_warnings
from tidemark._engine.lake.lakes import Lakes
from tidemark._engine.lake.plan import LakePlan
from tidemark._engine.reads import Reads
from tidemark._engine.tables import Tables

from .queries import select_counted, select_nulls, select_plan, select_rows

if TYPE_CHECKING:
    import duckdb

# Takes what `Tables.small` has of a table, and returns a query for a copy of its rows, if there is one.
SelectCopy = Callable[["duckdb.DuckDBPyConnection", Source, Document | None], str | None]


class ScanPlanner:
    """Serves one statement. A table is read from a copy, from its lake or over Flight, in that order of preference."""

    def __init__(
        self, cursor: duckdb.DuckDBPyConnection, found: Reads, lakes: Lakes, report_cut: Callable[[str], None], has_rows: bool
    ) -> None:
        """Without has_rows, the tables have only their columns."""
        self.collations = CollationCheck()  # sees the rows of the scans
        self._cursor = cursor
        self._found = found
        self._lakes = lakes
        self._report_cut = report_cut
        self._has_rows = has_rows
        self._offsets: dict[str, Document] = {}  # by full name, as `at_offsets` takes them
        self._lake_plans: list[LakePlan] = []

    def plan(self, tables: Tables, select_copy: SelectCopy, reads_newest: bool, snapshot: Mapping[str, Document]) -> list[TableView]:
        """Gives the cursor a query for each table, all at one moment.

        reads_newest does without that and whole transactions, and so without copies. snapshot has the offsets of an earlier moment.
        """
        found = self._found
        are_one_call = found.opened.keys() <= tables.opened.keys()  # so their offsets belong together
        captured: Document = {}
        if self._has_rows and not reads_newest:
            may_read = [source for name, (_, source) in found.opened.items() if found.computes_names or name in found.mentioned]
            captured = tables.captured if are_one_call else _capture_offsets(may_read)
        whole = {name: {"at": at} for name, at in captured.get("tables", {}).items() if at}
        self._offsets = whole | captured.get("moment", {}).get("tables", {}) | dict(snapshot)
        read = {name: table for name, (table, _) in found.opened.items() if name in found.mentioned and reads(found.statements, table)}
        self._warn(list(read.values()), captured, snapshot)
        ordered = ordered_names(found.statements) if read else {}
        small = tables.small if are_one_call and not reads_newest else {}
        views = []
        for name, (table, source) in found.opened.items():
            order = TextOrder(ordered if name in read else {}, table.schema)
            copy = None if table.name in snapshot else select_copy(self._cursor, source, small.get(name))
            views.append(self._plan_table(table, source, copy, order, is_mentioned=name in found.mentioned))
        self._lakes.hold(self._cursor, self._lake_plans)
        return views

    def _warn(self, read: list[Description], captured: Document, snapshot: Mapping[str, Document]) -> None:
        messages = [message for table in read for message in server_warnings(self._found.statements, table)]
        if any(table.name in captured.get("out_of_step", ()) for table in read):
            messages += captured.get("result_warnings", ())
        missed = captured.get("moment", {}).get("missed", {})
        messages += [missed[table.name] for table in read if table.name in missed and table.name not in snapshot]
        for message in dict.fromkeys(messages):
            warn(message)

    def _plan_table(self, table: Description, source: Source, copy: str | None, order: TextOrder, is_mentioned: bool) -> TableView:
        hidden = unnamed(table.hidden_columns, self._found.statements)
        schema = pa.schema(each for each in source.schema if each.name not in hidden) if hidden else source.schema
        if copy:
            order.check_files(self._cursor, copy, copy)
            self.collations.unscanned[table.name] = copy
            return TableView(source.name, schema, _without(copy, hidden))
        select = self._select(table, source, order, is_mentioned) if self._has_rows else select_nulls(self._cursor, source)
        self._cursor.execute(f"SET VARIABLE {quote_name(variable_of(source.name))} = ?", [_without(select, hidden)])
        return TableView(source.name, schema, None)

    def _select(self, table: Description, source: Source, order: TextOrder, is_mentioned: bool) -> str:
        """Returns a query for the rows of a table that has no copy."""
        cursor, found, prefix = self._cursor, self._found, variable_of(source.name)
        source = replace(source, inspectors=(order.check, partial(self.collations.check_scanned, table.name)))
        offsets = self._offsets.get(table.name)
        if offsets:
            source = at_offsets(source, offsets)
        at = offsets["at"] if offsets else None
        if is_mentioned and found.only_counts and table.options.get("lake"):
            return select_counted(cursor, prefix, source, self._report_cut)
        plan = None
        if is_mentioned and not found.only_counts and at != []:
            restricted = {} if found.repeats(table) else found.statements[0].restrictions()
            plan = self._lakes.plan(cursor, table, restricted, at)
        if plan is None:
            is_exact = offsets is not None and "at_commit" not in offsets  # then every scan gets the same rows
            is_repeated = found.repeats(table) and not is_exact
            return select_rows(cursor, prefix, source, self._report_cut, is_repeated=is_repeated, may_join=found.may_join and is_mentioned)
        select = select_plan(cursor, prefix, source, plan, self._report_cut)
        self._lake_plans.append(plan)
        order.check_files(cursor, select, (table.name, table.id, plan.version))
        self.collations.unscanned[table.name] = select
        return select


def _without(select: str, columns: list[str]) -> str:
    return f"SELECT * EXCLUDE ({', '.join(map(quote_name, columns))}) FROM ({select})" if columns else select


def _capture_offsets(sources: list[Source]) -> Document:
    """Asks for the offsets at which captured tables have the same, whole transactions, views whole rounds, and all others one moment."""
    names = [source.name for source in sources if not source.name.startswith("kafka.")]
    return sources[0].connection.action("capture_offsets", quiet=True, names=names) if names else {}
