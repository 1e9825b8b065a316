"""Sends the same definitions and writes to a real PostgreSQL and to the PostgreSQL listener with its default settings.

Each must have PostgreSQL's rows or its SQLSTATE, unless it is listed as refused.
"""

import sys
import unittest
from decimal import Decimal
from typing import Any, ClassVar

import psycopg
import tidemark
from peers.capture.rig import Postgres, Tidemark, hold_port, shared
from peers.postgres.dialect import ZONE, connect

NOT_SUPPORTED, NOT_SERIALIZABLE = "0A000", "40001"


def outcome(db: psycopg.Connection[Any], statement: str, copied: str = "") -> Any:
    try:
        if copied:
            with db.cursor().copy(statement.encode()) as copy:
                copy.write(copied)
            return None
        cursor = db.execute(statement.encode())
        return cursor.fetchall() if cursor.description else None
    except psycopg.DatabaseError as error:
        return error.sqlstate


class Declared(unittest.TestCase):
    theirs: ClassVar[psycopg.Connection[Any]]
    server: ClassVar[Tidemark]
    port: ClassVar[int]

    @classmethod
    def setUpClass(cls) -> None:
        cls.theirs = connect(Postgres(shared).port)
        cls.port = hold_port(shared)
        cls.server = Tidemark(shared, "--postgres-listen", f"127.0.0.1:{cls.port}", "--sql-python", sys.executable)

    def setUp(self) -> None:
        self.ours = connect(self.port)

    def same(self, *statements: str, copied: str = "") -> None:
        for statement in statements:
            with self.subTest(statement):
                self.assertEqual(outcome(self.ours, statement, copied), outcome(self.theirs, statement, copied))

    def refused(self, *statements: str) -> None:
        for statement in statements:
            with self.subTest(statement):
                self.assertEqual(outcome(self.ours, statement), NOT_SUPPORTED)

    def test_every_writer_keeps_to_lengths_and_labels(self) -> None:
        self.same(
            "create type size as enum ('s', 'l')",
            "create table codes (code char(3) primary key, name varchar(2), size size, tags varchar(1)[])",
            "insert into codes values ('a', 'éé', 's', '{a,NULL}'), ('bcd  ', '', null, null)",
            "insert into codes values ('a ', 'x', 's', null)",
            "insert into codes values ('long', 'x', 's', null)",
            "insert into codes select 'x', 'abc', 's', null",
            "insert into codes values ('x', 'x', 'm', null)",
            "insert into codes values ('x', 'x', 's', '{ab}')",
            "update codes set name = name || 'x'",
            "update codes set name = 'abc' where code = 'a'",
            "update codes set name = 'ok' where code = 'a'",
            "insert into codes values ('a', 'up', 'l', null) on conflict (code) do update set name = codes.name || '' returning code",
            "insert into codes select 'bcde', '', 'l', null on conflict do nothing",
            "delete from codes where code = 'c'",
            "select name from codes where name = 'too long'",
            "select * from codes order by code",
        )
        self.same("copy codes (code, name) from stdin", copied="x\tabc\n")
        self.assertRaisesRegex(tidemark.Error, r"too long for varchar\(2\)", self.server.db.write, "codes", [{"code": "abc", "name": "abc"}])
        self.assertIn("not a label", self.server.run("write", "codes", stdin="code,size\nabc,m\n", code=1))
        self.server.db.write("codes", [{"code": "p"}])
        self.assertEqual(outcome(self.ours, "select code from codes where code = 'p'"), [("p  ",)])

    def test_types_that_are_stored_as_text_compare_rightly_or_are_refused(self) -> None:
        self.same(
            "create type urgency as enum ('low', 'medium', 'high')",
            'create table tickets (id int, u urgency, code char(5), ip inet, name text collate "en-US-x-icu")',
            "insert into tickets values (1, 'low', 'ab', '10.0.0.9', 'B'), (2, 'high', 'cd ', '10.0.0.10', 'a'), (3, null, null, null, null)",
            "create table copied as select * from tickets",
            "create view shown as select * from tickets",
            "create materialized view kept as select * from tickets",
        )
        for table in "tickets", "copied", "shown", "kept":
            for condition in "code = 'ab'", "code in ('cd', 'x')", "code > 'ab'", "code like 'ab'", "u = 'low'", "name < 'b'", "ip::text like '10%'":
                self.same(f"select count(*) from {table} where {condition}")
            self.same(
                f"select code || '|', length(code), code::text, upper(code) from {table} order by id",
                f"select name from {table} order by name",
                f"select distinct name as n from {table} order by 1 desc",
                f"select max(name), min(lower(name)), string_agg(distinct name, ',' order by name) from {table}",
            )
            self.refused(*(f"select {value} from {table}" for value in ("max(ip)", "greatest(name, 'A')")))
            self.same(f"select max(u) from {table}", f"select id from {table} where u >= 'medium'", f"select id from {table} order by u")
        self.same("create table documents (doc jsonb)")
        self.refused("select count(*) from documents where doc = '{}'")
        self.assertRaisesRegex(tidemark.Error, "is not JSON", self.server.db.write, "documents", [{"doc": "{a"}])
        self.same("create view worst as select max(u) from tickets", "table worst", "delete from copied where u < 'medium' returning id")
        self.assertEqual(self.server.db.sql("update copied set id = 9 where u > 'medium' returning id").fetchall(), [(9,)])
        self.same("create materialized view last as select u, max(name) as name from tickets group by u", "select name from last order by 1")
        for kind in "table", "view":
            self.same(f"create {kind} {kind}_labels as select name || '!' as label from tickets", f"select label from {kind}_labels order by 1")
        self.ours.execute("set postgres_semantics = off")
        self.ours.execute("create view as_text as select max(ip) from tickets")
        self.assertEqual(outcome(connect(self.port), "table as_text"), [("10.0.0.9",)])

    def test_padding_counts_nowhere_beside_other_text(self) -> None:
        self.same(
            "create table wide (c char(4)); create table narrow (c char(3)); create table loose (id int, t text)",
            "create table keyed (id int primary key, t varchar(2), c char(4), list text[])",
            "insert into wide values ('a')",
            "insert into narrow values ('a')",
            "insert into loose select 1, * from wide",
            "insert into keyed select 1, c, c, array[c] from wide",
            "select * from loose, keyed",
            "update loose set t = narrow.c from narrow returning t",
            "update keyed set t = c where id = 1",
            "select * from loose, keyed",
            "insert into keyed (id, t) select 1, c from narrow on conflict (id) do update set t = excluded.t, c = coalesce(excluded.c, keyed.c)",
            "merge into keyed using wide on false when not matched then insert (id, t) values (2, wide.c)",
            "select * from keyed order by id",
            "select c from wide union select c from keyed union select 'abcd' order by 1",
            "select coalesce(c, '-') from keyed order by id",
            "select coalesce(c, 'unknown'), count(distinct (c, id)) from keyed group by 1 order by 1",
            "select rtrim(c) from wide intersect select rtrim(c) from narrow",
            "create table united as select c from wide union all select c from narrow",
        )
        for operator in "union", "intersect", "except", "except all":
            self.refused(*(f"select c from wide {operator} select {other}" for other in ("c from narrow", "'a'", "t from loose")))
        both = "select c from wide union all select c from narrow"
        self.refused(f"select distinct c from ({both}) x", f"{both} order by 1", f"create view mixed as {both}", "select distinct c from united")
        self.refused("select t from loose union all select c from wide", "select coalesce(t, c) from keyed")
        self.refused("select id from keyed where coalesce(c, 'x') = 'x'", "select count(*) from keyed group by coalesce(c, 'a')")

    def test_a_copy_of_a_table_keeps_lengths_and_labels(self) -> None:
        self.same("create type mood as enum ('sad', 'ok')", "create table moods (m mood, v varchar(3), c char(2))", "insert into moods values ('ok', 'a', 'a')")
        for at, query in enumerate(["select * from moods", "select coalesce(m, 'ok') as m, v, c from moods union all table moods"]):
            self.same(f"create table moods{at} as {query}")
            self.same(*(f"insert into moods{at} values ({row})" for row in ("'meh', '', ''", "'ok', 'abcd', ''", "'ok', '', 'abc'", "'sad', 'abc', 'a '")))
            self.same(f"select * from moods{at} where c = 'a' order by v")
            self.same(f"select max(m) from moods{at}")
        self.same("create table names as select v from moods", "insert into names values ('abcd')")
        self.same("create table longer as select v from moods union all select 'abcd'", "insert into longer values ('abcde')")
        self.assertEqual(outcome(self.ours, "insert into moods values ('ok', 'ab    ', '')"), "22001")  # PostgreSQL cuts the spaces

    def test_a_series_of_integers_sums_to_a_bigint(self) -> None:
        self.same("create table spans (a int, b bigint, s text)", "insert into spans values (2, 2, 'ab')")
        for bounds in "1, 2", "1, 5, 3", "1::smallint, 2", "1, 2::bigint", "1, a", "1, b", "1, length(s)", "1, (select max(a) from spans)":
            self.same(f"select sum(n) / 2 from spans, generate_series({bounds}) g(n)")
        self.same(
            "select sum(n) / 2 from generate_series(1, 2) n",
            "select n, x from generate_series(1, 2) n, unnest(array['a']) x order by 1",
            "select sum(generate_series.generate_series) / 2 from generate_series(1, 2)",
            "select sum(j) / 3 from generate_series(1, 2) a(i), generate_series(1, i) b(j)",
            "select sum(n) / 2 from (select generate_series(1, 2) as n) g",
            "select sum(n) / 2 from (select generate_subscripts(array[5, 6], 1) as n) g",
            "select sum(1) from generate_series(timestamp '2026-01-01', timestamp '2026-01-03', interval '1 day')",
        )
        numbered = "select sum(n) / 2, sum(i) / 2 from generate_series(1, 2) with ordinality g(n, i)"
        self.assertEqual(outcome(self.ours, numbered), outcome(self.theirs, numbered))
        for kind in "table", "view", "materialized view":
            name = kind.replace(" ", "_")
            self.same(f"create {kind} {name}_series as select n from spans, generate_series(1, a) g(n)", f"select sum(n) / 2 from {name}_series")

    def test_a_text_with_a_fraction_is_no_integer(self) -> None:
        for text in "1.5", "1e2", " -12 ":
            self.same(f"select '{text}'::int", f"select t::bigint from (values ('{text}')) v(t)", f"select ('{{\"a\": \"{text}\"}}'::jsonb ->> 'a')::smallint")
        self.same("select 1.5::int, x::int from (values (2.5)) v(x)")

    def test_numbers_are_rounded_for_their_column_and_misfits_have_postgresqls_codes(self) -> None:
        self.same(
            "create table amounts (id int primary key, n int not null, d numeric(9, 2), x float8)",
            "insert into amounts values (1, 2000000000, 10, 0.125), (2, 0, 2.01, null)",
            "update amounts set d = d / 3 where id = 1 returning d",
            "update amounts set d = d / 2",
            "update amounts set d = d * 1.19 + coalesce(x, 0)",
            "insert into amounts values (1, 0, 1, null) on conflict (id) do update set d = excluded.d / 7",
            "merge into amounts a using (select 2 as id, 3 as k) s on a.id = s.id when matched then update set d = a.d / s.k",
            "update amounts set d = d * 1000000000",
            "insert into amounts values (3, 3000000000, 1, 1)",
            "insert into amounts values (3, '3000000000', 1, 1)",
            "insert into amounts values (3, 'x', 1, 1)",
            "update amounts set n = n::bigint + n",
            "select '3000000000'::int",
            "insert into amounts select 3, null, 1, 1",
            "insert into amounts (id) select 3",
            "update amounts set n = null where id > 0",
            "select * from amounts order by id",
        )
        self.same("copy amounts (id, n) from stdin", copied="3\t3000000000\n")

    def test_every_insert_and_copy_rounds_for_a_declared_scale(self) -> None:
        self.same("create table prices (id numeric(4, 1) primary key, price numeric(9, 2), list numeric(4, 1)[])", "insert into prices values (0, 19.99, null)")
        values = ["1.005", "-1.005", "'1.004999'", "5e-3", "-0.001", "1.005::float8", "0.1::float8 + 0.2", "2.675::real", "2.01 / 2", "9999999.995", "1e20::float8"]
        for at, value in enumerate(values):
            self.same(
                f"insert into prices (id, price) values ({at}.14, {value})",
                f"insert into prices (id, price) values ({at}.24, {value}) returning id, price",
                f"insert into prices (id, price) select {at}.34, {value}",
                f"update prices set price = {value} where id = 0",
                "select * from prices order by id",
            )
        self.same(
            "insert into prices (id, price) select 90, price * 1.19 from prices where id = 0.1",
            "insert into prices (id, price) select 91, avg(n) from (values (1), (2), (2)) v(n)",
            "insert into prices (id, price) select 92, (n - 1000000000000) / 2 + 500000000000 - 500000000000 from (values (1000000000002.01)) v(n)",
            "insert into prices (id, list) values (93, '{1.25,NULL}'), (94, array[0.05])",
            "insert into prices (id, list) select 95, array[price] from prices where id = 0.1",
            "update prices set price = 7 where id = 0.14",
            "delete from prices where id = 0.24",
            "insert into prices (id) values (0.11)",
        )
        self.same("copy prices from stdin", copied="96.04\t1.005\t{1.25}\n")
        for db in self.ours, self.theirs:
            db.execute("insert into prices (id, price) values (97, $1)", [0.1 + 0.2])
            db.execute("insert into prices (id, price) values (98, $1) on conflict do nothing", [1.005])
            db.execute("insert into prices (id, price) values ($1, $2 / 2.0)", ["98.5", Decimal("2.01")])
            with db.cursor().copy("copy prices (id, price) from stdin (format binary)") as copy:
                copy.set_types(["numeric", "numeric"])
                copy.write_row([Decimal(99), Decimal("1.005")])
        self.same("select * from prices order by id", "create table unscaled (n numeric)")
        self.assertEqual(outcome(self.ours, "insert into unscaled values (0.0000000001)"), "22003")  # which PostgreSQL would keep

    def test_a_default_is_rounded_for_a_declared_scale(self) -> None:
        self.same("create table fees (id int, a numeric(9, 2) default 1.005, b numeric(4, 1) default '-0.25')", "insert into fees (id) values (1)")
        self.same("alter table fees add c numeric(3) default 2.5", "alter table fees alter a set default 0.999", "insert into fees (id) select 2")
        self.same("select * from fees order by id")

    def test_two_transactions_never_commit_the_same_job(self) -> None:
        self.ours.execute("create table claims (job int)")
        self.ours.execute("insert into claims values (null)")
        other = connect(self.port)
        for queue, key in ("keyed_queue", "primary key"), ("log_queue", ""):
            self.ours.execute(f"create table {queue} (id int {key}, state text)".encode())
            self.ours.execute(f"insert into {queue} values (1, 'new'), (2, 'new'), (3, 'new')".encode())
            first = f"select id from {queue} where state = 'new' order by id limit 1 for update skip locked"
            claims = [
                f"update {queue} set state = 'taken' where id = ({first}) returning id",
                f"with next as ({first}) update {queue} q set state = 'taken' from next where q.id = next.id returning q.id",
                f"delete from {queue} where id = ({first}) returning id",
            ]
            for job, claim in enumerate(claims, 1):
                for db in self.ours, other:
                    db.execute("begin")
                    self.assertEqual(outcome(db, claim), [(job,)])
                self.assertEqual([outcome(db, "commit") for db in (self.ours, other)], [None, NOT_SERIALIZABLE])
            for unchecked in f"insert into claims {first}", f"update claims set job = ({first})":  # no commit would notice the other client
                self.ours.execute("begin")
                self.refused(unchecked)
                self.ours.execute("rollback")

    def test_zero_and_negative_zero_stay_apart(self) -> None:
        self.same("create table zeros (id int primary key, a float8, b float8, c real[], d real[])", "insert into zeros (id) values (1), (2)")
        for statement in (
            """merge into zeros using (values (1), (3)) s(id) on zeros.id = s.id when matched then update set a = '0', b = '-0', c = '{-0}', d = '{0}'
                when not matched then insert (id, a, b) values (3, '-0', '0')""",
            "merge into zeros using (values (1), (2)) s(id) on zeros.id = s.id when matched and s.id = 1 then update set a = '-0' when matched then update set a = '0'",
            "update zeros set a = '-0', b = '0' where id > 1",
            "insert into zeros (id, a, b) values (3, '0', '-0'), (4, '-0', '0') on conflict (id) do update set a = '0', b = '-0' returning a::text, b::text",
        ):
            self.same(statement, "select id, a::text, b::text, c[1]::text, d[1]::text from zeros order by id")

    def test_a_subquery_may_lock_its_rows(self) -> None:
        self.same("create table jobs (id int primary key, state text)", "insert into jobs values (1, 'new'), (2, 'new'), (3, 'new')")
        first = "select id from jobs where state = 'new' order by id limit 1 for update skip locked"
        self.same(
            f"update jobs set state = substring('taken' from 1 for 4) where id = ({first}) returning id, state",
            f"with next as ({first}) delete from jobs using next where jobs.id = next.id returning jobs.id",
            "select * from (select id from jobs j where id > 1 for no key update of j nowait) x for share",
        )

    def test_a_zone_may_have_any_minutes(self) -> None:
        self.same("create table moments (id int, at timestamptz)")
        for at, zone in enumerate(["'GMT-05:30'", "'UTC+3:30'", "'+05:45'", "5.5", "-3", "interval '-09:30' hour to minute", "'GMT-05:00'"]):
            self.same(f"set time zone {zone}", f"insert into moments values ({at}, '2026-01-01 12:00')")
            self.same(f"insert into moments values ({at}, '2026-01-02') returning at::text", f"create table moments{at} as select * from moments")
            self.same(f"select at, at::text, date_trunc('day', at) from moments{at} order by id, 1", f"select count(*) from moments{at} where at < '2026-01-01 12:00'")
        self.same("set time zone 'GMT-05:30'", "show timezone", f"set time zone '{ZONE}'")

    def test_a_unique_with_all_columns_of_the_key_is_enforced(self) -> None:
        self.same(
            "create table one (a int primary key unique, b int, constraint both_ unique (b, a))",
            "create table two (a int, b int, unique nulls not distinct (a, b) deferrable, primary key (b, a))",
            "alter table one add constraint again unique (a)",
            "create unique index on two using btree (a, b)",
            "insert into one values (1, 1), (1, 2)",
        )
        self.refused("create table three (a int unique, b int, primary key (a, b))", "alter table one add unique (b)", "create unique index on one (abs(a))")

    def test_a_division_by_zero_fails(self) -> None:
        self.same("create table parts (a int, b int, x float8)", "insert into parts values (1, 0, 0), (null, 0, 0), (4, 2, 2)")
        self.same("select 1 / 0", "select 1.5::float8 / 0", "select 1 % 0", "select 1.5 / 0", "update parts set a = a / b")
        for value in "a / b", "a % b", "a / x", "a / b / b", "a / nullif(b, 0)", "case when b <> 0 then a / b end":
            self.same(*(f"select {value} from parts where {rows} order by a" for rows in ("true", "a is null", "b <> 0")))
        self.same("select a / b, count(*) from parts where b > 0 group by a / b", "select a from parts where b <> 0 and a / b > 1")

    def test_rules_that_tables_do_not_keep_need_a_choice(self) -> None:
        columns = ["a int unique", "a int check (a > 0)", "a int references plain", "a int, unique (a)", "a time(0)", "a inet primary key"]
        columns += ["a int, b int generated always as (a) stored"]
        statements = [f"create table ruled{at} ({each})" for at, each in enumerate(columns)]
        statements += ["create unique index on plain (a)", "alter table plain add check (a > 0) not valid", "create domain year int check (value > 0)"]
        statements += ["create trigger touch before update on plain for each row execute function touch()"]
        self.ours.execute("create table plain (a int check (a > 0) not enforced, constraint one unique (a) not deferrable not enforced)")
        self.refused(*statements)
        self.assertIn("NOT ENFORCED", self.server.run("sql", statements[0], code=1))
        self.ours.execute("set skip_constraints = on")
        self.assertEqual([outcome(self.ours, each) for each in statements], [None] * len(statements))

    def test_a_repeatable_read_keeps_the_rows_of_its_first_query_until_they_are_gone(self) -> None:
        other = connect(self.port)
        other.execute("create table left_side (n int); create table right_side (n int primary key); create view over_left as select * from left_side")
        left, right = "select sum(n) from over_left", "select sum(n) from right_side"
        for first, changes, second, fails in (
            (left, "insert into right_side values (1)", right, False),
            (left, "insert into left_side values (1)", left, False),
            (right, "insert into left_side values (2), (3)", left, False),
            (right, "update right_side set n = 5", "select n from right_side where n = 1", False),
            (right, "delete from left_side where n = 2", left, False),
            (left, "delete from left_side where n = 3", "select count(*) from left_side", False),
            ("select 1", "delete from right_side", right, False),
            ("select 1", "drop table right_side; create table right_side (n int)", right, True),
        ):
            with self.subTest(first=first, changes=changes, second=second):
                before = self.ours.execute(second).fetchall()
                self.ours.execute("begin isolation level repeatable read")
                self.ours.execute(first)
                for change in changes.split("; "):
                    other.execute(change.encode())
                if fails:
                    self.assertEqual(outcome(self.ours, second), NOT_SERIALIZABLE)
                else:
                    self.assertEqual(self.ours.execute(second).fetchall(), before)
                self.ours.execute("rollback")


if __name__ == "__main__":
    unittest.main()
