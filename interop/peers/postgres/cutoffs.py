"""Cuts off loads of dlt and Sling into a cluster of three, and compares the table with PostgreSQL's after the tool's own retry or next run.

$WORKER_PYTHON has DuckDB. If $OTHER_TIDEMARK is set, node 3 runs that program, such as an earlier release, and takes no loads.
"""

import os
import signal
import socket
import subprocess
import sys
import threading
import time
import unittest
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from pathlib import Path

import psycopg
from peers.capture.rig import (
    PROGRAM,
    TIMEOUT,
    Postgres,
    TidemarkClient,
    hold_port,
    scratch,
    until,
)
from peers.postgres.loaders import OPTION, sling

ROWS = 40_000
FAULTS = ("kill the client", "cut the link", "stop the node", "kill the node", "stop another node", "kill another node")

DLT = f"""
import sys, dlt, pyarrow as pa
url, directory, disposition = sys.argv[1:]
pipeline = dlt.pipeline("shop", pipelines_dir=directory, destination=dlt.destinations.postgres(url), dataset_name="raw")
rows = pa.table({{"id": range({ROWS}), "note": [str(n) * 60 for n in range({ROWS})]}})
pipeline.run(rows, table_name="orders", write_disposition=disposition, loader_file_format="csv")  # or only a load that is pending
"""


class Node(TidemarkClient):
    def __init__(self, stack: ExitStack, program: str, directory: Path, *args: str) -> None:
        self.kafka, self.http, self.flight = (f"127.0.0.1:{hold_port(stack)}" for _ in range(3))
        self.port = hold_port(stack)
        self.log = directory / "log"
        self.command = [program, "serve", "--data-dir", str(directory / "data"), "--kafka-listen", self.kafka, "--http-listen", self.http]
        self.command += ["--flight-listen", self.flight, "--postgres-listen", f"127.0.0.1:{self.port}", "--sql-python", os.environ["WORKER_PYTHON"], *args]
        self.start()
        stack.callback(self.kill)

    def start(self) -> None:
        with open(self.log, "ab") as log:
            self.process = subprocess.Popen(self.command, stdout=log, stderr=log)

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def is_ready(self) -> bool:
        assert self.process.poll() is None, self.log.read_text()
        with suppress(OSError):
            return bool(self.get("/readyz"))
        return False


def hold_two_ports(stack: ExitStack) -> int:
    while True:
        first = hold_port(stack)
        second = stack.enter_context(socket.socket())
        second.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        with suppress(OSError):
            second.bind(("127.0.0.1", first + 1))
            return first


def start_cluster(stack: ExitStack) -> list[Node]:
    root = scratch(stack)
    store = f"file://{root}/store"
    subprocess.run([PROGRAM, "cluster", "init", "--out", root / "files", "--nodes", "127.0.0.1:10,127.0.0.1:20,127.0.0.1:30"], check=True, capture_output=True)
    voters = ",".join(f"{number}=127.0.0.1:{hold_two_ports(stack)}" for number in (1, 2, 3))
    nodes = []
    for number, settings in enumerate(sorted(root.glob("files/*/tidemark.yaml")), start=1):
        certificate = settings.with_name("etcd.pem")  # only etcd's files are used
        program = os.environ.get("OTHER_TIDEMARK", PROGRAM) if number == 3 else PROGRAM
        etcd = ["--etcd-voters", voters, "--meta-cacert", certificate.with_name("etcd-ca.pem"), "--meta-cert", certificate, "--meta-key", certificate]
        nodes.append(Node(stack, program, certificate.parent, "--node.id", str(number), "--store", store, "--store.shared", *map(str, etcd)))
    until("the cluster starts", lambda: all(node.is_ready() for node in nodes))
    return nodes


class Link:
    """A load balancer that prefers the first node. It can call a function at a point of one statement."""

    def __init__(self, stack: ExitStack, nodes: list[Node]) -> None:
        self.nodes = nodes
        self.listener = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        self.url = f"postgresql://ana:unused@127.0.0.1:{self.listener.getsockname()[1]}/tidemark?sslmode=disable&{OPTION}"
        self.open: list[socket.socket] = []
        self.arm(b"", 0, 0, None)
        threading.Thread(target=self.accept, daemon=True).start()

    def arm(self, statement: bytes, after_bytes: int, delay: float, fault: Callable[[], None] | None) -> None:
        """The fault comes some seconds after a statement and so many bytes of its data, or all of them, have been passed on."""
        self.statement, self.after_bytes, self.delay, self.fault = statement, after_bytes, delay, fault
        self.timer: threading.Timer | None = None
        self.has_sent_all = False  # of that statement; a killed client may have left the rest in its socket

    def accept(self) -> None:
        with suppress(OSError):
            while True:
                client, _ = self.listener.accept()
                for node in self.nodes:
                    with suppress(OSError):
                        server = socket.create_connection(("127.0.0.1", node.port))
                        self.open += [client, server]
                        threading.Thread(target=self.pass_on, args=(client, server, True), daemon=True).start()
                        threading.Thread(target=self.pass_on, args=(server, client, False), daemon=True).start()
                        break
                else:
                    client.close()

    def pass_on(self, source: socket.socket, sink: socket.socket, is_from_client: bool) -> None:
        copy_done = b"c\0\0\0\4"
        sent = None
        with suppress(OSError):
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := source.recv(1 << 16):
                sink.sendall(data)
                if sent is not None and copy_done in data:
                    self.has_sent_all = True
                if not is_from_client or not self.fault or self.timer:
                    continue
                if sent is None and self.statement in data.lower():
                    sent = 0
                if sent is None:
                    continue
                sent += len(data)
                self.has_sent_all = copy_done in data
                if sent > self.after_bytes or self.has_sent_all:
                    self.timer = threading.Timer(self.delay, self.fault)
                    self.timer.start()
                    if not self.has_sent_all and not self.delay:
                        self.timer.join()
        self.cut(source, sink)

    def cut(self, *sockets: socket.socket) -> None:
        for each in sockets or self.open:
            with suppress(OSError):
                each.shutdown(socket.SHUT_RDWR)


def digest(url: str) -> list[tuple[int, int, str]]:
    """Has the number of rows, the number of ids and a hash, of the distinct rows."""
    query = "select (select count(*) from raw.orders), count(*), md5(string_agg(id || note, ',' order by id)) from (select distinct id, note from raw.orders) t"
    with psycopg.connect(url, autocommit=True) as db:
        return db.execute(query).fetchall()


class Cutoffs(unittest.TestCase):
    def setUp(self) -> None:
        self.stack = self.enterContext(ExitStack())
        self.pg = Postgres(self.stack)
        self.pg_url = f"postgresql://postgres:unused@127.0.0.1:{self.pg.port}/postgres?sslmode=disable"
        self.nodes = start_cluster(self.stack)
        self.link = Link(self.stack, self.nodes[:2])
        self.stopping: list[Node] = []

    def strike(self, fault: str) -> None:
        if fault == "kill the client":
            self.client.kill()
        elif fault == "cut the link":
            self.link.cut()
        else:
            node = self.nodes[1 if "another" in fault else 0]
            self.stopping.append(node)
            node.process.send_signal(signal.SIGKILL if fault.startswith("kill") else signal.SIGTERM)

    def load(self, command: list[str], env: dict[str, str] | None = None) -> int:
        """Runs a tool until it reports success, and returns how often."""
        for runs in range(1, 21):
            self.client = subprocess.Popen(command, env=env, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
            output, _ = self.client.communicate(timeout=TIMEOUT)
            if self.client.returncode == 0:
                return runs
        self.fail(output)

    def cut_off(self, fault: str, point: tuple[bytes, int, float], command: list[str], env: dict[str, str] | None = None) -> list[tuple[int, int, str]]:
        self.link.arm(*point, lambda: self.strike(fault))
        runs = self.load(command, env)
        assert self.link.timer, "the load has not reached the point"
        self.link.timer.join()
        self.restart_nodes()
        until("nothing is staged", lambda: "__load_" not in self.nodes[0].run("table", "list"))
        stored = digest(self.link.url)
        print(time.strftime("%X"), fault, point, f"{runs} runs, {stored[0][0]} rows", flush=True)
        return stored

    def restart_nodes(self) -> None:
        while self.stopping:
            node = self.stopping.pop()
            node.process.wait(TIMEOUT)
            node.start()
        until("the cluster is whole", lambda: all(node.is_ready() for node in self.nodes))

    def execute(self, *statements: str) -> None:
        with psycopg.connect(self.link.url, autocommit=True) as db:
            for statement in statements:
                db.execute(statement.encode())

    def test_a_copy_is_finished_if_its_node_ends_while_the_rows_arrive(self) -> None:
        rows = 10 * ROWS

        def copy() -> None:
            with psycopg.connect(self.link.url) as db, db.cursor().copy("copy arrivals from stdin") as data:
                for _ in range(rows // 1000):
                    data.write(("x" * 100 + "\n") * 1000)

        def count() -> int:
            with suppress(psycopg.OperationalError), psycopg.connect(f"host=127.0.0.1 port={self.nodes[1].port} user=ana") as db:
                return int(db.execute("select count(*) from arrivals").fetchall()[0][0])
            return 0  # its bucket is moving

        for fault in "stop the node", "kill the node":
            with self.subTest(fault), ThreadPoolExecutor() as pool:
                self.execute("drop table if exists arrivals", "create table arrivals (note text)")
                answer = pool.submit(copy)
                until("the first rows arrive", count)
                self.strike(fault)
                print(fault, "gives the answer:", answer.exception(), flush=True)
                if fault == "stop the node":
                    answer.result()
                until("nothing is staged", lambda: "__load_" not in self.nodes[1].run("table", "list"))
                until("the table can be read", count)
                self.assertEqual(count(), rows)
                self.restart_nodes()

    def test_dlt(self) -> None:
        def command(url: str, disposition: str) -> list[str]:
            return [sys.executable, "-c", DLT, url, str(scratch(self.stack)), disposition]

        self.load(command(self.pg_url, "append"))
        expected = digest(self.pg_url)
        copy, whole = b'copy "raw"."orders"', 1 << 40
        points = [(copy, 1 << 20, 0.0), (copy, 7 << 20, 0.0), (copy, whole, 0.001), (copy, whole, 0.15)]
        for turn, (fault, point) in enumerate((fault, point) for fault in FAULTS for point in points):
            with self.subTest(fault=fault, point=point):
                self.execute("drop schema if exists raw cascade")
                stored = self.cut_off(fault, point, command(self.link.url, ("append", "replace")[turn % 3 % 2]))
                may_lose_answer = point[1] > 1 << 20 and fault in ("kill the client", "cut the link", "kill the node") and self.link.has_sent_all
                if may_lose_answer and stored[0][0] == 2 * ROWS:  # as in PostgreSQL, if the answer to COMMIT is lost
                    stored = [(ROWS, *stored[0][1:])]
                self.assertEqual(stored, expected)

    def test_sling(self) -> None:
        # The newest rows come first, so an incremental run would skip the others if only some were stored.
        self.pg.sql(f"create schema raw; create table raw.orders as select id::bigint, repeat(id::text, 60) as note from generate_series({ROWS}, 1, -1) id")
        expected = digest(self.pg_url)
        program, env = sling(self.stack, self.pg_url)
        env |= {"TARGET": self.link.url, "SLING_DISABLE_TELEMETRY": "true"}
        command = [program, "run", "--src-conn", "SOURCE", "--tgt-conn", "TARGET", "--tgt-object", "raw.orders"]
        command += ["--src-stream", "select * from raw.orders where {incremental_where_cond}", "--mode", "incremental", "--update-key", "id"]
        insert = b'insert into "raw"."orders" '
        points = [(b"copy ", 7 << 20, 0.0), (insert, 0, 0.1), (insert, 0, 0.3), (insert, 0, 0.6)]
        for fault, point in ((fault, point) for fault in FAULTS for point in points):
            with self.subTest(fault=fault, point=point):
                self.execute("drop schema if exists raw cascade", "create table raw.orders (id bigint, note text)")
                self.execute(f"insert into raw.orders values (1, '{'1' * 60}')")
                self.assertEqual(self.cut_off(fault, point, command, env), expected)


if __name__ == "__main__":
    unittest.main()
