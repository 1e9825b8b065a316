"""A handle keeps its types when its table is replaced by one with others."""

import datetime as dt
import math
from decimal import Decimal

import duckdb
import pyarrow as pa
import pyarrow.compute as pc
from support import ServerTest

import tidemark


class ChangedTypesTest(ServerTest):
    def handle_of_replaced_table(self, old: pa.DataType, new: pa.Array) -> tidemark.Table:
        self.name += "x"
        self.db.create_table(self.name, pa.schema({"v": old}))
        handle = self.db.table(self.name)
        self.db.drop_table(self.name)
        self.db.write(self.name, pa.table({"v": new}))
        return handle

    def test_a_value_that_the_old_type_would_change_is_an_error(self) -> None:
        text_to_double = pa.map_(pa.string(), pa.float64())
        cases = [
            (pa.float32(), pa.array([0.1])),
            (pa.decimal128(10, 2), pa.array([35.485])),
            (pa.float64(), pa.array([Decimal("12345678901234567890.1")])),
            (pa.date32(), pa.array([dt.datetime(2027, 1, 4, 12)])),
            (pa.bool_(), pa.array([5])),
            (pa.float64(), pa.array(["9007199254740993"])),
            (pa.decimal128(10, 2), pa.array(["35.485"])),
            (pa.timestamp("ms"), pa.array(["2027-01-04T01:02:03.0005"])),
            (pa.date32(), pa.array(["2027-01-04T12:00:00"])),
            (pa.list_(pa.float32()), pa.array([[0.5], [0.1]])),
            (pa.struct({"a": pa.float32()}), pa.array([{"a": 0.1}])),
            (pa.struct({"a": pa.int64(), "b": pa.int64()}), pa.array([{"a": 1, "renamed": 2}])),
            (pa.map_(pa.string(), pa.float32()), pa.array([[("a", 0.1)]], text_to_double)),
        ]
        for old, new in cases:
            with self.subTest(old=old), self.assertRaisesRegex(tidemark.AbortedError, "have changed"):
                self.handle_of_replaced_table(old, new).to_arrow()

    def test_values_that_fit_the_old_type_are_still_read(self) -> None:
        text_to_double = pa.map_(pa.string(), pa.float64())
        cases = [
            (pa.int32(), pa.array([1, None]), [1, None]),
            (pa.float32(), pa.array([0.5, math.nan, None]), [0.5, math.nan, None]),
            (pa.int64(), pa.array([2.0**60]), [2**60]),
            (pa.int64(), pa.array(["7"]), [7]),
            (pa.string(), pa.array([7]), ["7"]),
            (pa.list_(pa.float32()), pa.array([[0.5], None, []]), [[0.5], None, []]),
            (pa.struct({"a": pa.int32()}), pa.array([{"a": 1, "added": "x"}, None]), [{"a": 1}, None]),
            (pa.map_(pa.string(), pa.float32()), pa.array([[("a", 0.5)]], text_to_double), [[("a", 0.5)]]),
        ]
        for old, new, expected in cases:
            with self.subTest(old=old):
                rows = self.handle_of_replaced_table(old, new).to_arrow()
                self.assertEqual(rows["v"].type, old)
                self.assertEqual(repr(rows["v"].to_pylist()), repr(expected))

    def test_a_column_that_was_widened_to_text_reads_as_before(self) -> None:
        columns = {
            "half": pa.array([2**-12, None], pa.float16()),
            "single": pa.array([0.1, math.inf], pa.float32()),
            "double": pa.array([1e-7, 2.0**60]),
            "money": pa.array([Decimal("1.50"), Decimal(0)], pa.decimal128(9, 2)),
            "at": pa.array([dt.datetime(2027, 1, 4, 1, 2, 3, 450000), None], pa.timestamp("ms", "UTC")),
        }
        self.db.write(self.name, pa.table(columns))
        handle = self.db.table(self.name)
        with self.assertWarns(tidemark.ResultWarning):
            self.db.alter_table(self.name, widen=pa.schema(dict.fromkeys(columns, pa.string())))
        self.assertEqual(handle.to_arrow(), pa.table(columns))

    def test_sql_and_filters_get_no_rounded_value_either(self) -> None:
        handle = self.handle_of_replaced_table(pa.float32(), pa.array([0.1]))
        with self.assertRaisesRegex((duckdb.Error, tidemark.Error), "have changed"):
            self.db.sql("SELECT sum(v) FROM old", old=handle).fetchall()
        with self.assertRaisesRegex(tidemark.AbortedError, "have changed"):
            handle.scanner(filter=pc.abs(pc.field("v")) > 0).to_table()
