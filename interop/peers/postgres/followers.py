"""Changes a table with generated statements. Its views, its lake and its changelog must then have the rows of a real PostgreSQL."""

import json
import random
import unittest
from typing import Any

from peers.postgres.changes import SEED, Generator, TwoServers
from pyiceberg.catalog import load_catalog

VIEWS = {
    "totals": "select id % 3 as part, count(*) as n, sum(n)::bigint as total, sum(price) as price from t group by 1",
    "filtered": "select id, n, note from t where n > 5",
    "extremes": "select id % 2 as part, min(n) as least, max(price) as most, count(distinct note) as notes from t group by 1",
    "joined": "select t.id, t.n, s.note from t join s on s.id = t.id",
}
ROUNDS, STATEMENTS = 5, 8


class Followers(TwoServers):
    def rows_of_postgres(self, query: str) -> list[tuple[Any, ...]]:
        return self.theirs.execute(query.encode()).fetchall()

    def check_views(self) -> None:
        for name, query in VIEWS.items():
            self.server.run("view", "describe", name, "--wait")
            self.assertCountEqual(self.ours.execute(f"select * from {name}".encode()).fetchall(), self.rows_of_postgres(query), name)

    def check_lake(self) -> None:
        self.server.run("table", "sync", "t")
        lake = load_catalog(type="rest", uri=f"http://{self.server.http}/iceberg").load_table("default.t")
        self.assertCountEqual([tuple(row.values()) for row in lake.scan().to_arrow().to_pylist()], self.rows_of_postgres("select * from t"))

    def check_changelog(self) -> None:
        """Each event must begin with the row that the one before it has left."""
        rows: dict[int, Any] = {}
        for line in self.server.run("consume", "default.t", "--until-end").splitlines():
            if not line.startswith("{"):  # the tombstone after a delete
                continue
            event = json.loads(line)
            key = (event["after"] or event["before"])["id"]
            self.assertEqual(event["before"], rows.pop(key, None))
            if event["after"]:
                rows[key] = event["after"]
        self.assertCountEqual([(row["id"], row["n"], row["note"]) for row in rows.values()], self.rows_of_postgres("select id, n, note from t"))

    def follow(self, key: str, lake: bool = True, **options: Any) -> None:
        generator = Generator(random.Random(SEED), bool(key))
        self.create(key, lake=lake, **options)
        self.create_source()
        self.both("insert into t select * from s where id <> 7")
        for name, query in VIEWS.items():
            self.ours.execute(f"create materialized view {name} as {query}".encode())
        for at in range(ROUNDS):
            self.both(f"update t set n = n + 3, note = 'round' where id % {ROUNDS} = {at}")
            self.both(f"delete from t where id = {at}")
            self.both(generator.merge())
            for _ in range(STATEMENTS - 3):
                self.both(generator.statement())
            self.check_views()
            if lake:
                self.check_lake()
            if key:
                self.check_changelog()

    def test_followers_of_a_key_in_one_bucket(self) -> None:
        self.follow("id")

    def test_followers_of_a_key_in_several_buckets(self) -> None:
        self.follow("id", buckets=4)

    def test_followers_of_a_log(self) -> None:
        self.follow("", buckets=2, bucket_key="id")

    def test_followers_of_a_partitioned_log(self) -> None:
        self.follow("", lake=False, partition_by="id")

    def test_followers_of_a_partitioned_log_with_a_lake(self) -> None:
        self.follow("", partition_by="id")


if __name__ == "__main__":
    unittest.main()
