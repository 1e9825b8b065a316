"""Keeps Nexmark's queries as views while events arrive, and compares each with DuckDB over the events themselves.

It prints the plan and the final number of rows of each.
"""

import datetime as dt
import random
import sys
import unittest
from collections import Counter
from contextlib import ExitStack

import duckdb
import pyarrow as pa
import tidemark
from peers.capture.rig import Tidemark

STEPS = 3

WON = "from bid b join auction a on a.id = b.auction where b.ts between a.ts and a.expires"
TEN = "time_bucket(interval 10 seconds, ts)"
RANKS = ", ".join(f"count(*) filter (price {test}) as rank{n}" for n, test in enumerate(["< 100", "between 100 and 899", ">= 900"], 1))
USERS = "count(distinct bidder) as bidders, count(distinct auction) as auctions"

# The questions of the Nexmark benchmark in DuckDB's SQL, with their plans. A name that ends in a letter is a step of a query.
NEXMARK = {
    "q0": ("append", "from bid"),
    "q1": ("append", "select auction, bidder, price * 0.908 as euros, ts from bid"),
    "q2": ("append", "select auction, price from bid where auction % 3 = 0"),
    "q3": ("recompute", "select a.id, name, state from auction a join person p on p.id = seller where category = 1 and state in ('OR', 'CA')"),
    "q4a": ("recompute", f"select b.auction, category, seller, expires, max(price) as final {WON} group by all"),
    "q4": ("add", "select category, avg(final) as mean from q4a group by category"),
    "q5a": (
        "add",
        ("select time_bucket(interval 2 seconds, ts) - to_seconds(back) as start, auction, count(*) as n "
        "from bid, unnest([0, 2, 4, 6, 8]) hop(back) group by all"),
    ),
    "q5": ("recompute", "select start, auction, n from q5a qualify n = max(n) over (partition by start)"),
    "q6": (
        "recompute",
        "select seller, auction, avg(final) over (partition by seller order by expires, auction rows 9 preceding) as mean from q4a",
    ),
    "q7": ("recompute", f"select {TEN} as start, auction, bidder, price from bid qualify price = max(price) over (partition by {TEN})"),
    "q8": (
        "recompute",
        ("select distinct seller, name, time_bucket(interval 10 seconds, a.ts) as start from auction a join person p on p.id = seller "
        "where time_bucket(interval 10 seconds, a.ts) = time_bucket(interval 10 seconds, p.ts)"),
    ),
    "q9": (
        "recompute",
        f"select b.auction, seller, bidder, price {WON} qualify row_number() over (partition by b.auction order by price desc, b.ts) = 1",
    ),
    "q10": ("append", "select *, strftime(ts, '%Y-%m-%d') as day, strftime(ts, '%H:%M') as minute from bid"),
    "q11": (
        "recompute",
        ("select bidder, count(*) as n, min(ts) as began, max(ts) as ended from "
        "(select bidder, ts, sum(is_new) over (partition by bidder order by ts) as session from "
        "(select bidder, ts, coalesce(ts - lag(ts) over (partition by bidder order by ts) > interval 10 seconds, true)::int as is_new from bid)"
        ") group by bidder, session"),
    ),
    "q13": ("recompute", "select auction, bidder, price, b.ts, p.name from bid b join person p on p.id = b.auction % 10"),
    "q14": (
        "append",
        ("select auction, price * 0.908 as euros, if(hour(ts) between 8 and 18, 'day', 'night') as part, "
        "length(url) - length(replace(url, 'c', '')) as letters from bid where price > 500"),
    ),
    "q15": ("recompute", f"select ts::date as day, {RANKS}, {USERS} from bid group by day"),
    "q16": ("recompute", f"select channel, ts::date as day, max(strftime(ts, '%H:%M')) as latest, {RANKS}, {USERS} from bid group by all"),
    "q17": ("add", f"select auction, ts::date as day, {RANKS}, min(price) lo, max(price) hi, avg(price) mean, sum(price) total from bid group by all"),
    "q18": ("recompute", "from bid qualify row_number() over (partition by bidder, auction order by ts desc) = 1"),
    "q19": ("recompute", "select *, row_number() over (partition by auction order by price desc, ts) as place from bid qualify place <= 10"),
    "q20": ("recompute", "select auction, bidder, price, b.ts, seller from bid b join auction a on a.id = auction where category = 1"),
    "q21": ("append", "select auction, if(channel = 'apple', '0', regexp_extract(url, 'channel=(\\w+)', 1)) as channel from bid"),
    "q22": ("append", "select auction, split_part(url, '/', 4) as dir1, split_part(url, '/', 5) as dir2 from bid"),
    "q23": ("recompute", "select b.auction, price, p.name, a.id from bid b join person p on p.id = bidder join auction a on a.seller = bidder"),
}
Q12 = "select bidder, time_bucket(interval 10 seconds, now()) as start, count(*) as n from bid group by all"


def generate(r: random.Random, step: int) -> dict[str, pa.Table]:
    """Returns half a minute of events. The second step crosses midnight, and some bids are for auctions of the next step."""

    def at(seconds: float) -> dt.datetime:
        return dt.datetime(2026, 1, 31, 23, 59, 20) + dt.timedelta(seconds=30 * step + seconds)

    ids = range(20 * step, 20 * step + 20)
    people = [{"id": n, "name": f"p{n}", "state": r.choice(["OR", "CA", "WA"]), "ts": at(n % 20)} for n in ids]
    auctions = [{"id": n, "seller": r.randrange(ids.stop), "category": n % 3, "ts": at(n % 20), "expires": at(50)} for n in ids]
    bids = [
        {"auction": r.randrange(ids.stop + 3), "bidder": r.randrange(ids.stop), "price": r.randrange(1000), "ts": at(n / 20)}
        | {"channel": r.choice(["apple", "web"]), "url": f"https://example.com/a{n % 3}/c{n % 5}?channel={n % 4}"}
        for n in range(600)
    ]
    return {"bid": pa.Table.from_pylist(bids), "auction": pa.Table.from_pylist(auctions), "person": pa.Table.from_pylist(people)}


def comparable(rows: pa.Table) -> Counter[tuple[object, ...]]:
    """The last digits of an average depend on the order of its terms."""
    return Counter(tuple(round(value, 6) if isinstance(value, float) else value for value in row.values()) for row in rows.to_pylist())


class Nexmark(unittest.TestCase):
    def test_each_query_gets_its_plan_and_equals_its_result(self) -> None:
        db = Tidemark(self.enterContext(ExitStack()), "--sql-python", sys.executable).db
        reference = self.enterContext(duckdb.connect())
        r = random.Random(1)
        for step in range(STEPS):
            for name, rows in generate(r, step).items():
                db.write(name, rows, **({} if name == "bid" else {"primary_key": "id"}))
                reference.register("given", rows)
                reference.execute(f"insert into {name} from given" if step else f"create table {name} as from given")
            for name, (kind, query) in NEXMARK.items():
                with self.subTest(name, step=step):
                    if step == 0:
                        reference.execute(f"create view {name} as {query}")
                        db.views.create(name, query)
                    plan = db.views.wait(name).plan
                    wanted = reference.table(name).to_arrow_table()
                    self.assertEqual(comparable(db.table(name).to_arrow().select(wanted.column_names)), comparable(wanted))
                    if step == STEPS - 1:
                        print(f"{name}: {plan.kind}{', scans' if plan.scans else ''}, {wanted.num_rows} rows")
                        self.assertEqual(plan.kind, kind, plan.reason)
                        self.assertGreater(wanted.num_rows, 0)
        with self.assertRaisesRegex(tidemark.InvalidError, "now"):
            db.views.create("q12", Q12)


if __name__ == "__main__":
    unittest.main()
