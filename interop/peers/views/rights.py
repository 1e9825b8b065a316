"""Alice creates a view of a table that Bob may not read. The command `tidemark` may change ACLs."""

import subprocess
import sys
import unittest

import pyarrow as pa
import tidemark

FLIGHT, CA, *CERTIFICATES = sys.argv[1:]
QUERY = "select id, code::int as code from orders"
check = unittest.TestCase()


def acl(words: str) -> None:
    subprocess.run(["tidemark", "acl", *words.split()], check=True)


admin, alice, bob = (tidemark.connect(FLIGHT, ca=CA, cert=each) for each in CERTIFICATES)
admin.write("orders", pa.table({"id": [1], "code": ["7"]}), primary_key="id")
acl("allow alice describe --table orders")
with check.assertRaises(tidemark.PermissionDeniedError):
    alice.views.create("codes", QUERY)
acl("allow alice create,write,read,alter --table codes")
with check.assertRaises(tidemark.PermissionDeniedError):
    alice.views.create("codes", QUERY)
acl("allow alice read --table orders")
alice.views.create("codes", QUERY)

assert bob.views.names() == []
with check.assertRaises(tidemark.PermissionDeniedError):
    bob.views.describe("codes")
acl("allow bob read --table codes")
assert bob.table("codes").to_arrow().to_pylist() == [{"id": 1, "code": 7}]
for refused in (bob.views.verify, bob.views.pause, bob.views.resume, bob.views.rebuild, bob.views.delete, alice.views.delete):
    with check.assertRaises(tidemark.PermissionDeniedError):
        refused("codes")

# The reason of a failure quotes the row.
admin.write("orders", pa.table({"id": [2], "code": ["secret"]}))
with check.assertRaisesRegex(tidemark.ViewStoppedError, "secret"):
    alice.views.wait("codes")
with check.assertRaisesRegex(tidemark.ViewStoppedError, r"is stopped: \(shown to those who may read its sources\)$"):
    bob.views.wait("codes")
assert "secret" not in bob.views.describe("codes").reason

# Rounds have the rights that the creator has at their time.
acl("deny alice read --table orders")
admin.write("orders", pa.table({"id": [2], "code": ["8"]}))
with check.assertRaisesRegex(tidemark.ViewStoppedError, "alice is not authorized"):
    alice.views.wait("codes")
with check.assertRaisesRegex(tidemark.OutdatedError, "is stopped"):
    bob.table("codes").count_rows()
stale = tidemark.connect(FLIGHT, ca=CA, cert=CERTIFICATES[2], stale_reads=True)
assert stale.table("codes").count_rows() == 1
with check.assertRaisesRegex(tidemark.ViewStoppedError, "alice is not authorized"):
    admin.views.rebuild("codes")
assert stale.table("codes").count_rows() == 1
admin.views.alter("codes", QUERY)
assert bob.table("codes").count_rows() == 2

# The audit log names the user whose purge has reached the view.
admin._connection.action("purge_table", name="orders")
