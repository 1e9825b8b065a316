"""Compares the PostgreSQL listener with a real PostgreSQL, and reads it from one."""

import subprocess
import sys
import unittest
from contextlib import ExitStack
from typing import Any

import psycopg
import pyarrow as pa
from peers.capture.rig import Scene, Tidemark, hold_port, programs
from peers.postgres import messages as postgres_messages
from psycopg import errors
from tidemark._server.postgres.relations import RELATIONS

VALUES = {
    "bool": ["t", "f"],
    "int2": ["-32768", "0"],
    "int4": ["2147483647"],
    "int8": ["-9223372036854775808"],
    "float4": ["NaN", "-Infinity", "-0", "0.1", "100000", "1e6", "16777216", "1e-5", "3.4e38"],
    "float8": ["Infinity", "0.1", "123456789012345", "1e15", "0.0001", "5e-324", "-1.5"],
    "numeric(38,10)": ["0", "-0.0000000001", "10000", "0.00001", "9999999999999999999999999999.9999999999", "-12345.678"],
    "numeric(5,0)": ["0", "-10000", "99999"],
    "text": ["", "NULL", 'a "b" \\ {c},\t\n', "é😀", "\\."],
    "bytea": ["", "\\x00ff5c"],
    "date": ["infinity", "-infinity", "0044-03-15 BC", "1999-12-31", "10000-01-01"],
    "time": ["00:00", "23:59:59.999999", "10:00:00.01"],
    "timestamp": ["infinity", "0001-01-01 BC", "1969-12-31 23:59:59.5", "2026-01-01"],
    "timestamptz": ["-infinity", "1880-01-01 00:00Z", "2026-07-01 10:00:00.000001Z", "2026-12-31 23:00Z"],
}
INTERVALS = ["0", "1 year 1 month 1 day 1 second", "-14 months 2 days -1 microsecond", "1 month -1 day 100 hours", "-1 second"]

OF_EARLIER_RELEASES = {"relhasoids", "proisagg", "proiswindow"}
SHOP = "join pg_class c on c.oid = {} and relname like 'kinds%'"
CATALOG_QUERIES = [
    """select t.oid, t.typname, typlen, typbyval, typtype, typcategory, typispreferred, typdelim, typelem, typarray, typalign, typstorage,
        typinput::text as i, typoutput::text as o, typsend::text as s, typreceive != 0 as receives, proname
        from pg_type t left join pg_proc p on p.oid = t.typreceive where t.oid in ({types}) order by 1""",
    f"""select relname, relkind, relnatts, attname, atttypid, attlen, attnum, atttypmod, attbyval, attalign, attstorage, attnotnull
        from pg_attribute {SHOP.format("attrelid")} where attnum > 0 and relkind = 'r' order by attnum""",
    f"""select indkey, indoption as options, indkey[0] as first, indkey::text as written, indnatts, indpred, relacl,
        array(select attname from pg_attribute where attrelid = indexrelid and attnum = 1) as names from pg_index {SHOP.format("indrelid")}""",
    f"select conname, contype, conkey, confkey, confupdtype, conbin from pg_constraint {SHOP.format('conrelid')} where contype = 'p'",
    """select column_name, ordinal_position, is_nullable, data_type, character_octet_length, numeric_precision, numeric_precision_radix,
        numeric_scale, datetime_precision, udt_name, is_identity, is_generated, character_set_catalog, collation_catalog, dtd_identifier,
        is_self_referencing, identity_cycle from information_schema.columns where table_name = 'kinds' order by 2""",
    "select character_set_name, character_repertoire, form_of_use from information_schema.character_sets",  # Power BI reads it
]


class Beside(Scene):
    def setUp(self) -> None:
        super().setUp()
        self.port = hold_port(self.stack)
        self.use_own_tidemark("--postgres-listen", f"127.0.0.1:{self.port}", "--sql-python", sys.executable)
        self.url = f"postgres://ana@127.0.0.1:{self.port}/tidemark"

    def test_captured_values_have_the_bytes_that_their_source_sends(self) -> None:
        source, ours = self.connect(), self.stack.enter_context(psycopg.connect(self.url, autocommit=True))
        columns = [f'"{kind}" {kind}, "{kind}[]" {kind}[]' for kind in VALUES]
        self.sql(f"create table kinds (id int primary key, {', '.join(columns)})")
        for n in range(10):
            values: list[Any] = [n]
            for texts in VALUES.values():
                values += [[*texts, None][n % (len(texts) + 1)], [None, *texts][:n] if n < 9 else None]
            insert: Any = "insert into kinds values (" + ", ".join(["%s"] * len(values)) + ")"
            source.execute(insert, values)
        self.create()
        self.wait()
        (table,) = self.db.tables()
        for db in source, ours:
            db.execute("set time zone 'America/St_Johns'")
        ours.execute(f"set search_path = {table.split('.')[0]}".encode())
        queries = ["select * from kinds", "select * from kinds order by id", "select " + ", ".join(f"interval '{i}'" for i in INTERVALS)]
        for query in queries:
            for form in psycopg.pq.Format:
                self.assertEqual(cells(ours, query, form), cells(source, query, form), (query, form))
        self.compare_catalogs(ours, source)
        for options in "", "(format csv, header)", "(format csv, delimiter ';', null 'NULL', escape '\\')", "(format binary)":
            statement = f"copy ({queries[1]}) to stdout {options}".encode()
            with ours.cursor().copy(statement) as got, source.cursor().copy(statement) as want:
                self.assertEqual(list(map(bytes, got)), list(map(bytes, want)))

    def compare_catalogs(self, ours: psycopg.Connection[Any], real: psycopg.Connection[Any]) -> None:
        types = ", ".join(str(oid) for (oid,) in ours.execute("select oid from pg_type"))
        for query in CATALOG_QUERIES:
            query = query.replace("{types}", types)
            self.assertEqual(cells(ours, query, psycopg.pq.Format.TEXT), cells(real, query, psycopg.pq.Format.TEXT), query)
        vectors = f"select indkey, indoption from pg_index {SHOP.format('indrelid')}"
        self.assertEqual(cells(ours, vectors, psycopg.pq.Format.BINARY), cells(real, vectors, psycopg.pq.Format.BINARY))
        function = "select typreceive, p.oid from pg_type t join pg_proc p on t.typreceive = p.oid limit 1"
        as_regproc, as_oid = cells(ours, function, psycopg.pq.Format.BINARY)
        self.assertEqual(as_regproc[1:], (24, as_oid[2]))
        query = f"select * from {', '.join(RELATIONS)} limit 0"
        self.assertLessEqual({each for each in column_types(ours, query) if each[0] not in OF_EARLIER_RELEASES}, column_types(real, query))
        standard = f"select * from {', '.join(name for name in RELATIONS if name.startswith('information_schema.'))} limit 0"
        got, want = ([column.name for column in db.execute(standard.encode()).description or []] for db in (ours, real))
        self.assertEqual(got, want)

    def test_the_same_messages_get_the_same_answers(self) -> None:
        self.db.write("flow", pa.table({"n": [1, 2, 3]}), buckets=1)
        self.sql("create table flow as select generate_series(1, 3)::bigint as n")
        self.sql(f"alter database {self.name} set timezone = 'UTC'")  # PostgreSQL starts with the machine's
        sessions: dict[str, Any] = {name: [messages] for name, messages in postgres_messages.FLOWS.items()}
        sessions |= {"an unknown option": [[], 3 << 16, "_pq_.x", "1"], "an unknown major version": [[], 4 << 16]}
        sessions["Npgsql 4 over TLS"] = [[], 3 << 16, "ssl_renegotiation_limit", "0"]
        for name, arguments in sessions.items():
            with self.subTest(name):
                got, want = (postgres_messages.answers(port, self.name, *arguments) for port in (self.port, self.pg.port))
                self.assertEqual(got, want)

    def test_postgres_fdw_imports_a_schema_and_joins_its_tables(self) -> None:
        self.db.write("shop.orders", pa.table({"id": range(500), "City": ["a", "it's"] * 250, "tags": [[1.5]] * 500}), primary_key="id")
        self.db.write("shop.lines", pa.table({"order": [1, 1, 499]}))
        self.sql(f"""create extension postgres_fdw;
            create server tidemark foreign data wrapper postgres_fdw options (host '127.0.0.1', port '{self.port}');
            create user mapping for postgres server tidemark;
            import foreign schema shop from server tidemark into public""")
        self.assertEqual(len(self.sql("select * from orders")), 500)
        self.assertEqual(self.sql("""select * from orders where id in (1, 2) and "City" = 'it''s'"""), [(1, "it's", [1.5])])
        self.assertEqual(self.sql('select id, count(*) from orders join lines on "order" = id group by 1 order by 1'), [(1, 2), (499, 1)])
        self.assertEqual(self.sql('select (select "City" from orders where id = n) from generate_series(1, 2) n'), [("it's",), ("a",)])
        listed = subprocess.check_output([programs() / "psql", "-XAt", self.url, "-c", r"\dn", "-c", r"\d shop.lines"], text=True)
        self.assertEqual(listed.split(), ["default|ana", "kafka|ana", "shop|ana", "order|bigint|||"])


class Rights(unittest.TestCase):
    def test_the_catalog_has_only_what_the_user_may_describe(self) -> None:
        stack = self.enterContext(ExitStack())
        address = f"127.0.0.1:{hold_port(stack)}"
        server = Tidemark(stack, "--postgres-listen", f"SASL_PLAINTEXT://{address}", "--sql-python", sys.executable)
        for table in "shop.open", "shop.described", "shop.hidden", "vault.hidden":
            server.db.write(table, pa.table({table.split(".")[1]: [1]}))
        server.run("user", "create", "ana", stdin="a-long-password")
        server.run("acl", "allow", "ana", "read", "--topic", "shop.open")
        server.run("acl", "allow", "ana", "describe", "--topic", "shop.described")
        db = stack.enter_context(psycopg.connect(f"postgres://ana:a-long-password@{address}/tidemark", autocommit=True))
        listed = "select relname, attname, has_table_privilege(c.oid, 'select') from pg_class c join pg_attribute on attrelid = c.oid order by 1"
        self.assertEqual(db.execute(listed).fetchall(), [("described", "described", False), ("open", "open", True)])
        self.assertEqual(db.execute("select count(*) from information_schema.schemata where schema_name = 'vault'").fetchall(), [(0,)])
        self.assertEqual(db.execute("select to_regclass('shop.hidden'), max(open) from shop.open").fetchall(), [(None, 1)])
        server.run("user", "create", "bo", stdin="a-long-password")
        stack.enter_context(psycopg.connect(f"postgres://bo:a-long-password@{address}/tidemark"))
        sessions = "select usename from pg_stat_activity order by 1"
        self.assertEqual(db.execute(sessions).fetchall(), [("ana",)])
        server.run("acl", "allow", "ana", "alter", "--cluster")
        self.assertEqual(db.execute(sessions).fetchall(), [("ana",), ("bo",)])
        self.assertRaises(errors.InsufficientPrivilege, db.execute, "select max(described) from shop.described")
        self.assertRaises(errors.UndefinedTable, db.execute, "select max(hidden) from shop.hidden")


def column_types(db: psycopg.Connection[Any], query: str) -> set[tuple[str, int]]:
    return {(column.name, column.type_code) for column in db.execute(query.encode()).description or []}


def cells(db: psycopg.Connection[Any], query: str, form: psycopg.pq.Format) -> list[Any]:
    """Returns the type and the bytes of each value, as libpq has received them."""
    result = db.pgconn.exec_params(query.encode(), [], result_format=form)
    assert result.status == psycopg.pq.ExecStatus.TUPLES_OK, result.error_message
    return [(row, result.ftype(at), result.get_value(row, at)) for row in range(result.ntuples) for at in range(result.nfields)]


if __name__ == "__main__":
    unittest.main()
