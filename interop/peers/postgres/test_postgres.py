"""Tests PostgreSQL's clients against the server at PGHOST and PGPORT, which has the tables of postgres/tables.py."""

import asyncio
import datetime as dt
import io
import subprocess
import threading
import unittest
from contextlib import closing
from decimal import Decimal
from ipaddress import ip_address
from typing import Any
from zoneinfo import ZoneInfo

import asyncpg
import pandas as pd
import psycopg
import psycopg2
import sqlalchemy as sa
from peers.postgres.tables import PLACED, TOKEN
from psycopg import errors

FIRST_ORDER = (1, "Oslo", Decimal("10.50"), PLACED, ["a b", None], {"zip": 150}, TOKEN, True, b"\x00\xff")
ENDLESS = "select count(*) from range(1e15::bigint) t(i) where i % 7 = 9 or i < 0"


def psql(*commands: str) -> list[str]:
    arguments = ["psql", "-XAt", "-v", "ON_ERROR_STOP=1", *(word for each in commands for word in ("-c", each))]
    done = subprocess.run(arguments, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout.splitlines()


class Psql(unittest.TestCase):
    def test_lists_schemas_tables_and_columns(self) -> None:
        self.assertLessEqual({"default|ana", "shop|ana"}, set(psql(r"\dn")))
        self.assertEqual(psql(r"\dt shop.*"), ["shop|lines|table|ana", "shop|orders|table|ana"])
        self.assertEqual(psql("set search_path = nowhere, shop", r"\dt o*"), ["SET", "shop|orders|table|ana"])
        types = ["bigint", "text", "numeric(12,2)", "timestamp with time zone", "text[]", "json", "uuid", "boolean", "bytea"]
        self.assertEqual([line.split("|")[1] for line in psql(r"\d shop.orders")], types)
        described = "\n".join(psql(r"\t off", r"\pset format aligned", r"\d+ shop.lines", r"\l"))
        self.assertIn('"lines_pkey" PRIMARY KEY, btree ("order", line)', described)


class Psycopg(unittest.TestCase):
    def setUp(self) -> None:
        self.db = self.enterContext(psycopg.connect(autocommit=True))

    def one(self, query: Any, *values: Any, binary: bool = False) -> Any:
        return self.db.execute(query, values or None, binary=binary).fetchone()

    def test_rows_are_the_same_in_text_and_binary_with_and_without_a_worker(self) -> None:
        for binary in False, True:
            for condition in "id = %s", "id + 0 = %s":
                self.assertEqual(self.one(f"select * from shop.orders where {condition}", 1, binary=binary), FIRST_ORDER)

    def test_parameters_come_back_exactly(self) -> None:
        values = [-1, 2**62, 1.5, True, None, "'; --\\ $1 é", Decimal("-1E+3"), Decimal("0.000123"), b"\\x41\x00'", TOKEN, PLACED]
        values += [dt.date(1, 1, 1), dt.time(23, 59, 59, 1), dt.datetime(1969, 1, 2, 3), dt.timedelta(-1, 5, 7)]
        values += [[1, None], [Decimal("1.2345"), Decimal(2)], [TOKEN], [b"\x00"]]
        for mark in "%t", "%b":
            self.assertEqual(self.one("select " + ", ".join([mark] * len(values)), *values), tuple(values))
        self.assertEqual(self.one("select count(*) from shop.orders where city = any(%s)", ["it's", "x,y"]), (1,))
        self.assertEqual(self.one("select count(*) from shop.orders where id <> all(%s)", []), (3,))
        self.assertEqual(self.one("select %s + 1", "41"), (42,))
        self.assertEqual(self.one("select timestamp '2026-01-01 10:00' = %s", "2026-01-01 10:00:00+02"), (True,))

    def test_columns_have_postgresqls_names(self) -> None:
        cursor = self.db.execute("select count(*), max(n)::int, 1 + 1, min(n) as least from numbers")
        self.assertEqual([column.name for column in cursor.description or []], ["count", "max", "?column?", "least"])

    def test_errors_have_their_sqlstate(self) -> None:
        for query, kind in {
            "selec 1": errors.SyntaxError,
            "select * from absent": errors.UndefinedTable,
            "select absent from numbers": errors.UndefinedColumn,
            "select absent(1)": errors.UndefinedFunction,
            "select 'x'::int": errors.InvalidTextRepresentation,
            "select chr(0)": errors.CharacterNotInRepertoire,
            "select * from pg_catalog.pg_locks": errors.UndefinedTable,
            "select * from information_schema.routines": errors.UndefinedTable,
            "select pg_postmaster_start_time()": errors.UndefinedFunction,
            "select 'absent'::regclass": errors.UndefinedTable,
        }.items():
            with self.subTest(query), self.assertRaises(kind):
                self.one(query)

    def test_a_session_keeps_its_time_zone_and_search_path(self) -> None:
        self.db.execute("set time zone 'Asia/Kolkata'; set search_path = shop")
        placed, hour, schema = self.one("select placed, hour(placed), current_schema() from orders where id = 1")
        self.assertEqual((placed, placed.tzinfo, hour, schema), (PLACED, ZoneInfo("Asia/Kolkata"), 16, "shop"))
        self.assertEqual(self.one("select id from orders where placed = '2026-07-01 16:00:00.25'"), (1,))
        self.assertEqual(self.one("select max(n) from numbers"), (999,))
        self.assertEqual(self.one("select set_config('timezone', %s, false)", "UTC"), ("UTC",))
        self.assertEqual(self.one("select current_setting('TimeZone')"), ("UTC",))
        self.db.execute("select set_config('search_path', '', false)")
        self.assertEqual(self.one("select current_schema(), user"), (None, "ana"))

    def test_cursors_on_small_results_hold_no_worker(self) -> None:
        with self.db.transaction():
            cursors = [self.db.cursor(f"c{n}").execute("select n from numbers where n >= %s order by 1", [n]) for n in range(6)]
            self.assertEqual([cursor.fetchmany(2) for cursor in cursors], [[(n,), (n + 1,)] for n in range(6)])
            self.assertEqual(len(cursors[0].fetchall()), 998)
            for cursor in cursors:
                cursor.close()

    def test_a_statement_ends_when_it_is_canceled_or_times_out(self) -> None:
        ended = threading.Event()

        def cancel() -> None:
            while not ended.wait(0.2):
                self.db.cancel_safe()

        thread = threading.Thread(target=cancel)
        thread.start()
        try:
            self.assertRaisesRegex(errors.QueryCanceled, "user request", self.one, ENDLESS)
        finally:
            ended.set()
            thread.join()
        self.db.execute("set statement_timeout = '200ms'")
        self.assertRaisesRegex(errors.QueryCanceled, "statement timeout", self.one, ENDLESS)

    def test_the_writes_of_a_block_take_effect_at_its_commit(self) -> None:
        self.db.execute("set search_path = shop")
        self.db.execute("""create table "default".copied as select id, city as user from orders""")
        insert = "insert into copied (id, user) values (%s, %s)"
        self.assertEqual(self.db.execute(insert, ["4", "x"]).statusmessage, "INSERT 0 1")
        self.assertRaises(errors.InvalidTextRepresentation, self.db.execute, insert, ["4.5", "x"])
        for rolls_back in True, False:
            with self.db.transaction(force_rollback=rolls_back):
                self.db.execute(insert, [5, "y"])
                self.db.execute("with c as (select 6, 'z') insert into copied select * from c")
        self.assertEqual(self.one("select count(*), max(id) from copied"), (6, 6))

    def test_a_failed_batch_stores_nothing_or_says_what_it_has_stored(self) -> None:
        self.db.execute("create table batched as select 0::int as n")
        rows = [[1], [2], [2**40]]
        self.assertRaises(errors.NumericValueOutOfRange, self.db.cursor().executemany, "insert into batched values (%s::bigint)", rows)
        self.assertRaises(errors.NumericValueOutOfRange, self.db.cursor().executemany, "insert into batched select %s::bigint", rows)
        self.assertEqual(self.one("select count(*) from batched"), (1,))
        self.assertRaises(errors.ActiveSqlTransaction, self.db.cursor().executemany, "update batched set n = n + %s::bigint", rows)
        self.db.execute("set autocommit_writes = on")
        with self.assertRaisesRegex(errors.Error, r"No row .* \(statements that wrote: 2, rows: 2\)"):
            self.db.cursor().executemany("update batched set n = n + %s::bigint", rows)
        self.assertEqual(self.one("select n from batched"), (3,))
        self.assertEqual(self.db.execute("drop table batched").statusmessage, "DROP TABLE")

    def test_a_slow_statement_is_listed_and_canceled(self) -> None:
        slow = self.enterContext(closing(psycopg.connect(application_name="slow")))
        slow.pgconn.send_query(ENDLESS.encode())
        active = "from pg_stat_activity where application_name = 'slow' and state = 'active'"
        listed = f"select pid, query, usename, client_addr, query_start >= backend_start {active}"
        row = next(filter(None, (self.one(listed, binary=True) for _ in range(50))))  # once the server has read the message
        self.assertEqual(row, (slow.info.backend_pid, ENDLESS, "ana", ip_address("127.0.0.1"), True))
        self.assertEqual(self.one(f"select pg_cancel_backend(pid) {active}"), (True,))
        result = slow.pgconn.get_result()
        self.assertIn(b"user request", result.error_message if result else b"")

    def test_a_session_does_not_get_the_settings_of_another(self) -> None:
        query = "select hour(min(placed)) from shop.orders"
        in_utc = self.one(query)
        with psycopg.connect("", autocommit=True, options="-c TimeZone=Asia/Tokyo -c search_path=shop") as other:
            self.assertNotEqual(other.execute("select hour(min(placed)) from orders").fetchone(), in_utc)
        self.assertEqual(self.one(query), in_utc)
        self.assertRaises(errors.UndefinedTable, self.db.execute, "select max(id) from orders")

    def test_bytes_without_a_cast_are_not_misread(self) -> None:
        with self.assertRaisesRegex(errors.Error, "::bytea"):
            self.db.execute(r"select id from shop.orders where photo = '\x00ff'")

    def test_copy_gives_rows_in_text_and_binary(self) -> None:
        types = ["int8", "text", "numeric", "timestamptz", "text[]", "json", "uuid", "bool", "bytea"]
        for form in "text", "binary":
            query: Any = f"copy (from shop.orders order by id) to stdout (format {form})"
            with self.db.cursor().copy(query) as copy:
                copy.set_types(types)
                self.assertEqual(list(copy.rows())[::2], [FIRST_ORDER, (3, *[None] * 8)])


class Psycopg2(unittest.TestCase):
    def test_queries_cursors_and_copy(self) -> None:
        db = psycopg2.connect("")
        self.addCleanup(db.close)
        cursor = db.cursor()
        cursor.execute("select id, tags from shop.orders where photo = %s and placed = %s", [b"\x00\xff", PLACED])
        self.assertEqual(cursor.fetchall(), [(1, ["a b", None])])
        named = db.cursor("named")
        named.execute("select n from numbers order by 1")
        self.assertEqual([n for (n,) in named], list(range(1000)))
        text = io.StringIO()
        cursor.copy_expert("copy (select city, address from shop.orders order by id limit 1) to stdout with csv header", text)
        self.assertEqual(text.getvalue(), 'city,address\nOslo,"{""zip"":150}"\n')


class Asyncpg(unittest.TestCase):
    def test_a_pool_prepares_statements_and_finds_the_types_of_arrays(self) -> None:
        async def run() -> None:
            async with asyncpg.create_pool(min_size=1, max_size=1) as pool:
                row = await pool.fetchrow("select total, token, [id] from shop.orders where id = any($1) and placed <= $2", [1], PLACED)
                self.assertEqual(tuple(row), (Decimal("10.50"), TOKEN, [1]))
                self.assertEqual(tuple(await pool.fetchrow("select $1, max(n) from numbers where n < $2", "a", 5)), ("a", 4))
                async with pool.acquire() as db, db.transaction():
                    rows = [row["n"] async for row in db.cursor("select n from numbers where n < $1", 7, prefetch=3)]
                self.assertEqual(sorted(rows), list(range(7)))

        asyncio.run(run())


class SQLAlchemy(unittest.TestCase):
    def test_reflection_and_pandas(self) -> None:
        for driver in "psycopg", "psycopg2":
            engine = sa.create_engine(f"postgresql+{driver}://")
            self.addCleanup(engine.dispose)
            inspector = sa.inspect(engine)
            self.assertIn("shop", inspector.get_schema_names())
            self.assertIn("numbers", inspector.get_table_names())
            self.assertEqual((inspector.get_view_names(), inspector.has_table("orders")), ([], False))
            metadata = sa.MetaData()
            metadata.reflect(engine, schema="shop")
            self.assertEqual([column.name for column in metadata.tables["shop.lines"].primary_key], ["order", "line"])
            orders = metadata.tables["shop.orders"]
            types = ["BIGINT", "TEXT", "NUMERIC(12, 2)", "TIMESTAMP", "ARRAY", "JSON", "UUID", "BOOLEAN", "BYTEA"]
            self.assertEqual([str(column.type) for column in orders.columns], types)
            with engine.connect() as connection:
                self.assertEqual(connection.execute(orders.select().where(orders.c.id == 1)).one(), FIRST_ORDER)
        self.assertEqual(pd.read_sql_table("numbers", engine)["n"].sum(), 499500)


class Tools(unittest.TestCase):
    """These statements have the forms that some tools need. postgres/tools.py and postgres/orms.js run the tools."""

    def test_their_forms_of_statements(self) -> None:
        key = "pg_index i join pg_class c on c.oid = indrelid and relname = 'lines'"
        cases = {
            # Sequelize and TypeORM
            "set time zone interval '-02:00' hour to minute; show timezone": "SET Etc/GMT+2",
            "select * from current_schema(), current_database() d where d = 'tidemark'": "default|tidemark",
            """select ('"pg_catalog"' || '."int8"')::"regtype"::text, count(*) from pg_statio_all_tables where relname = 'lines'""": "bigint|1",
            # ADBC and Npgsql
            "select typname from pg_type where typsend != 0 and typreceive::text = 'int4recv'": "int4",
            "select proname from pg_type t join pg_proc p on p.oid = t.typreceive where typname = '_int4'": "array_recv",
            "select t.oid, typtype from pg_type t join pg_proc p on p.oid = t.typreceive where typname = 'unknown'": "705|p",
            """select relkind from pg_class where relname = 'lines' and relkind = any('{"v", "r" }')""": "r",
            # psqlODBC and Django
            f"select indkey, indoption from {key}": "2 1|0 0",
            f"select generate_series(1, indnatts) from {key}": "1 2",
            f"select k.* from {key}, unnest(i.indkey, i.indoption) with ordinality k(a, b, n) order by n": "2|0|1 1|0|2",
            # pgcli
            "select coalesce(null::oid[]::regtype[], array[20, 25]::regtype[])::text[]": "{bigint,text}",
            # psql 10 and 18
            "select relhasoids, pg_get_partition_constraintdef(oid) from pg_class where relname = 'lines'": "f|",
            "select 1 in (select pg_catalog.pg_partition_ancestors('1')), count(*) from pg_available_extensions()": "f|0",
        }
        for statement, want in cases.items():
            with self.subTest(statement):
                self.assertEqual(" ".join(psql(statement)), want)


class Dashboards(unittest.TestCase):
    """Grafana and Metabase are not run. These statements use the tables and functions that their sources use."""

    def rows(self, query: Any) -> list[Any]:
        with psycopg.connect(autocommit=True) as db:
            return db.execute(query).fetchall()

    def test_what_grafana_asks(self) -> None:
        self.assertEqual(self.rows("select current_setting('server_version_num')::int / 100"), [(1500,)])
        self.assertEqual(self.rows("select extversion from pg_extension"), [])
        path = "string_to_array(current_setting('search_path'), ',')"
        on_path = f"""quote_ident(table_schema) in (select case trim(p[k]) when '"$user"' then user else trim(p[k]) end
            from generate_series(array_lower({path}, 1), array_upper({path}, 1)) as k, {path} p)"""
        tables = dict(self.rows(f"select quote_ident(table_name), {on_path} from information_schema.tables"))
        self.assertEqual((tables["numbers"], tables["orders"]), (True, False))
        columns = """select quote_ident(column_name), data_type from information_schema.columns
            where array_length(parse_ident('shop.lines'), 1) = 2 and table_name = (parse_ident('shop.lines'))[2]"""
        self.assertEqual(self.rows(columns), [("line", "integer"), ('"order"', "bigint")])
        by_hour = "select floor(extract(epoch from placed) / 3600) * 3600 from shop.orders where placed < '2026-07-02T00:00:00Z'"
        self.assertEqual(self.rows(by_hour), [(PLACED.timestamp() // 3600 * 3600,)])

    def test_what_metabase_asks(self) -> None:
        tables = """select relname, description, nullif(s.n_live_tup, 0),
                pg_catalog.has_any_column_privilege(current_user, '"' || nspname || '"."' || relname || '"', 'select')
                and pg_catalog.has_schema_privilege(current_user, nspname, 'usage')
            from "pg_catalog"."pg_class" c join "pg_catalog"."pg_namespace" n on relnamespace = n.oid
            left join pg_description d on objoid = c.oid and classoid = 'pg_class'::regclass
            left join "pg_stat_user_tables" s using (relname)
            where nspname !~ '^pg_' and nspname = 'shop' and relkind in ('r', 'v') order by 1"""
        self.assertEqual(self.rows(tables), [("lines", None, None, True), ("orders", None, None, True)])
        fields = """select format('%s', udt_name), k.column_name is not null, is_identity, is_generated,
                col_description(cast(cast(format('%I.%I', cast(c.table_schema as text), c.table_name) as regclass) as oid), 1)
            from information_schema.columns c left join (information_schema.table_constraints t
                join information_schema.key_column_usage k using (constraint_name)) on k.column_name = c.column_name
            where c.table_name = 'orders' order by c.ordinal_position limit 2"""
        self.assertEqual(self.rows(fields), [("int8", True, "NO", "NEVER", None), ("text", False, "NO", "NEVER", None)])
        self.assertEqual(self.rows("select typname from pg_type where oid in (select enumtypid from pg_enum)"), [])


if __name__ == "__main__":
    unittest.main()
