"""Tests further tools against the server at PGHOST and PGPORT, which has the tables of postgres/tables.py.

PSQL has the paths of some versions of psql, and PSQLODBC that of the ODBC driver.
"""

import io
import os
import subprocess
import unittest
from decimal import Decimal

import django
import ibis
import pyodbc
from adbc_driver_postgresql import dbapi as adbc
from django import conf
from django.core.management import call_command
from peers.postgres.tables import PLACED

COLUMNS = ["id", "city", "total", "placed", "tags", "address", "token", "Paid", "photo"]


class Tools(unittest.TestCase):
    def test_old_and_new_psql_describe_the_tables(self) -> None:
        expected = {
            r"\d shop.lines": '"lines_pkey" PRIMARY KEY, btree ("order", line)',
            r"\d+ shop.orders": "numeric(12,2)",
            r"\d shop.lines_pkey": "primary key, btree",
            r"\d": "numbers",
            r"\dt+ shop.*": "orders",
            r"\di shop.*": "lines_pkey",
            r"\dn+": "shop",
            r"\dp shop.*": "orders",
            r"\l": "tidemark",
            r"\du": "ana",
            **dict.fromkeys([r"\dv", r"\dm", r"\ds", r"\df", r"\dT", r"\dx"], ""),
        }
        for psql in os.environ["PSQL"].split(os.pathsep):
            for command, text in expected.items():
                with self.subTest(command, psql=psql):
                    done = subprocess.run([psql, "-Xc", command], capture_output=True, text=True, check=False)
                    self.assertNotIn("ERROR", done.stderr)
                    self.assertIn(text, done.stdout)

    def test_adbc(self) -> None:
        db = self.enterContext(adbc.connect("postgresql://"))
        cursor = self.enterContext(db.cursor())
        cursor.execute("select id, placed, tags from shop.orders where id = $1", [1])
        self.assertEqual(cursor.fetchall(), [(1, PLACED, ["a b", None])])
        cursor.execute("select n from numbers")
        self.assertEqual(cursor.fetch_arrow_table().num_rows, 1000)
        self.assertEqual(db.adbc_get_table_schema("orders", db_schema_filter="shop").names, COLUMNS)
        (catalog,) = db.adbc_get_objects(catalog_filter="tidemark", db_schema_filter="shop", table_name_filter="lines").read_all().to_pylist()
        (table,) = catalog["catalog_db_schemas"][0]["db_schema_tables"]
        self.assertEqual({each["ordinal_position"]: each["column_name"] for each in table["table_columns"]}, {1: "line", 2: "order"})
        self.assertEqual([set(each["constraint_column_names"]) for each in table["table_constraints"]], [{"order", "line"}])

    def test_psqlodbc(self) -> None:
        address = "Server={PGHOST};Port={PGPORT};Database={PGDATABASE};Uid={PGUSER}".format_map(os.environ)
        db = pyodbc.connect(f"Driver={os.environ['PSQLODBC']};{address}")
        self.addCleanup(db.close)
        cursor = db.cursor()
        self.assertEqual([row.table_name for row in cursor.tables(schema="shop")], ["lines", "orders"])
        self.assertEqual([row.column_name for row in cursor.columns("orders", schema="shop")], COLUMNS)
        self.assertEqual([row.column_name for row in cursor.primaryKeys("lines", schema="shop")], ["order", "line"])
        self.assertEqual([row.column_name for row in cursor.statistics("lines", schema="shop")], ["order", "line"])
        self.assertEqual(cursor.foreignKeys(foreignTable="lines", foreignSchema="shop").fetchall(), [])
        self.assertEqual(cursor.procedures(schema="shop").fetchall(), [])
        self.assertEqual(tuple(cursor.execute("select city, total from shop.orders where id = ?", 1).fetchone()), ("Oslo", Decimal("10.50")))

    def test_djangos_inspectdb(self) -> None:
        database = {"ENGINE": "django.db.backends.postgresql", "NAME": "tidemark", "OPTIONS": {"options": "-c search_path=shop"}}
        conf.settings.configure(DATABASES={"default": database})
        django.setup()
        models = io.StringIO()
        call_command("inspectdb", stdout=models)
        self.assertNotIn("Unable to inspect", models.getvalue())
        self.assertIn("id = models.BigIntegerField(primary_key=True)", models.getvalue())
        self.assertIn("models.DecimalField(max_digits=12, decimal_places=2", models.getvalue())
        self.assertIn("models.CompositePrimaryKey('order', 'line')", models.getvalue())

    def test_ibis(self) -> None:
        db = ibis.postgres.connect(port=int(os.environ["PGPORT"]))
        self.addCleanup(db.disconnect)
        self.assertIn("shop", db.list_databases())
        self.assertEqual(db.list_tables(database="shop"), ["lines", "orders"])
        orders = db.table("orders", database="shop")
        self.assertEqual(list(orders.columns), COLUMNS)
        self.assertEqual(orders.filter(orders.city == "Oslo").total.sum().execute(), Decimal("10.50"))
        self.assertEqual(db.table("numbers").n.max().execute(), 999)


if __name__ == "__main__":
    unittest.main()
