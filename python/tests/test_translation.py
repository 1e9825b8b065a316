"""Translates the written queries of views for the types of their sources, with DuckDB alone."""

import dataclasses
import datetime as dt
import unittest
from decimal import Decimal
from typing import Any
from unittest import mock

import pyarrow as pa

from tidemark._client.connection import Description
from tidemark._client.errors import Error
from tidemark._engine.plainviews import PlainView
from tidemark._server.views import plain, task
from tidemark._server.views.inherit import former_columns
from tidemark._server.views.plan import Planner, Program
from tidemark._server.views.shape import Table
from tidemark._server.views.translation import DIFFERS, Translation, translator

ON = {"postgres_semantics": True, "search_path": []}
MONEY = pa.decimal128(12, 2)


def rows(amount: pa.DataType) -> pa.Table:
    began = dt.datetime(2026, 3, 28, 12, tzinfo=dt.UTC)
    ended = [began + dt.timedelta(minutes=90), began + dt.timedelta(days=3)]
    amounts = pa.array([110, 225], pa.int32()).cast(pa.string()).cast(amount)
    return pa.table({"n": pa.array([3, 4], pa.int32()), "amount": amounts, "name": ["a", "bc"], "began": [began] * 2, "ended": ended})


def sources(amount: pa.DataType) -> dict[str, Description]:
    return {"s.t": Description("s.t", 1, {}, rows(amount).schema, 0, [], "")}


def translate(written: str, amount: pa.DataType, stored: str = "", dialect: Any = ON, is_utc: bool = True) -> Translation:
    with translator(sources(amount), written) as own:
        return own.current(written, stored or written, dialect, is_utc)


def run(written: str) -> tuple[list[str], list[Any], list[str]]:
    """Returns the types, the rows and the notices of a view."""
    with translator(sources(MONEY), written) as own:
        translation = own.current(written, written, ON, True)
        own.session.bind("s.t", f"FROM {own.session.load(rows(MONEY))}")
        types = [kind.partition("(")[0] for kind in own.columns(translation.query).values()]
        assert translation.dialect
        return types, sorted(own.session.fetch(translation.query)), translation.dialect["notices"]


def program(written: str, amount: pa.DataType) -> Program:
    with translator(sources(amount), written) as own:
        query = own.current(written, written, ON, True).query
        plan, _ = Planner(own.session, query, ["s.t"], lambda _: Table(rows(amount).schema, [])).plan([], False)
        return Program.of(plan["program"])


class StoredTypes(unittest.TestCase):
    def test_a_column_has_postgresqls_kind_of_number(self) -> None:
        kinds = {
            "BIGINT": ["sum(n)", "sum(n / 2)", "sum(length(name))", "sum(ended::date - began::date)", "coalesce(sum(n), 0) + 1"],
            "HUGEINT": ["sum(n::bigint)"],
            "DOUBLE": ["max(date_part('hour', ended))", "round(sum(n))", "sum(round(n))", "sign(max(n))", "percentile_cont(0.5) within group (order by amount)"],
            "DECIMAL": ["max(extract(year from ended))", "max(extract(epoch from ended - began))", "round(max(n), 1)", "sign(max(amount))"],
        }
        for kind, values in kinds.items():
            for value in values:
                with self.subTest(value):
                    types, _, notices = run(f"with a as (select {value} as x from s.t) select * from a")
                    self.assertEqual((types, notices), ([kind], []))

    def test_a_view_that_duckdb_1_has_stored_may_have_a_lambda_with_an_arrow(self) -> None:
        self.assertEqual(run("select list_transform([n], x -> x + 1) as l from s.t")[1], [([4],), ([5],)])

    def test_a_part_of_a_date_keeps_its_text_and_its_group(self) -> None:
        query = "select date_part('year', ended) as y, date_part('year', ended)::text as t, 'y' || date_part('year', ended) as l from s.t group by 1"
        self.assertEqual(run(query), (["DOUBLE", "VARCHAR", "VARCHAR"], [(2026, "2026", "y2026")], []))

    def test_a_part_of_a_date_that_is_used_as_an_integer_stays_one_with_a_notice(self) -> None:
        _, found, (notice,) = run("select distinct make_date(y, 1, 1) as d from (select date_part('year', ended) as y from s.t) u")
        self.assertEqual(found, [(dt.date(2026, 1, 1),)])
        self.assertIn("cast that one to int", notice)

    def test_totals_by_a_part_of_a_date_keep_their_plan(self) -> None:
        for part in "date_part('hour', ended)", "extract(hour from ended)":
            query = f"with a as (select {part} as h, sum(n) as n, sum(amount) / 100 as euros from s.t group by {part}) select * from a"
            self.assertEqual(program(query, MONEY).kind, "add")

    def test_a_division_by_a_constant_is_exact(self) -> None:
        query = "select amount / 100 as a, amount::numeric / 3 as b, n / 100.0 as c, n::text::numeric / (2 * 4) as d from s.t where n = 3"
        self.assertEqual(run(query)[1:], ([tuple(map(Decimal, ["1.1", "36.6666666666666667", "0.03", "0.375"]))], []))

    def test_a_quotient_that_is_cast_to_numeric_is_exact(self) -> None:
        self.assertEqual(run("select (amount / n)::numeric as x from s.t where n = 3")[1:], ([(Decimal("36.6666666666666667"),)], []))

    def test_a_join_in_parentheses_is_not_refused(self) -> None:
        query = "select sum(a.n) as x, max(date_part('year', a.ended)) || '' as y from s.t a left join (s.t b join s.t c on b.n = c.n) on a.n = b.n"
        types, found, notices = run(query)
        self.assertEqual(found, [(7, "2026")])
        self.assertTrue(types[0] == "BIGINT" or "keep DuckDB's types" in notices[0])

    def test_an_exact_quotient_keeps_its_decimals_beside_a_sum(self) -> None:
        query = "select coalesce(case when max(n) > 9 then sum(amount) else sum(amount) / 1000 end, sum(amount)) as x from s.t"
        self.assertEqual(run(query)[1:], ([(Decimal("0.335"),)], []))
        parts = "with a as (select sum(amount) as x from s.t), b as (select sum(amount) / 1000 as x from s.t)"
        self.assertEqual(run(f"{parts} select x from a union all select x from b")[1:], ([(Decimal("0.335"),), (335,)], []))
        self.assertIn("some are rounded", run(f"{parts} select * from a union all select * from b")[2][0])

    def test_any_other_numeric_that_becomes_a_float_has_a_notice(self) -> None:
        for value in "max(amount / n)", "avg(n)", "sum(amount) / count(*)", "sqrt(max(amount))", "stddev(n)":
            with self.subTest(value):
                (notice,) = run(f"select {value} as x from s.t")[2]
                self.assertIn('column "x" is stored as a float', notice)
        for value in "round(avg(amount), 2)", "avg(amount::float8)", "sum(n) / count(*)", "sqrt(max(n))", "avg(n)::float8":
            self.assertEqual(run(f"select {value} as x from s.t")[2], [], value)


class ChangedSources(unittest.TestCase):
    MEAN = "select sum(amount) as total, sum(amount) / count(*) as mean from s.t"

    def test_a_translation_follows_the_types_and_tells_of_new_notices(self) -> None:
        first = translate(self.MEAN, pa.int32())
        self.assertEqual(translate(self.MEAN, pa.int32(), first.query, first.dialect), first)
        second = translate(self.MEAN, MONEY, first.query, first.dialect)
        self.assertNotIn("BIGINT", second.query)
        self.assertRegex(second.caveats[0], 'column "mean" is stored as a float')

    def test_a_plain_view_follows_the_view_that_it_reads_and_keeps_its_columns(self) -> None:
        def stored(name: str, written: str, names: list[str], read: dict[str, Description]) -> PlainView:
            schema = plain.encoded(pa.schema(dict.fromkeys(names, pa.null())))
            document = {"name": name, "query": plain.with_fixed_star(written, names), "written": written, "sources": list(read)}
            return plain.translated(PlainView(document | {"schema": schema, "columns": {"dialect": ON}}), read)

        inner = stored("s.inner1", "select * from s.t", rows(MONEY).column_names, sources(pa.int32()))
        outer = stored("s.outer1", "select *, amount::numeric as exact from s.inner1", [*rows(MONEY).column_names, "exact"], {inner.name: inner.description()})
        views = {inner.name: inner, outer.name: outer}
        self.assertEqual(plain.current_views(views, sources(pa.int32()).__getitem__), views)
        wider = Description("s.t", 1, {}, rows(MONEY).schema.append(pa.field("exact", pa.string())), 0, [], "")
        schema = plain.current_views(views, lambda _: wider)[outer.name].description().schema
        self.assertEqual((schema.names, schema.field("exact").type), (outer.description().schema.names, MONEY))

    def test_a_plain_view_counts_the_rows_of_a_source_with_other_columns(self) -> None:
        query = "select count(*) as n from s.t"
        document = {"name": "s.v", "query": query, "written": query, "sources": ["s.t"], "schema": plain.encoded(pa.schema({"n": pa.int64()}))}
        view = plain.translated(PlainView(document | {"columns": {"dialect": ON}}), sources(MONEY))
        other = Description("s.t", 2, {}, pa.schema({"other": pa.string()}), 0, [], "")
        self.assertEqual(plain.current_views({"s.v": view}, lambda _: other)["s.v"].statement.text, query)

    def test_totals_of_expired_rows_go_to_the_right_columns_or_nowhere(self) -> None:
        query = "select sum(amount) as total, sum(n) + 1 as more from s.t"
        renamed = {"total": "_sum", "_sum": "_sum2", "_count": "_count", "_count2": "_count2"}
        self.assertEqual(former_columns(program(query, pa.int32()), program(query, pa.int64())), renamed)
        for query in "select sum(amount / 2) as halves from s.t", "select amount / 2 as half from s.t":
            self.assertIsNotNone(former_columns(program(query, pa.int32()), program(query, pa.int64())))
            self.assertIsNone(former_columns(program(query, pa.int32()), program(query, MONEY)))


class EarlierReleases(unittest.TestCase):
    def test_a_stored_query_that_no_setting_gives_today_differs(self) -> None:
        written = ChangedSources.MEAN
        stored = "SELECT CAST(sum(amount) AS BIGINT) AS total, (CAST(sum(amount) AS BIGINT) // count_star()) AS mean FROM s.t"
        self.assertEqual(translate(written, pa.int32(), stored, None), Translation(stored, None))
        self.assertEqual(translate(written, MONEY, stored, None).caveats, [DIFFERS])
        self.assertEqual(translate(written, pa.int32(), written, None).caveats, [])

    def test_the_columns_that_would_get_another_kind_of_number_are_found(self) -> None:
        written = "select date_part('hour', ended) as h, sum(n) as n, count(*) as c, max(amount) / 100 as euros from s.t group by 1"
        self.assertEqual(translate(written, MONEY, written, None), Translation(written, None, retyped=["h", "n", "euros"]))

    def test_a_difference_of_instants_assumes_utc(self) -> None:
        written = "select ended - began as took from s.t"
        self.assertTrue(translate(written, MONEY, written, None, is_utc=False).assumes_utc)
        self.assertFalse(translate(written, MONEY, translate(written, MONEY, is_utc=False).query, None, is_utc=False).assumes_utc)


class CorrectedCalls(unittest.TestCase):
    def test_only_a_view_of_this_release_gets_them(self) -> None:
        written = "select substr(name, n - 4) as s from s.t"
        for dialect in ON, None:
            earlier = translate(written, MONEY, dialect=dialect)
            self.assertEqual((earlier.query, earlier.caveats), (written, []))
        self.assertNotEqual(translate(written, MONEY, dialect=ON | {"corrects_calls": True}).query, written)

    def test_a_view_that_is_deployed_again_keeps_its_meaning_if_it_has_totals_of_expired_rows(self) -> None:
        written = "select upper(name) as u, sum(n) as n from s.t group by 1"
        database = mock.Mock(list_tables=lambda: ["s.t"], list_views=lambda _: {})
        request = {"query": written, "written": written, "dialect": ON | {"corrects_calls": True}}
        expired = {"inherited_columns": {"s.t": ["n", "name"]}, "program": dataclasses.asdict(program(written, MONEY))}
        for given, is_kept in (request, False), (request | expired, True):
            with (
                translator({}, "") as own,
                mock.patch.object(task, "_describe", return_value=Table(rows(MONEY).schema, [])),
                mock.patch.object(task, "warn") as warn,
            ):
                plan, _ = task._plan(own.session, database, lambda name: (sources(MONEY)[name], mock.Mock()), given)
            self.assertEqual(("corrects_calls" not in plan["dialect"], "replace" not in plan["query"], warn.called), (is_kept,) * 3)
            self.assertFalse(plan.get("unlike_former"))


class StaleViews(unittest.TestCase):
    """Reviews the plans of release 0.11.0."""

    def review(self, written: str, dialect: dict[str, Any], labels: list[str]) -> dict[str, Any]:
        kind = {"name": "enum", "advice": "", "keeps_equality": True, "spelling": ".*", "labels": labels, "emulated": bool(labels)}
        source = dataclasses.replace(sources(MONEY)["s.t"], text_types={"name": kind})
        database = mock.Mock(list_tables=lambda: ["s.t"], list_views=lambda _: {}, open_table=lambda _: (source, None))
        request = {"op": "review", "query": written, "dialect": dialect, "program": dataclasses.asdict(program(written, MONEY))}
        table = Table(source.schema, [], text_types=source.text_types)
        with translator({}, "") as own, mock.patch.object(task, "_describe", return_value=table):
            return task.answer(own.session.cursor, database, request)[0]

    def test_only_a_view_whose_rows_would_change_is_stale(self) -> None:
        strict = ON | {"corrects_calls": True, "strict": True}
        for value, dialect, is_stale in (
            ("name > 'a'", {}, True),
            ("name = 'a'", {}, False),
            ("n::text::json ->> 'a'", strict, True),
            ("n::text::json ->> 'a'", strict | {"earlier_digits": True}, False),
            ("n::text::json ->> 'a'", {}, False),
            ("amount::text", strict, False),
        ):
            lineage = self.review(f"select {value} as x from s.t", dialect, ["bc", "a"])
            self.assertEqual((lineage.get("stale", False), bool(lineage["caveats"]), lineage["checked_values"]), (is_stale, is_stale, True), value)

    def test_the_review_waits_for_the_labels_of_an_enum_that_is_ordered(self) -> None:
        self.assertRaisesRegex(Error, "is not known", self.review, "select max(name) as x from s.t", {}, [])
        self.assertNotIn("stale", self.review("select name from s.t", {}, []))


class Orders(unittest.TestCase):
    def test_string_agg_without_an_order_sorts_its_values(self) -> None:
        query = "select string_agg(name, ','), string_agg(distinct name, '') as d, string_agg('x', '') as x, string_agg(name, '' order by n desc) as o from s.t"
        with translator(sources(MONEY), query) as own:
            planner = Planner(own.session, query, ["s.t"], lambda _: Table(rows(MONEY).schema, []))
            plan, schema = planner.plan([], False)
            own.session.bind("s.t", f"FROM {own.session.load(rows(MONEY).take([1, 0, 1]))}")
            self.assertEqual(own.session.fetch(planner.query), [("a,bc,bc", "abc", "xxx", "bcbca")])
        self.assertNotIn("ORDER", schema.names[0])
        self.assertIn("sorts its values", " ".join(plan["notes"]))
