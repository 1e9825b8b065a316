"""A read of a cluster ends when the other nodes have given up the one that it waits for, and not before."""

import json
import threading
import unittest
from collections.abc import Iterator
from typing import Any

import pyarrow as pa
from pyarrow import flight

from tidemark import UnavailableError
from tidemark._client.connection import Connection
from tidemark._client.errors import translated

BATCH = pa.record_batch({"a": [1]})


class Node(flight.FlightServerBase):
    """Answers reads at once, unless it hangs at the place that the ticket names."""

    def __init__(self) -> None:
        super().__init__("grpc://127.0.0.1:0")
        self.address = f"127.0.0.1:{self.port}"
        self.runs = threading.Event()
        self.verdicts: list[dict[str, Any]] = []  # the last stays

    def do_get(self, _: Any, ticket: flight.Ticket) -> flight.GeneratorStream:
        def batches() -> Iterator[pa.RecordBatch]:
            yield BATCH
            self.runs.wait()
            yield BATCH

        if ticket.ticket == b"before the schema":
            self.runs.wait()
        return flight.GeneratorStream(BATCH.schema, batches())

    def do_action(self, _: Any, action: flight.Action) -> list[bytes]:
        verdict = self.verdicts.pop(0) if len(self.verdicts) > 1 else self.verdicts[0]
        return [json.dumps(verdict).encode()]

    def list_actions(self, _: Any) -> list[Any]:
        return []


class HungNodeTest(unittest.TestCase):
    def setUp(self) -> None:
        self.hung, self.witness = self.enterContext(Node()), self.enterContext(Node())
        self.addCleanup(self.hung.runs.set)
        self.witness.runs.set()
        listed = [{"address": self.hung.address}]
        self.witness.verdicts = [{"live": listed, "down": [{"address": "another:1"}]}, {"live": [], "down": listed}]
        self.connection = Connection("grpc", [self.hung.address, self.witness.address], {}, None, 0)
        self.connection._answered[self.hung.address] = float("inf")  # so that it is chosen, however slow this machine is

    def test_a_read_that_has_not_begun_goes_to_another_node(self) -> None:
        reader = self.connection.read(flight.Ticket(b"before the schema"))
        self.assertEqual([chunk.data for chunk in reader], [BATCH, BATCH])
        self.assertEqual(len(self.witness.verdicts), 1)

    def test_a_read_that_has_begun_fails(self) -> None:
        reader = self.connection.read(flight.Ticket(b"after a batch"))
        self.assertEqual(next(reader).data, BATCH)
        with self.assertRaises(UnavailableError), translated():
            next(reader)
        self.assertEqual(len(self.witness.verdicts), 1)
