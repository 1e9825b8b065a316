"""Alice creates a view, and is deleted. The command `tidemark` may delete users."""

import subprocess
import sys
import unittest

import pyarrow as pa
import tidemark

FLIGHT, CA, CERTIFICATE, PASSWORD = sys.argv[1:]

admin = tidemark.connect(FLIGHT, ca=CA, cert=CERTIFICATE)
admin.write("shop.sales", pa.table({"cents": [1]}))
with tidemark.connect(FLIGHT, ca=CA, user="alice", password=PASSWORD) as alice:
    view = alice.views.create("shop.total", "select sum(cents) as cents from shop.sales")
subprocess.run(["tidemark", "user", "delete", "alice"], check=True)
admin.write("shop.sales", pa.table({"cents": [2]}))
with unittest.TestCase().assertRaisesRegex(tidemark.ViewStoppedError, '"alice", who was deleted.*tidemark view alter shop.total'):
    admin.views.wait("shop.total")
admin.views.alter("shop.total", view.query, wait=False)
try:
    admin.views.rebuild("shop.total", wait=False)  # which must not give the view back to alice
except tidemark.Error as refusal:
    assert "is being built with another creator" in str(refusal), refusal
admin.views.wait("shop.total")
assert admin.sql("from shop.total").fetchall() == [(3,)]
