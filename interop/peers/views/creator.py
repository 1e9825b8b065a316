"""Alice creates a view, and is deleted once it has been taken over. The command `tidemark` may delete users."""

import subprocess
import sys

import pyarrow as pa
import tidemark

FLIGHT, CA, CERTIFICATE, PASSWORD = sys.argv[1:]

admin = tidemark.connect(FLIGHT, ca=CA, cert=CERTIFICATE)
admin.write("shop.sales", pa.table({"cents": [1]}))
with tidemark.connect(FLIGHT, ca=CA, user="alice", password=PASSWORD) as alice:
    view = alice.views.create("shop.total", "select sum(cents) as cents from shop.sales")
DELETE = ["tidemark", "user", "delete", "alice"]
refused = subprocess.run(DELETE, check=False, capture_output=True, text=True)
assert 'would stop: view "shop.total"' in refused.stderr, refused
admin.views.alter("shop.total", view.query, wait=False)
try:
    admin.views.rebuild("shop.total", wait=False)  # which must not give the view back to alice
except tidemark.Error as refusal:
    assert "is being built with another creator" in str(refusal), refusal
admin.views.wait("shop.total")
subprocess.run(DELETE, check=True)
admin.write("shop.sales", pa.table({"cents": [2]}))
admin.views.wait("shop.total")
assert admin.sql("from shop.total").fetchall() == [(3,)]
