"""Sends the same definitions and writes to a real PostgreSQL and to the PostgreSQL listener with its default settings.

Each must have PostgreSQL's rows or its SQLSTATE, unless it is listed as refused.
"""

import sys
import unittest
from typing import Any, ClassVar

import psycopg
import tidemark
from capture_rig import Postgres, Tidemark, hold_port, shared
from postgres_dialect import connect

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
            self.refused(*(f"select {value} from {table}" for value in ("max(u)", "max(ip)", "greatest(name, 'A')", "u >= 'medium'")))
            self.refused(f"select id from {table} where u >= 'medium'", f"select id from {table} order by u")
        self.same("create table documents (doc jsonb)")
        self.refused("select count(*) from documents where doc = '{}'")
        self.refused("create view worst as select max(u) from tickets", "delete from tickets where u < 'medium'")
        self.same("create materialized view last as select u, max(name) as name from tickets group by u", "select name from last order by 1")
        for kind in "table", "view":
            self.same(f"create {kind} {kind}_labels as select name || '!' as label from tickets", f"select label from {kind}_labels order by 1")
        self.ours.execute("set postgres_semantics = off")
        self.ours.execute("create view as_text as select max(u) from tickets")
        self.assertEqual(outcome(connect(self.port), "table as_text"), [("low",)])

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

    def test_a_repeatable_read_fails_only_if_what_it_has_read_changes(self) -> None:
        other = connect(self.port)
        other.execute("create table left_side (n int); create table right_side (n int primary key); create view over_left as select * from left_side")
        first = "select sum(n) from over_left"
        for changed, second, fails in (
            ("right_side", "select sum(n) from right_side", False),
            ("left_side", "select count(*) from right_side", True),
            ("left_side", first, True),
            ("left_side", "select 1 + 1", False),
        ):
            with self.subTest(changed=changed, second=second):
                self.ours.execute("begin isolation level repeatable read")
                self.ours.execute(first)
                other.execute(f"insert into {changed} values (1)".encode())
                self.assertEqual(outcome(self.ours, second) == NOT_SERIALIZABLE, fails)
                self.ours.execute("rollback")


if __name__ == "__main__":
    unittest.main()
