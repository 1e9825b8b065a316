"""Logs in as alice with the Python package and ADBC. She may use the tables open_*, and only describe the table listed."""

import sys
import unittest
from pathlib import Path

import adbc_driver_flightsql.dbapi as adbc
import pyarrow as pa
import tidemark
from adbc_driver_flightsql import DatabaseOptions

FLIGHT, CA, CERT, PASSWORD, TOKEN, ADMIN_CERT = sys.argv[1:]
ROWS = pa.table({"n": [1, 2, 3]})
check = unittest.TestCase()

admin = tidemark.connect(FLIGHT, ca=CA, cert=ADMIN_CERT)
admin.write("secret", ROWS, primary_key="n", buckets=2)
admin.write("listed", ROWS)

for db in (
    tidemark.connect(f"grpc+tls://{FLIGHT}", ca=CA, user="alice", password=PASSWORD),
    tidemark.connect(FLIGHT, ca=CA, token=lambda: TOKEN),
    tidemark.connect(FLIGHT, ca=CA, cert=CERT),
):
    db.write("open_keyed", ROWS, primary_key="n", buckets=2)
    assert db.sql("select sum(n) from open_keyed").fetchall() == [(6,)]
    with check.assertRaisesRegex(tidemark.PermissionDeniedError, "tidemark acl allow"):
        db.write("secret", ROWS)
with check.assertRaisesRegex(tidemark.AuthenticationError, "Pass user and password"):
    tidemark.connect(FLIGHT, ca=CA)
with check.assertRaisesRegex(tidemark.AuthenticationError, "invalid user name"):
    tidemark.connect(FLIGHT, ca=CA, user="alice", password="wrong")
with check.assertRaisesRegex(tidemark.UnavailableError, "TLS"):
    tidemark.connect(f"grpc://{FLIGHT}")

tls = {DatabaseOptions.TLS_ROOT_CERTS.value: Path(CA).read_text(encoding="utf-8")}
for login in (
    {"username": "alice", "password": PASSWORD},
    {DatabaseOptions.AUTHORIZATION_HEADER.value: f"Bearer {TOKEN}"},
):
    with (
        adbc.connect(f"grpc+tls://{FLIGHT}", tls | login, autocommit=True) as connection,
        connection.cursor() as cursor,
    ):
        cursor.adbc_ingest("open_log", ROWS, mode="create_append")
        cursor.execute("select n from open_log where n = ? limit 1", (2,))
        assert cursor.fetchall() == [(2,)]
        for table in ("secret", "absent", "listed"):
            for columns in ("*", "1", "count(*)"):
                with check.assertRaisesRegex(adbc.Error, "not authorized"):
                    cursor.execute(f"select {columns} from {table}")
                    cursor.fetchall()
            with check.assertRaisesRegex(adbc.Error, "not authorized"):
                cursor.adbc_ingest(table, ROWS, mode="create_append")
        with check.assertRaisesRegex(adbc.Error, "not authorized"):
            cursor.adbc_ingest("listed", ROWS, mode="replace")
        (catalog,) = connection.adbc_get_objects().read_all().to_pylist()
        names = [
            table["table_name"] for schema in catalog["catalog_db_schemas"] for table in schema["db_schema_tables"]
        ]
        assert names == ["listed", "open_keyed", "open_log", "default.open_keyed"], names  # the last is a topic
assert admin.table("listed").to_arrow() == ROWS
with (
    check.assertRaisesRegex(adbc.Error, "authentication required"),
    adbc.connect(f"grpc+tls://{FLIGHT}", tls, autocommit=True) as connection,
    connection.cursor() as cursor,
):
    cursor.execute("select 1")
