import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta

import pyarrow as pa
from support import ServerTest

import tidemark


class RebuildTest(ServerTest):
    def test_changes_the_key_and_names_the_rows_that_prevent_it(self) -> None:
        rows = {"id": pa.array([1, 2], pa.int32()), "cust": ["Ana", "Ana"]}
        self.db.write(self.name, rows, primary_key="id")
        check = self.db.check_rebuild(self.name, primary_key="cust")
        self.assertEqual(check.rows, 2)
        self.assertIn('both have cust="Ana"', check.findings[0])
        with self.assertRaisesRegex(tidemark.RebuildStoppedError, "would merge"):
            self.db.rebuild_table(self.name, primary_key="cust")
        self.assertEqual(self.db.rebuild_status(self.name).findings, check.findings)

        done = self.db.rebuild_table(self.name, buckets=3, types={"id": pa.int64()}, rename={"cust": "customer"})
        self.db.write(self.name, {"id": [1 << 40], "customer": ["Bo"]})
        self.assertEqual(self.db.get(self.name, 2), {"id": 2, "customer": "Ana"})
        self.assertEqual(self.db.table(self.name).count_rows(), 3)
        assert done.old_table is not None
        self.assertEqual(self.db.table(done.old_table).to_arrow().sort_by("id")["cust"].to_pylist(), ["Ana", "Ana"])
        with self.assertRaisesRegex(tidemark.Error, "done already"):
            self.db.cancel_rebuild(self.name)

    def test_leaves_rows_out(self) -> None:
        self.db.write(self.name, {"person": [1, 2, 2], "page": ["a", "b", "c"]})
        with self.assertRaisesRegex(tidemark.InvalidError, "empty"):
            self.db.rebuild_table(self.name, where="")
        self.assertEqual(self.db.check_rebuild(self.name, where="person != 1").left_out, 1)
        done = self.db.rebuild_table(self.name, where="person != 1", primary_key="person", keep="first")
        self.assertEqual(done.left_out, 2)
        self.assertEqual(self.db.table(self.name).to_arrow().to_pylist(), [{"person": 2, "page": "b"}])

    def test_a_zero_is_refused_rather_than_taken_for_the_default(self) -> None:
        self.db.write(self.name, {"id": [1]})
        with self.assertRaisesRegex(tidemark.InvalidError, "at least 5 minutes"):
            self.db.rebuild_table(self.name, keep_old=timedelta(0))
        with self.assertRaisesRegex(tidemark.InvalidError, "at least one bucket"):
            self.db.rebuild_table(self.name, buckets=0)
        with self.assertRaisesRegex(TypeError, "keep_old is a timedelta"):
            self.db.rebuild_table(self.name, keep_old=600)  # type: ignore[arg-type]

    def test_a_write_that_is_under_way_goes_on_in_the_new_table(self) -> None:
        schema = pa.schema({"id": pa.int64(), "zone": pa.int64(), "n": pa.int64()})
        layouts: list[dict[str, object]] = [
            {"buckets": 2},
            {"buckets": 2, "primary_key": "id", "aggregates": {"n": "sum"}},
            {"primary_key": ["zone", "id"], "partition_by": "zone"},
        ]
        for i, layout in enumerate(layouts):
            name = f"{self.name}_{i}"
            self.db.create_table(name, schema, **layout)

            def batches(name: str = name) -> Iterator[pa.RecordBatch]:
                # The writer has described the old table by now, and holds this batch back until the end.
                yield pa.record_batch([[1, 2, 3], [1, 2, 3], [1, 1, 1]], schema=schema)
                self.db.rebuild_table(name, buckets=3, rename={"zone": "area"}, types={"area": pa.string()})
                yield pa.record_batch([[4], [4], [1]], schema=schema)

            self.db.write(name, pa.record_batch([[0], [1], [1]], schema=schema))
            self.assertEqual(self.db.write(name, pa.RecordBatchReader.from_batches(schema, batches())), 4)
            stored = self.db.table(name).to_arrow().sort_by("id").to_pydict()
            self.assertEqual(stored, {"id": [0, 1, 2, 3, 4], "area": ["1", "1", "2", "3", "4"], "n": [1] * 5})

    def test_a_write_goes_on_after_more_statements_than_its_table_lists(self) -> None:
        self.db.write(self.name, {"n": list(range(20))})
        schema = pa.schema({"n": pa.int64()})
        with self.db.follow(self.name, timeout=120) as follower:
            next(follower)
            position = follower.position

        def batches() -> Iterator[pa.RecordBatch]:
            yield pa.record_batch([[100]], schema=schema)
            for n in range(20):
                self.db.sql(f"delete from {self.name} where n = {n}")
            yield pa.record_batch([[101]], schema=schema)

        self.assertEqual(self.db.write(self.name, pa.RecordBatchReader.from_batches(schema, batches())), 2)
        self.assertEqual(self.db.table(self.name).to_arrow()["n"].to_pylist(), [100, 101])
        with self.assertRaises(tidemark.ReplacedError):
            self.db.follow(self.name, start=position)

    def test_no_write_beside_rebuilds_is_lost_or_doubled(self) -> None:
        self.db.write(self.name, {"id": list(range(20)), "n": [0] * 20}, primary_key="id", aggregates={"n": "sum"})
        ended = threading.Event()
        acknowledged = []

        def add() -> None:
            while not ended.is_set():
                acknowledged.append(self.db.write(self.name, {"id": list(range(20)), "n": [1] * 20}))

        with ThreadPoolExecutor(1) as pool:
            writing = pool.submit(add)
            try:
                for buckets in (4, 2, 5):
                    self.db.rebuild_table(self.name, buckets=buckets)
            finally:
                ended.set()
            writing.result()
        self.assertEqual(self.db.table(self.name).to_arrow()["n"].to_pylist(), [len(acknowledged)] * 20)

    def test_a_follower_is_told_that_the_offsets_begin_anew(self) -> None:
        self.db.write(self.name, {"n": [1]})
        with self.db.follow(self.name, timeout=120) as follower:
            next(follower)
            position = follower.position
            self.db.rebuild_table(self.name, buckets=2)
            with self.assertRaisesRegex(tidemark.ReplacedError, "offsets begin again"):
                next(follower)
        with self.assertRaisesRegex(tidemark.ReplacedError, "offsets begin again"):
            self.db.follow(self.name, start=position)

    def test_renames_and_swaps(self) -> None:
        first, second = self.name + "a", self.name + "b"
        self.db.write(self.name, {"n": [1]})
        self.db.write(second, {"n": [2]})
        self.db.rename_table(self.name, first)
        self.db.swap_tables(first, second)
        self.assertEqual([self.db.table(name).to_arrow()["n"].to_pylist() for name in (first, second)], [[2], [1]])
        self.assertNotIn(self.name, self.db.tables())
