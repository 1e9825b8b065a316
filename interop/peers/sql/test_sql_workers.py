"""Whole SQL through ADBC and `tidemark sql`, against the server at $TIDEMARK_FLIGHT, whose process id is the first argument."""

import datetime as dt
import itertools
import os
import socket
import subprocess
import sys
import tempfile
import time
import unittest
from collections.abc import Callable
from contextlib import suppress
from decimal import Decimal
from pathlib import Path
from typing import Any

import adbc_driver_flightsql.dbapi as adbc
import pyarrow as pa
import tidemark

SERVER = sys.argv.pop(1)
PACKAGE = Path(__file__).parents[3] / "python"
ENDLESS = "select sum(hash(range)) from range(1000000000000000)"

sys.path.append(str(PACKAGE / "tests"))
from test_types import COLUMNS, shown


def workers() -> list[Path]:
    children = (pid for task in Path(f"/proc/{SERVER}/task").iterdir() for pid in read(task / "children").split())
    return [Path("/proc", pid) for pid in children]


def read(path: Path) -> str:
    try:
        return path.read_text(encoding="utf-8")
    except (FileNotFoundError, ProcessLookupError):
        return ""


def cpu_ticks(process: Path) -> int:
    return sum(map(int, read(process / "stat").rpartition(")")[2].split()[11:13]))


def has_ended(process: Path) -> bool:
    return read(process / "stat").rpartition(")")[2].split()[:1] in ([], ["Z"])


def eventually(holds: Callable[[], bool]) -> None:
    deadline = time.monotonic() + 120
    while not holds():
        assert time.monotonic() < deadline
        time.sleep(0.02)


def command(*arguments: str, given: str = "") -> subprocess.CompletedProcess[str]:
    return subprocess.run(["tidemark", *arguments], input=given, capture_output=True, text=True, check=False)


class WorkerTest(unittest.TestCase):
    db: tidemark.Database

    @classmethod
    def setUpClass(cls) -> None:
        cls.db = tidemark.connect()
        cls.db.sql("set TimeZone = 'UTC'")
        rides = {
            "id": [1, 2, 3],
            "city": ["Osaka", "Bergen", "Osaka"],
            "fare": pa.array([Decimal("1.50"), Decimal(2), Decimal(4)], pa.decimal128(9, 2)),
            "paid": [dt.datetime(2026, 1, day, tzinfo=dt.UTC) for day in (1, 2, 3)],
        }
        cls.db.write("rides", rides, primary_key="id")

    def setUp(self) -> None:
        connection = self.enterContext(adbc.connect("grpc://" + os.environ["TIDEMARK_FLIGHT"], autocommit=True))
        self.cursor = self.enterContext(connection.cursor())

    def rows(self, text: str, *parameters: Any) -> list[Any]:
        self.cursor.execute(text, parameters or None)
        return list(self.cursor.fetchall())

    def test_every_column_type_equals_that_of_db_sql(self) -> None:
        self.db.write("kinds", pa.table({"n": [0, 1, 2], **COLUMNS}))
        computed = "exclude (bignum, bit, uhugeint, time_tz, small_enum, medium_enum, large_enum)"
        for text in ("set variable cut_nanoseconds = true; from kinds order by n", f"select * {computed} from test_all_types()"):
            want = self.db.sql(text).to_arrow_table()
            self.cursor.execute(text)
            got = self.cursor.fetch_arrow_table()
            self.assertEqual(got.column_names, want.column_names)
            for name in want.column_names:
                with self.subTest(name):
                    self.assertEqual(got[name].type, want[name].type)
                    self.assertTrue(got[name] == want[name] or shown(got[name]) == shown(want[name]))
        self.assertEqual(self.rows("select 'b'::enum('a', 'b'), [{e: 'a'::enum('a')}]"), [("b", [{"e": "a"}])])
        with self.assertRaisesRegex(adbc.ProgrammingError, "column big; cast it"):
            self.rows("select [1::uhugeint] as big")

    def test_parameters_have_inferred_types_and_are_never_sql(self) -> None:
        text = "select id, id from rides where fare > ? and paid < ? and city <> ? order by 1 limit ?"
        types = [pa.decimal128(9, 2), pa.timestamp("us", "UTC"), pa.string(), pa.int64()]
        self.assertEqual(self.cursor.adbc_prepare(text).types, types)
        self.assertEqual(self.rows(text, 1.5, dt.datetime(2027, 1, 1, tzinfo=dt.UTC), "' or '", 1), [(2, 2)])
        self.assertEqual([column[0] for column in self.cursor.description], ["id", "id"])
        self.assertEqual(self.rows("select $1, $1 || '?' -- ?", "x"), [("x", "x?")])
        self.assertEqual(self.rows("select id from rides where id = fare and city = ?", "Bergen"), [(2,)])
        for wrong in ((), (1, 2)):
            with self.subTest(wrong), self.assertRaisesRegex(adbc.ProgrammingError, "has 1 parameters"):
                self.rows("select max(id) from rides where id = ?", *wrong)

    def test_a_parameter_may_decide_which_function_is_called(self) -> None:
        day = dt.datetime(2026, 1, 3, tzinfo=dt.UTC)
        text = "select id from rides where paid > ? - interval 1 day and id > ?"
        self.assertEqual(self.cursor.adbc_prepare(text).types, [pa.timestamp("us"), pa.int64()])
        self.assertEqual(self.rows(text, day, 0), [(3,)])
        self.assertEqual(self.rows("select year(?), year(?), day(date_trunc('month', ?))", day, day, day), [(2026, 2026, 1)])

    def test_a_batch_of_constants_stores_what_a_worker_stores(self) -> None:
        moment = dt.datetime(2026, 3, 4, 5, 6, 7, 890123)
        values: list[Any] = [None, True, -7, 2**53 + 1, 0.1, -0.0, float("inf"), Decimal("1.50"), "", "a\\b", "a\0b", "7", "t", "2026-03-04"]
        values += [moment.date(), moment, moment.replace(tzinfo=dt.UTC)]
        kinds = ["boolean", "int", "bigint", "double", "decimal(9, 2)", "text", "date", "timestamp", "timestamptz"]
        self.cursor.execute(f"create table bound (way int, value int, {', '.join(f'c{at} {kind}' for at, kind in enumerate(kinds))})")
        for at, (number, value) in itertools.product(range(len(kinds)), enumerate(values)):
            for way, source in enumerate(["values ({}, {}, ?)", "select {}, {}, ?"]):
                with suppress(adbc.Error):  # which both ways must then give
                    self.cursor.executemany(f"insert into bound (way, value, c{at}) " + source.format(way, at * 100 + number), [(value,)])
        direct, in_worker = (self.rows(f"select columns(* exclude (way))::text from bound where way = {way} order by 1") for way in (0, 1))
        self.assertEqual(direct, in_worker)
        self.assertGreater(len(direct), 3 * len(kinds))

    def test_a_write_runs_once_whether_or_not_its_result_is_fetched(self) -> None:
        self.cursor.execute("create table copies as select id, fare from rides")
        self.assertEqual(self.cursor.adbc_prepare("insert into copies values (?, ?)").types, [pa.int64(), pa.decimal128(9, 2)])
        self.assertEqual(self.cursor.adbc_execute_schema("insert into copies values (9, 9)").names, [])
        self.assertEqual(self.rows("insert into copies values (?, ?)", 4, 0.25), [(1,)])
        self.cursor.executemany("insert into copies (id) values (?)", [(5,), (6,)])
        self.assertEqual(self.cursor.rowcount, 2)
        with self.assertRaisesRegex(adbc.ProgrammingError, "Rows stored before that: 0"):
            self.cursor.executemany("insert into copies values (7, ?)", [(1.0,), (0.001,)])
        self.assertEqual(self.rows("select id from copies where id = 7"), [])
        with self.assertRaisesRegex(adbc.ProgrammingError, "first 1 rows of parameters.*No row was changed"):
            self.cursor.executemany("update copies set fare = ? where id = 5", [(0.5,), (0.001,)])
        self.assertEqual(self.rows("delete from copies where fare > ?", 1), [(3,)])
        self.assertEqual(command("sql", "insert into copies (id) values (8)", "--format", "csv").stdout, "count\n1\n")
        for text, reason in {
            "insert into copies values (9, 9); select 1": "must be the last",
            "begin; insert into copies values (9, 9)": "rolled back",
            "insert into absent values (9)": "does not exist",
            "create table failed as select if(range < 500000, range, error('late')) from range(600000)": "was not created",
        }.items():
            self.assertIn(reason, command("sql", text).stderr)
        self.assertEqual(self.rows("select id from copies order by id"), [(4,), (5,), (6,), (8,)])
        self.assertEqual([name for name in self.db.tables() if name.startswith("failed")], [])

    def test_parameters_come_back_whole(self) -> None:
        for values in (
            pa.array([1001], pa.timestamp("ns")),
            pa.array([1001], pa.timestamp("ns", "UTC")),
            pa.array([1001], pa.time64("ns")),
            pa.array([(1, 2, 3000)], pa.month_day_nano_interval()),
            pa.array([2**31 - 1], pa.date32()),
            pa.array([Decimal("9" * 36 + ".99")], pa.decimal128(38, 2)),
            pa.array([{"at": 1001, "text": "it's, {x}"}], pa.struct({"at": pa.timestamp("ns"), "text": pa.string()})),
        ):
            with self.subTest(values.type):
                self.cursor.execute("select ? as value", pa.record_batch([values], ["1"]))
                self.assertEqual(self.cursor.fetch_arrow_table()["value"].chunk(0), values)

    def test_what_duckdb_or_arrow_cannot_hold_is_an_error(self) -> None:
        self.db.write("laps", {"took": pa.array([1001], pa.duration("ns"))})
        self.assertEqual(command("sql", "select took from laps", "--format", "csv").stdout, "took\n00:00:00.000001001\n")
        self.assertRegex(command("sql", "select max(took) from laps").stderr, "^tidemark: the column took .* nanoseconds")
        accepted = command("sql", "set variable cut_nanoseconds = true; select max(took) m from laps", "--format", "csv")
        self.assertEqual(accepted.stdout, "m\n00:00:00.000001\n")
        self.db.write("keyed_laps", {"took": pa.array([1001, 1000], pa.duration("ns")), "n": [1, 2]}, primary_key="took")
        refused = command("sql", "set variable cut_nanoseconds = true; delete from keyed_laps where n = 1")
        self.assertIn("DELETE could remove other rows", refused.stderr)
        with self.assertRaisesRegex(adbc.Error, "a parameter has nanoseconds"):
            self.cursor.execute("select ?", pa.record_batch([pa.array([1], pa.duration("ns"))], ["1"]))
        for value in "interval 3000000 hours", "[interval 3000000 hours]":
            self.assertIn("too many hours", command("sql", f"select {value}").stderr)
        self.assertEqual(command("sql", "select interval 36 hours a, 1 a", "--format", "csv").stdout, "a,a\n36:00:00,1\n")

    def test_order_by_does_not_change_the_rows(self) -> None:
        self.db.write("walls", {"id": [1, 2], "wall": [dt.datetime(2026, 1, 1, hour) for hour in (9, 12)]})
        for order in "", " order by id":
            with self.assertRaisesRegex(adbc.ProgrammingError, "in UTC, as '2026-01-01 08:00:00'"):
                self.rows("select id from walls where wall >= '2026-01-01 10:00:00+02:00'" + order)
            with self.assertRaisesRegex(adbc.ProgrammingError, "in UTC"):
                self.rows("select id from walls where wall >= ?" + order, "2026-01-01 10:00:00+02:00")
            self.assertEqual(self.rows("select id from WALLS where id = 2 /* /* */ or id = 1 -- */" + order), [(2,)])

    def test_a_schema_is_known_without_running_the_statement(self) -> None:
        self.assertEqual(self.cursor.adbc_execute_schema(ENDLESS).types, [pa.decimal128(38, 0)])
        self.assertEqual(self.cursor.adbc_prepare(ENDLESS + " where range > ?").types, [pa.int64()])

    def test_statements_of_one_call_build_on_each_other_and_leave_nothing(self) -> None:
        script = "set TimeZone = 'Asia/Tokyo'; create view v as from rides; select hour(min(paid)) from v"
        self.assertEqual(self.rows(script), [(9,)])
        self.assertEqual(self.rows("select hour(min(paid)) from rides"), [(0,)])
        self.assertEqual(self.rows("select count(*) from rides a join rides b using (city)"), [(5,)])
        self.assertIn(("rides",), self.rows("select table_name from information_schema.tables"))
        with self.assertRaisesRegex(adbc.Error, "NOT_FOUND.*name v does not exist"):
            self.rows("from v")
        for text in ("set TimeZone = 'UTC'", ";"):
            with self.subTest(text), self.assertRaisesRegex(adbc.ProgrammingError, "must be a query"):
                self.rows(text)

    def test_a_query_leaves_nothing_that_the_next_can_find(self) -> None:
        self.db.write("cached", {"n": [1, 2]}, lake=True)
        self.assertEqual(command("table", "sync", "cached").returncode, 0)
        for probe in "duckdb_external_file_cache()", "duckdb_logs", "duckdb_schemas() where schema_name = 'default'":
            self.assertEqual(self.rows("select sum(n) from cached"), [(3,)])
            self.assertEqual(self.rows(f"select count(*) + 0 from {probe}"), [(0,)], probe)
        self.assertEqual(self.rows("select sum(n) from cached"), [(3,)])
        self.db.write("cached", {"n": [4]})
        self.assertEqual(self.rows("select sum(n) from cached"), [(7,)])
        self.db.drop_table("cached")
        self.db.write("cached", {"word": ["a"]})
        self.assertEqual(self.rows("select max(word) from cached"), [("a",)])

    def test_only_a_query_of_small_tables_has_one_thread(self) -> None:
        self.db.write("many_rows", {"n": range(40_000)})
        threads = "select max(current_setting('threads')) from "
        usual = self.rows(threads + "range(1)")
        self.assertEqual(self.rows(threads + "rides"), [(1,)])
        self.assertEqual(self.rows(threads + "rides, many_rows"), usual)
        with self.assertRaisesRegex(adbc.Error, "locked"):
            self.rows("set threads = 100; select 1 + 1")

    def test_tables_have_the_names_of_the_catalog_calls(self) -> None:
        self.db.write("tidemark.own", {"id": [3]})
        for name in ("default.rides", '"tidemark"."default"."rides"', "tidemark.own", "tidemark.tidemark.own"):
            with self.subTest(name):
                self.assertEqual(self.rows(f"select max({name}.id), 'tidemark.a.b' from {name}"), [(3, "tidemark.a.b")])

    def test_a_lake_is_read_through_its_files(self) -> None:
        self.db.write("lake", {"n": [1, 2]}, lake=True)
        self.assertEqual(command("table", "sync", "lake").returncode, 0)
        self.db.write("lake", {"n": [4]})
        self.assertEqual(self.rows("select sum(n) from lake"), [(7,)])
        self.assertRegex(self.rows("explain select sum(n) from lake")[0][1], "(?i)parquet")

    def test_a_list_of_many_columns_takes_several_pages(self) -> None:
        names = [f"wide.t{number:02}" for number in range(22)]
        for name in names:
            self.db.create_table(name, {f"c{number}": pa.int8() for number in range(999)})
        self.assertIn("next", self.db._connection.action("describe_tables", database="wide"))
        listed = command("table", "list", "--database", "wide").stdout.splitlines()[1:]
        self.assertEqual([line.split()[:2] for line in listed], [[name, "999"] for name in names])
        for name in names:
            self.db.drop_table(name)

    def test_the_command_prints_results_and_errors(self) -> None:
        done = command("sql", "-", "--format", "csv", given="select city, sum(fare) fare from rides group by 1 order by 2;")
        self.assertEqual((done.returncode, done.stdout), (0, "city,fare\nBergen,2.00\nOsaka,5.50\n"))
        late = "select if(range < 500000, range, error('late')) from range(600000)"
        for text, want in (("from ridez", "Did you mean rides?"), (late, "tidemark: Invalid Input Error: late")):
            done = command("sql", text, "--format", "csv")
            self.assertEqual(done.returncode, 1)
            self.assertIn(want, done.stderr)

    def test_large_rows_stay_below_the_drivers_message_limit(self) -> None:
        self.cursor.execute("select repeat('x', 100000) || range from range(300)")
        self.assertGreater(self.cursor.fetch_arrow_table().nbytes, 30_000_000)

    def test_a_statement_reaches_no_file_address_or_extension(self) -> None:
        home = Path(self.enterContext(tempfile.TemporaryDirectory()))
        (home / "secret.csv").write_text("a\n1\n", encoding="utf-8")
        mock = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        url = f"http://127.0.0.1:{mock.getsockname()[1]}"
        for text in (
            f"from '{home}/secret.csv'",
            f"from read_text('file://{home}/secret.csv')",
            f"from read_text('tidemark://../..{home}/secret.csv')",
            f"from read_blob('tidemark://1/4/../../../../../..{home}/secret.csv')",
            f"from glob('{home}/*')",
            f"from read_csv('{url}/rows.csv')",
            f"copy rides to '{home}/out.csv'",
            f"copy rides to '{url}/out.csv'",
            "copy rides to 'tidemark://1/1/out.csv'",
            f"export database '{home}/export'",
            f"attach '{home}/new.duckdb'",
            f"install httpfs from '{url}'",
            f"load '{home}/secret.csv'",
            "create persistent secret (type http, bearer_token 'x')",
            "set enable_external_access = true",
            f"set allowed_directories = ['{home}']",
            f"set temp_directory = '{home}'",
            "reset lock_configuration",
            "set memory_limit = '1TB'",
        ):
            with self.subTest(text):
                done = command("sql", text if text.startswith("from") else text + "; select 1 + 1")
                self.assertEqual((done.returncode, done.stdout), (1, ""), done.stderr)
                self.assertNotIn("Parser Error", done.stderr)
        self.assertEqual([file.name for file in home.iterdir()], ["secret.csv"])
        mock.setblocking(False)
        self.assertRaises(BlockingIOError, mock.accept)

    def test_the_kernel_confines_a_worker_whatever_duckdb_allows(self) -> None:
        home = Path(self.enterContext(tempfile.TemporaryDirectory()))
        (home / "secret").write_text("1", encoding="utf-8")
        mock = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        script = f"""{read(PACKAGE / "src/tidemark/_server/worker/start.py")}
import socket, unittest
refused = unittest.TestCase().assertRaises
if restrict_files(["/proc/self/cgroup"]):
    assert any(os.path.realpath(f"/proc/self/fd/{{n}}").endswith("/cgroup") for n in range(20)), "its inode must be kept"
    refused(PermissionError, open, "{home}/secret")
    refused(PermissionError, open, "{home}/new", "w")
    refused(PermissionError, os.remove, "{home}/secret")
assert forbid_sockets()
refused(PermissionError, socket.create_connection, {mock.getsockname()})
refused(PermissionError, socket.socket, socket.AF_UNIX)
refused(PermissionError, os.execv, "/bin/true", ["true"])
"""
        subprocess.run([sys.executable, "-c", "import encodings.idna\n" + script], check=True)
        self.rows("select 1 + 1")
        for worker in workers():
            self.assertNotIn("PATH=", read(worker / "environ"))
            self.assertRegex(read(worker / "limits"), r"Max file size +0 +0")
            for thread in (worker / "task").iterdir():
                self.assertRegex(read(thread / "status"), r"(?s)^$|NoNewPrivs:\t1.*Seccomp:\t2")

    def test_a_statement_fails_beyond_its_memory(self) -> None:
        for text in ("select len(list(range)) from range(1000000000)", "select len(repeat(range || '', 900000000)) from range(1)"):
            with self.subTest(text):
                self.assertIn("sql-memory", command("sql", text).stderr)
        self.assertEqual(self.rows("select 1 + 1"), [(2,)])

    def start_endless(self) -> tuple[subprocess.Popen[bytes], Path]:
        self.assertEqual(command("sql", "select 1 + 1").returncode, 0)
        before = {worker: cpu_ticks(worker) for worker in workers()}
        caller = self.enterContext(subprocess.Popen(["tidemark", "sql", ENDLESS], stderr=subprocess.DEVNULL))
        self.addCleanup(caller.kill)
        eventually(lambda: any(cpu_ticks(worker) > ticks + 20 for worker, ticks in before.items()))
        return caller, max(before, key=lambda worker: cpu_ticks(worker) - before[worker])

    def test_a_worker_dies_with_its_caller(self) -> None:
        caller, worker = self.start_endless()
        caller.kill()
        eventually(lambda: has_ended(worker))

    def test_z_a_worker_dies_with_the_server(self) -> None:
        """Runs last."""
        _, worker = self.start_endless()
        os.kill(int(SERVER), 9)
        eventually(lambda: has_ended(worker))


if __name__ == "__main__":
    unittest.main()
