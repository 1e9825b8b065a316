"""Small tables that a SQL worker keeps, and the catalog that it keeps, as alice sees them over PostgreSQL's protocol.

Arguments: the server's process id, its PostgreSQL and Flight addresses, the authority's file, the certificate of admin, and alice's
password. Its workers have 256 MiB. alice may read the tables open_* and those of the database shop.
"""

import datetime as dt
import subprocess
import sys
import time
import unittest
import uuid
from pathlib import Path
from typing import Any

import psycopg
import pyarrow as pa
import tidemark

SERVER, POSTGRES, FLIGHT, CA, CERT, PASSWORD = sys.argv[1:]
del sys.argv[1:]


def command(*arguments: str) -> None:
    subprocess.run(["tidemark", *arguments], check=True, stdout=subprocess.DEVNULL)


def workers() -> set[str]:
    found = subprocess.run(["sh", "-c", f"cat /proc/{SERVER}/task/*/children"], capture_output=True, text=True, check=False)
    return set(found.stdout.split())


class KeptTest(unittest.TestCase):
    def setUp(self) -> None:
        self.db = self.enterContext(tidemark.connect(FLIGHT, ca=CA, cert=CERT))
        url = f"postgres://alice:{PASSWORD}@{POSTGRES}/tidemark?sslmode=require"
        self.session = self.enterContext(psycopg.connect(url, autocommit=True, prepare_threshold=None))
        self.name = "open_" + uuid.uuid4().hex[:12]

    def rows(self, query: str) -> list[Any]:
        return self.session.execute(query.encode()).fetchall()

    def is_kept(self, table: str) -> bool:
        """Reads a table twice. DuckDB knows the greatest value of a column only in a table of its own."""
        for _ in range(2):
            ((greatest, statistics),) = self.rows(f"select max(n), max(stats(n)::text) from {table}")
        return str(greatest) in statistics

    def assert_rows(self, expected: list[Any], table: str = "") -> None:
        """Checks the first answer after a change, and then that of the new copy and that of the cache of results."""
        table = table or self.name
        self.assertEqual(self.rows(f"select * from {table} order by n + 0"), expected)
        self.assertTrue(self.is_kept(table))
        self.assertEqual(self.rows(f"select * from {table} order by n, random()"), expected)
        self.assertEqual(self.rows(f"select * from {table} order by n + 0"), expected)

    def test_every_change_of_a_primary_key_table_shows_at_once(self) -> None:
        db, name = self.db, self.name
        db.write(name, {"n": [701, 702], "v": [1, 2]}, primary_key="n", buckets=2)
        self.assert_rows([(701, 1), (702, 2)])
        db.write(name, {"n": [702, 703], "v": [5, 6]})
        self.assert_rows([(701, 1), (702, 5), (703, 6)])
        db.delete(name, 701)
        self.assert_rows([(702, 5), (703, 6)])
        db.rebuild_table(name, where="n > 702")
        self.assert_rows([(703, 6)])
        db.alter_table(name, drop="v")
        db.alter_table(name, add={"v": pa.int64()})
        self.assert_rows([(703, None)])

    def test_every_change_of_a_log_shows_at_once(self) -> None:
        db, name = self.db, self.name
        db.write(name, {"n": [701, 702]})
        self.assert_rows([(701,), (702,)])
        db.drop_table(name)
        db.write(name, {"n": [703, 704]})  # which has the same offsets
        self.assert_rows([(703,), (704,)])
        db.write(name + "_other", {"n": [705, 706]})
        db.swap_tables(name, name + "_other")
        self.assert_rows([(705,), (706,)])
        db.write(name, {"n": [707]})
        self.assert_rows([(705,), (706,), (707,)])
        db._connection.action("trim", bucket=db._connection.describe(name).placements[0]["bucket"], offset=2)
        self.assert_rows([(707,)])
        db.alter_table(name, retention=dt.timedelta(milliseconds=1))
        while db.table(name).count_rows():
            self.rows(f"select max(n) from {name}")
            time.sleep(0.05)
        self.assertEqual(self.rows(f"select max(n) from {name}"), [(None,)])

    def test_partitions_come_and_go(self) -> None:
        self.db.write(self.name, {"n": [701]}, partition_by="n")
        self.assert_rows([(701,)])
        self.db.write(self.name, {"n": [702]})
        self.assert_rows([(701,), (702,)])
        self.db.drop_partition(self.name, "n=701")
        self.assert_rows([(702,)])

    def test_a_right_that_is_taken_away_holds_for_the_next_statement(self) -> None:
        for right, refusal in ("read", "not authorized"), ("describe", "does not exist"):
            name = f"{self.name}_{right}"
            self.db.write(name, {"n": [701]})
            self.assertTrue(self.is_kept(name))
            cached, ordered = f"select max(n) from {name}", f"select n from {name} order by n"
            self.assertEqual(self.rows(cached), self.rows(ordered))
            command("acl", "deny", "alice", right, "--table", name)
            for query in f"select max(a.n) from {name} a, {name} b", cached, ordered:
                with self.assertRaisesRegex(psycopg.Error, refusal):
                    self.rows(query)

    def test_no_other_name_leads_to_a_copy(self) -> None:
        self.db.write(f"main.{self.name}", {"n": [701]})
        command("acl", "allow", "alice", "read", "--table", f"main.{self.name}")
        self.assertTrue(self.is_kept(f"main.{self.name}"))
        self.db.write(f"main.{self.name}", {"n": [702]})
        with self.assertRaisesRegex(psycopg.Error, "does not exist"):  # DuckDB looks for this name in main
            self.rows(f"select max(a.n) from {self.name} a join range(1) on true")

        self.db.write(self.name + "_x", {"n": [701]})
        for listing in (
            "duckdb_tables() t",
            "query_table('duckdb_tables') t",
            "sqlite_schema t, (with sqlite_schema as (select 1) select 1)",
            "sqlite_temp_schema t, (with sqlite_temp_schema as (select 1) select 1)",
            "duckdb_memory() t where tag = 'IN_MEMORY_TABLE' and memory_usage_bytes > 0",
        ):
            self.assertTrue(self.is_kept(self.name + "_x"))
            found = self.rows(f"select t::text from {listing}")
            self.assertEqual([text for (text,) in found if "kept" in text or "IN_MEMORY" in text], [], listing)

    def test_writes_and_queries_of_the_catalog_share_the_database_but_no_copy(self) -> None:
        source, target = self.name, self.name + "_target"
        self.db.write(source, {"n": [701]})
        self.db.write(target, {"n": [1], "word": ["a"]}, primary_key="n")
        command("acl", "allow", "alice", "write", "--table", target)
        self.assertTrue(self.is_kept(source))
        self.session.execute(f"update {target} set word = word || 'b' where word = 'a'".encode())
        self.assertEqual(self.rows(f"select count(*), current_schema() from pg_class where relname = '{source}'"), [(1, "default")])
        self.assertIn("701", self.rows(f"select max(stats(n)::text) || random() from {source}")[0][0])
        with self.assertRaisesRegex(psycopg.Error, "does not exist|not found"):
            self.rows('select "tidemark:pg_catalog".current_schema()')

        copy = f"insert into {target} (n) select n from {source} on conflict do nothing returning n"
        joined = f"select n from {source}, pg_class where relname = '{source}' order by n"
        self.assertTrue(self.is_kept(source))
        self.db.write(source, {"n": [702]})
        self.assertCountEqual(self.rows(copy), [(701,), (702,)])
        self.assertTrue(self.is_kept(source))
        self.assertEqual(self.rows(f"update {target} set word = t.table_name from duckdb_tables() t returning n"), [])
        self.assertTrue(self.is_kept(source))
        self.db.write(source, {"n": [703]})
        self.assertEqual(self.rows(joined), [(701,), (702,), (703,)])
        for number, query in enumerate((copy, joined)):
            denied = f"{source}_{number}"
            self.db.write(denied, {"n": [704]})
            self.assertTrue(self.is_kept(denied))
            command("acl", "deny", "alice", "read", "--table", denied)
            with self.assertRaisesRegex(psycopg.Error, "not authorized"):
                self.rows(query.replace(f"from {source}", f"from {denied}"))

    def test_a_purge_ends_the_worker_that_has_a_copy(self) -> None:
        self.db.write(self.name, {"n": [701, 702]}, primary_key="n")
        self.assertTrue(self.is_kept(self.name))
        before = workers()
        self.assertTrue(before)
        self.db.delete(self.name, 702)
        self.db._connection.action("purge_table", name=self.name)
        self.assertEqual([pid for pid in before if Path("/proc", pid).exists()], [])
        self.assert_rows([(701,)])

    def test_copies_are_bounded_and_keep_their_types(self) -> None:
        others = {
            "rows": {"n": range(701, 40_000)},
            "bytes": {"n": [701], "text": ["x" * (5 << 20)]},
            "nanoseconds": {"n": [701], "took": pa.array([1], pa.duration("ns"))},
        }
        for kind, rows in others.items():
            self.db.write(f"{self.name}_{kind}", rows)
            self.assertFalse(self.is_kept(f"{self.name}_{kind}"), kind)
        self.db.write(f"{self.name}_null", {"n": [701], "nothing": pa.nulls(1)})
        self.assertTrue(self.is_kept(f"{self.name}_null"))
        kept = []
        for number in range(4):  # of 3 MB each, and the limit is 8 MiB
            self.db.write(f"{self.name}_{number}", {"n": range(701, 3701), "text": [f"{n:01000}" for n in range(3000)]})
            kept.append(self.is_kept(f"{self.name}_{number}"))
        self.assertEqual((kept[0], kept[3]), (True, False))

    def test_the_actions_for_many_tables_obey_rights(self) -> None:
        readable, listed, hidden = names = [f"{database}.{self.name}" for database in ("shop", "listed", "hidden")]
        for name in names:
            self.db.write(name, {"n": [701]})
        command("acl", "allow", "alice", "describe", "--table", listed)
        alice = self.enterContext(tidemark.connect(FLIGHT, ca=CA, user="alice", password=PASSWORD))._connection
        found = alice.action("find_tables", names=[self.name], check=[hidden], small_rows=10)
        self.assertEqual(found["names"], [listed, readable])
        self.assertEqual([(table["name"], "small" in table) for table in found["described"]], [(listed, False), (readable, True)])
        described = [table["name"] for table in alice.action("describe_tables")["tables"]]
        self.assertEqual([name for name in described if name in names], [listed, readable])

    def test_the_catalog_follows_tables_rights_and_the_search_path(self) -> None:
        name = self.name
        query = f"""select attname, has_table_privilege(c.oid, 'select'), pg_table_is_visible(c.oid)
            from pg_class c join pg_attribute on attrelid = c.oid where relname = '{name}' order by attnum"""
        self.assertEqual(self.rows(query), [])
        self.db.write(f"shop.{name}", {"n": [701]})
        self.assertEqual(self.rows(query), [("n", True, False)])
        self.session.execute("set search_path = shop")
        self.assertEqual(self.rows(query), [("n", True, True)])
        self.assertEqual(self.rows(f"select max(n) from {name.upper()}"), [(701,)])
        self.db.alter_table(f"shop.{name}", rename={"n": "m"})
        self.assertEqual(self.rows(query), [("m", True, True)])
        command("acl", "deny", "alice", "read", "--table", f"shop.{name}")
        self.assertEqual(self.rows(query), [("m", False, True)])
        command("acl", "deny", "alice", "describe", "--table", f"shop.{name}")
        self.assertEqual(self.rows(query), [])


if __name__ == "__main__":
    unittest.main()
