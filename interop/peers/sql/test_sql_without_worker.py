"""The ordered selections and cached results with which the server spares a query its worker.

Arguments: the server's HTTP address, a seed, and the number of generated selections.
"""

import os
import random
import re
import sys
import unittest
import urllib.request
import uuid
from collections.abc import Callable
from functools import partial
from typing import Any

import adbc_driver_flightsql.dbapi as adbc
import duckdb
import psycopg
import pyarrow as pa
import tidemark
from peers.sql.tables import COMMON, IN_REFERENCE, RARE, keep, random_rows, sync

HTTP, SEED, COUNT = sys.argv[1:4]
del sys.argv[1:4]

COLUMNS = COMMON | RARE | {"Long_Word": COMMON["word"].cast(pa.large_string())}
NEED_WORKER = {"pair", "uid", "clock_ms", "numbers", "counts", "place", "zoned_ns", "clock_s", "clock_ns", "day64", "half", "document", "span"}
NEED_WORKER |= {name for name in COLUMNS if name.startswith("took_")}
FILTERS: list[tuple[str, tuple[Any, ...]]] = [
    *[("", ())] * 8,
    ("where id < 0", ()),
    ("where id between 20 and 23", ()),
    ("where int32 is not null and flag", ()),
    ("where real_number > 1.5", ()),
    ("where single = 0.1 or price <= 1.5", ()),
    ("where word in ('a', 'é')", ()),
    ("where zoned_us >= '2026-09-21 14:13:20Z' and born < '2026-09-22'", ()),
    ("where int64 > ?", (1,)),
    ("where word = ? or id < ?", ("a", 30)),
]


def metric(pattern: str) -> float:
    with urllib.request.urlopen(f"http://{HTTP}/metrics") as response:
        return sum(map(float, re.findall(rf"(?m)^tidemark_sql_(?:{pattern})\S* (\S+)$", response.read().decode())))


def quoted(name: str) -> str:
    return '"' + name.replace('"', '""') + '"'


class Case(unittest.TestCase):
    def setUp(self) -> None:
        self.db = self.enterContext(tidemark.connect())
        self.flight = self.enterContext(adbc.connect("grpc://" + os.environ["TIDEMARK_FLIGHT"], autocommit=True))
        self.name = "t" + uuid.uuid4().hex[:12]
        self.notices: list[str | None] = []
        self.connect()

    def connect(self) -> None:
        self.session = self.enterContext(psycopg.connect(autocommit=True, prepare_threshold=None))
        self.session.add_notice_handler(lambda notice: self.notices.append(notice.message_primary))

    def rows(self, query: str, *values: Any) -> list[Any]:
        self.notices.clear()
        return self.session.execute(query.encode(), values or None).fetchall()


class ComparingCase(Case):
    def by_postgres(self, query: str, values: tuple[Any, ...]) -> Any:
        self.notices.clear()
        result = self.session.execute(query.replace("?", "%s").encode(), values or None).pgresult
        assert result is not None
        fields = range(result.nfields)
        cells = [result.get_value(row, at) for row in range(result.ntuples) for at in fields]
        columns = [(result.fname(at), result.ftype(at), result.fmod(at)) for at in fields]
        return columns, cells, set(self.notices)

    def by_flight(self, query: str, values: tuple[Any, ...]) -> Any:
        with self.flight.cursor() as cursor:
            cursor.execute(query, values or None)
            table = cursor.fetch_arrow_table()
        texts = [column.combine_chunks().to_string(window=1000) for column in table.columns]
        return table.schema.to_string(), texts

    def compare(self, ask: Callable[[str, tuple[Any, ...]], Any], query: str, values: tuple[Any, ...] = ()) -> bool:
        """Reports whether the server answered. It does not parse SELECT ALL, which therefore goes to a worker."""
        before = metric("requests_total|cache_hits_total")
        try:
            answer = ask(query, values)
        except (psycopg.Error, adbc.Error) as error:
            self.assertRegex(str(error), "has the type jsonb", query)
            return False
        to_prepare = 1 if values and ask == self.by_flight else 0
        if metric("requests_total|cache_hits_total") > before + to_prepare:
            return False
        self.assertEqual(answer, ask(query.replace("select", "select all"), values), f"{query} with seed {SEED}")
        return True


class OrderTest(ComparingCase):
    def test_generated_selections_have_the_rows_names_types_and_warnings_of_a_worker(self) -> None:
        r = random.Random(SEED)
        tables: dict[str, dict[str, Any]] = {"log": {}, "keyed": {"primary_key": "id"}, "lake": {"lake": True}}
        for kind, options in tables.items():
            for first in 0, 30:
                rows = random_rows(r, list(range(first, first + 30)), COMMON if kind == "lake" else COLUMNS)
                self.db.write(self.name + kind, rows, buckets=2, **options)
        sync(self.name + "lake")
        for number in range(int(COUNT)):
            column = list(COLUMNS)[number % len(COLUMNS)]
            others = r.sample(sorted(COMMON.keys() - NEED_WORKER - {column}), 2)
            alias = r.choice(["", "Renamed", others[1]])  # the last hides a column
            items = [quoted(column.upper()) + (alias and f" as {quoted(alias)}"), "t.id"]
            keys = [r.choice(["1", quoted(alias or column), "t." + quoted(column)]), *[quoted(others[0])] * r.randrange(2), "id"]
            order = [key + r.choice(["", " asc", " desc", " DESC"]) + r.choice(["", "", " nulls first", " nulls last"]) for key in keys]
            where, values = r.choice(FILTERS)
            table = self.name + r.choice(list(tables) if column in COMMON else ["log", "keyed"])
            window = r.choice(["", "", "limit 10", "limit 30 offset 7", "offset 3", "limit 1 offset 99"])
            query = f"select {', '.join(items)} from {table} t {where} order by {', '.join(order)} {window}"
            with self.subTest(query):
                self.assertEqual(self.compare(self.by_flight, query, values), column not in NEED_WORKER)
                for semantics in "on", "off":
                    zone = "UTC" if "'" in where else r.choice(["UTC", "America/Chicago"])
                    self.session.execute(f"set postgres_semantics = {semantics}; set timezone = '{zone}'".encode())
                    widens_real = semantics == "on" and "single = 0.1" in where
                    self.assertEqual(self.compare(self.by_postgres, query, values), column not in NEED_WORKER and not widens_real)

    def test_a_view_is_sorted_without_its_hidden_columns(self) -> None:
        self.db.write(self.name, {"city": ["a", "b", "a", None], "n": [1, 5, 2, 4]})
        self.session.execute(f"create materialized view {self.name}v as select city, sum(n) total from {self.name} group by 1".encode())
        self.session.execute(f"refresh materialized view {self.name}v".encode())
        query = f"select * from {self.name}v order by total desc limit 2"
        self.assertEqual(self.rows(query), [("b", 5), (None, 4)])
        self.assertTrue(self.compare(self.by_postgres, query))
        self.assertTrue(self.compare(self.by_flight, query))
        self.session.execute("set whole_transactions = off")
        self.assertTrue(self.compare(self.by_postgres, query))
        self.session.execute(f"drop materialized view {self.name}v".encode())

    def test_large_tables_and_numbers_in_text_go_to_a_worker(self) -> None:
        tables = {"rows": range(8193), "bytes": ["x" * (1 << 20)] * 5, "numbers": ["9", "10"]}
        for kind, values in tables.items():
            self.db.write(self.name + kind, {"n": values})
            self.assertFalse(self.compare(self.by_postgres, f"select n from {self.name}{kind} order by n limit 1"), kind)
        self.assertIn("is compared as text", str(self.notices))

    def test_a_table_with_many_changes_of_few_rows_is_small(self) -> None:
        for n in range(3):
            self.db.write(self.name, {"id": range(3000), "n": [n] * 3000}, primary_key="id")
        self.assertTrue(self.compare(self.by_postgres, f"select * from {self.name} order by id desc limit 3"))


class KeyTest(ComparingCase):
    """Its tables have too many buckets to be small."""

    KEYS = sorted(COLUMNS.keys() - {"single", "real_number", "half", "numbers", "counts", "place", "span", "document"})

    def without_worker(self, ask: Callable[[], Any], why: str) -> Any:
        before = metric("requests_total|cache_hits_total")
        answer = ask()
        self.assertEqual(metric("requests_total|cache_hits_total"), before, why)
        return answer

    def test_pages_and_extremes_are_in_the_order_of_duckdb_for_every_type_of_key(self) -> None:
        r = random.Random(SEED)
        reference = self.enterContext(duckdb.connect())
        with self.flight.cursor() as cursor:
            cursor.execute("select version()")
            worker_version = cursor.fetch_arrow_table()[0][0].as_py()
        for number, key in enumerate(self.KEYS):
            table, pool = f"{self.name}_{number}", COLUMNS[key]
            picks = r.sample(range(len(pool) * 8), len(pool) * 5)
            rows = pa.table({"k": pool.take([pick // 8 for pick in picks]), "j": [pick % 8 - 4 for pick in picks], "n": picks})
            self.db.write(table, rows, primary_key=["k", "j"], buckets=17)
            keep(reference, table, rows.set_column(0, "k", rows["k"].cast(IN_REFERENCE.get(key, pool.type))))
            self.session.execute(f"set postgres_semantics = {r.choice(['on', 'off'])}".encode())
            for direction in "asc", "desc":
                where = r.choice(["", "where j > -2", "where n < 30 or j = 0"])
                query = f"select n from {table} {where} order by k {direction}, j {direction} limit {r.randint(1, 9)} offset {r.randrange(20)}"
                with self.subTest(key, query=query, seed=SEED):
                    self.assertEqual(self.without_worker(partial(self.rows, query), query), reference.sql(query).fetchall())
            if key == "zoned_ns" and worker_version.startswith("v1."):  # which has no such type to compare with
                continue
            for query in f"select min(k), max(t.k) as last from {table} t", f"select max(k) from {table} where j = 9":
                with self.subTest(key, query=query):
                    self.assertTrue(self.compare(self.values_by_postgres, query))

    def values_by_postgres(self, query: str, values: tuple[Any, ...]) -> Any:
        return self.by_postgres(query, values)[:2]

    def test_paging_by_the_last_key_visits_every_row_once(self) -> None:
        r = random.Random(SEED)
        keys: dict[str, list[Any]] = {
            "bigint": r.sample(range(-500, 500), 50),
            "uuid": [uuid.UUID(int=r.getrandbits(128)) for _ in range(50)],
            "text": list({"".join(r.choices("aB é'", k=r.randrange(6))) for _ in range(50)}),
        }
        for kind, values in keys.items():
            table = self.name + kind
            column = pa.array([each.bytes for each in values], pa.uuid()) if kind == "uuid" else values
            rows = pa.table({"shop": [1] * len(values), "id": column, "tags": [[1]] * len(values)})
            self.db.write(table, rows, primary_key=["shop", "id"], buckets=17)
            cursors = [self.session.cursor(), self.session.cursor(binary=True), psycopg.ClientCursor(self.session)]
            for semantics, operator, direction in ("on", ">", "asc"), ("off", "<", "desc"):
                self.session.execute(f"set postgres_semantics = {semantics}".encode())
                expected = sorted(values, reverse=direction == "desc")
                found = expected[:1]
                window = r.choice(["limit %s", "limit %s::integer offset 0", "offset 0 rows fetch first %s rows only"])
                query = f"select * from {table} where shop = 1 and id {operator} %s order by id {direction} {window}"
                while page := self.without_worker(lambda: r.choice(cursors).execute(query.encode(), (found[-1], 7)).fetchall(), query):  # noqa: B023
                    found += [key for _, key, _ in page]
                self.assertEqual(found, expected)

    def test_flight_gets_the_names_of_duckdb_and_numbers_in_text_a_warning(self) -> None:
        self.db.write(self.name, {"key": ["9", "10", "11"]}, primary_key="key", buckets=17)
        query = f"select max(key), min(t.key) from {self.name} t"
        schema, values = self.by_flight(query, ())
        self.assertTrue(schema.startswith('max("key"): string\nmin(t."key"): string'), schema)
        self.assertEqual(["".join(each.split()) for each in values], ['["9"]', '["10"]'])
        self.assertIn("is compared as text", schema)
        self.assertTrue(self.compare(self.by_flight, f"select * from {self.name} where key > ? order by key limit 2", ("a",)))  # no rows
        self.assertTrue(self.compare(self.by_postgres, query))
        self.assertIn("is compared as text", str(self.notices))

    def test_lists_of_keys_need_no_worker_in_any_spelling(self) -> None:
        names = ["", "a,b", 'q"\\', "NULL", "e f"]
        ids = [uuid.UUID(int=n << 125) for n in range(5)]
        rows = {"id": range(-1, 4), "name": names, "uid": pa.array([each.bytes for each in ids], pa.uuid())}
        self.db.write(self.name, rows, primary_key="id")
        constants = [
            "id = any(array[-1, 2, 9])", "id = ANY (ARRAY[-1,2]::bigint[])", "id = any('{-1, 2,NULL}')", "id = any(('{\"-1\",\"2\"}'::int8[]))",
            "id = any(cast(array[-1, 2] as int[]))", "id in (select unnest(array[-1, 2]))", "id in (('-1'::int8), ('2'::int8))",
            f"uid in ('{ids[0]}', '{ids[3]}')", "name = any(array['', 'NULL'])", "not id = any('{}') and id in (-1, 2)",
        ]  # fmt: skip
        cases: list[tuple[str, tuple[Any, ...]]] = [(where, ()) for where in constants]
        for column, kind, wanted in ("id", "bigint", [-1, 2]), ("name", "varchar", ["", "NULL"]), ("uid", "uuid", ids[::3]):
            lists = ["= any(%s)", f"= any(%s::{kind}[])", f"= any(cast(%s as {kind}[]))", f"in (select unnest(%s::{kind}[]))"]
            cases += [(f"{column} {each}", (wanted,)) for each in lists]
            cases += [(f"{column} {each}", tuple(wanted)) for each in ("in (%s, %s)", f"in (%s::{kind}, %s::{kind})", "= any(array[%s, %s])")]
        cases.append(("not name = any(%s)", ([names[1], names[2], names[4]],)))
        for semantics in "on", "off":
            self.session.execute(f"set postgres_semantics = {semantics}".encode())
            for where, values in cases:
                query = f"select id from {self.name} where {where}"
                asks = [query, query.replace("%s", "%b"), query.replace("%s", "%t")]
                asks.append(psycopg.ClientCursor(self.session).mogrify(query, values or None))
                for number, text in enumerate(asks):
                    with self.subTest(text, semantics=semantics):
                        found = self.without_worker(partial(self.rows, text, *values[: len(values) * (number < 3)]), text)
                        self.assertEqual(sorted(found), [(-1,), (2,)])
        self.assertTrue(self.compare(self.by_flight, f"select id from {self.name} where id = any(?) order by id limit 9", ([2, -1],)))
        for where in "id = any(%s)", "id = any(%s::bigint[])", "id = any(array[-1, 2]) and id = any(%s)":  # in a worker
            self.assertEqual(self.rows(f"select sum(id), count(*) from {self.name} where {where}", [2, None, -1]), [(1, 2)])
        self.assertEqual(self.rows(f"select id from {self.name} where id = any(array[1.6]::int[])"), [(2,)])
        self.assertEqual(self.rows(f"select id from {self.name} where not id = any(%s::int[])", None), [])


class CacheTest(Case):
    def is_hit(self, ask: Callable[[], Any], expected: Any) -> bool:
        before = metric("cache_hits_total")
        self.assertEqual(ask(), expected)
        return metric("cache_hits_total") > before

    def assert_cached(self, query: str, expected: Any, *values: Any) -> None:
        """The first read of a closed bucket opens it, which changes its version."""
        hits = [self.is_hit(partial(self.rows, query, *values), [(expected,)]) for _ in range(3)]
        self.assertTrue(hits[-1], query)

    def test_a_join_follows_a_small_table_and_a_large_one_with_a_lake(self) -> None:
        self.db.write(self.name, {"n": range(40_000)}, lake=True, buckets=20)
        sync(self.name)
        self.db.write(self.name + "b", {"n": [1]})
        query = f"with b as (from {self.name}b) select count(*) from {self.name} join b using (n)"
        self.assert_cached(query, 1)
        self.db.write(self.name, {"n": [1]})
        self.assert_cached(query, 2)
        self.db.write(self.name + "b", {"n": [1]})
        self.assert_cached(query, 4)
        self.db.rename_table(self.name + "b", self.name + "c")
        self.assertRaisesRegex(psycopg.Error, "does not exist", self.rows, query)

    def test_parameters_settings_and_the_search_path_have_their_own_results(self) -> None:
        self.db.write(self.name, {"n": [3], "seen": pa.array([0], pa.timestamp("us", "UTC"))})
        self.db.create_database(self.name + "db")
        for value in 1, 2:
            self.assert_cached(f"select n + %s from {self.name}", 3 + value, value)
        for zone, hour in ("UTC", 0), ("Asia/Tokyo", 9):
            self.session.execute(f"set timezone = '{zone}'".encode())
            self.assert_cached(f"select hour(seen) from {self.name}", hour)
        query = f"select n / 2 from {self.name}"
        self.session.execute("set postgres_semantics = off")
        self.assert_cached(query, 1.5)
        self.assertIn("postgres_semantics", str(self.notices))
        self.session.execute(f"set postgres_semantics = on; set search_path = {self.name}db, public".encode())
        self.assert_cached(query, 1)
        self.assertEqual(self.notices, [])
        self.db.write(f"{self.name}db.{self.name}", {"n": [10]})
        self.assert_cached(query, 5)

    def test_connections_share_results_and_a_driver_needs_no_worker_to_prepare(self) -> None:
        self.db.write(self.name, {"n": [3]})
        query = f"select max(n) from {self.name}"
        self.assert_cached(query, 3)
        self.connect()
        self.assertTrue(self.is_hit(partial(self.rows, query), [(3,)]))
        for _ in range(2):
            before = metric("requests_total")
            with self.flight.cursor() as cursor:
                cursor.execute(query)
                self.assertEqual(cursor.fetchall(), [(3,)])
        self.assertEqual(metric("requests_total"), before)

    def test_a_view_has_its_current_rows_and_warnings(self) -> None:
        self.db.write(self.name, {"n": [3]})
        view = self.name + "v"
        self.session.execute(f"create materialized view {view} as select sum(n) total from {self.name}".encode())
        query = f"select max(total) from {view}"
        for total in 4, 5:
            self.db.write(self.name, {"n": [1]})
            self.session.execute(f"refresh materialized view {view}".encode())
            self.assert_cached(query, total)
        self.db.views.pause(view)
        self.assert_cached(query, 5)
        self.assertIn("paused", str(self.notices))
        self.db.views.resume(view)
        self.assert_cached(query, 5)
        self.assertEqual(self.notices, [])
        self.session.execute(f"drop materialized view {view}".encode())

    def test_nothing_is_kept_that_depends_on_time_chance_or_the_session(self) -> None:
        self.db.write(self.name, {"n": [3], "seen": pa.array([0], pa.timestamp("us"))})
        values = ["now()", "current_date", "CURRENT_TIMESTAMP", "localtime", "today()", "age(seen)", "seen.age()", "ago(interval 1 day)"]
        values += ["random()", "pg_catalog.random()", "uuid()", "(select random())", "list_transform([n], lambda x: random())[1]"]
        values += ["reservoir_quantile(n, 0.5)", "'12:00'::timetz", "'12:00'::time with time zone"]
        values += ["current_user", "pg_backend_pid()", "current_setting('timezone')", "(select count(*) from pg_class)"]
        values += ["(select count(*) from information_schema.tables)", "(select count(*) from duckdb_tables())"]
        queries = [f"select ({value})::text from {self.name}" for value in values]
        queries += [f"select max(n) from {self.name} {sample}" for sample in ("using sample 1", "tablesample 50 percent")]
        queries += [f"select repeat('x', n * 400000) from {self.name}", "select 1 + 1"]
        for query in queries:
            with self.subTest(query):
                before = metric("cache_bytes")
                self.rows(query)
                self.assertEqual(metric("cache_bytes"), before)

    def test_a_plain_view_is_cached_only_as_its_current_query_allows(self) -> None:
        name = self.name
        self.db.write(name, {"n": [3]})
        query = f"select n from {name}outer order by n"
        for added in 1, 2:
            for view in "outer", "inner":
                self.session.execute(f"drop view if exists {name}{view}".encode())
            self.session.execute(f"create view {name}inner as select max(n) + {added} as n from {name}".encode())
            self.session.execute(f"create view {name}outer as select n from {name}inner".encode())
            self.assert_cached(query, 3 + added)
        self.db.write(name, {"n": [7]})
        self.assert_cached(query, 9)
        self.session.execute(f"create or replace view {name}inner as select min(n) as n from {name} where year(now()) > 2000".encode())
        for _ in range(3):
            self.assertFalse(self.is_hit(partial(self.rows, query), [(3,)]))

    def test_a_new_plain_view_hides_a_table_that_is_later_in_the_search_path(self) -> None:
        name = self.name
        self.db.write(name, {"n": [3]})
        self.db.create_database(name + "db")
        self.session.execute(f"set search_path = {name}db, public".encode())
        self.assert_cached(f"select max(n) from {name}", 3)
        self.session.execute(f"create view {name}db.{name} as select 4 as n".encode())
        for query in f"select max(n) from {name}", f"select n from {name} order by n":
            self.assertEqual(self.rows(query), [(4,)], query)

    def test_a_repeated_write_is_stored_each_time(self) -> None:
        for name in self.name, self.name + "b":
            self.db.write(name, {"n": [1]})
        for _ in range(3):
            self.session.execute(f"insert into {self.name}b select n from {self.name}".encode())
        self.assert_cached(f"select sum(n) from {self.name}b", 4)

    def test_a_purge_erases_the_results(self) -> None:
        self.db.write(self.name, {"n": [1, 2]}, primary_key="n")
        self.assert_cached(f"select sum(n) from {self.name}", 3)
        self.db.delete(self.name, 2)
        self.assertGreater(metric("cache_bytes"), 0)
        self.db._connection.action("purge_table", name=self.name)
        self.assertEqual(metric("cache_bytes"), 0)


if __name__ == "__main__":
    unittest.main()
