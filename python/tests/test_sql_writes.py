"""INSERT, UPDATE, DELETE, MERGE and CREATE TABLE AS through db.sql."""

import datetime as dt
import json
import shlex
import uuid
from decimal import Decimal
from typing import Any

import duckdb
import numpy as np
import pandas as pd
import pyarrow as pa
from support import ServerTest, shell

import tidemark

FAILS_LATE = "select if(range < 600000, range, error('late')) as n from range(700000)"


class SQLWriteTest(ServerTest):
    def rows(self, query: str, parameters: Any = None, /, **frames: Any) -> Any:
        return self.db.sql(query.replace("@", self.name), parameters, **frames).fetchall()

    def tables(self) -> list[str]:
        return [name for name in self.db.tables() if self.name in name]

    def test_a_table_is_created_whole_or_not_at_all(self) -> None:
        with self.assertRaisesRegex(tidemark.Error, "(?s)late.*The table was not created"):
            self.rows(f"create table @ as {FAILS_LATE}")
        self.assertEqual(self.tables(), [])
        self.assertEqual(
            self.rows("create table @ (k) as from mine", mine=pa.table({"a": [1, 2], "b": ["x", ""]})), [(2,)]
        )
        self.assertEqual(self.db.table(self.name).to_arrow().to_pydict(), {"k": [1, 2], "b": ["x", ""]})
        with self.assertRaises(tidemark.AlreadyExistsError):
            self.rows(f"create table {self.name.upper()} as select 1 as k")
        self.assertEqual(self.rows("create table if not exists @ as select 1 as k"), [(0,)])
        self.assertEqual(self.rows("create table @.empty as from @ where k > ?", [5]), [(0,)])
        self.assertEqual(self.tables(), [self.name, f"{self.name}.empty"])

    def test_a_conflict_is_found_for_a_key_that_is_padded(self) -> None:
        key = pa.field("k", pa.string(), metadata={"tidemark.sql_type": "char(3)"})
        self.db.create_table(self.name, pa.schema([key, ("n", pa.int64())]), primary_key="k")
        for _ in range(2):
            self.rows("insert into @ as t values ('a', 1) on conflict (k) do update set n = t.n + excluded.n")
        self.assertEqual(self.rows("select k, n from @"), [("a  ", 2)])

    def test_a_row_that_lacks_a_column_with_a_computed_default_is_refused(self) -> None:
        declared = pa.field("n", pa.int64(), metadata={"tidemark.has_default": "true"})
        self.db.create_table(self.name, pa.schema([("id", pa.int64()), declared]))
        with self.assertRaisesRegex(tidemark.InvalidError, "row 1 lacks 'n'"):
            self.db.write(self.name, [{"id": 1, "n": 1}, {"id": 2}])
        self.db.write(self.name, [{"id": 2, "n": None}])
        self.assertEqual(self.rows("from @"), [(2, None)])

    def test_every_kind_of_write_gives_a_missing_column_its_default(self) -> None:
        cases: list[tuple[pa.DataType, str, Any]] = [
            (pa.string(), '"it\'s"', "it's"),
            (pa.bool_(), "true", True),
            (pa.float32(), "0.5", 0.5),
            (pa.decimal128(9, 2), "19.90", Decimal("19.90")),
            (pa.binary(), '"é\\\\xFF"', "é".encode() + b"\xff"),
            (pa.uuid(), f'"{uuid.UUID(int=1)}"', uuid.UUID(int=1)),
            (pa.date32(), '"2026-01-31"', dt.date(2026, 1, 31)),
            (pa.time64("us"), '"08:00:00.5"', dt.time(8, 0, 0, 500_000)),
            (pa.timestamp("ms"), '"2026-01-31T08:00:00"', dt.datetime(2026, 1, 31, 8)),
            (pa.duration("us"), '"5s"', dt.timedelta(seconds=5)),
            (pa.list_(pa.string()), '["a, b",null]', ["a, b", None]),
            (pa.struct([("a", pa.int8())]), '{"a":1}', {"a": 1}),
        ]
        fields = [pa.field(f"c{at}", kind, metadata={"tidemark.default": text}) for at, (kind, text, _) in enumerate(cases)]
        self.db.create_table(self.name, pa.schema([("id", pa.int64()), *fields]), primary_key="id")
        defaults = tuple(value for _, _, value in cases)

        self.rows("insert into @ (id) select 1")
        self.rows(f"insert into @ values (1 + 1{', default' * len(cases)})")
        [returned] = self.rows("insert into @ (id) values (3) returning *")
        self.assertEqual(list(map(str, returned)), list(map(str, [3, *defaults])))
        self.rows("merge into @ t using (select 4 as id) s on t.id = s.id when not matched then insert (id) values (s.id)")
        self.db.write(self.name, [{"id": 5}, {"id": 6, **dict.fromkeys(field.name for field in fields)}])
        self.db.write(self.name, {"id": [7]})
        self.assertEqual(
            self.rows("from @ order by id"), [(n, *(defaults if n != 6 else [None] * len(cases))) for n in range(1, 8)]
        )
        self.rows("update @ set c0 = default where c0 is null")
        upsert = "insert into @ (id) values (6) on conflict (id) do update set c1 = excluded.c1 returning c0, c1, c2"
        self.assertEqual(self.rows(upsert), [("it's", True, None)])

    def test_a_file_that_lacks_a_column_gives_it_its_default(self) -> None:
        currency = pa.field("currency", pa.string(), nullable=False, metadata={"tidemark.default": '"USD"'})
        count = pa.field("n", pa.int64(), metadata={"tidemark.default": "1"})
        self.db.create_table(self.name, pa.schema([("id", pa.int64()), currency, count]))
        shell(f"printf 'id\\n7\\n' | tidemark write {self.name}")
        self.assertEqual(self.rows("from @"), [(7, "USD", 1)])

    def test_a_struct_that_lacks_a_field_gives_it_its_default(self) -> None:
        fare = pa.struct([("n", pa.int64()), pa.field("unit", pa.string(), metadata={"tidemark.default": '"USD"'})])
        self.db.create_table(self.name, pa.schema([("one", fare), ("many", pa.list_(fare)), ("named", pa.map_(pa.string(), fare))]))
        given: list[Any] = [{"n": 1}, {"n": 2, "unit": None}, {"n": 3, "unit": "EUR"}]
        rows = [{"one": each, "many": [each], "named": {"k": each}} for each in given]
        self.db.write(self.name, rows)
        self.db.write(self.name, {name: [row[name] for row in rows] for name in rows[0]})
        frame = pd.DataFrame(rows, index=[2, 1, 0])
        frame["many"] = frame["many"].map(np.array)
        self.db.write(self.name, frame, index=False)
        self.assertEqual(frame["one"][2], {"n": 1})
        shell(f"printf '%s\\n' {' '.join(shlex.quote(json.dumps(row)) for row in rows)} | tidemark write {self.name}")
        self.assertEqual(given[0], {"n": 1})
        units = self.rows("select one.n, one.unit, many[1].unit, named['k'].unit, count(*) from @ group by all order by 1")
        self.assertEqual(units, [(1, "USD", "USD", "USD", 4), (2, None, None, None, 4), (3, "EUR", "EUR", "EUR", 4)])

    def test_an_insert_stores_its_own_time(self) -> None:
        now = {"tidemark.default_now": "true"}
        times = [pa.field("at", pa.timestamp("us", "UTC"), metadata=now), pa.field("day", pa.date32(), metadata=now)]
        coarse = pa.field("coarse", pa.timestamp("s"), metadata=now)
        self.db.create_table(self.name, pa.schema([("given", pa.timestamp("us", "UTC")), *times, coarse]))
        self.rows("set timezone = 'Pacific/Kiritimati'")
        self.addCleanup(self.rows, "reset timezone")
        self.rows("insert into @ (given) select now()")
        same = """"at" = given and day = given::date and coarse = date_trunc('second', given::timestamp)"""
        self.assertEqual(self.rows(f"insert into @ (given) values (now()) returning {same}"), [(True,)])
        self.assertEqual(self.rows(f"select {same} from @"), [(True,), (True,)])

    def test_values_take_the_types_of_their_columns(self) -> None:
        key = uuid.uuid4()
        morning = dt.datetime(2026, 1, 31, 8)
        cases: list[tuple[pa.DataType, str, Any]] = [
            (pa.int8(), "'12'", 12),
            (pa.uint64(), "18446744073709551615", 2**64 - 1),
            (pa.int32(), "2.0", 2),
            (pa.float64(), "0.1", 0.1),
            (pa.float32(), "'-inf'", float("-inf")),
            (pa.decimal128(9, 2), "19.99e0", Decimal("19.99")),
            (pa.decimal256(50, 0), f"'{'9' * 50}'", Decimal("9" * 50)),
            (pa.string(), "12", "12"),
            (pa.string(), "''", ""),
            (pa.bool_(), "'true'", True),
            (pa.binary(), "'\\x00a'", b"\0a"),
            (pa.binary(2), "'ab'", b"ab"),
            (pa.uuid(), f"'{key}'", key),
            (pa.json_(), "{a: 1}", '{"a":1}'),
            (pa.date32(), "'2026-01-31'", morning.date()),
            (pa.time32("ms"), "time '08:00:00.5'", dt.time(8, 0, 0, 500_000)),
            (pa.timestamp("s"), "'2026-01-31 08:00'", morning),
            (pa.timestamp("ms"), "date '2026-01-31'", morning.replace(hour=0)),
            (pa.timestamp("ms", "UTC"), "'2026-01-31 17:00'", morning.replace(tzinfo=dt.UTC)),
            (pa.duration("s"), "'1 day 90 minutes'", dt.timedelta(days=1, minutes=90)),
            (pa.duration("ms"), "interval 2 days", dt.timedelta(days=2)),
            (pa.duration("us"), "-interval 36 hours", dt.timedelta(hours=-36)),
            (pa.list_(pa.float32(), 2), "[0.5, 1]", [0.5, 1]),
            (pa.list_(pa.timestamp("s")), "[]", []),
            (pa.list_(pa.int64()), "'[1, 2]'", [1, 2]),
            (pa.map_(pa.string(), pa.date32()), "map {'a': '2026-01-31'}", [("a", morning.date())]),
            (pa.struct({"a": pa.int8(), "b": pa.string()}), "{B: 1}", {"a": None, "b": "1"}),
            (pa.struct({"a": pa.int8(), "b": pa.string()}), "(1, 'x')", {"a": 1, "b": "x"}),
        ]
        self.db.create_table(self.name, {f"c{at}": kind for at, (kind, _, _) in enumerate(cases)})
        self.db.sql("set TimeZone = 'Asia/Tokyo'")
        self.assertEqual(self.rows(f"insert into @ values ({', '.join(text for _, text, _ in cases)})"), [(1,)])
        self.assertEqual(self.rows(f"insert into @ values ({', '.join('null' for _ in cases)})"), [(1,)])
        given, nulls = self.db.table(self.name).to_arrow().to_pylist()
        self.assertEqual(list(given.values()), [value for _, _, value in cases])
        self.assertEqual(set(nulls.values()), {None})

    def test_a_value_that_would_change_is_refused(self) -> None:
        columns = {"n": pa.int8(), "price": pa.decimal128(9, 2), "x": pa.float64(), "l": pa.list_(pa.int32())}
        times = {"day": pa.date32(), "wall": pa.timestamp("s"), "zoned": pa.timestamp("us", "UTC")}
        self.db.create_table(self.name, columns | times | {"s": pa.struct({"a": pa.int8()})})
        for column, value in (
            ("n", "1.5"),
            ("n", "'1.5'"),
            ("n", "300"),
            ("price", "1.005"),
            ("x", "9007199254740993"),
            ("l", "[1.5]"),
            ("day", "'2026-01-31 08:00'"),
            ("wall", "'2026-01-31 08:00:00+02:00'"),
            ("wall", "timestamp '2026-01-31 08:00:00.5'"),
            ("zoned", "'2026-01-31 08:00:00.0000001'"),
            ("s", "{a: 1, other: 2}"),
        ):
            with self.subTest(value), self.assertRaises((tidemark.InvalidError, duckdb.InvalidInputException)):
                self.rows(f"insert into @ ({column}) values ({value})")
        self.assertEqual(self.rows("from @"), [])

    def test_a_failed_insert_stores_no_row(self) -> None:
        self.db.create_table(self.name, {"n": pa.int16()})
        with self.assertRaisesRegex(tidemark.InvalidError, "No row was stored"):
            self.rows("insert into @ values (1), (40000)")
        with self.assertRaises(tidemark.InvalidError) as failed:
            self.rows("insert into @ from range(40000)")
        self.assertRegex(str(failed.exception), "Rows stored before that: 0$")
        self.assertEqual(self.rows("select count(*) from @"), [(0,)])

    def test_the_old_table_of_a_rebuild_is_read_by_name_but_not_listed(self) -> None:
        self.rows("create table @ as select range as n from range(3)")
        self.rows("delete from @ where n = 1")
        _, old = self.tables()
        for query in f"select count(*) from {old}", f"select count(*) from {old} where n >= (select count(*) * 0 from duckdb_settings())":
            self.assertEqual(self.rows(query), [(3,)])
            self.assertEqual(self.rows("select table_name from information_schema.tables where table_name like '@%'"), [(self.name,)])
            self.assertNotIn((old,), self.rows("show tables"))

    def test_an_insert_names_its_columns_and_does_not_read_its_own_rows(self) -> None:
        self.db.write(f"{self.name}.t", {"k": [1], "a": ["x"], "b": ["y"]}, primary_key="k", buckets=3)
        self.db.sql(f"use {self.name}")
        self.assertEqual(self.rows("insert or replace into T (B, k) values (?, ?), ('z', 2)", ["it's", 1]), [(2,)])
        with self.assertRaisesRegex(tidemark.InvalidError, "duplicate key"):
            self.rows("insert into t (k) values (4), (1)")
        self.assertEqual(self.rows("insert or replace into tidemark.@.t by name select 'w' as a, 3 as k"), [(1,)])
        self.assertEqual(self.rows("from t order by k"), [(1, "x", "it's"), (2, None, "z"), (3, "w", None)])
        self.db.write(f"{self.name}.log", {"n": [0]})
        self.db.sql("set threads = 1")
        self.assertEqual(self.rows("insert into log from range(400000) union all from log"), [(400_001,)])

    def test_a_delete_by_any_condition_removes_keys(self) -> None:
        rows = {"k": [1, 2, 3, 4], "v": [5, 5, 5, 5], "name": ["ab", "abc", None, "b"]}
        self.db.write(self.name, rows, primary_key="k", version_column="v", versioned_deletes=True, buckets=2)
        query = "delete from @ as x where length(x.name) > $n or k = (select max(k) from @)"
        self.assertEqual(self.rows(query, {"n": 2}), [(2,)])
        self.assertEqual(self.rows("select k from @ order by k"), [(1,), (3,)])

    def test_a_delete_finds_keys_of_types_that_duckdb_lacks(self) -> None:
        keys = {
            "took": pa.array([1500, -90_000_001], pa.duration("ms")),
            "id": pa.array([uuid.uuid4().bytes] * 2, pa.uuid()),
            "seen": pa.array([1, 2], pa.timestamp("s", "Europe/Oslo")),
            "clock": pa.array([1, 2], pa.time32("s")),
            "code": pa.array([b"\0\xff", b"ab"], pa.binary(2)),
        }
        self.db.write(self.name, keys, primary_key=list(keys))
        self.assertEqual(self.rows("delete from @ where true"), [(2,)])
        self.assertEqual(self.db.table(self.name).count_rows(), 0)

    def test_a_delete_removes_the_matching_row_or_fails_whatever_duckdb_cuts(self) -> None:
        self.db.sql("set variable cut_nanoseconds = true")
        kinds = [pa.timestamp("ns", "UTC"), pa.timestamp("ns"), pa.duration("ns"), pa.time64("ns")]
        for at, kind in enumerate(kinds):
            with self.subTest(kind):
                rows = {"k": pa.array([7, 0], kind), "n": [1, 2]}
                self.db.write(f"{self.name}_{at}", rows, primary_key="k")
                try:
                    self.assertEqual(self.rows(f"delete from @_{at} where n = 1"), [(1,)])
                    want = [2]
                except (tidemark.InvalidError, duckdb.Error) as error:
                    self.assertIn("DELETE could remove other rows", str(error))
                    want = [1, 2]
                self.assertCountEqual(self.db.table(f"{self.name}_{at}").to_arrow()["n"].to_pylist(), want)

    def test_a_delete_fails_if_duckdb_would_cut_the_values_of_a_frame(self) -> None:
        self.db.write(self.name, {"took": pa.array([0, 1], pa.duration("us"))}, primary_key="took")
        statement = f"delete from {self.name} where took in (select took from gone)"
        cut = pa.table({"took": pa.array([7], pa.duration("ns"))})
        for frame in cut, cut.to_pandas(), cut.to_reader():
            with self.assertRaisesRegex(tidemark.InvalidError, "DELETE could remove other rows"):
                self.db.sql(statement, gone=frame)
        whole = pa.table({"took": pa.array([1000], pa.duration("ns"))})
        self.assertEqual(self.db.sql(statement, gone=whole.to_reader()).fetchall(), [(1,)])

    def test_a_delete_on_a_log_says_that_it_ends_the_history_of_a_lake(self) -> None:
        self.db.write(self.name, {"n": [1, 2]}, lake=True)
        with self.assertWarnsRegex(tidemark.ResultWarning, "lake's history has ended"):
            self.rows("delete from @ where n = 1")

    def test_a_delete_rebuilds_a_log_and_keeps_rows_whose_condition_is_null(self) -> None:
        hours = [dt.datetime(2026, 1, 1, hour, tzinfo=dt.UTC) for hour in range(4)]
        self.db.write(self.name, {"n": [0, 1, 2, 3], "who": ["a", None, "b", "c"], "seen": hours})
        self.assertEqual(self.rows("delete from @ where who = 'nobody'"), [(0,)])
        self.assertEqual(self.tables(), [self.name])
        self.assertEqual(self.rows("delete from @ where who not in (?, 'c') and n > 1 - 1", ["a"]), [(1,)])
        self.db.sql("set TimeZone = 'Asia/Tokyo'")
        self.assertEqual(self.rows("delete from @ where @.seen = '2026-01-01 12:00'"), [(1,)])
        with self.assertRaisesRegex(tidemark.InvalidError, "whole row"):
            self.rows("delete from @ where @::varchar like '%a%'")
        self.assertEqual(self.rows("select n from @"), [(0,), (1,)])
        with self.assertRaisesRegex(tidemark.InvalidError, "read-only"):
            self.rows(f"delete from {self.tables()[1]} where true")
        self.assertEqual(self.rows("delete from @ where true"), [(2,)])

    def test_a_delete_on_a_log_takes_any_condition_on_one_column(self) -> None:
        rows = pa.table({"n": range(16), "who": ["Ana", "o'b", None, "cy"] * 4, "paid": [True, None] * 8})
        self.db.write(self.name, rows)
        self.db.write(f"{self.name}_erased", {"n": [3], "name": ["cy"]})
        reference = duckdb.connect()
        reference.register("rows", rows)
        reference.execute(f"create table {self.name} as from rows")
        reference.execute(f"create table {self.name}_erased as select 3 as n, 'cy' as name")
        for condition, parameters in {
            "lower(who) = ? and n < ?": ["ana", 5],
            "who in (select name from @_erased where n = 3) and n % 8 = 3": None,
            "n = any(?) and paid is not true": [[1, 2]],
            "n > 8 and who is distinct from 'ANA' collate nocase": None,
            "length(who) > 9": None,
        }.items():
            statement = f"delete from @ where {condition}"
            want = reference.execute(statement.replace("@", self.name), parameters).fetchall()
            self.assertEqual(self.rows(statement, parameters), want, condition)
        self.assertCountEqual(self.rows("from @"), reference.table(self.name).fetchall())

    def test_a_delete_on_a_log_finds_a_value_within_a_list(self) -> None:
        ids = [[1], [2, None], [3], None, [None], [4]]
        self.db.write(self.name, pa.table({"n": range(6), "ids": ids, "tags": [["a"], [], ["b", "c"], ["d"], None, None]}))
        self.assertEqual(self.rows("delete from @ where list_contains(ids, ?) or 'c' in tags", [1]), [(2,)])
        self.assertEqual(self.rows("select n from @ where not list_contains(ids, 4)"), [(1,), (4,)])
        self.assertEqual(self.rows("delete from @ where not list_contains(ids, 4)"), [(2,)])
        self.assertEqual(self.rows("select n from @"), [(3,), (5,)])

    def test_a_delete_on_a_log_finds_a_value_within_a_map_or_struct(self) -> None:
        attributes = [{"user.id": "ana"}, {"User.Id": "ana"}, None, {"user.id": "bo"}, {}]
        rows = {"n": range(5), "attributes": pa.array(attributes, pa.map_(pa.string(), pa.string()))}
        self.db.write(self.name, pa.table({**rows, "who": [{"id": n} for n in range(5)]}))
        self.assertEqual(self.rows("select n from @ where attributes['user.id'] = 'bo'"), [(3,)])
        self.assertEqual(self.rows("delete from @ where attributes['user.id'] = ? or who['ID'] = 4", ["ana"]), [(2,)])
        self.assertEqual(self.rows("select n from @"), [(1,), (2,), (3,)])

    def test_a_delete_on_a_log_compares_durations_as_duckdb_does(self) -> None:
        took = [dt.timedelta(microseconds=each) for each in (-1000, 0, 1, 2, 3)]
        took += [dt.timedelta(days=each) for each in (1, 30, 31, 360, 361)]
        rows = pa.table({"took": [*took, None]})
        self.db.write(self.name, rows)
        reference = duckdb.connect()
        reference.register("rows", rows)
        reference.execute(f"create table {self.name} as from rows")
        for condition, parameters in {
            "took = '00:00:00.000001'": None,
            "interval '-1 millisecond' >= took": None,
            "took in (?, ?)": [dt.timedelta(microseconds=2), None],
            "took between interval 1 day and interval 1 month": None,
            "took > '1 year'": None,
        }.items():
            statement = f"delete from @ where {condition}"
            want = reference.execute(statement.replace("@", self.name), parameters).fetchall()
            self.assertNotEqual(want, [(0,)], condition)
            self.assertEqual(self.rows(statement, parameters), want, condition)
        self.assertCountEqual(self.rows("from @"), reference.table(self.name).fetchall())

    def test_a_merge_takes_a_frame_and_returns_its_rows(self) -> None:
        new = pa.table({"k": [2, 3], "v": ["B", "c"]})
        statement = """merge into @ t using new on t.k = new.k when matched then update set v = new.v || ?
            when not matched then insert values (k, v) when not matched by source then delete returning t.*"""
        for name, options in ("keyed", {"primary_key": "k", "buckets": 2}), ("log", {"partition_by": "k"}):
            self.db.write(f"{self.name}_{name}", {"k": [1, 2], "v": ["a", "b"]}, **options)
            self.assertCountEqual(self.rows(statement.replace("@", f"@_{name}"), ["!"], new=new), [(1, "a"), (2, "B!"), (3, "c")])
            self.assertCountEqual(self.rows(f"from @_{name}"), [(2, "B!"), (3, "c")])

    def test_an_update_sets_a_value_whatever_the_merge_rule(self) -> None:
        self.db.write(self.name, {"k": [1, 1], "n": [2, 3]}, primary_key="k", aggregates={"n": "sum"})
        self.rows("insert into @ values (1, 5)")
        self.assertEqual(self.rows("update @ set n = n - 1 returning n"), [(9,)])
        self.assertEqual(self.rows("from @"), [(1, 9)])

    def test_an_insert_misreads_no_constant_of_postgresql(self) -> None:
        self.db.create_table(self.name, {"raw": pa.binary(), "tags": pa.list_(pa.int32())})
        with self.assertRaisesRegex(duckdb.Error, "only the first byte"):
            self.rows(r"insert into @ (raw) values ('\x00ff')")
        self.rows(r"insert into @ values ('\x00\xff', '{}')")
        self.assertEqual(self.rows("from @"), [(b"\x00\xff", [])])

    def test_the_server_reads_more_constants_than_fit_one_request(self) -> None:
        self.db.create_table(self.name, {"id": pa.int64(), "tags": pa.list_(pa.string())})
        tags = [[str(n), "x" * 200_000] for n in range(50)]
        self.rows("insert into @ values " + ", ".join(f"({n}, '{{{','.join(each)}}}')" for n, each in enumerate(tags)))
        self.assertTrue(self.rows("select tags from @ order by id") == [(each,) for each in tags])

    def test_a_parameter_is_read_for_each_of_its_columns(self) -> None:
        self.db.create_table(self.name, {"id": pa.int64(), "tags": pa.list_(pa.string()), "note": pa.string()}, primary_key="id")
        self.rows("insert into @ values (1, $Given, $given)", {"given": "{x,y}"})
        self.assertEqual(self.rows("update @ set tags = ? where note = ? returning *", ["{z}", "{x,y}"]), [(1, ["z"], "{x,y}")])

    def test_what_cannot_be_done_as_written_changes_nothing(self) -> None:
        self.db.write(self.name, {"k": [1]}, primary_key="k")
        for statement, reason in {
            "delete from @ where k = 2) or (true": "parentheses",
            "update @ set k = 1.5": "does not fit",
            "delete from @ where k = '0.6'": "without quotes",
            "insert into @ (k, K) values (2, 3)": "twice",
            "insert into @ values (2, 3)": "need 1 values",
            "insert into kafka.@ values (2)": "topic",
            "create or replace table @ as select 2 as k": "IF NOT EXISTS",
            "begin; insert into @ values (2)": "rolled back",
        }.items():
            with self.subTest(statement), self.assertRaisesRegex(tidemark.InvalidError, reason):
                self.rows(statement)
        self.assertEqual(self.rows("from @"), [(1,)])

    def test_a_temporary_table_stays_in_the_process(self) -> None:
        self.db.sql(f"create temp table {self.name} (n int); insert into {self.name} values (1), (2)")
        self.db.sql(f"delete from {self.name} where n = 1")
        self.assertEqual((self.rows("from @"), self.tables()), ([(2,)], []))
