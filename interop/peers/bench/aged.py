"""Measures writes of one row, and descriptions, on a table with many partitions and on a new one, beside the last release. It needs Linux.

Usage: go run ./bench python venv bench/aged.py [PARTITIONS [DIRECTORY]]

Each partition has 24 buckets with a row. The last release writes them, which takes minutes, so DIRECTORY keeps them for the next run.
Each server is measured with the clients of its own release.
"""

import os
import re
import resource
import shutil
import socket
import subprocess
import sys
import threading
import time
import urllib.request
from collections.abc import Callable
from contextlib import ExitStack, suppress
from functools import partial
from pathlib import Path

import pyarrow as pa
from peers.bench.rig import Tidemark, ask, tree_cpu_seconds
from peers.capture.rig import scratch, until
from pyarrow import flight

BUCKETS = 24
ROUNDS = 3
NEW_PARTITIONS = 500

# It prints the CPU seconds of one call, so that the start of Python does not count.
PYTHON_CLIENT = """
import sys, time, tidemark
db = tidemark.connect(sys.argv[1])
for line in sys.stdin:
    began = time.process_time()
    eval(line)
    print(time.process_time() - began, flush=True)
"""


class Relay:
    """Forwards connections to a server, and counts the bytes of its answers."""

    def __init__(self, stack: ExitStack, address: str) -> None:
        self.bytes = 0
        self._listener = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        self.address = f"127.0.0.1:{self._listener.getsockname()[1]}"
        host, _, port = address.rpartition(":")
        threading.Thread(target=self._accept, args=(host, int(port)), daemon=True).start()

    def _accept(self, host: str, port: int) -> None:
        with suppress(OSError):
            while True:
                client, server = self._listener.accept()[0], socket.create_connection((host, port))
                for copy in (client, server, False), (server, client, True):
                    threading.Thread(target=self._copy, args=copy, daemon=True).start()

    def _copy(self, source: socket.socket, target: socket.socket, counts: bool) -> None:
        with suppress(OSError):
            target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := source.recv(1 << 20):
                self.bytes += len(data) * counts
                target.sendall(data)
            target.shutdown(socket.SHUT_WR)


def build(data: Path, partitions: int) -> None:
    with ExitStack() as stack:
        server = Tidemark(stack, data=data, released=True)
        client = stack.enter_context(flight.connect(f"grpc://{server.flight}"))
        keys = list(range(10 * BUCKETS))
        for name, days in ("young", 1), ("old", partitions):
            server.db.create_table(name, {"day": pa.int64(), "k": pa.int64()}, partition_by="day", bucket_key="k", buckets=BUCKETS)
            for first in range(0, days, 10):
                some = range(first, min(first + 10, days))
                rows = pa.table({"day": [day for day in some for _ in keys], "k": keys * len(some)})
                writer, _ = client.do_put(flight.FlightDescriptor.for_path(name), rows.schema)
                with writer:
                    writer.write_table(rows)
        ask("stop", pid=server.pid)


def flight_calls(server: Tidemark) -> float:
    return sum(map(float, re.findall(r"^tidemark_flight_calls_total\S* (\S+)", server.get("/metrics"), re.MULTILINE)))


def measure(data: Path, partitions: int, released: bool, program: str, package: str) -> None:
    with ExitStack() as stack:
        server = Tidemark(stack, "--sql-python", sys.executable, data=data, released=released)
        relay = Relay(stack, server.flight)
        arguments = [sys.executable, "-c", PYTHON_CLIENT, relay.address]
        pipes = subprocess.Popen(arguments, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1, env=os.environ | {"PYTHONPATH": package})
        child = stack.enter_context(pipes)

        def python(call: str) -> float:
            assert child.stdin and child.stdout
            print(call, file=child.stdin)
            return float(child.stdout.readline())

        def command(*words: str, given: str = "") -> float:
            before = resource.getrusage(resource.RUSAGE_CHILDREN)
            subprocess.run([program, *words, "--flight", relay.address], input=given, text=True, check=True, stdout=subprocess.DEVNULL)
            after = resource.getrusage(resource.RUSAGE_CHILDREN)
            return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime

        def console(route: str) -> float:
            relay.bytes += len(server.get(f"/api/v1/{route}"))
            return 0

        def post(name: str, day: int) -> float:
            with urllib.request.urlopen(f"http://{server.http}/v0/events?name={name}&wait=true", b'{"day": %d, "k": 1}' % day, timeout=90):
                return 0

        def report(what: str, work: Callable[[], float], rounds: int = ROUNDS) -> None:
            calls, answered, before, began = flight_calls(server), relay.bytes, tree_cpu_seconds(server.pid), time.perf_counter()
            client = sum(work() for _ in range(rounds))
            seconds, used = time.perf_counter() - began, tree_cpu_seconds(server.pid) - before
            totals = client * 1000, used * 1000, seconds * 1000, (relay.bytes - answered) / 1000, flight_calls(server) - calls
            print(f"| {what} | {'release' if released else 'this tree'} |", " | ".join(f"{total / rounds:.1f}" for total in totals), "|", flush=True)

        until("the server has started", server.is_quiet)
        for label, name, day in ("new table", "young", 0), ("old table", "old", partitions - 1), ("its first partition", "old", 0):
            works = {
                "tidemark write": partial(command, "write", name, "--format", "jsonl", given=f'{{"day": {day}, "k": 1}}'),
                "db.write": partial(python, f"db.write('{name}', {{'day': [{day}], 'k': [1]}})"),
                "INSERT in db.sql": partial(python, f"db.sql('insert into {name} values ({day}, 1)')"),
                "INSERT in the server": partial(command, "sql", f"insert into {name} values ({day}, 1)"),
                "INSERT of a query in the server": partial(command, "sql", f"insert into {name} select {day}, 1 + 0"),
            }
            for what, work in works.items():
                work()  # which opens the bucket, or starts a worker
                report(f"{what}, {label}", work)
        report("table describe", partial(command, "table", "describe", "old"), 1)
        report("the console's table", partial(console, "table?name=old"), 1)
        report("the console's buckets", partial(console, "table/buckets?name=old"), 1)
        report("db.write, a new partition of the new table", partial(python, "db.write('young', {'day': [time.time_ns()], 'k': [1]})"))
        report("db.write, a new partition of the old table", partial(python, "db.write('old', {'day': [time.time_ns()], 'k': [1]})"))
        for label, name, day in ("new table", "young", 0), ("old table", "old", partitions - 1):
            server.run("topic", "create", name)
            server.run("ingest", "create", name, "--format", "json")
            post(name, day)
            report(f"an event over HTTP, {label}", partial(post, name, day))
        many = f"db.write('many', {{'day': list(range({NEW_PARTITIONS}))}}, partition_by='day')"
        report(f"db.write, {NEW_PARTITIONS} new partitions", partial(python, many), 1)


def main(partitions: str = "1100", directory: str = "") -> None:
    release = ask("last_release")
    clients = {True: (release["Binary"], f"{release['Tree']}/python/src"), False: (os.environ["TIDEMARK"], os.environ["PYTHONPATH"])}
    with ExitStack() as stack:
        root = Path(directory) if directory else scratch(stack)
        data, kept = root / "data", root / f"kept-{partitions}"
        if not kept.exists():
            shutil.rmtree(data, ignore_errors=True)
            build(data, int(partitions))
            data.rename(kept)
        print("| one call | server | client's CPU, ms | server's CPU, ms | time, ms | answers, kB | Flight calls |\n|---|---|" + "---:|" * 5)
        for released, (program, package) in clients.items():
            shutil.rmtree(data, ignore_errors=True)
            shutil.copytree(kept, data)
            measure(data, int(partitions), released, program, package)


if __name__ == "__main__":
    main(*sys.argv[1:])
