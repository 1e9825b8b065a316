"""Plain views and ALTER TABLE ... REPLACE WITH, on the server that $TIDEMARK_FLIGHT, $PGHOST and $PGPORT name."""

import os
import random
import subprocess
import threading
import unittest
import uuid
from concurrent.futures import ThreadPoolExecutor
from decimal import Decimal
from typing import Any
from unittest import mock

import duckdb
import psycopg
import pyarrow as pa
import tidemark
from tidemark._engine.write.insert import store

ORDERS = {"id": [1, 2, 3], "city": ["Bergen", "Bergen", "Oslo"], "total": [5, 7, 1]}


class PlainViewTest(unittest.TestCase):
    def setUp(self) -> None:
        self.schema = "s" + uuid.uuid4().hex[:12]
        self.db = self.enterContext(tidemark.connect())
        self.pg = self.enterContext(psycopg.connect(dbname="tidemark", autocommit=True))
        self.notices: list[str] = []
        self.pg.add_notice_handler(lambda notice: self.notices.append(notice.message_primary or ""))
        self.db.write(self.named("@.orders"), ORDERS, primary_key="id")

    def named(self, text: str) -> str:
        return text.replace("@", self.schema)

    def sql(self, text: str, *values: Any) -> Any:
        for statement in self.named(text).split("; "):
            cursor = self.pg.execute(statement, values or None)
        return cursor.fetchall() if cursor.description else cursor.statusmessage

    def command(self, *words: str) -> str:
        done = subprocess.run(["tidemark", *map(self.named, words)], check=False, capture_output=True, text=True)
        return done.stdout + done.stderr

    def refused(self, text: str, reason: str) -> None:
        with self.assertRaisesRegex(psycopg.Error, reason):
            self.sql(text)

    def table_id(self, name: str) -> int:
        return self.db._connection.describe(self.named(name)).id

    def test_every_client_reads_the_current_rows(self) -> None:
        created = self.sql("create view @.large (n) as select total from @.orders where total > 2 and now() > '2020-01-01'")
        self.assertEqual(created, "CREATE VIEW")
        self.command("sql", "create view @.summed as select sum(n)::int as n from @.large")
        self.db.write(self.named("@.orders"), {"id": [4], "city": ["Oslo"], "total": [30]})
        self.assertEqual(self.sql("select n from tidemark.@.summed where n > %s", 1), [(42,)])
        self.assertEqual(self.db.sql(self.named("from @.summed")).fetchall(), [(42,)])
        self.assertEqual(self.command("sql", "select * from @.summed").split(), ["n", "42"])
        self.assertIn("that is a plain view", self.command("read", "@.summed"))
        self.pg.pgconn.prepare(b"typed", self.named("select n from @.summed where n = $1").encode())
        self.assertEqual(self.pg.pgconn.describe_prepared(b"typed").param_type(0), 23)
        self.assertEqual(self.sql("insert into @.orders select n + 100, 'Rome', n from @.large"), "INSERT 0 3")
        self.sql('create view @.changes as select count(*) as n from kafka."@.orders"')
        self.assertEqual(self.sql("select n from @.changes"), [(7,)])

    def test_a_view_keeps_its_authors_meaning_and_its_columns(self) -> None:
        self.sql("set search_path = @; set postgres_semantics = on")
        self.sql("create view halves as with orders as (select * from orders) select *, total / 2 as half from orders")
        self.sql("create view mean as select avg(total) from orders")
        self.assertEqual(self.sql("select half / 2 from halves where id = 2"), [(1,)])
        self.refused("select round(avg, 1) from mean", "round it in the view that divides")
        self.sql("reset all")
        self.sql("create table @.wider as select *, 1 as more from @.orders; alter table @.orders replace with @.wider")
        self.assertEqual(self.sql("select * from @.halves where id = 2"), [(2, "Bergen", 7, 3)])

    def test_views_follow_their_text_when_a_column_becomes_a_decimal(self) -> None:
        self.sql("set postgres_semantics = on; create table @.t (id int primary key, amount int); insert into @.t values (1, 10), (2, 5)")
        totals = "select sum(amount) as total, sum(amount) / 2 as half from @.each"
        self.sql(f"create view @.each as select *, amount::numeric as exact from @.t; create view @.plain as {totals}")
        self.sql(f"create materialized view @.kept as {totals}; create materialized view @.mean as select sum(amount) / count(*) as m from @.t")
        self.assertEqual(self.sql("select * from @.plain"), [(15, 7)])
        self.command("table", "alter", "@.t", "--widen", "amount decimal(12, 2)")
        self.sql("insert into @.t values (3, 0.49); refresh materialized view @.kept; set postgres_semantics = off")
        for view in "plain", "kept":
            self.assertEqual(self.sql(f"select * from @.{view}"), [(Decimal("15.49"), Decimal("7.745"))])
        self.assertEqual(self.db.sql(self.named("select exact from @.each where id = 3")).fetchall(), [(Decimal("0.49"),)])
        self.assertIn("equals its query", self.command("view", "verify", "@.kept"))
        self.assertEqual(self.notices, [])

        self.sql("refresh materialized view @.mean")
        self.assertRegex(self.notices.pop(), "has followed a change of its sources.*is stored as a float")
        before = self.table_id("@.mean")
        self.sql("set postgres_semantics = on; create or replace materialized view @.mean as select sum(amount) / count(*) as m from @.t")
        self.notices.clear()
        self.sql("select * from @.mean")
        self.assertEqual((self.notices, self.table_id("@.mean")), ([], before))

    def test_totals_of_expired_rows_follow_a_wider_type_or_stop_their_view(self) -> None:
        self.sql("set postgres_semantics = on; create table @.log (a int, b int); insert into @.log values (5, 100)")
        totals = "create or replace materialized view @.totals as select sum(a) as a, sum(b) + 1 as b from @.log"
        self.sql(totals.replace(" as ", " with (keep_expired) as ", 1))
        self.sql("create materialized view @.halves with (keep_expired) as select sum(a / 2) as a from @.log")
        self.command("table", "trim", "@.log", "--before", "end", "--execute")
        for kind in "int64", "decimal(24, 2)":
            self.command("table", "alter", "@.log", "--widen", f"a {kind}")
            self.sql("insert into @.log values (3, 10); refresh materialized view @.totals")
            if kind == "int64":
                self.assertEqual(self.sql("refresh materialized view @.halves; select a from @.halves"), [(3,)])
        self.assertEqual(self.sql(f"{totals}; select *, (select count(*) from @.log) from @.totals"), [(11, 121, 2)])
        self.refused("refresh materialized view @.halves", "allow-loss")

    def test_deploying_the_same_text_again_loses_no_totals_of_expired_rows(self) -> None:
        self.sql("set postgres_semantics = on; create table @.log (a int); insert into @.log values (5)")
        query = "select sum(a) as a from @.log"
        self.sql(f"create view @.staged as {query}; create materialized view @.total with (keep_expired) as select * from @.staged")
        self.command("table", "trim", "@.log", "--before", "end", "--execute")
        self.command("table", "alter", "@.log", "--widen", "a decimal(12, 2)")
        for statement in f"create or replace view @.staged as {query}", f"create view @.next as {query}; alter table @.staged replace with @.next":
            self.sql(statement)
            self.assertIn("keeps the meaning", self.notices.pop())
        self.sql("insert into @.log values (0.25); refresh materialized view @.total")
        self.assertEqual(self.sql("select * from @.total, @.staged"), [(Decimal("5.25"), Decimal("0.25"))])

    def test_a_view_is_not_read_with_a_translation_for_later_types(self) -> None:
        self.sql("set postgres_semantics = on; create table @.t (a numeric(9, 2)); create view @.halves as select a / 2 from @.t")
        self.sql("create table @.next (a numeric(12, 2)); alter table @.t replace with @.next; create table @.next as select 9 as a")
        action = self.db._connection.action

        def after_a_replacement(name: str, /, **body: Any) -> Any:
            if name == "translate_plain_views":
                self.sql("alter table @.t replace with @.next")
            return action(name, **body)

        with mock.patch.object(self.db._connection, "action", after_a_replacement), self.assertRaisesRegex(tidemark.Error, "run it again"):
            self.db.sql(self.named("from @.halves"))
        self.assertEqual(self.db.sql(self.named("from @.halves")).fetchall(), [(4,)])

    def test_a_readers_settings_change_no_view_in_silence(self) -> None:
        self.sql("create table @.t as select timestamptz '2026-03-28 12:00:00Z' as a, timestamptz '2026-03-29 12:00:00Z' as b")
        self.sql("set timezone = 'UTC'; create view @.took as select epoch(b - a) as seconds from @.t; set timezone = 'Europe/Berlin'")
        self.assertEqual(self.sql("select * from @.took"), [(86400,)])
        with self.assertWarnsRegex(tidemark.ResultWarning, "other rows with your integer_division"):
            self.db.sql(self.named("set integer_division = true; from @.took"))

    def test_a_replaced_view_never_gives_its_earlier_answer(self) -> None:
        def check(expected: int) -> None:
            for query in ["select sum(total) from @.outermost", "select sum(total) from orders"] * 3:  # which the server may cache
                self.assertEqual(self.sql(query), [(expected,)])
            self.assertEqual(self.db.sql(self.named("select sum(total) from @.outermost")).fetchall(), [(expected,)])
            self.assertEqual(self.command("sql", "select sum(total) as n from @.outermost").split(), ["n", str(expected)])

        self.sql("create view @_a.other as select 1; set search_path = @_a, @")
        self.sql("create view @.outermost as select total from @.orders")
        check(13)
        self.sql("create view @_a.orders as select total * 2 as total from @.orders")
        self.assertEqual(self.sql("select total from orders where total > 12"), [(14,)])
        self.sql("create or replace view @.outermost as select total from @_a.orders")
        check(26)
        self.sql("create or replace view @_a.orders as select total * 3 as total from @.orders")
        check(39)
        self.sql("insert into @.orders values (4, 'Rome', 1)")
        check(42)
        for kind, total in ("table", 1), ("view", 2):
            self.sql(f"create {kind} @.next as select {total} as total; alter table @_a.orders replace with @.next")
            check(total)
        self.sql("drop view @_a.orders")
        self.refused("select sum(total) from @.outermost", "reads .*orders, which does not exist")
        self.assertEqual(self.sql("select sum(total) from orders"), [(14,)])
        self.sql("create view @.dice as select random() as r from @.orders")
        self.assertEqual(len({self.sql("select sum(r) from @.dice")[0] for _ in range(4)}), 4)

    def test_the_catalogs_list_views(self) -> None:
        query = self.named("select id, -- the key\n uuid() as u, interval '1 day' as i, null as n from @.orders")
        self.sql(f"create view @.v as {query}")
        self.assertEqual(self.sql("select viewname, definition from pg_views where schemaname = '@'"), [("v", query)])
        self.assertEqual(self.sql("select relkind, pg_get_viewdef(oid) from pg_class where oid = '@.v'::regclass"), [("v", query)])
        self.assertEqual(self.sql("select table_name from information_schema.views where table_schema = '@'"), [("v",)])
        types = "select data_type from information_schema.columns where table_schema = '@' and table_name = 'v' order by ordinal_position"
        self.assertEqual(self.sql(types)[:3], [("bigint",), ("uuid",), ("interval",)])
        kinds = "select table_name, table_type from information_schema.tables where table_schema = '@' order by 1"
        for listed in self.sql(kinds), self.db.sql(self.named(kinds)).fetchall():
            self.assertEqual(listed, [("orders", "BASE TABLE"), ("v", "VIEW")])
        self.assertIn((self.named("@.v"),), self.db.sql("show tables").fetchall())
        self.assertEqual(self.db.sql(self.named("describe @.v")).fetchall()[0][:2], ("id", "BIGINT"))

    def test_tables_and_views_share_their_names(self) -> None:
        self.sql("create view @.v as select 1 as n; create view if not exists @.v as select 2 as n")
        self.assertEqual(self.sql("select n from @.v"), [(1,)])
        for text in "create view @.V as select 1", "create or replace view @.orders as select 1":
            self.refused(text, "already exists")
        for kind in "table", "materialized view":
            self.refused(f"create {kind} @.V as select * from @.orders", "a plain view has the name")
        self.assertIn("a plain view has the name", self.command("table", "rename", "@.orders", "@.v"))
        for text in "drop table if exists @.v", "insert into @.v values (1)", "insert into @.v select 1", "delete from @.v where true":
            self.refused(text, "is a plain view")
        self.refused("drop view @.orders", "no plain view")
        self.refused("drop materialized view if exists @.v", "is a plain view")
        with self.assertRaisesRegex(tidemark.InvalidError, "is a view of the server"):
            self.db.sql(self.named("drop view @.v"))

    def test_a_schema_is_dropped_with_its_views_only_by_cascade(self) -> None:
        self.sql("create view @_a.v as select * from @.orders; create view @.w as select * from @_a.v")
        self.refused("drop schema @_a", "not empty")
        self.refused("drop view @.w, @.absent", "does not exist")
        self.sql("drop view if exists @.absent; alter table @.orders rename to former")
        self.assertIn("fails while no table or view has that name", self.notices[-1])
        self.sql("drop schema @_a cascade")
        self.assertEqual(self.sql("select table_name from information_schema.tables where table_schema like '@%'"), [("former",)])

    def test_queries_that_cannot_be_stored_are_refused(self) -> None:
        self.sql("create view @.a as select 1 as n; create view @.b as select n from @.a")
        for query, reason in {
            "select n from @.b": "cannot read itself",
            "select id, id from @.orders": "different names",
            "select * from @.absent": "does not exist",
            "select absent from @.orders": "absent",
            "select * from read_csv('orders.csv')": "not read_csv",
            "select current_user": "functions of the session",
            "select * from pg_class": "catalog",
            "": "write CREATE",
        }.items():
            self.refused(f"create or replace view @.a as {query}", reason)
        self.assertIn("by itself", self.command("sql", "create view c as select 1; create view @.d as select 2"))
        self.assertEqual(self.sql("select n from @.b"), [(1,)])

    def test_a_reader_checks_the_stored_query(self) -> None:
        for query in "select 1; select 2", "from read_csv('orders.csv')", "from 'orders.csv'", "from @.orders":
            request = {"command": "CREATE VIEW", "table": self.named("@.v"), "query": self.named(query), "replace": True}
            store(self.db._connection, request, (pa.schema({"n": pa.int32()}), iter(())))
            with self.assertRaisesRegex(tidemark.InvalidError, "one SELECT|not read_csv|not among its sources"):
                self.db.sql(self.named("from @.v"))

    def totals(self, source: str = "@.orders", options: str = "") -> None:
        self.sql(f"create view @.staged as select * from {source}; create view @.passed as select city, total from @.staged")
        self.sql(f"create materialized view @.totals {options} as select city, sum(@.passed.total) as total from @.passed group by city")

    def assert_totals(self, *expected: int) -> None:
        self.assertEqual([total for (total,) in self.sql("select total from @.totals order by city")], list(expected))

    def test_a_materialized_view_follows_a_plain_one_or_refuses_its_change(self) -> None:
        self.totals()
        self.assertRegex(self.command("view", "describe", "@.totals"), r"plan +add")
        first = self.table_id("@.totals")
        self.sql("create or replace view @.staged as select * from @.orders")
        self.refused("create or replace view @.staged as select city from @.orders", "could not be rebuilt")
        self.refused("create or replace view @.staged as select city, random() as total from @.orders", "cannot use random")
        self.refused("create or replace view @.staged as select * from @.totals", "cannot read itself")
        self.refused("drop view @.staged", "totals. reads view")
        self.refused("drop table @.orders", "totals. reads table")
        self.assertEqual(self.table_id("@.totals"), first)
        self.sql("create or replace view @.staged as select city, total * 2 as total from @.orders")
        self.assert_totals(24, 2)
        self.db.views.pause(self.named("@.totals"))
        self.sql("create or replace view @.staged as select city, total * 3 as total from @.orders")
        self.assertIn("may keep its earlier rows", self.notices[-1])
        self.db.views.resume(self.named("@.totals"))
        self.sql("refresh materialized view @.totals")
        self.assert_totals(36, 3)
        self.sql("drop table @.orders cascade")
        self.assertEqual(self.sql("select * from information_schema.tables where table_schema = '@'"), [])

    def test_totals_of_expired_rows_are_not_lost(self) -> None:
        self.db.write(self.named("@.log"), ORDERS, buckets=1)
        self.totals("@.log", "with (keep_expired)")
        bucket = self.db._connection.describe(self.named("@.log")).placements[0]["bucket"]
        self.db._connection.action("trim", bucket=bucket, offset=3)
        self.refused("create or replace view @.staged as select * from @.log where total > 1", "rows that have expired")
        self.sql("create view @.next as select * from @.orders where total > 1; alter table @.staged replace with @.next")
        self.assertIn("--allow-loss", self.notices[-1])
        self.sql("set stale_reads = on")
        self.assert_totals(12, 1)

    def test_an_unchanged_materialized_view_is_kept(self) -> None:
        deploy = "create or replace materialized view @.copied as select * from @.orders"
        self.sql(deploy)
        first = self.table_id("@.copied")
        self.refused("create or replace materialized view @.copied as select id, city::int from @.orders", "former view stays")
        self.sql(deploy)
        self.assertEqual(self.table_id("@.copied"), first)
        self.command("table", "alter", "@.orders", "--add", "note:string")
        self.sql(deploy)
        self.assertEqual(self.sql("select count(note) from @.copied"), [(0,)])

    def test_any_kind_replaces_any_other_under_a_materialized_view(self) -> None:
        self.totals()
        kinds = {"v": "view", "t": "table", "m": "materialized view"}
        for factor, letter in enumerate("vttmmvmtv", 2):  # which has each pair once
            self.sql(f"create {kinds[letter]} @.next as select id, city, total * {factor} as total from @.orders")
            self.assertEqual(self.sql("alter table @.staged replace with @.next"), "ALTER TABLE")
            self.assert_totals(12 * factor, factor)
        self.assertEqual(self.notices, [])
        self.refused("alter table @.staged replace with @.next", "does not exist")
        self.sql("create view @.next as select city from @.orders; alter table @.staged replace with @.next")
        self.assertIn("may keep its earlier rows", self.notices[-1])
        self.refused("select * from @.totals", "is stopped")
        self.sql("set stale_reads = on")
        self.assert_totals(120, 10)
        self.assertIn("out of date", self.notices[-1])

    def test_readers_go_on_while_a_table_is_replaced_and_a_purge_drops_the_old_one(self) -> None:
        self.sql("create table @.t as select 0 as n from range(1000)")
        done = threading.Event()

        def read() -> None:
            with psycopg.connect(dbname="tidemark", autocommit=True) as reader:
                while not done.is_set():
                    self.assertEqual(reader.execute(self.named("select count(*), count(distinct n) from @.t")).fetchall(), [(1000, 1)])
                    self.assertEqual(len(reader.execute(self.named("select n from @.t")).fetchall()), 1000)

        with ThreadPoolExecutor() as pool:
            reading = pool.submit(read)
            try:
                for n in range(8):
                    self.sql(f"create table @.next as select {n} as n from range(1000); alter table @.t replace with @.next")
            finally:
                done.set()
            reading.result()
        self.command("table", "purge", "@.t", "--execute")
        self.assertEqual(self.sql("select tablename from pg_tables where schemaname = '@' order by 1"), [("orders",), ("t",)])

    def test_a_column_that_is_added_later_changes_no_row(self) -> None:
        self.sql("create table @.other as select 1 as id, 6 as n")
        queries = [
            "select distinct id, n from @.orders natural join @.other",
            "select id from @.orders where exists (select 1 from @.other where total = 5)",
            "select count(*) from (select distinct * from @.other)",
            "with o as (select * from @.other) select * from o union select * from @.other",
            "select distinct id from (select * exclude (n) from @.other) o join @.orders x (id) using (id)",
        ]
        expected = list(map(self.sql, queries))
        for at, query in enumerate(queries):
            self.sql(f"create view @.v{at} as {query}")
        self.sql("alter table @.other add total int; insert into @.other values (1, 6, 9)")
        self.assertEqual([self.sql(f"select * from @.v{at}") for at in range(len(queries))], expected)

    def test_a_materialized_view_with_a_null_group_is_replaced(self) -> None:
        for factor in 1, 2, 3:
            query = f"select nullif(city, 'Oslo') as city, sum(total * {factor}) as total from @.orders group by 1"
            self.sql(f"create or replace materialized view @.totals as {query}")
            self.assert_totals(12 * factor, factor)

    def test_a_purge_reaches_the_readers_of_views_that_are_gone(self) -> None:
        for name in "replaced", "dropped":
            self.sql(f"create materialized view @.{name} as from @.orders; create materialized view @.of_{name} as from @.{name}")
        self.sql("create table @.next (id bigint primary key, city text, total bigint); alter table @.replaced replace with @.next")
        self.sql("create or replace materialized view @.of_dropped as from @.replaced; drop materialized view @.dropped")
        self.sql("delete from @.orders where city = 'Oslo'")
        self.assertIn("purged", self.command("table", "purge", "@.orders", "--execute"))
        names = [name for name in self.db.tables() if name.startswith(self.schema)]
        self.assertEqual(len(names), 4, names)
        for name in names:
            self.assertNotIn("Oslo", self.command("read", name, "--changes"), name)

    def test_generated_chains_equal_duckdbs_views(self) -> None:
        chooser = random.Random(os.environ.get("TEST_SEED", "1"))
        reference = duckdb.connect()
        reference.register("given", pa.table(ORDERS))
        reference.execute(self.named("create schema @; create table @.orders as from given"))
        forms = [
            "select * from {0} where total <> {2}",
            "select a.id, a.city, a.total + b.total as total from {0} a left join {1} b using (id)",
            "with orders as (select * from {0}) select * from orders union all select * from {1}",
            "select min(id) as id, city, sum(total)::bigint as total from {0} group by city",
            "select x as id, y as city, total from {0} t(x, y) where x in (select id from {1})",
            "select distinct id, city || 'ø' as city, list_transform([total], lambda v: v + {2})[1] as total from {0}",
        ]
        names = ["@.orders"]
        for n, form in enumerate(chooser.sample(forms, len(forms))):
            create = f"create view @.v{n} as {form.format(names[-1], chooser.choice(names), chooser.randrange(9))}"
            self.sql(create)
            reference.execute(self.named(create))
            self.sql(f"create materialized view @.m{n} as select * from @.v{n}")
            names.append(f"@.v{n}")
        self.sql("insert into @.orders values (4, 'Oslo', 9)")
        reference.execute(self.named("insert into @.orders values (4, 'Oslo', 9)"))
        for n in range(len(forms)):
            expected = reference.execute(self.named(f"from @.v{n}")).fetchall()
            self.sql(f"refresh materialized view @.m{n}")
            self.assertCountEqual(self.sql(f"select * from @.v{n}"), expected)
            self.assertCountEqual(self.sql(f"select * from @.m{n}"), expected)


if __name__ == "__main__":
    unittest.main()
