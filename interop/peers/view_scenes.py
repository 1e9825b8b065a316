"""Views beside a real PostgreSQL, through a recovery from the object store, and of Nexmark's queries."""

import datetime as dt
import random
import shutil
import subprocess
import sys
import unittest
from contextlib import ExitStack
from decimal import Decimal

import pyarrow as pa
from capture_rig import Scene, Tidemark, repeating, until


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
        seen: set[Decimal] = set()

        def has_seen_many() -> bool:
            (sums,) = self.db.sql(query).fetchall()
            self.assertEqual(len(set(sums)), 1, sums)
            self.db.views.wait("sums")
            seen.update(self.db.table("sums").to_arrow()["accounts"].to_pylist())
            return len(seen) >= 8

        command = self.pg.client("pgbench", "-n", "-c", "2", "-R", "100", "-T", "1", "-f", script, self.name)
        with repeating(lambda: subprocess.run(command, check=True, capture_output=True)):
            until("the view has had many rounds", has_seen_many)
            self.assertEqual(self.db.views.verify("by_branch").examples, [])
        self.wait()
        total = self.sql("select sum(abalance) from pgbench_accounts")[0][0]
        for name, column in (("sums", "accounts"), ("by_branch", "total")):
            self.db.views.wait(name)
            self.assertEqual(self.db.table(name).to_arrow()[column].to_pylist(), [total])
        for row in self.db.table("sums", changes=True).to_arrow().to_pylist():  # which has the result of every round
            self.assertEqual(len({row[t] for t in tables}), 1, row)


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
                self.assertEqual(self.db.views.verify(name).examples, [])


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
        self.assertEqual(self.db.views.verify("totals").examples, [])


WON = "from bid b join auction a on a.id = b.auction where b.ts between a.ts and a.expires"
TEN = "time_bucket(interval 10 seconds, ts)"
RANKS = ", ".join(f"count(*) filter (price {test}) as rank{n}" for n, test in enumerate(["< 100", "between 100 and 899", ">= 900"], 1))
USERS = "count(distinct bidder) as bidders, count(distinct auction) as auctions"

# The questions of the Nexmark benchmark in DuckDB's SQL, with their plans. A name that ends in a letter is a step of a query.
# Query 12 groups by the time of processing, which no view can.
NEXMARK = {
    "q0": ("append", "from bid"),
    "q1": ("append", "select auction, bidder, price * 0.908 as euros, ts from bid"),
    "q2": ("append", "select auction, price from bid where auction % 3 = 0"),
    "q3": ("recompute", "select a.id, name, state from auction a join person p on p.id = seller where category = 1 and state in ('OR', 'CA')"),
    "q4a": ("recompute", f"select b.auction, category, seller, expires, max(price) as final {WON} group by all"),
    "q4": ("add", "select category, avg(final) as mean from q4a group by category"),
    "q5a": (
        "add",
        "select time_bucket(interval 2 seconds, ts) - to_seconds(back) as start, auction, count(*) as n "
        "from bid, unnest([0, 2, 4, 6, 8]) hop(back) group by all",
    ),
    "q5": ("recompute", "select start, auction, n from q5a qualify n = max(n) over (partition by start)"),
    "q6": (
        "recompute",
        "select seller, auction, avg(final) over (partition by seller order by expires, auction rows 9 preceding) as mean from q4a",
    ),
    "q7": ("recompute", f"select {TEN} as start, auction, bidder, price from bid qualify price = max(price) over (partition by {TEN})"),
    "q8": (
        "recompute",
        "select distinct seller, name, time_bucket(interval 10 seconds, a.ts) as start from auction a join person p on p.id = seller "
        "where time_bucket(interval 10 seconds, a.ts) = time_bucket(interval 10 seconds, p.ts)",
    ),
    "q9": (
        "recompute",
        f"select b.auction, seller, bidder, price {WON} qualify row_number() over (partition by b.auction order by price desc, b.ts) = 1",
    ),
    "q10": ("append", "select *, strftime(ts, '%Y-%m-%d') as day, strftime(ts, '%H:%M') as minute from bid"),
    "q11": (
        "recompute",
        "select bidder, count(*) as n, min(ts) as began, max(ts) as ended from "
        "(select bidder, ts, sum(is_new) over (partition by bidder order by ts) as session from "
        "(select bidder, ts, coalesce(ts - lag(ts) over (partition by bidder order by ts) > interval 10 seconds, true)::int as is_new from bid)"
        ") group by bidder, session",
    ),
    "q13": ("recompute", "select auction, bidder, price, b.ts, p.name from bid b join person p on p.id = b.auction % 10"),
    "q14": (
        "append",
        "select auction, price * 0.908 as euros, if(hour(ts) between 8 and 18, 'day', 'night') as part, "
        "length(url) - length(replace(url, 'c', '')) as letters from bid where price > 500",
    ),
    "q15": ("recompute", f"select ts::date as day, {RANKS}, {USERS} from bid group by day"),
    "q16": ("recompute", f"select channel, ts::date as day, max(strftime(ts, '%H:%M')) as latest, {RANKS}, {USERS} from bid group by all"),
    "q17": ("add", f"select auction, ts::date as day, {RANKS}, min(price) lo, max(price) hi, avg(price) mean, sum(price) total from bid group by all"),
    "q18": ("recompute", "from bid qualify row_number() over (partition by bidder, auction order by ts desc) = 1"),
    "q19": ("recompute", "select *, row_number() over (partition by auction order by price desc, ts) as place from bid qualify place <= 10"),
    "q20": ("recompute", "select auction, bidder, price, b.ts, seller from bid b join auction a on a.id = auction where category = 1"),
    "q21": ("append", "select auction, if(channel = 'apple', '0', regexp_extract(url, 'channel=(\\w+)', 1)) as channel from bid"),
    "q22": ("append", "select auction, split_part(url, '/', 4) as dir1, split_part(url, '/', 5) as dir2 from bid"),
    "q23": ("full", "select b.auction, price, p.name, a.id from bid b join person p on p.id = bidder join auction a on a.seller = bidder"),
}


class Nexmark(OwnServer):
    def write(self, r: random.Random, step: int) -> None:
        def at(seconds: float) -> dt.datetime:
            return dt.datetime(2026, 1, 31, 23, 59, 20) + dt.timedelta(seconds=30 * step + seconds)

        ids = range(10 * step, 10 * step + 10)
        people = [{"id": n, "name": f"p{n}", "state": r.choice(["OR", "CA", "WA"]), "ts": at(n % 10)} for n in ids]
        auctions = [{"id": n, "seller": r.randrange(ids.stop), "category": n % 3, "ts": at(n % 10), "expires": at(50)} for n in ids]
        bids = [
            {"auction": r.randrange(ids.stop + 3), "bidder": r.randrange(ids.stop), "price": r.randrange(1000), "ts": at(n / 10)}
            | {"channel": r.choice(["apple", "web"]), "url": f"https://example.com/a{n % 3}/c{n % 5}?channel={n % 4}"}
            for n in range(300)
        ]
        self.db.write("bid", pa.Table.from_pylist(bids))
        self.db.write("auction", pa.Table.from_pylist(auctions), primary_key="id")
        self.db.write("person", pa.Table.from_pylist(people), primary_key="id")

    def test_each_query_gets_its_plan_and_equals_its_result(self) -> None:
        r = random.Random(1)
        self.write(r, 0)
        plans = {name: self.db.views.create(name, query).plan.kind for name, (_, query) in NEXMARK.items()}
        self.write(r, 1)
        for name, (kind, _) in NEXMARK.items():
            with self.subTest(name):
                self.db.views.wait(name)
                verified = self.db.views.verify(name)
                self.assertEqual((plans[name], verified.examples), (kind, []))
                self.assertGreater(verified.rows, 0)


if __name__ == "__main__":
    unittest.main()
