import datetime as dt
import io
import subprocess
import sys
import threading
import types
import warnings
from collections.abc import Callable, Iterator
from decimal import Decimal
from typing import Any
from unittest import mock

import duckdb
import pandas as pd
import polars as pl
import pyarrow as pa
import pyarrow.csv
from support import ServerTest, restart, shell

import tidemark
from tidemark._client import feed as _feed
from tidemark._client import write as _write


class WriteTest(ServerTest):
    def rows(self, order: str) -> list[dict[str, Any]]:
        return list(self.db.table(self.name).to_arrow().sort_by(order).to_pylist())

    def test_a_write_works_while_another_thread_imports_polars(self) -> None:
        with mock.patch.dict(sys.modules, polars=types.ModuleType("polars")):
            self.db.write(self.name, {"n": [1]})
        self.assertEqual(self.rows("n"), [{"n": 1}])

    def test_a_thread_writes_after_the_main_thread_has_ended(self) -> None:
        script = f"""if True:
            import threading, tidemark
            db = tidemark.connect()
            db.write("{self.name}", [dict(n=0)], buckets=3, bucket_key="n")
            def write_later():
                threading.main_thread().join()
                db.write("{self.name}", dict(n=range(1, 20)))
            threading.Thread(target=write_later).start()
        """
        subprocess.run([sys.executable, "-c", script], check=True)
        self.assertEqual(self.rows("n"), [{"n": n} for n in range(20)])

    def test_a_frame_or_file_with_a_bad_value_stores_nothing(self) -> None:
        self.db.create_table(self.name, pa.schema([("id", pa.int64()), pa.field("n", pa.int8(), False)]), primary_key="id")
        count = 20_000  # which make several batches

        def sources(last: int | None) -> list[Any]:
            rows = pa.table({"id": range(count), "n": [*[1] * (count - 1), last]})
            text = io.BytesIO()
            pyarrow.csv.write_csv(rows, text)
            return [rows, pl.from_arrow(rows), duckdb.from_arrow(rows), pyarrow.csv.open_csv(io.BytesIO(text.getvalue()))]

        for bad in [*sources(300), *sources(None)]:
            with self.assertRaisesRegex(tidemark.InvalidError, '"n"'):
                self.db.write(self.name, bad)
        text = io.BytesIO(b"id,n\n" + b"1,1\n" * 1000 + b"2,x\n")
        with mock.patch.object(_write, "_GATHER_BYTES", 100), self.assertRaises(pa.ArrowInvalid):
            self.db.write(self.name, pyarrow.csv.open_csv(text, pyarrow.csv.ReadOptions(block_size=256)))
        self.assertEqual(self.rows("id"), [])
        self.assertEqual([self.db.write(self.name, good) for good in sources(2)], [count] * 4)

    def test_a_frame_with_a_text_that_is_too_long_stores_nothing(self) -> None:
        code = pa.field("code", pa.string(), metadata={"tidemark.sql_type": "char(3)"})
        self.db.create_table(self.name, pa.schema([("id", pa.int64()), code]), primary_key="id", buckets=3)
        with self.assertRaisesRegex(tidemark.InvalidError, "too long"):
            self.db.write(self.name, pa.table({"id": range(100), "code": [*["a"] * 99, "abcd"]}))
        self.assertEqual(self.rows("id"), [])
        self.assertEqual(self.db.write(self.name, pa.table({"id": range(100), "code": ["a"] * 100})), 100)

    def test_a_dict_of_strings_is_not_split_into_characters(self) -> None:
        with self.assertRaisesRegex(tidemark.InvalidError, "for one row"):
            self.db.write(self.name, {"from": "OSL", "to": "KIX"})

    def test_takes_the_frames_of_every_library(self) -> None:
        frames: list[Any] = [
            pa.table({"n": [0], "s": ["0"]}),
            pa.record_batch({"n": [1], "s": pa.array(["1"], pa.string_view())}),
            pd.DataFrame({"n": [2], "s": pd.Categorical(["2"])}),
            pl.DataFrame({"s": ["3"], "n": [3]}, schema_overrides={"s": pl.Categorical}),
            pl.LazyFrame({"n": [4], "s": ["4"]}),
            duckdb.sql("select 5 as n, '5' as s"),
            {"n": [6], "s": ["6"]},
            [{"n": 7, "s": "7"}],
            self.db.sql("select 8 as n, '8' as s"),
        ]
        self.assertEqual([self.db.write(self.name, frame) for frame in frames], [1] * 9)
        self.assertEqual(self.db.write(self.name, frames[0].slice(0, 0)), 0)
        self.assertEqual(self.rows("n"), [{"n": n, "s": str(n)} for n in range(9)])
        self.assertEqual(self.db.write(self.name + "_copy", self.db.table(self.name, where="n > 6")), 2)
        with self.assertRaisesRegex(TypeError, "cannot write a str"):
            self.db.write(self.name, "text")
        with self.assertRaisesRegex(tidemark.InvalidError, 'no column "other"'):
            self.db.write(self.name, {"other": [1]})

    def test_large_batches_are_compressed_unless_that_is_turned_off(self) -> None:
        rows = pa.table({"s": ["some text" * 20] * 300})  # below 64 KiB, a bucket's size tells how they were sent
        plain = tidemark.connect(self.db._connection.uri, compression="none")
        self.addCleanup(plain.close)
        sizes = []
        for db, name in (self.db, self.name), (plain, self.name + "_plain"):
            db.write(name, rows)
            self.assertEqual(db.table(name).to_arrow(), rows)
            bucket = db._connection.describe(name).placements[0]["bucket"]
            sizes.append(db._connection.action("describe_bucket", bucket=bucket)["bytes"])
        self.assertLess(10 * sizes[0], sizes[1])
        with self.assertRaisesRegex(tidemark.InvalidError, "not 'gzip'"):
            tidemark.connect(compression="gzip")

    def test_a_key_that_only_later_dicts_have_is_kept(self) -> None:
        self.db.write(self.name, [{"a": 1}, {"a": 2, "b": "x"}])
        self.assertEqual(self.rows("a"), [{"a": 1, "b": None}, {"a": 2, "b": "x"}])

    def test_a_pandas_index_becomes_columns_or_a_warning(self) -> None:
        frame = pd.DataFrame({"k": ["a", "b"], "j": [1, 2], "v": [3, 4]})
        cases = {
            "plain": (frame, ["k", "j", "v"]),
            "named": (frame.set_index("j"), ["j", "k", "v"]),
            "multi": (frame.set_index(["v", "j"]), ["v", "j", "k"]),
            "kept": (frame.set_index("j", drop=False), ["k", "j", "v"]),
            "filtered": (frame[frame.j > 1], ["index", "k", "j", "v"]),
        }
        with warnings.catch_warnings(action="error"):
            for case, (data, columns) in cases.items():
                self.db.write(self.name + case, data)
                self.assertEqual(self.db.table(self.name + case).to_arrow().column_names, columns)
            self.db.write(self.name + "plain", frame[frame.j > 1], index=False)
        with self.assertWarnsRegex(UserWarning, "the table has no column 'index'") as caught:
            self.db.write(self.name + "plain", frame[frame.j > 1])
        self.assertEqual(caught.filename, __file__)
        self.assertEqual(self.db.table(self.name + "plain").count_rows(), 4)

    def test_options_create_a_table_and_must_match_an_existing_one(self) -> None:
        options: dict[str, Any] = {"primary_key": "id", "buckets": 3, "retention": dt.timedelta(days=1), "row_ttl": dt.timedelta(hours=1)}
        self.db.write(self.name, {"id": [1]}, **options)
        self.db.write(self.name, {"id": [1]}, **options)
        self.assertEqual(self.db.table(self.name).options["retention_ms"], 86_400_000)
        self.assertEqual(self.db.table(self.name).options["row_ttl_ms"], 3_600_000)
        self.assertNotIn("row_ttl_ms", self.db.alter_table(self.name, row_ttl=dt.timedelta(0)).options)
        with self.assertRaisesRegex(tidemark.InvalidError, "exists with buckets=3, not 4"):
            self.db.write(self.name, {"id": [2]}, buckets=4)
        with self.assertRaisesRegex(tidemark.InvalidError, "primary_keys"):
            self.db.write(self.name + "x", {"id": [2]}, primary_keys="id")

    def test_a_table_is_created_with_a_lake(self) -> None:
        self.db.write(self.name, {"n": [1, 2]}, lake=True, lake_freshness=dt.timedelta(minutes=1))
        shell(f"tidemark table sync {self.name}")
        self.db.write(self.name, {"n": [3]}, lake=True)
        self.assertEqual(self.db.sql(f"select sum(n) from {self.name} where n > 1").fetchall(), [(5,)])

    def test_rows_reach_the_buckets_in_which_lookups_find_them(self) -> None:
        schema = {"at": pa.timestamp("ms", "UTC"), "who": pa.string(), "n": pa.int16(), "v": pa.decimal128(9, 2)}
        key = ["at", "who", "n"]
        self.db.create_table(self.name, schema, primary_key=key, partition_by="day(at)", buckets=2)
        times = [dt.datetime(2026, 1, 1 + n % 3, tzinfo=dt.UTC) for n in range(50)]
        data = pa.table({"n": range(50), "at": times, "who": [f"w/{n}" for n in range(50)], "v": range(50)})
        self.db.write(self.name, data)
        self.assertEqual(self.db.lookup(self.name, data).num_rows, 50)
        self.assertEqual((self.db.get(self.name, times[7], "w/7", 7) or {})["v"], Decimal(7))
        self.assertEqual(self.db.lookup(self.name, [times[0]]).num_rows, 17)
        self.assertEqual(self.db.delete(self.name, [(times[7], "w/7", 7), (times[0].replace(year=2000), "", 1)]), 2)
        self.assertIsNone(self.db.get(self.name, times[7], "w/7", 7))
        self.db.delete(self.name, data.slice(10))
        self.assertEqual([row["n"] for row in self.rows("n")], [0, 1, 2, 3, 4, 5, 6, 8, 9])

    def test_keys_are_checked(self) -> None:
        self.db.write(self.name, {"id": [1], "v": ["a"]}, primary_key="id")
        for keys in (1.5, (1, 2), [None], {"v": ["a"]}):
            with self.subTest(keys), self.assertRaises(tidemark.InvalidError):
                self.db.delete(self.name, keys)
        self.assertEqual(self.db.delete(self.name, []), 0)
        self.assertEqual(self.db.lookup(self.name, []).num_rows, 0)
        self.assertEqual(self.db.get(self.name, 1), {"id": 1, "v": "a"})

    def test_a_changelog_is_applied(self) -> None:
        source = self.name + "_source"
        self.db.write(source, {"id": [1, 2, 1], "v": ["a", "b", "c"]}, primary_key="id")
        self.db.delete(source, 2)
        self.db.write(self.name, self.db.table(source, changes=True), primary_key="id", buckets=2)
        self.assertEqual(self.rows("id"), [{"id": 1, "v": "c"}])

    def test_a_table_that_sums_refuses_the_updates_of_a_changelog(self) -> None:
        self.db.write(self.name, {"id": [1], "n": [10]}, primary_key="id", aggregates={"n": "sum"})
        with self.assertRaisesRegex(tidemark.InvalidError, "sums column 'n'"):
            self.db.write(self.name, {"id": [1, 1], "n": [10, 12], "_change": ["-U", "+U"]})
        self.assertEqual(self.rows("id"), [{"id": 1, "n": 10}])

    def test_a_batch_whose_changes_are_too_large_is_halved(self) -> None:
        self.db.write(self.name, {"id": range(40), "n": [1] * 40, "v": [b"x" * (1 << 20)] * 40}, primary_key="id")
        self.assertEqual(self.db.write(self.name, {"id": range(40), "n": [2] * 40}), 40)
        self.assertEqual(self.db.table(self.name).to_arrow(["n"])["n"].to_pylist(), [2] * 40)

    def test_rows_are_stored_once_when_acknowledgements_are_lost_in_a_restart(self) -> None:
        self.db.create_table(self.name, {"n": pa.int64(), "p": pa.int64()}, partition_by="p", buckets=2, bucket_key="n")
        send = _write.Writer._send
        kills = [restart]

        def lose_acknowledgements(writer: _write.Writer, client: Any, bucket: Any) -> None:
            if bucket.sequence == 1 and bucket.target == ("p=0", 0) and kills:
                copy = _write._Bucket(bucket.target, bucket.writer_id, bucket.id, sequence=1)
                copy.pending = bucket.pending.copy()
                send(writer, client, copy)
                bucket.sent = copy.sent
                kills.pop()()
            send(writer, client, bucket)

        def batches() -> Iterator[pa.RecordBatch]:
            for start in range(0, 3000, 1000):
                numbers = range(start, start + 1000)
                yield pa.record_batch({"n": numbers, "p": [n % 3 for n in numbers]})

        with (
            mock.patch.object(_write, "_GATHER_BYTES", 16_000),
            mock.patch.object(_write.Writer, "_send", lose_acknowledgements),
        ):
            self.db.write(self.name, pa.RecordBatchReader.from_batches(self.db.table(self.name).schema, batches()))
        self.assertEqual(kills, [])
        self.assertEqual([row["n"] for row in self.rows("n")], list(range(3000)))

    def test_a_partition_that_is_dropped_during_a_write_is_created_again(self) -> None:
        table = self.db.create_table(self.name, {"p": pa.int64(), "n": pa.int64()}, partition_by="p")

        def batches() -> Iterator[pa.RecordBatch]:
            yield pa.record_batch({"p": [1], "n": [1]})
            self.db.drop_partition(self.name, "p=1")
            yield pa.record_batch({"p": [1], "n": [2]})

        with mock.patch.object(_write, "_GATHER_BYTES", 1):
            self.db.write(self.name, pa.RecordBatchReader.from_batches(table.schema, batches()))
        self.assertEqual(self.rows("n"), [{"p": 1, "n": 2}])

    def test_the_rows_of_a_slow_stream_are_stored_while_it_waits(self) -> None:
        schema = pa.schema({"n": pa.int64()})
        stored = threading.Semaphore(0)
        store = _write.Writer._store
        caller = threading.get_ident()

        def store_and_tell(*arguments: Any) -> None:
            store(*arguments)
            stored.release()

        def batches() -> Iterator[pa.RecordBatch]:
            for n in range(3):
                self.assertEqual(threading.get_ident(), caller)
                yield pa.record_batch([[n]], schema)
                self.assertTrue(stored.acquire(timeout=60))
                self.assertEqual(self.db.table(self.name).count_rows(), n + 1)

        with mock.patch.object(_feed, "_LINGER_SECONDS", 0), mock.patch.object(_write.Writer, "_store", store_and_tell):
            self.assertEqual(self.db.write(self.name, pa.RecordBatchReader.from_batches(schema, batches())), 3)

    def test_rows_that_are_refused_while_a_stream_waits_end_the_write(self) -> None:
        schema = pa.schema({"n": pa.int64()})

        def batches() -> Iterator[pa.RecordBatch]:
            yield pa.record_batch([[None]], schema)
            for thread in threading.enumerate():
                if thread.name == "tidemark-linger":
                    thread.join()
            yield pa.record_batch([[1]], schema)

        with mock.patch.object(_feed, "_LINGER_SECONDS", 0), self.assertRaisesRegex(tidemark.InvalidError, "null"):
            self.db.write(self.name, pa.RecordBatchReader.from_batches(schema, batches()), primary_key="n")
        self.assertNotIn(self.name, self.db.tables())

    def test_a_connection_is_one_writer_until_a_write_fails(self) -> None:
        connection = self.db._connection
        with mock.patch.object(connection, "action", side_effect=connection.action) as action:
            for n in range(8):
                self.db.write(self.name, {"n": [n, n + 100]}, primary_key="n", buckets=2)
                self.db.delete(self.name, n + 100)
            with self.assertRaises(tidemark.InvalidError):
                self.db.write(self.name, {"n": ["text"]})
            self.db.write(self.name, {"n": [8]})
            with mock.patch("os.getpid", return_value=-1):
                self.db.write(self.name, {"n": [9]})
        self.assertEqual([call.args for call in action.call_args_list].count(("init_writer",)), 3)
        self.assertEqual(self.rows("n"), [{"n": n} for n in range(10)])

    def actions_of(self, work: Callable[[], object]) -> list[tuple[str, int]]:
        """Returns each action and the size of its result."""
        calls = []
        action_once = self.db._connection.action_once

        def record(action: str, /, **body: Any) -> Any:
            result = action_once(action, **body)
            calls.append((action, len(str(result))))
            return result

        with mock.patch.object(self.db._connection, "action_once", record):
            work()
        return calls

    def test_a_write_asks_for_no_more_as_partitions_accumulate(self) -> None:
        def write_and_delete() -> None:
            self.db.write(self.name, {"day": [0, 1]})
            self.db.delete(self.name, [1, -1])

        self.db.write(self.name, {"day": list(range(70))}, primary_key="day", partition_by="day")
        early = self.actions_of(write_and_delete)
        created = [name for name, _ in self.actions_of(lambda: self.db.write(self.name, {"day": list(range(70, 140))}))]
        self.assertEqual([name for name in created if name.startswith("create")], ["create_partitions"])
        late = self.actions_of(write_and_delete)
        self.assertEqual([name for name, _ in late], [name for name, _ in early])
        self.assertLess(sum(size for _, size in late), 1.1 * sum(size for _, size in early))
        self.assertEqual(len(self.db._connection.describe_whole(self.name).placements), 140)

        self.assertEqual([row["day"] for row in self.rows("day")], [0, *range(2, 140)])
        with self.db.follow(self.name, timeout=60) as follower:
            self.assertTrue(any(0 in batch["day"].to_pylist() for batch in follower))

    def test_a_batch_that_the_server_takes_for_a_repetition_is_reported(self) -> None:
        self.db.write(self.name, {"n": [1]})
        self.db._writers._idle[0].resume.clear()
        with self.assertRaisesRegex(tidemark.AbortedError, "another client"):
            self.db.write(self.name, {"n": [2]})
        self.db.write(self.name, {"n": [2]})
        self.assertEqual(self.rows("n"), [{"n": 1}, {"n": 2}])

    def test_a_misspelt_option_is_named(self) -> None:
        for _ in ("missing", "existing"):
            with self.assertRaisesRegex(tidemark.InvalidError, "unknown option 'primarykey'; did you mean primary_key"):
                self.db.write(self.name, {"id": [1]}, primarykey="id")
            self.db.write(self.name, {"id": [1]})

    def test_refused_first_rows_leave_no_table(self) -> None:
        required = pa.table({"n": [None]}, pa.schema([pa.field("n", pa.int64(), nullable=False)]))
        refused: list[tuple[Any, dict[str, Any]]] = [
            (required, {}),
            ({"id": [1, None]}, {"primary_key": "id"}),
            ({"id": [1], "_change": ["gone"]}, {"primary_key": "id"}),
            ({"id": [1, 1], "n": [1 << 62] * 2}, {"primary_key": "id", "aggregates": {"n": "sum"}}),
        ]
        for data, options in refused:
            with self.assertRaises(tidemark.InvalidError):
                self.db.write(self.name, data, **options)
            self.assertNotIn(self.name, self.db.tables())
