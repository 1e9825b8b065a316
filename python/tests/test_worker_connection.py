"""The connection of a SQL worker, whose sandbox forbids further sockets."""

import tempfile
import unittest
from collections.abc import Iterator
from typing import Any

import pyarrow as pa
from pyarrow import flight

from tidemark._server.worker.serve import _NodeConnection


class Node(flight.FlightServerBase):
    def list_actions(self, context: Any) -> Iterator[tuple[str, str]]:
        return iter(())

    def do_get(self, context: Any, ticket: flight.Ticket) -> flight.RecordBatchStream:
        return flight.RecordBatchStream(pa.table({"id": [1]}))


class WorkerConnection(unittest.TestCase):
    def test_reads_use_the_only_socket_in_a_cluster_too(self) -> None:
        with tempfile.TemporaryDirectory() as folder, Node(f"grpc+unix://{folder}/s"):
            connection = _NodeConnection(f"{folder}/s")
            connection._nodes.append("127.0.0.1:31999")  # a table's leader
            reader = connection.read(flight.Ticket(b""), ["127.0.0.1:31999"])
            self.assertEqual([chunk.data.num_rows for chunk in reader], [1])
            self.assertEqual(connection._read_clients, {})
