"""Whole SQL on each node of a cluster, with each kind of login. Alice may read the tables open_*, and only describe listed.

The last node has no workers, and forwards its statements.
"""

import subprocess
import sys
import unittest
from pathlib import Path

import adbc_driver_flightsql.dbapi as adbc
import pyarrow as pa
import tidemark
from adbc_driver_flightsql import DatabaseOptions

BINARY, CA, ADMIN_CERT, CERT, PASSWORD, TOKEN, *NODES = sys.argv[1:]
JOIN = "select sum(a.n), count(*) from open_log a join open_keyed b using (n) join open_lake c using (n)"
check = unittest.TestCase()


def connect(node: str, login: dict[str, str]) -> adbc.Connection:
    tls = {DatabaseOptions.TLS_ROOT_CERTS.value: Path(CA).read_text(encoding="utf-8")}
    return adbc.connect(f"grpc+tls://{node}", tls | login, autocommit=True)


def certificate(file: str) -> dict[str, str]:
    pem = Path(file).read_text(encoding="utf-8")
    return {DatabaseOptions.MTLS_CERT_CHAIN.value: pem, DatabaseOptions.MTLS_PRIVATE_KEY.value: pem}


admin = tidemark.connect(NODES[0], ca=CA, cert=ADMIN_CERT)
rows = pa.table({"n": range(100)})
admin.write("open_log", rows, buckets=3)
admin.write("open_keyed", rows, primary_key="n", buckets=3)
for name in ("open_lake", "secret", "listed"):
    admin.write(name, rows, primary_key="n", buckets=3, lake=True)
    admin._connection.action("sync_table", name=name)
admin.delete("open_lake", 99)
plan = admin._connection.action("plan_files", name="secret")
secret_file = f"tidemark://{plan['table']}/{plan['files'][0]['bytes']}/{plan['files'][0]['name']}"

with connect(NODES[0], certificate(ADMIN_CERT)) as connection, connection.cursor() as cursor:
    cursor.execute(f"select count(*) > 0 from read_parquet('{secret_file}')")
    assert cursor.fetchall() == [(True,)]

logins = [
    certificate(CERT),
    {DatabaseOptions.AUTHORIZATION_HEADER.value: f"Bearer {TOKEN}"},
    {"username": "alice", "password": PASSWORD},
]
for node, login in zip(NODES, logins, strict=True):
    with connect(node, login) as connection, connection.cursor() as cursor:
        cursor.execute(JOIN)
        assert cursor.fetchall() == [(4851, 99)]
        cursor.execute("show tables")
        assert [name for (name,) in cursor.fetchall()] == ["listed", "open_keyed", "open_lake", "open_log"]
        for text, refusal in (
            ("select max(n) from secret", "NOT_FOUND.*secret does not exist"),
            ("select max(n) from query_table('sec' || 'ret')", "NOT_FOUND"),
            ("select max(n) from listed", r"UNAUTHORIZED: \[FlightSQL\] User:alice is not authorized to [Rr]ead"),
            (f"from read_parquet('{secret_file}')", r"UNAUTHORIZED: \[FlightSQL\] not authorized to use table"),
        ):
            with check.assertRaisesRegex(adbc.Error, refusal):
                cursor.execute(text)
                cursor.fetchall()

# Each statement that writes needs the rights of what it does, also for buckets on other nodes.
subprocess.run([BINARY, "acl", "allow", "alice", "read,write,create", "--table", "mine"], check=True)
subprocess.run([BINARY, "acl", "allow", "alice", "write", "--table", "open_keyed"], check=True)
with connect(NODES[0], logins[0]) as connection, connection.cursor() as cursor:
    for text, count in (
        ("create table mine as from open_log", 100),
        ("delete from open_keyed where n < 50", 50),
        ("insert into open_keyed from mine where n < 50", 50),
    ):
        cursor.execute(text)
        assert cursor.fetchall() == [(count,)], text
    for text in (
        "create table other as select 1 as n",
        "insert into open_log values (1)",
        "insert into mine from listed",
        "delete from open_lake where n = 1",
        "delete from mine where n = 1",  # a rebuild needs Alter
    ):
        with check.assertRaisesRegex(adbc.Error, "not authorized"):
            cursor.execute(text)
with connect(NODES[1], certificate(ADMIN_CERT)) as connection, connection.cursor() as cursor:
    cursor.execute("delete from mine where n >= 10")
    assert cursor.fetchall() == [(90,)]
    cursor.execute("select count(*), sum(n) from mine")
    assert cursor.fetchall() == [(10, 45)]

# A forwarded statement writes too. It ends with the loss of a right, and with a token has only that token's.
with connect(NODES[2], logins[2]) as connection, connection.cursor() as cursor:
    cursor.execute("insert into mine select max(n) from open_log")
    assert cursor.fetchall() == [(1,)]
    with check.assertRaisesRegex(adbc.Error, "not authorized"):
        cursor.execute("insert into mine from listed")
    cursor.execute("select n, range from mine, range(1000000000000)")
    assert cursor.fetchone() is not None
    subprocess.run([BINARY, "acl", "deny", "alice", "read", "--table", "mine"], check=True)
    with check.assertRaisesRegex(Exception, "not authorized"):
        for _ in cursor.fetch_record_batch():
            pass
api_token = admin._connection.action("create_token", name="narrow", read=["open_log"])["secret"]
bearer = {DatabaseOptions.AUTHORIZATION_HEADER.value: f"Bearer {api_token}"}
with connect(NODES[2], bearer) as connection, connection.cursor() as cursor:
    with check.assertRaisesRegex(adbc.Error, "NOT_FOUND"):
        cursor.execute("select max(n) from query_table('open' || '_keyed')")
        cursor.fetchall()
    cursor.execute("select max(n) from open_log")
    assert cursor.fetchall() == [(99,)]

# A right that is taken away ends a result that is being sent, and holds for the next statement of a warm worker.
with connect(NODES[0], logins[0]) as connection, connection.cursor() as cursor:
    cursor.execute("select n, range from open_log, range(1000000000000)")
    assert cursor.fetchone() is not None
    subprocess.run([BINARY, "acl", "deny", "alice", "read", "--table", "open_log"], check=True)
    with check.assertRaisesRegex(Exception, "not authorized"):
        for _ in cursor.fetch_record_batch():
            pass
with connect(NODES[2], logins[2]) as connection, connection.cursor() as cursor:
    with check.assertRaisesRegex(adbc.Error, "not authorized"):
        cursor.execute(JOIN)
        cursor.fetchall()
    cursor.execute("select max(n) from open_keyed")
    assert cursor.fetchall() == [(99,)]

# Nor does a worker answer from the files that it has cached.
with connect(NODES[0], logins[0]) as connection, connection.cursor() as cursor:
    cursor.execute("select max(n) from open_lake")
    assert cursor.fetchall() == [(98,)]
    subprocess.run([BINARY, "acl", "deny", "alice", "read", "--table", "open_lake"], check=True)
    with check.assertRaisesRegex(adbc.Error, "not authorized"):
        cursor.execute("select max(n) from open_lake")
        cursor.fetchall()
