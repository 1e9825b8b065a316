"""A slow link holds up the answer to a ping, which must not end a call whose bytes keep arriving."""

import os
import socket
import threading
import time
from contextlib import suppress
from unittest import mock

import pyarrow as pa
from support import ServerTest

import tidemark
from tidemark._client import connection as _connection

BYTES_PER_SECOND = 400_000
ROWS = pa.table({"v": [os.urandom(1000) for _ in range(1500)]})


def copy_slowly(source: socket.socket, target: socket.socket) -> None:
    with suppress(OSError):
        while data := source.recv(BYTES_PER_SECOND // 100):
            target.sendall(data)
            time.sleep(len(data) / BYTES_PER_SECOND)
    with suppress(OSError):
        target.shutdown(socket.SHUT_RDWR)


class SlowLinkTest(ServerTest):
    def connect_slowly(self, nodes: int) -> tidemark.Database:
        """Returns a client that knows the server under so many addresses, each of which is a tunnel."""
        host, _, port = self.db._connection.uri.partition("://")[2].rpartition(":")

        def serve(listener: socket.socket) -> None:
            with suppress(OSError):
                while True:
                    client = self.enterContext(listener.accept()[0])
                    server = self.enterContext(socket.create_connection((host, int(port))))
                    for ends in [(client, server), (server, client)]:
                        threading.Thread(target=copy_slowly, args=ends, daemon=True).start()

        listeners = [self.enterContext(socket.create_server(("127.0.0.1", 0))) for _ in range(nodes)]
        for listener in listeners:
            threading.Thread(target=serve, args=[listener], daemon=True).start()
        self.enterContext(mock.patch.object(_connection, "_SILENCE_SECONDS", 1))
        addresses = ",".join(f"127.0.0.1:{listener.getsockname()[1]}" for listener in listeners)
        return self.enterContext(tidemark.connect(addresses))

    def test_a_read_of_a_cluster_ends(self) -> None:
        for _ in range(2):
            self.db.write(self.name, ROWS, buckets=1)
        self.assertEqual(self.connect_slowly(nodes=2).table(self.name).to_arrow().num_rows, 2 * ROWS.num_rows)

    def test_a_write_to_a_cluster_ends_and_stores_each_row_once(self) -> None:
        self.assertEqual(self.connect_slowly(nodes=2).write(self.name, ROWS, buckets=1), ROWS.num_rows)
        self.assertEqual(self.db.table(self.name).count_rows(), ROWS.num_rows)
