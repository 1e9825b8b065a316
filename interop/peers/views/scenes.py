"""Views beside a real PostgreSQL, and through a recovery from the object store or a repair."""

import shutil
import subprocess
import sys
import unittest
from contextlib import ExitStack
from decimal import Decimal

import pyarrow as pa
import tidemark
from peers.capture.rig import Scene, Tidemark, repeating, until


def require_verified(db: tidemark.Database, view: str) -> None:
    verified = db.views.verify(view)
    assert verified.missing == verified.extra == 0, verified


class Pgbench(Scene):
    def test_the_sums_of_accounts_tellers_and_branches_agree_after_every_round(self) -> None:
        self.use_own_tidemark("--sql-python", sys.executable)
        subprocess.run(self.pg.client("pgbench", "-i", "-q", self.name), check=True, capture_output=True)
        self.sql("delete from pgbench_accounts where aid > 2000")
        script = self.server.directory / "transfer.sql"
        script.write_text(
            "\\set aid random(1, 2000)\n\\set tid random(1, 10)\n\\set delta random(1, 5000)\nbegin;\n"
            "update pgbench_accounts set abalance = abalance + :delta where aid = :aid;\n"
            "update pgbench_tellers set tbalance = tbalance + :delta where tid = :tid;\n"
            "update pgbench_branches set bbalance = bbalance + :delta where bid = 1;\nend;\n"
        )
        self.create("public.pgbench_*s", buckets=3)
        self.wait()
        tables = ("accounts", "tellers", "branches")
        query = "select " + ", ".join(f"(select sum({t[0]}balance) from {self.name}.pgbench_{t}) as {t}" for t in tables)
        self.db.views.create("sums", query)
        self.db.views.create("by_branch", f"select bid, sum(abalance) as total from {self.name}.pgbench_accounts group by bid")
        for t in tables:
            self.db.views.create(f"staged_{t}", f"select sum({t[0]}balance) as total from {self.name}.pgbench_{t}")
        self.db.views.create("staged", "select " + ", ".join(f"(select total from staged_{t}) as {t}" for t in tables))
        seen: set[Decimal] = set()

        def has_new_sums() -> bool:
            (sums,) = self.db.sql(query).fetchall()
            self.assertEqual(len(set(sums)), 1, sums)
            for name in ("sums", "staged"):
                self.db.views.wait(name)
            before = len(seen)
            seen.update(self.db.table("staged").to_arrow()["accounts"].to_pylist())
            return len(seen) > before

        command = self.pg.client("pgbench", "-n", "-c", "2", "-R", "100", "-T", "1", "-f", script, self.name)
        with repeating(lambda: subprocess.run(command, check=True, capture_output=True)):
            for _ in range(6):  # each has a deadline of its own, since SQL workers yield to all else on a busy machine
                until("the views have had another round", has_new_sums)
            require_verified(self.db, "by_branch")
        self.wait()
        total = self.sql("select sum(abalance) from pgbench_accounts")[0][0]
        for name, column in (("sums", "accounts"), ("staged", "accounts"), ("by_branch", "total")):
            self.db.views.wait(name)
            self.assertEqual(self.db.table(name).to_arrow()[column].to_pylist(), [total])
        for name in ("sums", "staged"):
            for row in self.db.table(name, changes=True).to_arrow().to_pylist():  # which has the result of every round
                self.assertEqual(len({row[t] for t in tables}), 1, row)


class Renamed(Scene):
    def test_a_view_stops_while_postgresql_lacks_its_table(self) -> None:
        self.use_own_tidemark("--sql-python", sys.executable)
        self.capture("create table q (id int primary key); insert into q values (1)")
        self.db.views.create("n", f"select count(*) as n from {self.name}.q")
        self.sql("alter table q rename to r; insert into r values (2)")
        self.wait()
        with self.assertRaisesRegex(tidemark.Error, "dropped or renamed in PostgreSQL"):
            self.db.views.wait("n")
        until("the view is stopped", lambda: self.db.views.describe("n").state == "stopped")
        self.db.views.alter("n", f"select count(*) as n from {self.name}.r")
        self.assertEqual(self.db.table("n").to_arrow()["n"].to_pylist(), [2])


class OwnServer(unittest.TestCase):
    def setUp(self) -> None:
        self.server = Tidemark(self.enterContext(ExitStack()), "--sql-python", sys.executable)
        self.db = self.server.db


class Recovery(OwnServer):
    def test_each_row_counts_once_although_the_checkpoints_are_older_than_the_rows(self) -> None:
        schema = pa.schema({"id": pa.int64(), "g": pa.int64()})
        self.db.create_table("events", schema, buckets=2)
        queries = {
            "totals": "select g, count(*) as n from events group by g",
            "different": "select g, count(distinct id) as n from events group by g",
            "copied": "select id, 1 as n from events",
        }
        for name, query in queries.items():
            self.db.views.create(name, query)
        written = 0
        for _ in range(2):
            for _ in range(3):
                written += self.db.write("events", pa.table([range(written, written + 100), [n % 7 for n in range(100)]], schema=schema))
                for name in queries:
                    self.db.views.wait(name)
            self.server.kill()
            shutil.rmtree(self.server.data)
            self.server.run("recover", "--store", self.server.store, "--data-dir", self.server.data, "--execute")
            self.server.start()
            for name in queries:
                self.db.views.wait(name)
                self.assertEqual(sum(self.db.table(name).to_arrow()["n"].to_pylist()), written, name)
                require_verified(self.db, name)


class Repair(OwnServer):
    def test_a_view_goes_on_once_its_source_is_restored_from_the_lake(self) -> None:
        self.db.write("orders", pa.table({"id": range(100), "g": [n % 2 for n in range(100)]}), primary_key="id", buckets=1, lake=True)
        self.db.views.create("totals", "select g, count(*) as n from orders group by g")
        self.db.delete("orders", [0])
        self.server.run("table", "purge", "orders", "--execute")  # which saves a snapshot, and trims the changelog
        self.server.kill()
        snapshot = min((self.server.directory / "store").glob("kv/*/*"), key=lambda each: int(each.name))  # of the first stream
        files = [each for each in snapshot.rglob("*") if each.is_file()]
        max(files, key=lambda each: each.stat().st_size).unlink()
        shutil.rmtree(self.server.data / "tidemark-kv")
        self.server.start()
        self.assertIn("lake", self.server.run("table", "repair", "orders", "--execute"))
        self.db.write("orders", pa.table({"id": [1], "g": [0]}))
        self.db.views.wait("totals")
        self.assertEqual(self.db.sql("select g, n from totals order by g").fetchall(), [(0, 50), (1, 49)])
        require_verified(self.db, "totals")


if __name__ == "__main__":
    unittest.main()
