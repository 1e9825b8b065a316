"""Each test shows a behaviour of a library that the package works around. If one fails, remove its workaround."""

import datetime as dt
import unittest
import zoneinfo
from typing import Any

import duckdb
import pandas as pd
import polars as pl
import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.dataset as ds
from pyarrow import flight, fs


class Spy(ds.FileSystemDataset):
    """A dataset without files, whose Python method has rows."""

    def __init__(self, rows: pa.Table) -> None:
        super().__init__([], rows.schema, ds.IpcFileFormat(), fs.LocalFileSystem())
        self.rows = rows
        self.columns: list[Any] = []

    def scanner(self, columns: Any = None, filter: Any = None, **tuning: Any) -> Any:
        self.columns.append(columns)
        return ds.dataset(self.rows).scanner(columns=columns, filter=filter)


class WorkaroundTest(unittest.TestCase):
    def test_an_expression_has_no_accessors(self) -> None:  # expression.decode
        public = {name for name in dir(pc.Expression) if not name.startswith("_")}
        builders = {"cast", "equals", "is_nan", "is_null", "is_valid", "isin", "from_substrait", "to_substrait"}
        self.assertEqual(public - builders, set())

    def test_the_metadata_of_a_schema_drops_repeated_keys(self) -> None:  # expression._metadata
        schema = pa.schema([], pa.KeyValueMetadata([(b"call", b"a"), (b"call", b"b")]))
        self.assertEqual(len(schema.metadata), 1)

    def test_some_grpc_codes_have_no_class(self) -> None:  # _errors._BY_STATUS
        names = {
            kind.__name__.removeprefix("Flight").removesuffix("Error") for kind in flight.FlightError.__subclasses__()
        }
        self.assertEqual(names & {"Aborted", "AlreadyExists", "DataLoss", "OutOfRange", "ResourceExhausted"}, set())

    def test_arrows_scanner_ignores_the_methods_of_a_subclass(self) -> None:  # Table.__init__
        self.assertEqual(ds.Scanner.from_dataset(Spy(pa.table({"n": [1]}))).count_rows(), 0)

    def test_duckdb_reads_the_first_column_to_count(self) -> None:  # _sqlnames.ROW
        spy = Spy(pa.table({"first": [1], "second": [2]}))
        self.assertEqual(duckdb.connect().from_arrow(spy).aggregate("count(*)").fetchall(), [(1,)])
        self.assertEqual(spy.columns[-1], ["first"])

    def test_a_string_becomes_a_row_for_each_character(self) -> None:  # _frames.to_reader
        self.assertEqual(pa.table({"to": "KIX"}).num_rows, 3)

    def test_a_slice_of_a_view_or_dictionary_is_sent_with_all_values(self) -> None:  # _frames._plain_field
        texts = pa.array([str(n) * 100 for n in range(1000)])
        for values in texts.cast(pa.string_view()), texts.dictionary_encode():
            sink = pa.MockOutputStream()
            with pa.ipc.new_stream(sink, pa.schema({"s": values.type})) as writer:
                writer.write(pa.record_batch({"s": values}).slice(0, 1))
            self.assertGreater(sink.size(), 100_000)

    def test_a_float_is_cut_to_an_integer(self) -> None:  # _columns.from_values
        self.assertEqual(pa.array([1.5], pa.int64()).to_pylist(), [1])

    def test_the_nanoseconds_of_pandas_are_cut(self) -> None:  # _columns._has_nanoseconds
        self.assertEqual(pa.array([pd.Timestamp(1)]).type.unit, "us")

    def test_polars_pushes_down_a_filter_that_selects_other_rows(self) -> None:  # _polars.scan
        noon = dt.datetime(2026, 1, 15, 12, tzinfo=zoneinfo.ZoneInfo("America/New_York"))
        rows = pa.table({"at": [noon], "x": [float("nan")]})
        for test in pl.col("at") == noon, pl.col("x") > 0:
            self.assertEqual(pl.DataFrame(rows).filter(test).height, 1)
            self.assertEqual(pl.scan_pyarrow_dataset(ds.dataset(rows)).filter(test).collect().height, 0, test)
