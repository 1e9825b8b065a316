"""Views on a real server: what happens to them when their sources, their definitions and the server change."""

import datetime as dt
import itertools
import json
import re
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pyarrow as pa
from support import ServerTest, restart, shell

import tidemark

ORDERS = pa.schema({"id": pa.int64(), "city": pa.string(), "total": pa.int64(), "at": pa.timestamp("us", "UTC")})
EIGHT = dt.datetime(2026, 1, 31, 8, tzinfo=dt.UTC)
TOTALS = "select city, sum(total) as total from @.orders group by city"
MINUTES = "select date_trunc('minute', at) as minute, {}(total) as total from @.orders group by all"


class ViewTest(ServerTest):
    def named(self, text: str) -> str:
        return text.replace("@", self.name)

    def orders(self, **options: Any) -> None:
        self.db.create_table(self.named("@.orders"), ORDERS, **options)

    def write(self, *rows: tuple[Any, ...]) -> None:
        values = [{"at": EIGHT} | dict(zip(ORDERS.names, row, strict=False)) for row in rows]
        self.db.write(self.named("@.orders"), pa.Table.from_pylist(values, ORDERS))

    def create(self, name: str, query: str, **settings: Any) -> tidemark.View:
        return self.db.views.create(self.named(name), self.named(query), **settings)

    def rows(self, name: str, *columns: str) -> list[tuple[Any, ...]]:
        """Returns those of a view that has caught up, and that verify finds right or cannot check."""
        name = self.named(name)
        self.assertEqual(self.db.views.wait(name).lag, 0)
        verified = self.db.views.verify(name)
        self.assertEqual(verified.examples, [])
        rows = self.db.table(name).to_arrow().select(list(columns or ["city", "total"]))
        return sorted((tuple(row.values()) for row in rows.to_pylist()), key=str)

    def run_command(self, words: str) -> str:
        return shell("tidemark " + self.named(words))

    def test_sql_shows_hidden_columns_only_where_they_are_named(self) -> None:
        self.orders(primary_key="id")
        self.write((1, "Oslo", 5), (2, "Oslo", 5))
        self.create("@.staged", "select city, total from @.orders")
        self.assertEqual(self.db.table(self.named("@.staged")).schema.names, ["city", "total", "_key", "_copy"])
        for query, lines in {
            "select * from @.staged limit 1": ["Oslo,5"],
            "select distinct * from @.staged": ["Oslo,5"],
            "select *, _copy from @.staged order by all": ["Oslo,5,1", "Oslo,5,2"],
            "from @.staged a join @.staged b using (city) where a._copy < b._copy": ["Oslo,5,5"],
            "select distinct * exclude (_key, _copy) from @.staged": ["Oslo,5"],
            "select count(*) from @.staged a natural join @.staged b": ["4"],
            "select count(*) from information_schema.columns where table_schema = '@' and table_name = 'staged'": ["2"],
        }.items():
            with self.subTest(query):
                self.assertEqual([",".join(map(str, row)) for row in self.db.sql(self.named(query)).fetchall()], lines)
                self.assertEqual(self.run_command(f'sql "{query}" --format csv').split()[1:], lines)

    def test_verify_checks_views_whose_rows_expire_all_the_time(self) -> None:
        second = dt.timedelta(seconds=1)
        self.orders(buckets=3, retention=second)
        self.db.create_table(self.named("@.latest"), ORDERS, primary_key="id", retention=second)
        self.create("@.totals", TOTALS)
        self.create("@.large", "select * from @.totals where total > 5")
        self.create("@.median", "select median(o.total) as total, max(l.total) as latest from @.orders o, @.latest l")
        is_done = threading.Event()

        def write() -> None:
            for total in itertools.takewhile(lambda _: not is_done.wait(0.05), itertools.count()):
                self.write(*((row, "Oslo", total) for row in range(3)))
                self.db.write(self.named("@.latest"), pa.Table.from_pylist([{"id": 1, "total": total}], ORDERS))

        with ThreadPoolExecutor() as pool:
            writer = pool.submit(write)
            try:
                while not self.db.sql(self.named("select min(total) > 0 from @.orders")).fetchall()[0][0] and not writer.done():
                    time.sleep(0.1)
                for name in ["@.large", "@.median"] * 2:
                    verified = self.db.views.verify(self.named(name))
                    self.assertEqual((verified.missing, verified.extra, verified.unchecked), (0, 0, ""), name)
            finally:
                is_done.set()
            writer.result()

    def test_a_replacement_keeps_the_listed_settings_that_fit_it(self) -> None:
        day = dt.timedelta(days=1)
        self.orders(primary_key="id", retention=day, row_ttl=day, row_ttl_column="at", lake=True, sort_by=["city", "total"])

        def replaced(columns: str, keep: str) -> list[Any]:
            self.run_command(f"sql 'create table @.next ({columns})'")
            said = self.run_command(f"sql 'alter table @.orders replace with @.next keep ({keep})' 2>&1 || true")
            options = self.db._connection.describe(self.named("@.orders")).options
            return [options.get(name) for name in ("retention_ms", "row_ttl_ms", "lake", "sort_by")] + re.findall(r"loses its \w+|KEEP takes", said)

        everything = "retention, row_ttl, lake"
        self.assertEqual(replaced('id int primary key, city text, "at" timestamp', everything), [86_400_000, 86_400_000, True, ["city"]])
        self.assertEqual(replaced("id int primary key", "retention, row_ttl"), [86_400_000, None, None, None, "loses its row_ttl"])
        self.assertEqual(replaced("id int", everything), [None, None, None, None, "loses its retention"])
        self.assertEqual(replaced("id int", "key"), [None, None, None, None, "KEEP takes"])

    def test_a_star_keeps_a_hidden_key_that_is_made_of_groups(self) -> None:
        self.orders(retention=dt.timedelta(days=400))
        self.create("@.totals", TOTALS)
        self.assertEqual(self.create("@.large", "select * from @.totals where total > 5").plan.key, ["_city", "_nulls"])
        for rows in [(None, 7)], [("Oslo", 10), (None, 14)]:
            self.write((1, "Oslo", 5), (2, None, 7))
            self.assertEqual(self.rows("@.large"), rows)
        self.assertIn("10", self.run_command("get @.large Oslo"))

    def test_a_union_of_logs_is_incremental_and_has_the_key_and_rows_of_the_plan_full(self) -> None:
        self.orders(retention=dt.timedelta(days=400), buckets=1)
        query = "select city, total from @.orders union all select 'all', total from @.orders"
        totals = f"select city, sum(total) as total from ({query}) group by city"
        for name, text, key in ("@.keyed", query, ["_key", "_copy"]), ("@.totals", totals, ["city"]):
            plan = self.create(name, text).plan
            self.assertEqual((plan.kind, plan.scans, plan.key), ("recompute", False, key))
        for copies in 1, 2:
            self.write((1, "Oslo", 5))
            self.assertEqual(self.rows("@.keyed"), [("Oslo", 5)] * copies + [("all", 5)] * copies)
            self.assertEqual(self.rows("@.totals"), [("Oslo", 5 * copies), ("all", 5 * copies)])
        self.trim(1)
        for name in "@.keyed", "@.totals":
            self.assertEqual(self.rows(name), [("Oslo", 5), ("all", 5)])

    def test_totals_follow_updates_and_deletes_and_only_rounds_write_them(self) -> None:
        self.orders(primary_key="id", buckets=3)
        self.write((1, "Bergen", 5), (2, "Bergen", 7), (3, "Oslo", 1))
        query = "select city, date_trunc('minute', at) as minute, count(*) as n, sum(total) as total from @.orders group by all"
        self.assertRegex(self.run_command(f'view create @.sales "{query}" --dry-run'), r"plan +add, because")
        self.assertEqual(self.db.tables(self.name), [self.named("@.orders")])
        self.run_command(f'view create @.sales "{query}" --buckets 2 --wait')
        self.write((2, "Oslo", 7))
        self.db.delete(self.named("@.orders"), 3)
        self.assertEqual(self.rows("@.sales"), [("Bergen", 5), ("Oslo", 7)])
        self.assertRegex(self.run_command("get @.sales Oslo 2026-01-31T08:00:00Z"), r"Oslo.* 7")
        self.assertIn("equals its query: 2 rows", self.run_command("view verify @.sales"))
        self.assertRegex(self.run_command("jobs"), self.named(r"view +@.sales .*running"))
        self.db.views.pause(self.named("@.sales"))
        self.assertEqual(self.db.views.verify(self.named("@.sales")).outdated, "")
        self.write((4, "Rome", 1))
        self.assertEqual(self.db.views.verify(self.named("@.sales")).outdated, "it is paused, and has a lag of 1")
        self.assertRegex(self.run_command("view verify @.sales 2>&1 || echo failed"), "is out of date: it is paused.*\nfailed")
        self.db.delete(self.named("@.orders"), 4)
        self.db.views.resume(self.named("@.sales"))
        sales = self.named("@.sales")
        for refused in (
            lambda: self.db.write(sales, self.db.table(sales).to_arrow()),
            lambda: self.db.sql(f"delete from {sales} where true"),
            lambda: self.db.alter_table(sales, drop="n"),
            lambda: self.db.rebuild_table(sales, buckets=4),
        ):
            with self.assertRaisesRegex(tidemark.Error, "is a view"):
                refused()
        with self.assertRaisesRegex(tidemark.Error, "reads table"):
            self.db.drop_table(self.named("@.orders"))
        self.db.views.delete(sales)
        self.db.drop_table(self.named("@.orders"))

    def test_a_null_group_gives_the_view_a_key_that_takes_it(self) -> None:
        self.orders(primary_key="id")
        self.write((1, "", 5), (2, "Oslo", None))
        self.assertEqual(self.create("@.v", TOTALS).plan.key, ["city"])
        self.write((3, None, 2))
        self.assertEqual(self.rows("@.v"), [("", 5), ("Oslo", None), (None, 2)])
        self.assertIn("Oslo", self.run_command("get @.v Oslo"))

    def test_a_failing_row_stops_a_chain_of_views_until_it_is_corrected(self) -> None:
        self.orders(primary_key="id")
        self.write((1, "1", 5))
        self.create("@.clean", "select id, city::int as city, total from @.orders")
        self.create("@.v", TOTALS.replace("orders", "clean"))
        self.write((2, "two", 1), (3, "1", 1))
        remedy = self.named("corrected or deleted.*tidemark view alter @.clean")
        with self.assertRaisesRegex(tidemark.ViewStoppedError, f"(?s)clean.* is stopped.*two.*{remedy}"):
            self.db.views.wait(self.named("@.v"))
        self.assertEqual(self.db.views.describe(self.named("@.clean")).state, "stopped")
        self.assertEqual(self.db.views.describe(self.named("@.v")).lag, 2)
        with tidemark.connect(stale_reads=True) as stale:
            self.assertEqual(stale.table(self.named("@.clean")).count_rows(), 1)
        self.write((2, "2", 1))
        self.assertEqual(self.rows("@.v"), [(1, 6), (2, 1)])
        with self.assertRaisesRegex(tidemark.InvalidError, "cannot read itself"):
            self.db.views.alter(self.named("@.clean"), self.named("from @.v"))

    def test_a_new_definition_replaces_the_old_one_only_once_it_is_filled(self) -> None:
        self.orders(primary_key="id")
        self.write((1, "Bergen", 5), (2, "Oslo", 7))
        self.create("@.v", TOTALS)
        self.create("@.top", "select city, total from @.v order by total desc, city limit 1")
        with self.assertRaisesRegex(tidemark.ViewStoppedError, "Could not convert"):
            self.db.views.alter(self.named("@.v"), self.named("select city::int as city, total, id from @.orders"))
        self.assertEqual(self.db.table(self.named("@.v")).count_rows(), 2)
        self.db.views.alter(self.named("@.v"), self.named(TOTALS + " having sum(total) < 7"))
        self.write((3, "Molde", 1))
        self.assertEqual(self.rows("@.v"), [("Bergen", 5), ("Molde", 1)])
        self.assertEqual(self.rows("@.top"), [("Bergen", 5)])

    def test_a_view_follows_new_columns_and_rebuilds_of_its_source(self) -> None:
        self.orders()
        self.write((1, "Bergen", 5), (2, "Oslo", 7))
        self.assertEqual(self.create("@.copy", "select * exclude (id) from @.orders").plan.kind, "append")
        self.create("@.v", TOTALS)
        self.db.alter_table(self.named("@.orders"), add={"note": pa.string()})
        self.write((3, "Oslo", 1))
        self.assertEqual(self.rows("@.copy"), [("Bergen", 5), ("Oslo", 1), ("Oslo", 7)])
        self.db.sql(self.named("delete from @.orders where id = 2"))
        self.assertEqual(self.rows("@.copy"), [("Bergen", 5), ("Oslo", 1)])
        self.assertEqual(self.rows("@.v"), [("Bergen", 5), ("Oslo", 1)])
        self.db.alter_table(self.named("@.orders"), drop="total")
        with self.assertRaisesRegex(tidemark.ViewStoppedError, 'no longer has the column "total".*view alter'):
            self.db.views.wait(self.named("@.v"))

    def test_a_nested_field_that_is_dropped_and_added_again_has_lost_its_values(self) -> None:
        name = self.named("@.orders")
        self.db.write(name, pa.table({"id": [1], "item": [{"size": 2, "price": 5}]}), primary_key="id")
        self.create("@.v", "select id, item.price as price from @.orders")
        self.db.views.pause(self.named("@.v"))
        self.db.alter_table(name, drop="item.price")
        self.db.alter_table(name, widen={"item": pa.struct({"size": pa.int64(), "price": pa.int64()})})
        self.db.views.resume(self.named("@.v"))
        self.assertEqual(self.rows("@.v", "price"), [(None,)])

    def test_nested_fields_that_exchange_their_names_exchange_their_values(self) -> None:
        name = self.named("@.orders")
        self.db.write(name, pa.table({"id": [1], "item": [{"a": 2, "b": 5}]}), primary_key="id")
        self.create("@.v", "select id, item.a as a from @.orders")
        for expected in (5, 2):
            self.db.views.pause(self.named("@.v"))
            for old, new in ("ac", "ba", "cb"):
                self.db.alter_table(name, rename={f"item.{old}": new})
            self.db.views.resume(self.named("@.v"))
            self.assertEqual(self.rows("@.v", "a"), [(expected,)])

    def test_a_view_of_a_whole_struct_gains_its_new_field(self) -> None:
        name = self.named("@.orders")
        self.db.write(name, pa.table({"item": [{"a": 2}]}))
        self.create("@.v", "select item from @.orders")
        self.db.alter_table(name, widen={"item": pa.struct({"a": pa.int64(), "b": pa.int64()})})
        self.db.write(name, pa.table({"item": [{"a": 3, "b": 4}]}))
        self.assertEqual(self.rows("@.v", "item"), [({"a": 2, "b": None},), ({"a": 3, "b": 4},)])

    def test_a_new_field_reaches_the_texts_of_a_struct_and_leaves_other_views_as_they_are(self) -> None:
        name = self.named("@.orders")
        self.db.write(name, pa.table({"items": [[{"a": 2}]]}))
        self.create("@.texts", "select items::json::varchar as text from @.orders")
        self.create("@.v", "select sum(item.a) as total from @.orders, unnest(items) u(item)")
        self.db.alter_table(name, widen={"items": pa.list_(pa.struct({"a": pa.int64(), "b": pa.int64()}))})
        self.assertEqual(self.rows("@.texts", "text"), [('[{"a":2,"b":null}]',)])
        self.assertEqual(self.rows("@.v", "total"), [(2,)])
        self.assertEqual([each for each in self.db.tables(self.name) if ".v__old" in each], [])

    def test_an_average_keeps_the_fractions_of_a_column_that_was_widened(self) -> None:
        name = self.named("@.orders")
        self.db.write(name, pa.table({"total": pa.array([1, 2], pa.int32())}))
        self.create("@.v", "select avg(total) as total from @.orders")
        self.db.alter_table(name, widen={"total": pa.float64()})
        self.db.write(name, pa.table({"total": [0.75]}))
        self.assertEqual(self.rows("@.v", "total"), [(1.25,)])

    def test_views_get_other_plans_when_their_source_is_rebuilt_with_another_key(self) -> None:
        name = self.named("@.orders")
        self.orders(buckets=2)
        self.write((1, "Bergen", 5), (2, "Bergen", 7), (3, "Oslo", 1))
        self.assertEqual(self.create("@.v", TOTALS.replace("sum", "max")).plan.kind, "add")
        self.assertEqual(self.create("@.copy", "select id, city, total from @.orders").plan.kind, "append")
        self.db.rebuild_table(name, primary_key="id")
        self.assertEqual(self.rows("@.v"), [("Bergen", 7), ("Oslo", 1)])
        self.db.delete(name, [2, 3])
        self.assertEqual(self.rows("@.v"), [("Bergen", 5)])
        self.assertEqual(self.rows("@.copy"), [("Bergen", 5)])
        self.db.rebuild_table(name, primary_key=["id", "city"])
        self.write((1, "Oslo", 6))
        for view in ("@.v", "@.copy"):
            self.assertEqual(self.rows(view), [("Bergen", 5), ("Oslo", 6)])

    def test_a_view_can_become_a_log_and_get_a_key_again(self) -> None:
        self.orders()
        self.write((1, "Bergen", 5), (2, "Bergen", 7))
        self.create("@.v", TOTALS, buckets=2)
        self.create("@.top", "select max(total) as total from @.v")
        self.db.views.alter(self.named("@.v"), self.named("select city, total from @.orders"))
        self.assertEqual(self.rows("@.v"), [("Bergen", 5), ("Bergen", 7)])
        self.assertEqual(self.rows("@.top", "total"), [(7,)])
        self.db.views.alter(self.named("@.v"), self.named(TOTALS.replace("sum", "min")))
        self.assertEqual(self.rows("@.top", "total"), [(5,)])

    def test_rows_on_the_edges_of_time_buckets_count_once_also_after_a_trim(self) -> None:
        self.orders(buckets=1)
        nine, tick = EIGHT + dt.timedelta(minutes=1), dt.timedelta(microseconds=1)
        self.write((1, "", 1, EIGHT), (2, "", 2, nine - tick), (3, "", 4, nine))
        self.assertEqual(self.create("@.sums", MINUTES.format("sum")).plan.kind, "add")
        self.assertFalse(self.create("@.middles", MINUTES.format("median")).plan.scans)
        self.write((4, "", 8, nine + tick))
        self.assertEqual(self.rows("@.middles", "total"), [(1.5,), (6.0,)])
        self.write((5, "", 16, nine - tick))
        self.assertEqual(self.rows("@.middles", "total"), [(2.0,), (6.0,)])
        self.assertEqual(self.rows("@.sums", "total"), [(12,), (19,)])
        self.trim(1)
        self.write((6, "", 32, EIGHT))
        self.assertEqual(self.rows("@.sums", "total"), [(12,), (50,)])
        self.assertEqual(self.rows("@.middles", "total"), [(16.0,), (6.0,)])

    def test_a_view_that_is_created_under_load_misses_no_row(self) -> None:
        self.orders(buckets=3)
        written = 0
        with ThreadPoolExecutor(1) as creator:
            queries = {"@.v": TOTALS, "@.copy": "select id from @.orders"}
            created = [creator.submit(self.create, name, query) for name, query in queries.items()]
            while not written or not created[-1].done():
                self.write(*((n, "Oslo", 1) for n in range(written, written + 10)))
                written += 10
        self.assertEqual(self.rows("@.v"), [("Oslo", written)])
        self.assertCountEqual(self.rows("@.copy", "id"), [(n,) for n in range(written)])

    def test_extremes_that_come_and_go_leave_exact_sums(self) -> None:
        name = self.named("@.orders")
        self.db.write(name, pa.table({"id": [1], "g": [0], "n": [1], "f": [1.0]}), primary_key="id")
        self.create("@.integers", "select g, sum(n) as total from @.orders group by g")
        self.create("@.floats", "select g, sum(f) as total from @.orders group by g")
        self.db.write(name, pa.table({"id": [2, 3], "g": [0, 0], "n": [2**63 - 1] * 2, "f": [1e300, float("inf")]}))
        self.assertEqual(self.rows("@.integers", "total"), [(2**64 - 1,)])
        self.assertEqual(self.rows("@.floats", "total"), [(float("inf"),)])
        self.db.delete(name, [2, 3])
        for view in ("@.integers", "@.floats"):
            self.assertEqual(self.rows(view, "total"), [(1,)])

    def test_a_row_that_moves_to_another_group_leaves_no_empty_one(self) -> None:
        self.orders(primary_key="id", buckets=2)
        self.write((1, "Bergen", 5))
        self.create("@.sums", TOTALS, lake=True)
        self.create("@.middles", TOTALS.replace("sum", "median"))
        self.write((1, "Oslo", 5))
        self.write((1, "Molde", 5))
        for view in ("@.sums", "@.middles"):
            self.assertEqual(self.rows(view), [("Molde", 5)])
        self.run_command("table sync @.sums")
        self.assertEqual(self.db.sql(self.named("select max(city), count(*) from @.sums")).fetchall(), [("Molde", 1)])
        self.assertIn(self.named("@.sums"), self.run_command("topic list"))

    def test_a_view_of_views_reads_their_table_at_one_moment_and_sql_sees_whole_rounds(self) -> None:
        self.orders(buckets=1)
        self.write((0, "in", 1), (0, "out", 1))
        self.create("@.ins", "select id, total from @.orders where city = 'in'")
        self.create("@.credit", "select sum(total) as total from @.ins")
        self.create("@.debit", TOTALS, interval=dt.timedelta(hours=1), buckets=2)
        query = "select c.total as credit, d.total as debit from @.credit c, @.debit d where city = 'out'"
        self.create("@.both", query)
        for number in (1, 2):
            self.write((number, "in", 10), (number, "out", 10))
            self.assertEqual(self.rows("@.credit", "total"), [(1 + 10 * number,)], "it does not wait for the other")
        self.assertEqual(self.rows("@.both", "credit", "debit"), [(21, 21)])
        for row in self.db.table(self.named("@.both"), changes=True).to_arrow().to_pylist():
            self.assertEqual(row["credit"], row["debit"])
        names = [self.named(name) for name in ("@.ins", "@.debit")]
        offsets = self.db._connection.action("capture_offsets", names=names)["tables"]
        for name in names:
            self.assertEqual(offsets[name], self.db._connection.action("describe_view", name=name)["at"][name])
        self.assertEqual(self.db.sql(self.named("select count(*), sum(total) from @.ins")).fetchall(), [(3, 21)])

    def test_history_outlasts_a_wider_type_a_null_group_and_other_buckets(self) -> None:
        name = self.named("@.orders")
        self.db.write(name, pa.table({"city": ["Bergen", "Oslo"], "total": pa.array([40, 2], pa.int32())}), buckets=1)
        self.create("@.v", "select city, sum(total) as total, avg(total) as mean from @.orders group by city", keep_expired=True)
        self.create("@.copy", "select * from @.orders", keep_expired=True)
        self.trim(1)
        self.db.alter_table(name, widen={"total": pa.float64()}, add={"note": pa.string()})
        self.db.write(name, pa.table({"city": ["Bergen", None], "total": [0.5, 1]}))
        expected = [("Bergen", 40.5, 20.25), ("Oslo", 2, 2), (None, 1, 1)]
        self.assertEqual(self.rows("@.v", "city", "total", "mean"), expected)
        self.assertRegex(self.run_command("view verify @.v 2>&1 || true"), "^[^\n]* cannot be checked: .*no longer has\n$")
        self.db.views.pause(self.named("@.v"))
        self.db.write(name, pa.table({"city": ["Oslo"], "total": [4.0]}))
        self.db.rebuild_table(name, buckets=3)
        self.db.write(name, pa.table({"city": ["Oslo"], "total": [8.0]}))
        self.db.views.alter(self.named("@.v"), buckets=2)
        self.assertEqual(self.rows("@.v"), [("Bergen", 40.5), ("Oslo", 14), (None, 1)])
        self.db.views.alter(self.named("@.v"), query=self.db.views.describe(self.named("@.v")).query)
        self.assertEqual(self.rows("@.v"), [("Bergen", 40.5), ("Oslo", 14), (None, 1)])
        copied = [("Bergen", 40), ("Bergen", 0.5), (None, 1), ("Oslo", 2), ("Oslo", 4), ("Oslo", 8)]
        self.assertCountEqual(self.rows("@.copy"), copied)
        self.assertEqual(self.db.table(self.named("@.copy")).schema.names, ["city", "total"])

    def test_history_of_the_rest_outlasts_the_drop_of_another_column(self) -> None:
        name = self.named("@.orders")
        self.db.write(name, pa.table({"id": [1, 2], "pin": [1, 2], "_rest": ['{"a":1}', None]}), buckets=1)
        self.create("@.v", "select id, _rest from @.orders", keep_expired=True)
        self.trim(1)
        self.db.views.pause(self.named("@.v"))
        self.db.write(name, pa.table({"id": [3], "_rest": ['{"a":3,"pin":"secret"}']}))
        self.db.rebuild_table(name, drop=["pin"])
        self.db.views.resume(self.named("@.v"))
        self.assertEqual(self.rows("@.v", "id", "_rest"), [(1, '{"a":1}'), (2, None), (3, '{"a":3}')])

    def test_history_outlasts_a_new_field_but_not_other_values(self) -> None:
        name = self.named("@.orders")
        self.db.write(name, pa.table({"item": [{"a": 9}, {"a": 10}], "n": [9, 10]}), buckets=1)
        self.create("@.items", "select item from @.orders", lake=True, keep_expired=True)
        self.create("@.fields", "select unnest(item) from @.orders", keep_expired=True)
        self.create("@.least", "select min(n) as n from @.orders", keep_expired=True)
        self.trim(1)
        self.db.alter_table(name, widen={"item": pa.struct({"a": pa.int64(), "b": pa.int64()})})
        self.db.write(name, pa.table({"item": [{"a": 3, "b": 4}]}))
        self.assertEqual(self.rows("@.fields", "a", "b"), [(10, None), (3, 4), (9, None)])
        self.assertEqual(len(self.rows("@.items", "item")), 3)
        self.run_command("table sync @.items")
        self.assertEqual(self.db.sql(self.named("select sum(item.a), sum(item.b) from @.items")).fetchall(), [(22, 4)])
        self.db.rebuild_table(name, types={"n": pa.string()})
        with self.assertRaisesRegex(tidemark.ViewStoppedError, "from BIGINT to VARCHAR.*rebuild .* --allow-loss"):
            self.db.views.wait(self.named("@.least"))
        self.db.views.rebuild(self.named("@.least"), allow_loss=True)
        self.assertEqual(self.rows("@.least", "n"), [("10",)])
        self.assertEqual(len(self.rows("@.fields", "a")), 3)
        self.db.views.pause(self.named("@.fields"))
        self.db.alter_table(name, drop="item.a")
        self.db.alter_table(name, widen={"item": pa.struct({"b": pa.int64(), "a": pa.int64()})})
        self.db.views.resume(self.named("@.fields"))
        with self.assertRaisesRegex(tidemark.ViewStoppedError, "was changed.*--allow-loss"):
            self.db.views.wait(self.named("@.fields"))

    def test_a_dropped_partition_leaves_the_totals_unless_they_have_history(self) -> None:
        self.orders(partition_by="city", buckets=1, retention=dt.timedelta(days=400))
        self.write((1, "Bergen", 9900), (2, "Oslo", 7))
        self.create("@.v", TOTALS, keep_expired=True)
        self.run_command("table drop @.orders --partition city=Bergen")
        self.write((1, "Bergen", 99))
        self.assertEqual(self.rows("@.v"), [("Bergen", 99), ("Oslo", 7)])
        self.run_command("table trim @.orders --partition city=Oslo --before end --execute")
        refusal = self.run_command("table drop @.orders --partition city=Bergen 2>&1 || true")
        self.assertRegex(refusal, self.named('"@.v" cannot take out the rows'))
        self.db.views.wait(self.named("@.v"))
        self.run_command("table drop @.orders --partition city=Oslo")
        self.assertEqual(self.rows("@.v"), [("Bergen", 99), ("Oslo", 7)])

    def test_a_consumer_gets_deletes_for_the_keys_that_a_null_group_replaces(self) -> None:
        self.orders(primary_key="id")
        self.write(*((n, f"c{n}", 1) for n in range(600)))
        self.create("@.v", TOTALS, buckets=2)
        command = ["timeout", "300", "tidemark", "consume", self.named("@.v"), "--format", r"%k\t%s\n"]
        consumer = self.enterContext(subprocess.Popen(command, stdout=subprocess.PIPE, text=True))
        self.addCleanup(consumer.terminate)
        copy: dict[str, tuple[Any, ...]] = {}

        def follow() -> None:
            expected = self.rows("@.v")
            while sorted(copy.values(), key=str) != expected:
                assert consumer.stdout is not None
                key, value = consumer.stdout.readline().split("\t")
                copy.pop(key, None)
                if row := json.loads(value)["after"]:
                    copy[key] = (row["city"], int(row["total"]))

        follow()
        self.write((1, None, 5), (2, "c2", 77))
        follow()
        self.assertFalse([key for key in copy if "_nulls" not in key])

    def trim(self, offset: int) -> None:
        bucket = self.db._connection.describe(self.named("@.orders")).placements[0]["bucket"]
        self.db._connection.action("trim", bucket=bucket, offset=offset)

    def test_retention_waits_for_a_paused_view(self) -> None:
        self.orders(partition_by="city", buckets=1, retention=dt.timedelta(milliseconds=1))
        self.db.create_table(self.named("@.unread"), ORDERS, retention=dt.timedelta(milliseconds=1))
        self.create("@.v", TOTALS, keep_expired=True)
        self.write((1, "Bergen", 5))
        self.assertEqual(self.rows("@.v"), [("Bergen", 5)])
        self.db.views.pause(self.named("@.v"))
        self.write((2, "Oslo", 7), (3, "Bergen", 1))
        for _ in range(2):  # so that a whole round of retention has passed
            self.db.write(self.named("@.unread"), pa.Table.from_pylist([{"id": 1, "at": EIGHT}], ORDERS))
            deadline = time.monotonic() + 120
            while self.db.table(self.named("@.unread")).count_rows():
                self.assertLess(time.monotonic(), deadline)
                time.sleep(0.1)
        self.db.views.resume(self.named("@.v"))
        self.assertEqual(self.rows("@.v"), [("Bergen", 6), ("Oslo", 7)])

    def test_totals_outlive_their_rows_but_no_unread_row_is_skipped(self) -> None:
        self.orders(buckets=1)
        self.write((1, "Bergen", 5), (2, "Oslo", 7))
        v = self.named("@.v")
        self.create("@.v", TOTALS, keep_expired=True)
        self.create("@.middle", "select city, median(total) as total from @.orders group by city")
        self.trim(1)
        self.write((3, "Bergen", 1))
        self.assertEqual(self.rows("@.v"), [("Bergen", 6), ("Oslo", 7)])
        self.assertIn("no longer has", self.db.views.verify(v).unchecked)
        self.assertEqual(self.rows("@.middle"), [("Bergen", 1), ("Oslo", 7)])
        self.db.views.pause(v)
        self.write((4, "Oslo", 100), (5, "Oslo", 2))
        with self.assertRaisesRegex(tidemark.ViewStoppedError, "paused"):
            self.db.views.wait(v)
        self.trim(4)
        self.db.views.resume(v)
        with self.assertRaisesRegex(tidemark.ViewStoppedError, "--skip-lost"):
            self.db.views.wait(v)
        self.db.views.resume(v, skip_lost=True)
        self.assertEqual(self.rows("@.v"), [("Bergen", 6), ("Oslo", 9)])
        with self.assertRaisesRegex(tidemark.Error, "--allow-loss"):
            self.db.views.rebuild(v)
        self.db.views.rebuild(v, allow_loss=True)
        self.assertEqual(self.rows("@.v"), [("Oslo", 2)])

    def test_a_paused_view_keeps_the_totals_of_rows_that_are_trimmed_meanwhile(self) -> None:
        self.orders(buckets=1)
        self.write((1, "Bergen", 5), (2, "Oslo", 7))
        v = self.create("@.v", TOTALS, keep_expired=True).name
        self.db.views.pause(v)
        self.trim(1)
        with self.assertRaisesRegex(tidemark.Error, "--allow-loss"):
            self.db.views.rebuild(v)
        self.db.rebuild_table(self.named("@.orders"), buckets=2)
        self.assertRegex(self.run_command("table purge @.orders --execute 2>&1 || true"), "__old_.* stays for a view")
        self.db.views.resume(v)
        self.assertEqual(self.rows("@.v"), [("Bergen", 5), ("Oslo", 7)])
        self.db.views.pause(v)
        self.db.drop_table(self.db.rebuild_table(self.named("@.orders"), buckets=1).old_table or "")
        self.db.views.resume(v)
        with self.assertRaisesRegex(tidemark.ViewStoppedError, "view rebuild .* --allow-loss"):
            self.db.views.wait(v)
        self.db.views.pause(v)
        self.assertEqual(self.db.table(v).count_rows(), 2)

    def test_erasing_one_person_keeps_the_totals_of_expired_rows(self) -> None:
        self.orders(buckets=1)
        self.write((1, "Oslo", 5), (2, "Oslo", 7), (3, "Oslo", 90), (4, "Secret", 1), (5, "Oslo", 2))
        self.create("@.v", TOTALS, keep_expired=True)
        self.trim(2)
        self.db.sql(self.named("delete from @.orders where id = 4"))
        report = self.run_command("table purge @.orders --execute 2>&1")
        self.assertRegex(report, "keeps the groups and totals of rows that have expired")
        self.assertNotIn("Secret", self.run_command("read @.v --changes"))
        self.assertEqual(self.rows("@.v"), [("Oslo", 104)])

        self.create("@.top", TOTALS.replace("sum", "max"), keep_expired=True)
        self.create("@.copy", "select city, total from @.orders", keep_expired=True)
        self.write((6, "Oslo", 90), (7, "Oslo", 100))
        for name in "@.v", "@.top", "@.copy":
            self.db.views.wait(self.named(name))
        self.trim(1)
        self.run_command("view pause @.v @.copy")
        self.write((8, "Molde", 3))
        self.db.sql(self.named("delete from @.orders where total >= 90"))
        self.db.rebuild_table(self.named("@.orders"), buckets=2)
        self.db.sql(self.named("update @.orders set total = total + 1"))
        self.run_command("view resume @.v @.copy")
        self.write((9, "Molde", 10))
        self.assertEqual(self.rows("@.v"), [("Molde", 14), ("Oslo", 105)])
        self.assertEqual(self.rows("@.copy"), [("Molde", 10), ("Molde", 4), ("Oslo", 3), ("Oslo", 90)])
        self.assertEqual(self.rows("@.top"), [("Molde", 10), ("Oslo", 100)])
        self.assertRegex(self.run_command("table purge @.orders --execute 2>&1 || true"), r'top" could not take .* columns \["total"\]')

    def test_a_statement_cures_a_view_that_has_outlived_rows_of_the_row_at_which_it_stopped(self) -> None:
        self.orders(buckets=1)
        self.write((1, "5", 0), (2, "7", 0))
        self.create("@.v", "select sum(city::int) as total from @.orders", keep_expired=True)
        self.trim(1)
        self.write((3, "three", 0), (4, "four", 0), (5, "1", 0))
        self.db.sql(self.named("delete from @.orders where id = 3"))
        with self.assertRaisesRegex(tidemark.ViewStoppedError, "fails on rows of its source: 1"):
            self.db.views.wait(self.named("@.v"))
        self.db.sql(self.named("update @.orders set city = '4' where id = 4"))
        self.assertEqual(self.rows("@.v", "total"), [(17,)])

    def test_every_plan_follows_a_log_that_loses_rows(self) -> None:
        for retention, plan in (None, "append"), (dt.timedelta(days=400), "recompute"):
            self.name += "x"
            self.orders(buckets=1, **({"retention": retention} if retention else {}))
            self.write((1, "Bergen", 5), (2, "Oslo", 7))
            self.assertEqual(self.create("@.v", TOTALS).plan.kind, "add")
            self.assertEqual(self.create("@.copy", "select city, total from @.orders").plan.kind, plan)
            self.create("@.chained", TOTALS.replace("orders", "copy"))
            self.trim(1)
            self.write((3, "Molde", 1))
            for name in "@.v", "@.copy", "@.chained":
                self.assertEqual(self.rows(name), [("Molde", 1), ("Oslo", 7)])
            self.db.views.pause(self.named("@.v"))
            self.write((4, "Oslo", 100), (5, "Oslo", 2))
            self.trim(4)  # past a row that the paused view has not read
            self.db.views.resume(self.named("@.v"))
            for name in "@.v", "@.copy", "@.chained":
                self.assertEqual(self.rows(name), [("Oslo", 2)])

    def test_keeping_expired_rows_is_chosen_inherited_and_given_up_only_on_purpose(self) -> None:
        self.orders(buckets=1)
        self.write((1, "Bergen", 5), (2, "Oslo", 7))
        v = self.named("@.v")
        median = TOTALS.replace("sum", "median")

        def sql(text: str) -> None:
            self.db.sql(self.named(text))

        with self.assertRaisesRegex(tidemark.InvalidError, "plan add or append"):
            sql(f"create materialized view @.v with (keep_expired) as {median}")
        self.create("@.copy", "from @.orders")
        with self.assertRaisesRegex(tidemark.InvalidError, "make that one keep them first"):
            self.create("@.v", TOTALS.replace("orders", "copy"), keep_expired=True)
        shell(self.named(f"psql -Xc 'create materialized view @.v with (keep_expired = true) as {TOTALS}'"))
        sql(f"create or replace materialized view @.v as {TOTALS.replace('sum', 'max')}")
        self.assertTrue(self.db.views.describe(v).keep_expired)
        shell(self.named(f"psql -Xc 'create materialized view @.next as {TOTALS}' -c 'alter table @.v replace with @.next'"))
        self.assertRegex(self.run_command("view describe @.v"), "keep-expired +yes")
        for statement in f"as {median}", f"with (keep_expired = false) as {TOTALS}":
            with self.assertRaisesRegex(tidemark.Error, "--allow-loss"):
                sql(f"create or replace materialized view @.v {statement}")
        self.trim(1)
        self.assertEqual(self.rows("@.v"), [("Bergen", 5), ("Oslo", 7)])
        self.assertIn("--allow-loss", self.run_command("view alter @.v --keep-expired=false 2>&1 || true"))
        self.run_command("view alter @.v --keep-expired=false --allow-loss --wait")
        self.assertEqual(self.rows("@.v"), [("Oslo", 7)])
        sql(f"create or replace materialized view @.v with (keep_expired) as {TOTALS}")
        self.trim(2)
        self.assertEqual(self.rows("@.v"), [("Oslo", 7)])

    def test_a_purge_of_the_source_reaches_the_changelogs_of_its_views(self) -> None:
        self.orders(primary_key="id")
        self.write((1, "Secret", 5), (2, "Oslo", 7))
        self.create("@.v", TOTALS)
        self.create("@.w", "from @.v")
        self.db.write(self.named("@.other"), pa.table({"city": ["Molde"], "total": [1]}), primary_key="city")
        self.create("@.moved", TOTALS)
        self.create("@.after", "select city, total from @.moved")
        self.db.views.alter(self.named("@.moved"), self.named(TOTALS.replace("orders", "other")))
        self.db.delete(self.named("@.orders"), 1)
        self.run_command("table purge @.orders --execute")
        self.assertEqual([name for name in self.db.tables(self.name) if "__old" in name], [])
        for name in ("@.v", "@.w", "@.after"):
            self.assertNotIn("Secret", self.run_command(f"read {name} --changes"))
        self.write((3, "Oslo", 1))
        self.assertEqual(self.rows("@.w"), [("Oslo", 8)])

    def test_a_source_with_versioned_deletes_gets_full_rounds(self) -> None:
        self.orders(primary_key="id", version_column="total", versioned_deletes=True)
        self.write((1, "Bergen", 5), (2, "Oslo", 7))
        self.assertEqual(self.create("@.v", TOTALS).plan.kind, "full")
        self.db.delete(self.named("@.orders"), [{"id": 1, "total": 6}, {"id": 9, "total": 1}])
        self.assertEqual(self.rows("@.v"), [("Oslo", 7)])

    def test_sql_creates_refreshes_and_drops_a_view(self) -> None:
        self.orders()
        self.write((1, "Bergen", 5))
        self.assertEqual(self.db.sql(self.named(f"create materialized view @.v as {TOTALS}")).fetchall(), [(1,)])
        self.run_command(f"sql 'create materialized view if not exists @.v as {TOTALS}'")
        self.db.views.alter(self.named("@.v"), interval=dt.timedelta(hours=1))
        self.write((2, "Bergen", 1))
        self.run_command("sql 'refresh materialized view @.v'")
        self.assertEqual(self.db.sql(self.named("select total from @.v")).fetchall(), [(6,)])
        for _ in range(2):
            self.db.sql(self.named("drop materialized view if exists @.v"))
        with self.assertRaisesRegex(tidemark.InvalidError, "is no view"):
            self.db.sql(self.named("drop materialized view @.orders"))
        with self.assertRaises(subprocess.CalledProcessError):
            self.run_command("view describe @.v 2>/dev/null")

    def test_a_view_keeps_the_time_zone_of_its_session_and_refuses_what_it_cannot_keep(self) -> None:
        self.orders()
        self.write((1, "Bergen", 5))
        create = 'create materialized view @.v as with o as (from @.orders) select hour("at") as h, upper(city) as c from o'
        for before, reason in [("set default_collation = nocase", "collation"), ("create macro upper(x) as x", "upper")]:
            with tidemark.connect() as db, self.assertRaisesRegex(tidemark.InvalidError, reason):
                db.sql(self.named(f"{before}; {create}"))
        statement = self.named(create.replace('"', '\\"'))
        shell(f'psql -Xq -v ON_ERROR_STOP=1 -c "set time zone \'Asia/Tokyo\'; set search_path = {self.name}" -c "{statement}"')
        self.write((2, "Oslo", 1))
        self.assertEqual(self.rows("@.v", "h", "c"), [(17, "BERGEN"), (17, "OSLO")])

    def test_sql_replaces_a_view_names_its_columns_and_drops_its_readers(self) -> None:
        def run(statement: str) -> list[tuple[Any, ...]]:
            return list(self.db.sql(self.named(statement)).fetchall())

        self.orders()
        self.write((1, "Bergen", 5), (2, "Bergen", 1))
        create = "create or replace materialized view @.v(place, n) as select city, {} from @.orders group by city"
        run(create.format("sum(total)"))
        self.assertEqual(self.db.views.describe(self.named("@.v")).plan.kind, "add")
        run("create materialized view @.w as select place, n from @.v where n > 1")
        run("create materialized view @.x as select place, w.n from @.v v join @.w w using (place)")
        run(create.format("count(*)") + ";")
        self.assertEqual(run("select place, n from @.v"), [("Bergen", 2)])
        run("refresh materialized view concurrently @.x")
        listed = {view.name: view for view in self.db.views.list()}[self.named("@.x")]
        self.assertEqual((listed.state, listed.lag), ("running", 0))
        plan = self.db.views.check(self.named("@.y"), self.named("select (select max(n) from @.v) as n"))
        self.assertIn("without FROM", plan.reason)
        for statement, reason in [
            ("create materialized view @.y(a, b) as select id from @.orders", '"y" has .* 2 columns specified'),
            ("create materialized view @.y as select id from @.orders with data", "leave out WITH DATA"),
            ("create materialized view @.y as select id from @.orders WITH NO DATA", "leave out WITH DATA"),
            ("create materialized view @.y(a, A) as select id, city from @.orders", "name one twice"),
            ("create or replace materialized view @.orders as select n from @.v", "is no view"),
            ("drop materialized view @.orders cascade", "is no view"),
            ("drop materialized view @.v restrict", "reads table"),
        ]:
            with self.assertRaisesRegex(tidemark.Error, reason):
                run(statement)
        run("drop materialized view @.v cascade")
        left = [view.name for view in self.db.views.list()]
        self.assertEqual([name for name in left if name.startswith(self.named("@."))], [])
        self.assertEqual(run("select count(*) from @.orders"), [(2,)])
        statements = [create.format("count(*)"), "drop table @.orders cascade"]
        shell(self.named("psql -XAt -v ON_ERROR_STOP=1" + "".join(f' -c "{each}"' for each in statements)))
        with self.assertRaises(tidemark.NotFoundError):
            self.db.views.describe(self.named("@.v"))

    def test_replacing_a_view_warns_if_a_reader_loses_a_column(self) -> None:
        self.orders()
        self.write((1, "Bergen", 5))
        for name in ("a", "b"):
            self.create(f"@.{name}", f"select city, avg(total) as {name} from @.orders group by city")
        self.create("@.both", "select * from @.a join @.b using (city)")
        self.assertEqual(self.rows("@.both", "a", "b"), [(5, 5)])
        self.assertEqual(self.db.table(self.named("@.both")).schema.names, ["city", "a", "b"])
        with self.assertWarnsRegex(tidemark.ResultWarning, self.named('column that view "@.both" reads is dropped')):
            self.db.sql(self.named("create or replace materialized view @.b as select distinct city from @.orders"))
        same = "select city, avg(total + 1) as a from @.orders group by city"
        self.assertNotIn("warning", self.run_command(f"view alter @.a '{same}' --dry-run 2>&1"))
        self.db.sql(self.named("drop materialized view @.a cascade"))

    def test_psql_creates_reads_and_drops_a_view(self) -> None:
        self.orders()
        self.write((1, "Bergen", 5))
        commands = [
            f"create materialized view @.v as {TOTALS}",
            "insert into @.orders (id, city, total) values (2, 'Bergen', 1)",
            "set search_path = @",
            "refresh materialized view v",
            "select city, total from v",
            r"\dm",
            "select pg_get_viewdef('v'::pg_catalog.regclass::pg_catalog.oid) in (select definition from pg_matviews)",
            "drop materialized view v",
        ]
        printed = shell(self.named("psql -XAt -v ON_ERROR_STOP=1" + "".join(f' -c "{each}"' for each in commands)))
        expected = r"SELECT 1\nINSERT 0 1\nSET\nREFRESH MATERIALIZED VIEW\nBergen\|6\n@\|v\|materialized view\|\w+\nt\n"
        self.assertRegex(printed, self.named(f"^{expected}DROP MATERIALIZED VIEW$"))

    def test_a_view_is_translated_again_when_its_source_gets_another_length_or_collation(self) -> None:
        commands = [
            "create table @.t (id int primary key, code char(3), name text)",
            "create view @.plain as select max(name) as last, count(*) as n from @.t",
            "create materialized view @.codes as select id from @.t where code = 'a'",
            """create table @.next (id int primary key, code char(5), name text collate \\"en_US\\")""",
            "insert into @.next values (1, 'a', 'a'), (2, 'b', 'B')",
        ]
        shell(self.named("psql -XAt -v ON_ERROR_STOP=1" + "".join(f' -c "{each}"' for each in commands)))
        self.create("@.names", "from @.plain")
        self.run_command("sql 'alter table @.t replace with @.next'")
        self.assertEqual(self.rows("@.codes", "id"), [(1,)])
        self.assertEqual(self.rows("@.names", "last"), [("B",)])

    def test_each_row_counts_once_although_the_server_is_killed(self) -> None:
        self.orders(buckets=2)
        self.create("@.v", TOTALS, buckets=3)
        self.create("@.copy", "select id from @.orders")
        self.write(*((n, f"c{n % 50}", 1) for n in range(1000)))
        restart()
        self.write((1000, "c0", 1))
        self.assertEqual(sum(total for _, total in self.rows("@.v")), 1001)
        self.assertEqual(sorted(self.rows("@.copy", "id")), [(n,) for n in range(1001)])
        described = json.loads(self.run_command("view describe @.v --output json"))
        self.assertEqual(sum(each["offset"] for each in described["at"][self.named("@.orders")]), 1001)
