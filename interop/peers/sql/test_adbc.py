"""Flight SQL through ADBC, against the server at $TIDEMARK_FLIGHT."""

import datetime as dt
import os
import unittest
import uuid
from decimal import Decimal
from typing import Any

import adbc_driver_flightsql.dbapi as adbc
import duckdb
import pyarrow as pa
import tidemark
from adbc_driver_manager import AdbcStatusCode
from pyarrow import flight

DATA = pa.table(
    {
        "id": pa.array([1, 2, 2**64 - 1], pa.uint64()),
        "Name": ["it's", None, "c"],
        "at": pa.array([0, 1000, None], pa.timestamp("ms", "Europe/Oslo")),
        "price": pa.array([Decimal("1.50"), None, Decimal(3)], pa.decimal128(9, 2)),
        "tags": [["a"], [], None],
        "key": pa.array([uuid.UUID(int=n).bytes for n in range(3)], pa.uuid()),
    }
)


class FlightSQLTest(unittest.TestCase):
    def setUp(self) -> None:
        self.connection = self.enterContext(adbc.connect("grpc://" + os.environ["TIDEMARK_FLIGHT"], autocommit=True))
        self.cursor = self.enterContext(self.connection.cursor())
        self.name = "t_" + uuid.uuid4().hex[:12]
        self.assertEqual(self.cursor.adbc_ingest(self.name, DATA), 3)

    def query(self, text: str, *parameters: Any) -> pa.Table:
        self.cursor.execute(text.format(t=self.name), parameters or None)
        return self.cursor.fetch_arrow_table()

    def test_selects_with_the_types_of_the_table(self) -> None:
        self.assertEqual(self.query("select * from {t}"), DATA)
        rows = self.query('SELECT x.name AS "n", 1 one FROM tidemark.default.{t} x WHERE x.id > 1 LIMIT 1;')
        self.assertEqual(rows.to_pylist(), [{"n": None, "one": 1}])
        self.assertEqual(self.query("select * from {t} where 1 = 0"), DATA.slice(0, 0))
        self.assertEqual(self.query("select * from {t} limit 0"), DATA.slice(0, 0))
        self.assertEqual(self.query("select count(*) from {t} limit 1").to_pylist(), [{"count": 3}])
        self.assertEqual(self.query("select 1").num_rows, 1)
        self.assertEqual(self.cursor.adbc_execute_schema(f"select id from {self.name}").names, ["id"])

    def test_parameters_are_values_and_never_sql(self) -> None:
        for condition, values, count in (
            ("name = ?", ["it's"], 1),
            ("name = ?", ["' or 1 = 1 or name = '"], 0),
            ("name = ?", [None], 0),
            ("name like ? or id in (?, ?)", ["i%", 2, 9], 2),
            ('"at" >= ?', [dt.datetime(1970, 1, 1, 0, 0, 1, tzinfo=dt.UTC)], 1),
            ("price between ? and ?", [1.5, Decimal("2.999")], 1),
            (f"id in ({', '.join('?' * 2000)})", list(range(2000)), 2),
        ):
            with self.subTest(condition[:40]):
                self.assertEqual(self.query("select id from {t} where " + condition, *values).num_rows, count)
                self.assertEqual(
                    self.query("select count(*) from {t} where " + condition, *values)[0][0].as_py(), count
                )
        self.assertEqual(self.cursor.adbc_prepare(f"select 1 from {self.name} where id = ?").types, [pa.uint64()])
        for wrong in ((), (1, 2), ("text",)):
            with self.subTest(wrong), self.assertRaises(adbc.ProgrammingError):
                self.query("select id from {t} where id = ?", *wrong)

    def test_mistakes_are_refused_with_advice(self) -> None:
        with self.assertRaisesRegex(adbc.ProgrammingError, "must be a query"):
            self.query("set TimeZone = 'UTC'")
        with self.assertRaisesRegex(adbc.ProgrammingError, "sent as an update"):
            self.cursor.executemany(f"select id from {self.name} where id = ?", [(1,), (2,)])
        with self.assertRaisesRegex(adbc.ProgrammingError, '"price"'):
            self.query("select * from {t} where prize = 1")
        with self.assertRaises(adbc.Error) as caught:
            self.query("select * from absent")
        self.assertEqual(caught.exception.status_code, AdbcStatusCode.NOT_FOUND)

    def test_ingest_modes(self) -> None:
        def count() -> int:
            return int(self.query("select count(*) from {t}")[0][0].as_py())

        with self.assertRaisesRegex(adbc.Error, "already exists"):
            self.cursor.adbc_ingest(self.name, DATA)
        with self.assertRaisesRegex(adbc.Error, "absent"):
            self.cursor.adbc_ingest("absent", DATA, mode="append")
        with self.assertRaisesRegex(adbc.Error, "no temporary"):
            self.cursor.adbc_ingest("absent", DATA, temporary=True)
        with self.assertRaisesRegex(adbc.Error, 'no column "other"'):
            self.cursor.adbc_ingest(self.name, pa.table({"other": [1]}), mode="append")
        with self.assertRaises(adbc.ProgrammingError):
            self.cursor.adbc_ingest(self.name, pa.table([[1], [2]], names=["twice", "twice"]), mode="replace")
        self.cursor.adbc_ingest(self.name, DATA, mode="append")
        self.cursor.adbc_ingest(self.name, DATA, mode="create_append")
        self.assertEqual(count(), 9)
        self.cursor.adbc_ingest(self.name, pa.table({"other": [1]}), mode="replace")
        self.assertEqual(count(), 1)

    def test_results_stay_below_the_drivers_message_limit(self) -> None:
        tidemark.connect().write(self.name + "_wide", {"v": [b"x" * 1000] * 3000})
        self.assertGreater(self.query("select v, v a, v b, v c, v d, v e, v f from {t}_wide").nbytes, 20_000_000)

    def test_catalog_calls(self) -> None:
        tidemark.connect().write(f"{self.name}.users", {"v": [1], "id": [1]}, primary_key="id")
        self.cursor.adbc_ingest("usersX", DATA, db_schema_name=self.name)
        self.assertEqual(self.connection.adbc_get_info()["vendor_name"], "Tidemark")
        self.assertEqual(self.connection.adbc_get_table_types(), ["TABLE"])
        self.assertEqual(self.connection.adbc_get_table_schema(self.name), DATA.schema)
        for depth in ("tables", "all"):
            objects = self.connection.adbc_get_objects(
                depth=depth, db_schema_filter=self.name, table_name_filter="u_ers"
            )
            (catalog,) = objects.read_all().to_pylist()
            (database,) = catalog["catalog_db_schemas"]
            (table,) = database["db_schema_tables"]
            self.assertEqual((catalog["catalog_name"], table["table_name"]), ("tidemark", "users"))
        self.assertEqual([column["column_name"] for column in table["table_columns"]], ["v", "id"])

    def test_power_bi_and_grafana_find_tables_and_types(self) -> None:
        for kinds in (["BASE TABLE"], ["BASE TABLE", "table"]):
            objects = self.connection.adbc_get_objects(
                db_schema_filter="default", table_name_filter=self.name, table_types_filter=kinds
            )
            (catalog,) = objects.read_all().to_pylist()
            (table,) = catalog["catalog_db_schemas"][0]["db_schema_tables"]
            self.assertEqual(
                [column["xdbc_type_name"] for column in table["table_columns"]],
                ["UBIGINT", "VARCHAR", "TIMESTAMP WITH TIME ZONE", "DECIMAL", "LIST", "UUID"],
            )

    def test_duckdb_has_the_types_keywords_and_functions_that_are_announced(self) -> None:
        def call(command: bytes) -> list[dict[str, Any]]:
            url = b"type.googleapis.com/arrow.flight.protocol.sql." + command
            with flight.connect("grpc://" + os.environ["TIDEMARK_FLIGHT"]) as client:
                info = client.get_flight_info(flight.FlightDescriptor.for_command(bytes([10, len(url)]) + url))
                return list(client.do_get(info.endpoints[0].ticket).read_all().to_pylist())

        def names(query: str) -> set[str]:
            return {name.upper() for (name,) in duckdb.sql(query).fetchall()}

        types = call(b"CommandGetXdbcTypeInfo")
        self.assertIn("VARCHAR", [row["type_name"] for row in types])
        for row in types:
            (name,) = names(f"select typeof(cast(null as {row['type_name']}))")
            self.assertEqual(name.split("(")[0], row["type_name"])
        info = {row["info_name"]: row["value"] for row in call(b"CommandGetSqlInfo")}
        keywords, numeric, string, system, time = (set(info[code]) for code in range(508, 513))
        self.assertEqual(keywords - names("select keyword_name from duckdb_keywords()"), set())
        self.assertEqual(
            (numeric | string | system | time) - names("select function_name from duckdb_functions()"), set()
        )


if __name__ == "__main__":
    unittest.main()
