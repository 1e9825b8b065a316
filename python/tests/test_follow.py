import json
import threading
from typing import Any

from support import ServerTest, restart, shell

import tidemark


def take(follower: tidemark.Follower, count: int) -> list[tuple[Any, ...]]:
    rows: list[tuple[Any, ...]] = []
    while len(rows) < count:
        rows += [tuple(row.values()) for row in next(follower).to_pylist()]
    return rows


class FollowTest(ServerTest):
    def test_resumes_after_a_restart_and_from_a_position_and_finds_new_partitions(self) -> None:
        self.db.write(self.name, {"p": [1, 1], "n": [0, 1]}, partition_by="p")
        with self.db.follow(self.name, columns=["n"], where="n > 0", timeout=120) as follower:
            self.assertEqual(take(follower, 1), [(1,)])
            restart()
            self.db.write(self.name, {"p": [1, 2], "n": [2, 3]})
            self.assertEqual(sorted(take(follower, 2)), [(2,), (3,)])
            position = json.loads(json.dumps(follower.position))
        self.db.write(self.name, {"p": [1, 2, 3], "n": [4, 5, 6]})
        with self.db.follow(self.name, columns=["n"], start=position, timeout=120) as follower:
            self.assertEqual(sorted(take(follower, 3)), [(4,), (5,), (6,)])
        self.db.write(self.name + "x", {"n": [1]})
        with self.assertRaisesRegex(tidemark.InvalidError, "another table"):
            self.db.follow(self.name + "x", start=position)

    def test_a_keyed_table_gives_its_rows_and_then_its_changes(self) -> None:
        self.db.write(self.name, {"id": [1, 1], "v": ["a", "b"]}, primary_key="id")
        with self.db.follow(self.name, timeout=120) as follower:
            self.assertEqual(take(follower, 1), [(1, "b", "+I")])
            self.db.delete(self.name, 1)
            self.assertEqual(take(follower, 1), [(1, "b", "-D")])

    def test_latest_skips_the_old_rows_and_a_drop_is_an_error(self) -> None:
        self.db.write(self.name, {"n": [1]})
        with self.db.follow(self.name, start="latest", timeout=0.2) as follower:
            self.assertEqual(list(follower), [])
        with self.db.follow(self.name, start="latest", timeout=120) as follower:
            self.db.write(self.name, {"n": [2]})
            self.assertEqual(take(follower, 1), [(2,)])
            self.db.drop_table(self.name)
            with self.assertRaises(tidemark.NotFoundError):
                next(follower)

    def test_a_position_resumes_after_the_current_rows_but_not_within_them(self) -> None:
        self.db.write(self.name, {"id": range(8), "v": ["x" * 1_000_000] * 8}, primary_key="id")
        with self.db.follow(self.name, timeout=120) as follower:
            first = next(follower).num_rows
            within = follower.position
            take(follower, 8 - first)
            after = follower.position
        with self.assertRaisesRegex(tidemark.AbortedError, "within the current rows"):
            self.db.follow(self.name, start=within)
        self.db.delete(self.name, 0)
        with self.db.follow(self.name, columns="id", start=after, timeout=120) as follower:
            self.assertEqual(take(follower, 1), [(0, "-D")])

    def test_a_position_is_refused_if_it_missed_the_deletes_of_a_dropped_partition(self) -> None:
        self.db.write(self.name, {"p": [1]}, primary_key="p", partition_by="p")
        with self.db.follow(self.name, timeout=120) as follower:
            take(follower, 1)
            before = follower.position
            self.db.drop_partition(self.name, "p=1")
            self.db.write(self.name, {"p": [1]})
            self.assertEqual(take(follower, 2), [(1, "-D"), (1, "+I")])
            after = follower.position
        with self.assertRaisesRegex(tidemark.AbortedError, "partition was dropped"):
            self.db.follow(self.name, start=before)
        self.assertEqual(len(after), 1)
        self.db.follow(self.name, start=after).close()

    def test_an_abandoned_follower_ends_its_threads(self) -> None:
        self.db.write(self.name, {"n": [1]}, buckets=2)
        follower = self.db.follow(self.name, timeout=120)
        next(follower)
        threads = [thread for thread in threading.enumerate() if thread.name == "tidemark-follow"]
        self.assertEqual(len(threads), 2)
        del follower
        for thread in threads:
            thread.join(120)
            self.assertFalse(thread.is_alive())

    def test_follows_a_topic(self) -> None:
        shell(f"tidemark topic create {self.name}.a; echo hello | tidemark produce {self.name}.a")
        with self.db.follow(f"kafka.{self.name}.a", columns=["value"], timeout=120) as follower:
            self.assertEqual(take(follower, 1), [(b"hello",)])
        self.assertEqual(self.db.sql(f'select "offset" from kafka."{self.name}.a"').fetchall(), [(0,)])

    def test_a_position_notices_a_topic_that_was_created_again(self) -> None:
        topic, fill = f"kafka.{self.name}", f"tidemark topic create {self.name}; seq 3 | tidemark produce {self.name}"
        shell(fill)
        with self.db.follow(topic, timeout=120) as follower:
            take(follower, 3)
            position = follower.position
        self.db.follow(topic, start=position).close()
        shell(f"tidemark topic delete {self.name}; {fill}")
        with self.assertRaisesRegex(tidemark.InvalidError, 'created again.*start="earliest"'):
            self.db.follow(topic, start=position)
