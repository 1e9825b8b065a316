"""Sends the same UPDATE, DELETE, MERGE and ON CONFLICT to the PostgreSQL listener and to a real PostgreSQL.

$TEST_SEED chooses the statements. Both must give the same counts, returned rows, error codes and stored rows.
"""

import os
import random
import sys
import unittest
import urllib.request
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import psycopg
import pyarrow as pa
import tidemark
from peers.capture.rig import Scene, hold_port, until
from peers.postgres.values import COLUMNS, VALUES, copy_out

SEED = int(os.environ.get("TEST_SEED") or "1")
STATEMENTS = int(os.environ.get("CHANGES_STATEMENTS") or "120")
ROW = "id int not null, n bigint, price numeric(9, 2), note text"
SCHEMA = pa.schema([pa.field("id", pa.int32(), False), ("n", pa.int64()), ("price", pa.decimal128(9, 2)), ("note", pa.string())])

ADDS = "insert into t (id, n) values (%s, %s) on conflict (id) do update set n = t.n + excluded.n"


class Generator:
    """Makes statements on t, whose results do not depend on the order of rows. The table s has each id once, and one twice."""

    def __init__(self, r: random.Random, is_keyed: bool) -> None:
        self.r = r
        self.is_keyed = is_keyed

    def key(self) -> int:
        return self.r.randrange(24)

    def condition(self, t: str = "t") -> str:
        return self.r.choice([
            f"{t}.id = {self.key()}", f"{t}.id in ({self.key()}, {self.key()}, {self.key()})", f"{t}.n % 3 = {self.r.randrange(3)}",
            f"{t}.note like '%{self.r.randrange(9)}'", f"{t}.n is null or {t}.price > {self.key()}", f"{t}.n is distinct from {t}.id and {t}.id < 5",
            f"{t}.id in (select id from s where n > {self.key()})", f"not exists (select 1 from s x where x.id = {t}.id) and {t}.id % 2 = 0",
            f"{t}.n = (select max(n) from t)",
        ])

    def assignments(self, *others: str) -> str:
        values = {
            "n": ["t.n + 1", "null", str(self.key()), "t.n / 2", "case when t.n > 5 then 0 else t.id end", *(f"{o}.n" for o in others)],
            "price": ["t.price + 0.25", "1.5", "'2.75'", "t.id", *(f"{o}.price" for o in others)],
            "note": [f"'v{self.key()}'", "t.note || 'x'", "t.id::text", *(f"coalesce({o}.note, t.note)" for o in others)],
        }
        return ", ".join(f"{name} = {self.r.choice(values[name])}" for name in self.r.sample(sorted(values), self.r.randint(1, 3)))

    def rows(self) -> str:
        keys = self.r.sample(range(24), self.r.randint(1, 4))
        return "values " + ", ".join(f"({key}, {self.key()}, {self.key()}.5, 'n{key}')" for key in keys)

    def returning(self) -> str:
        return self.r.choice(["", "", " returning t.*", " returning t.id, t.n + 1 as next, upper(t.note)"])

    def merge(self) -> str:
        matched = [f"update set {self.assignments('s')}", "delete", "do nothing"]
        clauses = [f"when matched and {self.condition()} then {self.r.choice(matched)}" for _ in range(self.r.randrange(2))]
        clauses.append(f"when matched then update set {self.assignments('s')}")
        clauses.append(self.r.choice(["", "when not matched and n > 9 then insert (id, note) values (id, note)", "when not matched then insert values (s.id, n, s.price, null)"]))
        return f"merge into t using (select * from s where id <> 7 and id % 4 <> {self.r.randrange(4)}) s on t.id = s.id {' '.join(clauses)}"

    def statement(self) -> str:
        choices = [
            f"insert into t {self.rows()}{self.returning()}",
            f"update t set {self.assignments()} where {self.condition()}{self.returning()}",
            f"update t set note = 'c', n = {self.key()} where id = {self.key()}",
            f"update t set {self.assignments('s')} from s where s.id = t.id and s.id <> 7 and ({self.condition()}){self.returning()}",
            f"update t set id = id + 100 where id < 24 and id % 9 = {self.r.randrange(9)}",
            f"delete from t where {self.condition()}{self.returning()}",
            f"delete from t using s where s.id = t.id and s.n < {self.r.randrange(8)}",
            "with far as (select id from t where id >= 100) delete from t where id in (select id from far)",
            self.merge(),
        ]
        if self.is_keyed:
            choices += [
                f"insert into t {self.rows()} on conflict do nothing{self.returning()}",
                f"insert into t {self.rows()} on conflict (id) do update set n = excluded.n, note = excluded.note",
                f"insert into t {self.rows()} on conflict (id) do update set {self.assignments('excluded')} where {self.condition()}{self.returning()}",
                "insert into t (id, n) select id, id from s on conflict (id) do nothing",
            ]
        return self.r.choice(choices)


class TwoServers(Scene):
    last_error: Exception | None

    def setUp(self) -> None:
        super().setUp()
        port = hold_port(self.stack)
        self.use_own_tidemark("--postgres-listen", f"127.0.0.1:{port}", "--sql-python", sys.executable)
        self.url = f"postgres://ana@127.0.0.1:{port}/tidemark"
        self.theirs = self.stack.enter_context(psycopg.connect(self.pg.url(self.name), autocommit=True))
        self.ours = self.connect()

    def connect(self) -> psycopg.Connection[Any]:
        return self.stack.enter_context(psycopg.connect(self.url, autocommit=True))

    def outcome(self, db: psycopg.Connection[Any], statement: str, values: Any) -> Any:
        try:
            cursor = db.execute(statement.encode(), values)
        except psycopg.Error as error:
            self.last_error = error
            return error.sqlstate
        columns = cursor.description and [column.name for column in cursor.description]
        return cursor.statusmessage, columns, columns and Counter(map(repr, cursor.fetchall()))

    def both(self, statement: str, values: Any = None) -> Any:
        self.last_error = None
        want, got = (self.outcome(db, statement, values) for db in (self.theirs, self.ours))
        self.assertEqual(got, want, f"{statement}: {self.last_error}")
        return got

    def create(self, key: str, **options: Any) -> None:
        self.theirs.execute(f"create table t ({ROW}{key and f', primary key ({key})'})".encode())
        self.db.create_table("t", SCHEMA, **({"primary_key": key} if key else {}), **options)

    def create_source(self) -> None:
        self.both(f"create table s ({ROW})")
        self.both("insert into s select i, i * 7 % 23, i / 4.0, nullif('s' || i % 5, 's0') from generate_series(0, 20) g(i) union all select 7, 1, 1, 'twice'")


class Changes(TwoServers):
    def compare_generated(self, key: str, **options: Any) -> None:
        generator = Generator(random.Random(SEED), bool(key))
        self.create(key, **options)
        self.create_source()
        for _ in range(STATEMENTS):
            statement = generator.statement()
            self.both(statement)
            with self.subTest(statement):
                self.both("select * from t")

    def test_temporary_tables_hide_others_until_they_are_dropped(self) -> None:
        self.both("create table t (id int, note text)")
        self.both("create table k (id int primary key, note text)")
        self.both("insert into k values (1, 'lasting')")
        for db in self.theirs, self.ours:
            db.execute("select note from k where id = %s", [1], prepare=True)
        for statement in [
            "create temporary table k (id int not null, note text, primary key (id)) on commit preserve rows",
            "create temp table k (id int)",
            "create temp table if not exists k (id int)",
            "insert into k values (1, 'a'), (2, 'b')",
            "insert into k values (2, 'c')",
            "create local temp table t as select id + 1 as id, note from k",
            "update t set note = k.note || '!' from k where k.id = t.id",
            "delete from pg_temp.k where id = 2",
            "create table lasting as select * from t",
            "create table plain (id int)",
            "create view v as select * from lasting",
            "create temp table information_schema.x (id int)",
            "select * from pg_temp.t",
            "select relname, relpersistence from pg_class where relnamespace = pg_my_temp_schema() and relkind = 'r'",
            "select table_name from information_schema.tables where table_type = 'LOCAL TEMPORARY'",
        ]:
            self.both(statement)
        self.both("select note from k where id = %s", [1])
        for db in self.theirs, self.ours:
            with db.cursor().copy("copy t from stdin") as copy:
                copy.write_row((9, "copied"))
        self.both("select * from t")
        self.assertEqual(self.ours.execute("select current_schema()").fetchall(), [("default",)])
        for refused in "create view w as select * from t", "create materialized view w as select * from pg_temp.t", "create temp table x (n int) on commit drop":
            self.assertEqual(self.outcome(self.ours, refused, None), "0A000")
        self.both("drop table t")
        self.both("select * from t")
        for discard in "discard temp", "discard all":
            self.both("create temp table if not exists k (id int, note text)")
            self.both(discard)
            for table in "k", "lasting", "plain", "v":
                self.both(f"select * from {table}")

    def test_temporary_tables_are_invisible_to_others_and_end_with_their_session(self) -> None:
        def create(db: psycopg.Connection[Any]) -> str:
            db.execute("create temp table mine (id int primary key); insert into mine values (1); insert into mine values (2)")
            self.assertEqual(db.execute("select sum(id) from mine").fetchall(), [(3,)])
            [(schema,)] = db.execute("select nspname from pg_namespace where oid = pg_my_temp_schema()").fetchall()
            self.assertEqual(self.db.table(f"{schema}.mine").to_arrow().num_rows, 2)
            return f"{schema}.mine"

        def is_gone(name: str) -> bool:
            try:
                self.db.table(name).to_arrow()
            except tidemark.NotFoundError:
                return True
            return False

        name = create(self.ours)
        other = self.connect()
        for table in "mine", name:
            self.assertEqual(self.outcome(other, f"select sum(id) from {table}", None), "42P01")
        for listing in "select nspname from pg_namespace", "select relname from pg_class":
            self.assertNotRegex(str(other.execute(listing.encode()).fetchall()), "mine|pg_temp")
        self.assertEqual(self.db.tables(), [])
        others = create(other)
        self.ours.close()
        until("the table is dropped", lambda: is_gone(name))
        self.assertFalse(is_gone(others))
        self.server.kill()
        self.server.start()
        until("the table is dropped after the crash", lambda: is_gone(others))

    def test_only_changes_of_lasting_tables_count_in_a_query(self) -> None:
        self.ours.execute("create table t (id int)")
        self.ours.execute("create temp table a (id int); insert into a values (1); with w as (select 1) update a set id = 2; insert into t select * from a")
        twice = "delete from t; insert into t values (4)"
        for query in twice, f"create temp table t (id int); drop table t; {twice}", f"create temp table t (id int); discard temp; {twice}":
            self.assertEqual(self.outcome(self.ours, query, None), "25001")
        self.assertEqual(self.ours.execute("select * from t").fetchall(), [(2,)])

    def test_for_update_is_accepted_only_outside_a_transaction(self) -> None:
        self.create("id")
        self.both("insert into t (id, n) values (1, 1), (2, 2)")
        for clause in "limit 21 for update", "for no key update of t nowait", "for share skip locked limit 1", "for key share for update":
            self.both(f"select id, n from t where id = %s {clause}", [1])
        self.ours.execute("begin")
        self.assertEqual(self.outcome(self.ours, "select * from t for update", None), "0A000")

    def test_unnest_takes_several_arrays(self) -> None:
        self.create("id")
        self.both("select * from unnest(array[1, 2], array['a'], '{t,f,t}'::bool[]) with ordinality u(a, b, c, n)")
        insert = "insert into t (id, note) select * from unnest(('{1,2}'::int4[])::integer[], ('{a,b}')::varchar[])"
        self.both(insert)
        self.both("insert into t (id, note) select * from unnest((%s)::integer[], (%s)::varchar[]) on conflict (id) do update set note = excluded.note", [[2, 3], ["x", "y"]])
        self.both(f"{insert} on conflict do nothing")
        self.both("select t.note, u.* from t, unnest(array[t.id, 0], array[t.note]) u(a, b)")
        self.both("select relname, u.* from pg_catalog.pg_class, unnest(array[1], array[2, 3]) with ordinality u(a, b, n) where relname = 't'")

    def test_generated_statements_on_a_key_in_one_bucket(self) -> None:
        self.compare_generated("id")

    def test_generated_statements_on_a_key_in_several_buckets(self) -> None:
        self.compare_generated("id", buckets=4)

    def test_generated_statements_on_a_log(self) -> None:
        self.compare_generated("", buckets=2, bucket_key="id")

    def test_generated_statements_on_a_partitioned_log(self) -> None:
        self.compare_generated("", partition_by="id")

    def test_a_statement_reads_and_writes_only_the_partitions_of_its_rows(self) -> None:
        def counted() -> list[float]:
            with urllib.request.urlopen(f"http://{self.server.http}/metrics", timeout=60) as response:
                values = dict(line.rsplit(" ", 1) for line in response.read().decode().splitlines() if line.startswith("tidemark_tablet"))
            return [float(values[f"tidemark_tablet_{name}_bytes_total"]) for name in ("read", "appended")]

        self.create("", partition_by="id")
        self.both("insert into t select i % 40, i, 1, md5(i::text) from generate_series(1, 40000) g(i)")
        self.both("create table s as select 5 as id, 45::bigint as n")
        whole = self.db.table("t").to_arrow().nbytes
        for statement in [
            "delete from t where id = 3 and n = 43",
            "update t set note = 'x' where id between 4 and 4 and n < 100",
            "merge into t using s on t.id = 5 and t.n = s.n when matched then update set note = 'y'",
            "delete from t using s where t.id = 5 and t.n = s.n",
        ]:
            before = counted()
            self.both(statement)
            for was, now in zip(before, counted()):
                self.assertLess(0, now - was, statement)
                self.assertLess(now - was, whole / 8, statement)
        self.both("select * from t")

    def test_values_of_every_type_stay_as_they_are_beside_an_update(self) -> None:
        r = random.Random(SEED)
        for table, key in ("keyed", "primary key"), ("log", ""):
            self.both(f"create table {table} (id int {key}, n int, {COLUMNS})")
            for at in range(20):
                row = [None if r.random() < 0.1 else make(r) for make in VALUES.values()]
                self.both(f"insert into {table} values ({at}, 0{', %s' * len(row)})", row)
            self.both(f"update {table} set n = n + 1")
            self.assertCountEqual(copy_out(self.ours, table), copy_out(self.theirs, table))

    def test_mistakes_have_postgresqls_codes_and_change_nothing(self) -> None:
        self.create("id", buckets=4)
        self.both("insert into t (id, n) select i, 0 from generate_series(1, 9) g(i)")
        for statement, code in {
            "insert into t (id) values (10), (11), (1)": "23505",
            "insert into t (id) values (10), (11), (10)": "23505",
            "insert into t (id) select id + 8 from t": "23505",
            "update t set id = 1 where id = 2": "23505",
            "update t set id = 20": "23505",
            "insert into t (id, n) values (1, 1), (1, 2) on conflict (id) do update set n = excluded.n": "21000",
            "insert into t (id, n) values (1, 1), (1, 2) on conflict (id) do update set n = t.n + 1": "21000",
            "merge into t using (values (1), (1)) s(id) on t.id = s.id when matched then update set n = 1": "21000",
            "update t set n = 1 where missing = 1": "42703",
            "update t set n = 1 where (id = 1)) or (true": "42601",
            "insert into t (id) values (20, 1) on conflict do nothing": "42601",
        }.items():
            self.assertEqual(self.both(statement), code)
        self.assertEqual(self.both("update t set n = 1 / (id - 5)"), "22012")
        self.both("select * from t")

    def test_a_write_inside_with_is_refused(self) -> None:
        self.create("id")
        for statement in [
            "with gone as (delete from t returning id) select * from gone",
            "with added as materialized (insert into t (id) values (1)) update t set n = 1",
            "create temp table x as with s as (select 1), changed as (update t set n = 1 returning id) select * from changed",
        ]:
            self.assertRaisesRegex(psycopg.NotSupportedError, "WITH cannot have", self.ours.execute, statement)

    def test_a_column_with_a_schema_is_never_taken_for_that_of_a_namesake(self) -> None:
        for statement in "create schema old", "create table old.t as select 1 as id union all select 2", "create table t as select 1 as id":
            self.both(statement)
        with self.assertRaisesRegex(psycopg.NotSupportedError, "alias"):
            self.ours.execute("delete from old.t where exists (select 1 from t where t.id = old.t.id)")
        self.both("delete from old.t o where exists (select 1 from t where t.id = o.id)")
        self.both("update old.t set id = old.t.id + 1 where old.t.id = 2")
        self.both("select * from old.t")

    def test_parameters_get_the_types_of_their_columns(self) -> None:
        self.create("id")
        for statement in [
            "update t set n = $1, price = $2 where id > $3",
            "update t set n = $1 where id = $2",
            "insert into t (id, n) values ($1, $2) on conflict (id) do update set n = t.n + excluded.n returning n",
        ]:
            described = []
            for db in self.theirs, self.ours:
                db.pgconn.prepare(b"", statement.encode())
                result = db.pgconn.describe_prepared(b"")
                described.append([result.param_type(at) for at in range(result.nparams)] + [result.ftype(at) for at in range(result.nfields)])
            self.assertEqual(described[1], described[0], statement)
        self.both("insert into t values (%s, %s, %s, %s) returning *", [1, 2, "1.25", "a"])
        self.both("update t set n = n + %s, note = %s where note = %s returning n, note", [5, "b", "a"])

    def test_a_drivers_batch_is_whole(self) -> None:
        self.create("id", buckets=4)
        for statement, rows in [
            ("insert into t (id, n) values (%s, %s)", [(at, 10**at) for at in range(12)]),
            ("insert into t (id, n) values (%s, %s)", [(20, 0), (21, None), (3, 0)]),
            ("insert into t (id, n) values (%s, %s) on conflict (id) do update set n = excluded.n", [(1, 1), (30, 2), (30, 3), (1, None)]),
            ("insert into t (id, n) values (%s, %s) on conflict do nothing", [(1, 7), (31, 2), (31, 3)]),
            ("update t set note = %s where id = %s", [("a", 1), ("b", 99), ("c", 1)]),
            ("insert into t (id, note) values (%s, %s)", [(40, 1.5), (41, 2.5)]),
            ("delete from t where id = %s", [(4,), (4,), (5,)]),
            ("insert into t (id, n) values (%s, %s + 1)", [(50, 1), (51, 2), (52, 3)]),
            ("insert into t (id, n) values (%s, %s + 1)", [(53, 1), (54, 2), (53, 3)]),
            ("insert into t (id, n) values (%s, %s + 1)", [(55, 1), (56, 2), (50, 3)]),
            ("insert into t (id, n) values (%s, %s + 1) on conflict do nothing", [(50, 7), (57, 2), (57, 3)]),
            (ADDS, [(50, 1), (60, 2), (50, 3), (60, 4), (61, None), (61, 5)]),
            (ADDS + " where t.n > 7", [(62, 7), (62, 1), (63, 8), (63, 1), (50, 1)]),
            (ADDS + " returning id, n", [(64, 1), (64, 2), (50, 1)]),
            ("insert into t (id, n) values (%s, %s) returning n", [(65, 1), (66, 2)]),
            ("insert into t (id, n) values (%s, %s) returning n", [(67, 1), (68, 2), (67, 3)]),
        ]:
            outcomes: list[Any] = []
            for db in self.theirs, self.ours:
                cursor = db.cursor()
                try:
                    cursor.executemany(statement.encode(), rows, returning="returning" in statement)
                    outcomes.append([each.fetchall() for each in cursor.results()] if "returning" in statement else cursor.rowcount)
                except psycopg.Error as error:
                    outcomes.append(error.sqlstate)
            self.assertEqual(outcomes[1], outcomes[0], statement)
            self.both("select * from t")
        with self.assertRaises(psycopg.errors.ActiveSqlTransaction):
            self.ours.cursor().executemany("update t set n = n + %s where id = %s", [(1, 2), (1, 2)])
        self.both("select * from t")

    def test_a_batch_that_reads_its_own_table_is_refused_unless_each_write_may_take_effect_at_once(self) -> None:
        self.create("id")
        statement = "insert into t (id) select %(id)s::int where not exists (select 1 from t where id = %(id)s)"
        rows = [{"id": 1}, {"id": 1}, {"id": 2}]
        with self.assertRaisesRegex(psycopg.Error, "reads its own table"):
            self.ours.cursor().executemany(statement, rows)
        self.assertEqual(self.ours.execute("select id from t").fetchall(), [])
        self.ours.execute("set autocommit_writes = on")
        self.ours.cursor().executemany(statement, rows)
        self.assertEqual(self.ours.execute("select id from t order by id").fetchall(), [(1,), (2,)])

    def test_a_view_of_its_table_refuses_only_a_batch_that_reads_it(self) -> None:
        self.create("id")
        for statement in "create schema staging", "create view staging.t as select id from t", "create view n as select id from t":
            self.ours.execute(statement.encode())
        self.ours.cursor().executemany("insert into t (id, n) values (%s, %s + 1)", [(1, 1), (2, 2)])
        for query in "select max(id) + %s from staging.t", "select max(id) + %s from n", "((select 1 where false) union select max(id) + %s from t)":
            with self.assertRaisesRegex(psycopg.Error, "reads its own table"):
                self.ours.cursor().executemany(f"insert into t (id) {query}".encode(), [(1,), (1,)])
        self.assertEqual(self.ours.execute("select id from t order by id").fetchall(), [(1,), (2,)])

    def test_a_query_with_several_changes_is_refused_before_the_first(self) -> None:
        self.create("id")
        self.ours.execute("insert into t (id) values (1)")
        with self.assertRaisesRegex(psycopg.Error, "No statement of this query has run"):
            self.ours.execute("delete from t; insert into t (id) values (2)")
        self.assertEqual(self.ours.execute("select id from t").fetchall(), [(1,)])
        self.ours.execute("set autocommit_writes = on; delete from t; insert into t (id) values (2)")
        self.assertEqual(self.ours.execute("select id from t").fetchall(), [(2,)])

    def test_no_concurrent_write_is_lost_and_readers_see_whole_statements(self) -> None:
        self.create("id", buckets=4)
        self.ours.execute("insert into t (id, n) select i, 0 from generate_series(1, 8) g(i)")
        self.ours.execute("create table log as select i as id, 0 as n from generate_series(1, 8) g(i)")
        rounds, clients = 6, 3

        def count(client: int) -> int:
            sql = self.connect()
            won = 0
            for at in range(rounds):
                for table in "t", "log":
                    sql.execute(f"update {table} set n = n + 1 where id <= 8".encode())
                    self.assertEqual(sql.execute(f"select count(distinct n) from {table} where id <= 8".encode()).fetchall(), [(1,)])
                won += sql.execute("insert into t (id, n) values (%s, %s), (%s, %s) on conflict do nothing", [100 + at, client, 200 + at, client]).rowcount
            return won

        with ThreadPoolExecutor(clients) as pool:
            counting = [pool.submit(count, client) for client in range(clients)]
            writes = 0
            while not all(each.done() for each in counting):
                writes += 1
                self.db.write("t", {"id": [1 + writes % 8], "note": [str(writes)]})
        self.assertEqual(sum(each.result() for each in counting), 2 * rounds)
        for table in "t", "log":
            self.assertEqual(self.ours.execute(f"select n from {table} where id <= 8".encode()).fetchall(), [(rounds * clients,)] * 8)
        notes = self.ours.execute("select note::int from t where note is not null order by 1").fetchall()
        self.assertEqual([note for (note,) in notes], list(range(max(writes - 7, 1), writes + 1)))


if __name__ == "__main__":
    unittest.main()
