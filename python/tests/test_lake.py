"""db.sql over the files of a lake gives what it gives over Flight."""

import datetime as dt
import gc
import random
import sys
import tempfile
import threading
import uuid
from decimal import Decimal
from typing import Any
from unittest import mock

import duckdb
import pyarrow as pa
import pyarrow.parquet as pq
from support import ServerTest, shell

import tidemark
from tidemark._client.connection import Connection
from tidemark._engine.lake.cache import File, FileCache, fetch_range

NAN, INF = float("nan"), float("inf")
TIMES = [-(2**31) - 1, -1, 0, 1_700_000_001]
FROM_FILES = {
    **{
        name: pa.array([-(2 ** (bits - 1)) if name[0] == "i" else 0, 1, 2, 2 ** (bits - (name[0] == "i")) - 1], name)
        for bits in (8, 16, 32, 64)
        for name in (f"int{bits}", f"uint{bits}")
    },
    **{f"ts_{unit}": pa.array(TIMES, pa.timestamp(unit)) for unit in ("s", "ms", "us", "ns")},
    **{f"tz_{unit}": pa.array(TIMES, pa.timestamp(unit, "Asia/Tokyo")) for unit in ("s", "ms", "us")},
    **{f"for_{unit}": pa.array(TIMES, pa.duration(unit)) for unit in ("s", "ms", "us")},
    "time_s": pa.array([0, 1, 2, 86399], pa.time32("s")),
    "time_ms": pa.array([0, 1, 2, 86399999], pa.time32("ms")),
    "time_us": pa.array([0, 1, 2, 86399999999], pa.time64("us")),
    "bool": pa.array([False, False, True, True]),
    "float32": pa.array([-0.0, 0.1, 2, NAN], pa.float32()),
    "float64": pa.array([-INF, -0.0, 0.1, NAN]),
    "date": pa.array([-719162, -1, 0, 2932896], pa.date32()),
    "file_index": pa.array(["", "a'\0", "é" * 5000, "😀"]),
    'File "row" number': pa.array([b"", b"\\x00", b"\x80", b"\xff" * 5000]),
    "file_row_number": pa.array([b"\0" * 16, b"a" * 16, b"\x80" * 16, b"\xff" * 16], pa.binary(16)),
    "uuid": pa.array([uuid.UUID(int=n).bytes for n in (0, 1, 2**127, 2**128 - 1)], pa.uuid()),
    **{
        f"decimal{digits}": pa.array(map(Decimal, ["-" + "9" * (digits - 2), "-0.01", "0", "1.28"]), kind(digits, 2))
        for kind, digits in [(pa.decimal32, 5), (pa.decimal64, 18), (pa.decimal128, 20), (pa.decimal128, 38)]
    },
    "null": pa.nulls(4),
    "list": pa.array([[], [None], [1, 2], [255]], pa.list_(pa.uint8())),
    "map": pa.array([[], [("a", None)], [("b", 1), ("a", 2)], [("c", 3)]], pa.map_(pa.string(), pa.int16())),
    "struct": pa.array(
        [{"x y": None}, {"x y": 1.0, "at": []}, {"x y": 2.0, "at": [{"t": dt.date.min}, None]}, {"x y": NAN}]
    ),
}
OVER_FLIGHT = [
    pa.array([-1, 1001], pa.timestamp("ns", "UTC")),
    pa.array([[-1], [1001]], pa.list_(pa.timestamp("ns"))),
    pa.array([-86400000, 0], pa.date64()),
    pa.array([0, 86399], pa.time32("s")),
    pa.array([[dt.time(1)], []]),
    pa.array([[([1], 2)], []], pa.map_(pa.list_(pa.int64()), pa.int64())),
    pa.array(["{", "1"], pa.json_()),
]


class LakeTest(ServerTest):
    def setUp(self) -> None:
        super().setUp()
        self.flight = self.enterContext(tidemark.connect())
        with mock.patch.dict(sys.modules, {"tidemark._engine.lake.filesystem": None}):  # as without fsspec
            self.flight.sql("select 1")

    def create(self, rows: Any, **options: Any) -> None:
        self.db.write(self.name, rows, lake=True, lake_freshness=dt.timedelta(days=1), **options)
        self.sync()

    def sync(self) -> None:
        self.db._connection.action("sync_table", name=self.name)

    def reads_files(self, db: tidemark.Database) -> bool:
        return "PARQUET" in db.sql(f"explain from {self.name}").fetchall()[0][1].upper()

    def check(self, *queries: str, from_files: bool = True) -> None:
        self.assertEqual((self.reads_files(self.db), self.reads_files(self.flight)), (from_files, False))
        for query in queries or ("select columns(*)::varchar from T order by all", "select count(*) from (from T)"):
            got, want = (db.sql(query.replace(" T", f" {self.name}")) for db in (self.db, self.flight))
            self.assertEqual((got.columns, got.types, got.fetchall()), (want.columns, want.types, want.fetchall()))

    def test_values_types_and_filters_are_as_over_flight(self) -> None:
        rows = pa.table({name: pa.concat_arrays([a, pa.nulls(1, a.type)]) for name, a in FROM_FILES.items()})
        self.create(rows)
        for db in self.db, self.flight:
            db.sql("set timezone = 'Pacific/Chatham'; set binary_as_string = true")
        self.check("describe T", "select columns(*)::varchar from T")
        self.db.sql(f"create temp table copied as from {self.name}")
        conditions = ['struct."x y" > 5', "float32 > 5", "float64 > 5"]
        for name, kind, *_ in self.db.sql(f"describe {self.name}").fetchall():
            column = '"' + name.replace('"', '""') + '"'
            if name not in ("null", "list", "map", "struct", "file_index"):
                ((low, high),) = self.db.sql(
                    f"select min({column})::varchar, max({column})::varchar from copied"
                ).fetchall()
                conditions += [f"{column} = '{low}'::{kind}", f"{column} >= '{high}'::{kind}"]
        counts = "select " + ", ".join(f"(select count(*) from T where {condition})" for condition in conditions)
        got, want = (self.db.sql(counts.replace("from T", f"from {t}")).fetchall()[0] for t in (self.name, "copied"))
        self.assertEqual(dict(zip(conditions, got, strict=True)), dict(zip(conditions, want, strict=True)))
        self.db.write(self.name, rows)
        self.check("describe T", "select columns(*)::varchar from T", "select count(*) from (from T)")
        for limit in "_SHORT_TAIL_ROWS", "_SHORT_TAIL_BYTES":
            with mock.patch(f"tidemark._engine.lake.lakes.{limit}", 0):
                self.check("describe T", "select columns(*)::varchar from T", "select count(*) from (from T)")

    def test_any_text_can_name_a_nested_field(self) -> None:
        names = ["it's", 'a"b', "back\\slash", "\\'", "{x=1}, [", "NULL", " é\n"]
        self.create(pa.table({"s'\\": [dict.fromkeys(names, 1)]}))
        self.check("describe T", "from T")

    def test_the_changed_rows_of_a_primary_key_have_the_same_types(self) -> None:
        rows = pa.table(FROM_FILES)
        self.create(rows, primary_key=["int8", "uuid", "ts_ns", "tz_s", "decimal20", "date", "bool", "file_row_number"])
        self.check("describe T")
        self.db.write(self.name, rows.slice(1, 2).drop_columns("int16").append_column("int16", [[7, 8]]))
        self.check("describe T", "select columns(*)::varchar from T order by all")

    def test_a_local_file_is_not_read_from_the_cache_once_it_has_changed(self) -> None:
        path = f"{self.enterContext(tempfile.TemporaryDirectory())}/rows.parquet"
        for n in range(3):
            pq.write_table(pa.table({"n": [n]}), path)
            self.assertEqual(self.db.sql("from read_parquet(?)", [path]).fetchall(), [(n,)])

    def test_other_types_are_read_over_flight(self) -> None:
        for values in OVER_FLIGHT:
            with self.subTest(values.type):
                self.name += "x"
                self.create(pa.table({"value": values}), lake_portable_types=True)
                self.check(from_files=False)

    def test_columns_follow_their_changes(self) -> None:
        self.create(pa.table({"a": pa.array([1], pa.int8()), "b": [2], "gone": [3], "s": [{"x": 4}], "z": [None]}))
        self.db.alter_table(self.name, drop=["gone"], rename={"a": "b", "b": "a"})
        grown = pa.struct({"x": pa.int64(), "y": pa.string()})
        self.db.alter_table(self.name, add={"gone": pa.string()}, widen={"b": pa.int64(), "s": grown, "z": pa.bool_()})
        self.db.write(self.name, [{"a": 5, "b": 2**40, "gone": "new", "s": {"y": "y"}, "z": True}])
        self.check()
        self.db.alter_table(self.name, widen={"a": pa.string()})
        self.assertEqual(self.db.sql(f"select a from {self.name}").fetchall(), [("2",), ("5",)])
        self.sync()
        self.check()
        self.db.alter_table(self.name, rename={"s.x": "w"})
        self.check(from_files=False)

    def test_trimmed_rows_and_dropped_partitions_are_left_out(self) -> None:
        self.create({"n": range(100), "p": [1, 2] * 50}, partition_by="p")
        self.db.write(self.name, {"n": [100, 101], "p": [1, 3]})
        self.db.drop_partition(self.name, "p=2")
        bucket = self.db._connection.describe(self.name).placements[0]["bucket"]
        self.db._connection.action("trim", bucket=bucket, offset=7)
        self.check("from T")
        self.assertEqual(self.db.sql(f"select min(n), count(*) from {self.name}").fetchall(), [(14, 45)])

    def test_trimmed_rows_are_left_out_wherever_a_sorted_file_has_them(self) -> None:
        self.create({"n": range(40_000), "k": [n * 7 % 100 for n in range(40_000)]}, sort_by="k", bloom_filter=["n"])
        bucket = self.db._connection.describe(self.name).placements[0]["bucket"]
        self.db._connection.action("trim", bucket=bucket, offset=7)
        query = f"select min(n), count(*) from {self.name}"
        self.assertEqual(self.db.sql(query).fetchall(), [(7, 39_993)])
        self.sync()
        self.check("from T where k = 7 order by n")
        self.assertEqual(self.db.sql(query).fetchall(), [(7, 39_993)])
        self.db.alter_table(self.name, sort_by=[])
        self.assertNotIn("sort_by", self.db._connection.describe(self.name).options)

    def test_a_primary_key_has_its_newest_row(self) -> None:
        def rows(keys: Any, value: int) -> pa.Table:
            ids = pa.array([uuid.UUID(int=len(key)).bytes for key in keys], pa.uuid())
            return pa.table({"k": keys, "id": ids, "v": [value] * len(keys)})

        self.create(
            rows([f"{letter}{n}" for letter in "aA" for n in range(200)], 0), primary_key=["k", "id"], buckets=4
        )
        self.db.sql("set default_collation = nocase")
        for step in range(1, 4):  # from the second on, the buckets share their files
            self.db.write(self.name, rows([f"new{step}"], step))
            self.check("select k, v from T order by encode(k)")
            self.db.write(self.name, rows([f"a{n}" for n in range(0, 200, 6 + step)] + ["brief"], step))
            self.db.delete(self.name, rows([f"A{step}", "brief", "a0"], 0).select(["k", "id"]))
            self.db.write(self.name, rows(["a0"], -step))
            self.check("select k, v from T order by encode(k)", "select count(*) from (from T)")
            self.sync()
            self.check("select k, v from T order by encode(k)", "select count(*) from T where v = 0")

    def test_random_changes_give_duckdbs_rows_whether_found_by_position_or_by_key(self) -> None:
        action_once = Connection.action_once
        positions = []

        def without_positions(connection: Connection, action: str, /, **body: Any) -> Any:
            result = action_once(connection, action, **body)
            result.pop("located", None)
            for file in result.get("files", []):
                positions.extend(file.pop("replaced", []))
            return result

        rng = random.Random(1)
        reference = duckdb.connect()
        reference.execute(f"create table {self.name} (k bigint primary key, v bigint)")
        reference.execute(f"insert into {self.name} select range, 0 from range(200)")
        self.create(reference.table(self.name), primary_key="k", buckets=2, sort_by="v")
        for step in range(30):
            keys = rng.sample(range(250), rng.randint(1, 12))
            if rng.random() < 0.3:
                self.db.delete(self.name, keys)
                reference.execute(f"delete from {self.name} where k in {keys}")
            else:
                self.db.write(self.name, {"k": keys, "v": [step] * len(keys)})
                reference.execute(f"insert or replace into {self.name} select unnest({keys}), {step}")
            if rng.random() < 0.25:
                self.sync()
            query = f"from {self.name} where v >= {rng.choice([0, step // 2])} order by k"
            want = reference.sql(query).fetchall()
            with mock.patch("tidemark._engine.lake.plan._ROWS_PER_SCAN", rng.choice([0, 1000])):
                self.assertEqual(self.db.sql(query).fetchall(), want, step)
            with mock.patch.object(Connection, "action_once", without_positions):
                self.assertEqual(self.db.sql(query).fetchall(), want, step)
        self.assertTrue(positions)

    def test_lookups_and_few_of_many_partitions_are_left_to_the_server(self) -> None:
        self.create({"id": range(40), "p": range(40), "v": range(40)}, primary_key=["id", "p"], partition_by="p")
        for where, from_files in {
            "id = 7 and t.P in (7, 8)": False,
            "v > 1 and p >= -1": False,
            "id = 7": True,
            "p = v": True,
            "p = 7 or v = 8": True,
            "v::varchar <> ' and p = 7'": True,
        }.items():
            with self.subTest(where):
                plan = self.db.sql(f"explain from {self.name} t where {where}").fetchall()[0][1]
                self.assertEqual("PARQUET" in plan.upper(), from_files)

    def test_a_bare_count_reads_no_file(self) -> None:
        self.create({"n": range(10)}, primary_key="n")
        self.db.delete(self.name, [1, 2])
        self.db.write(self.name, {"n": [2, 3, 10, 11]})
        with mock.patch.object(Connection, "action_once", autospec=True, side_effect=Connection.action_once) as action:
            self.assertEqual(self.db.sql(f"select count(*) from {self.name}").fetchall(), [(11,)])
        self.assertNotIn("plan_files", [call.args[1] for call in action.call_args_list])

    def test_a_bare_count_is_that_of_the_call(self) -> None:
        for options in {}, {"primary_key": "n"}:
            self.name += "x"
            self.create({"n": [1, 2]}, **options)
            before = self.db.sql(f"select count(*) from {self.name}")
            self.db.write(self.name, {"n": [3]})
            after = self.db.sql(f"select count(*) from {self.name}")
            self.assertEqual((before.fetchall(), after.fetchall()), ([(2,)], [(3,)]))

    def test_counting_the_tables_does_not_count_their_rows(self) -> None:
        self.create({"n": [1]})
        with mock.patch.object(Connection, "action", autospec=True, side_effect=Connection.action) as action:
            self.db.sql("select count(*) from information_schema.tables").fetchall()
        self.assertNotIn("count_rows", {call.args[1] for call in action.call_args_list})

    def test_a_result_keeps_its_state_and_holds_its_files(self) -> None:
        for options in {}, {"primary_key": "n"}:
            self.name += "x"
            self.create({"n": [1, 2]}, **options)
            self.db.write(self.name, {"n": [3]})
            result = self.db.sql(f"select sum(n), (select count(*) from {self.name}) from {self.name}")
            self.db.write(self.name, {"n": [4]})
            self.sync()
            self.assertEqual(result.fetchall(), [(6, 3)])
            self.assertEqual(self.renewed(), [self.name])
            del result
            self.assertEqual(self.renewed(), [])

    def renewed(self) -> list[str]:
        gc.collect()
        with mock.patch.object(Connection, "action_once", autospec=True, side_effect=Connection.action_once) as action:
            self.db._engine._lakes._holds.renew()
        return [call.kwargs["name"].removeprefix("default.") for call in action.call_args_list]

    def test_a_server_without_the_action_is_read_over_flight(self) -> None:
        self.create({"n": [1, 2]})
        action_once = Connection.action_once

        def older(connection: Connection, action: str, /, **body: Any) -> Any:
            return action_once(connection, action.replace("plan_files", "unknown"), **body)

        with mock.patch.object(Connection, "action_once", older):
            self.check(from_files=False)

    def test_a_purge_ends_a_result_with_advice(self) -> None:
        self.create({"n": [1, 2]}, primary_key="n")
        result = self.db.sql(f"from {self.name}")
        self.db.delete(self.name, [1])
        shell(f"tidemark table purge {self.name} --execute")
        with self.assertRaisesRegex(duckdb.Error, "run the statement again"):
            result.fetchall()
        self.check()

    def test_small_files_are_fetched_together_and_once(self) -> None:
        self.create({"p": range(60), "a": range(60), "b": range(60)}, partition_by="p")
        fetched = []
        many_wait = threading.Event()

        def fetch(connection: Connection, file: File, *arguments: Any) -> bytes:
            fetched.append(file)
            if len(fetched) >= 45:
                many_wait.set()
            if len(fetched) > 20:
                self.assertTrue(many_wait.wait(60))
            return fetch_range(connection, file, *arguments)

        with mock.patch("tidemark._engine.lake.cache.fetch_range", fetch), mock.patch("tidemark._engine.lake.filesystem.fetch_range", fetch):
            for column in "ab":
                self.assertEqual(self.db.sql(f"select sum({column}) from {self.name}").fetchall(), [(1770,)])
        self.assertEqual(len(fetched), 60)

    def test_the_cache_is_bounded_forgets_failures_and_serves_only_planned_files(self) -> None:
        files = [File(1, 10, str(n)) for n in range(3)]
        cache = FileCache(self.db._connection, capacity=19)
        answers = [tidemark.UnavailableError("down"), b"0123456789", b"abcdefghij", b"ABCDEFGHIJ"]
        with mock.patch("tidemark._engine.lake.cache.fetch_range", side_effect=answers):
            cache.expect(1, files)
            self.assertIsNone(cache.read(files[0], 2, 4))
            self.assertEqual(cache.read(files[0], 2, 4), b"23")
            cache.end_plans(keeps_files=True)
            self.assertIsNone(cache.read(files[0], 2, 4))
            cache.expect(1, files)
            self.assertEqual([cache.read(files[n], 8, 10) for n in (0, 1, 0)], [b"89", b"ij", b"IJ"])

    def test_the_columns_that_a_query_reads_of_larger_files_are_fetched_ahead_and_kept(self) -> None:
        content = random.Random(1).randbytes(3 << 20)
        files = [File(1, (2 << 20) + n * 9001, str(n)) for n in range(30)]
        ranges = [(f, f.size * column // 10 + n, f.size * (column + 1) // 10 - n) for n, f in enumerate(files) for column in (2, 7)]
        fetched = []

        def fetch(connection: Connection, file: File, start: int, end: int, timeout: float) -> bytes:
            fetched.append((file, start, end))
            return content[start:end]

        cache = FileCache(self.db._connection, capacity=64 << 20)
        with mock.patch("tidemark._engine.lake.cache.fetch_range", fetch):
            for _ in range(2):
                cache.expect(1, files)
                for file, start, end in ranges:
                    self.assertEqual(cache.read(file, start, end), content[start:end])
        self.assertEqual(set(fetched) & set(ranges), set(ranges[:4]), "only these were fetched on demand")
        self.assertEqual(len(fetched), len(ranges))
