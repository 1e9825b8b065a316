"""Alice reads and replaces a plain view with more and more rights. The command `tidemark` may change ACLs."""

import subprocess
import sys
import unittest
from pathlib import Path
from typing import Any

from adbc_driver_flightsql import DatabaseOptions, dbapi

FLIGHT, CA, *CERTIFICATES = sys.argv[1:]
check = unittest.TestCase()


def connect(certificate: str) -> Any:
    files = {DatabaseOptions.TLS_ROOT_CERTS: CA, DatabaseOptions.MTLS_CERT_CHAIN: certificate, DatabaseOptions.MTLS_PRIVATE_KEY: certificate}
    return dbapi.connect(f"grpc+tls://{FLIGHT}", {option.value: Path(file).read_text() for option, file in files.items()}, autocommit=True)


def acl(words: str) -> None:
    subprocess.run(["tidemark", "acl", *words.split()], check=True)


def run(user: Any, statement: str) -> Any:
    with user.cursor() as cursor:
        cursor.execute(statement)
        return cursor.fetchall()


def refused(statement: str, reason: str) -> None:
    with check.assertRaisesRegex(Exception, reason):
        run(alice, statement)


def listed_views(user: Any) -> list[tuple[str, list[str]]]:
    (catalog,) = user.adbc_get_objects(table_types_filter=["VIEW"]).read_all().to_pylist()
    views = [view for schema in catalog["catalog_db_schemas"] for view in schema["db_schema_tables"]]
    return [(view["table_name"], [column["column_name"] for column in view["table_columns"]]) for view in views]


with connect(CERTIFICATES[0]) as admin, connect(CERTIFICATES[1]) as alice:
    run(admin, "create table orders as select 5 as total")
    run(admin, "create table wages as select 9 as total")
    run(admin, "create view marts.staged as select total from orders")
    READ = "select max(total) from marts.staged"
    assert listed_views(alice) == []
    refused(READ, "does not exist")
    acl("allow alice read --table marts.staged")
    assert listed_views(alice) == [("staged", ["total"])]
    refused(READ, "no right to read")
    acl("allow alice describe --table orders")
    refused(READ, "not authorized")
    acl("allow alice read --table orders")
    assert [run(alice, READ) for _ in range(3)] == [[(5,)]] * 3

    REPLACE = "create or replace view marts.staged as select total from wages"
    acl("allow alice describe --table wages")
    for statement in REPLACE, "drop view marts.staged", "create view mine as select 1", "alter table marts.staged replace with orders":
        refused(statement, "not authorized")
    acl("allow alice create --table marts.staged")
    refused(REPLACE, "not authorized")

    # The materialized view would read the wages with its creator's rights, and show them to Alice.
    run(admin, f"create materialized view top as {READ}")
    acl("allow alice alter,delete --table marts.staged")
    refused("create or replace view marts.staged as select total + 1 as total from orders", "needs the right Alter")
    acl("allow alice read,alter --table top")
    refused(REPLACE, "Read on its old and new sources")
    refused("drop view marts.staged cascade", "nothing was dropped")
    acl("allow alice read --table wages")
    run(alice, REPLACE)
    assert [run(alice, each) for each in ("select * from top", READ, READ, READ)] == [[(9,)]] * 4
    acl("deny alice all --table marts.staged")
    refused(READ, "does not exist")
