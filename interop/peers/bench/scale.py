"""Measures what idle tables cost, and how the server's CPU time grows with ten times the work. It needs Linux.

Usage: go run ./bench python venv-lake bench/scale.py [idle] [partitions] [capture] [upserts] [schemas]
$SCALE_TABLES replaces the 10,000 tables of idle, and $SCALE_DIR keeps them in a directory for the next run.
"""

import json
import os
import random
import re
import statistics
import sys
import time
import urllib.request
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import pyarrow as pa
from peers.bench.rig import Postgres, Tidemark, ask, cpu_seconds, memory_mib
from peers.capture.rig import TIMEOUT, scratch

TABLES = int(os.environ.get("SCALE_TABLES", "10000"))
# A lake expires snapshots and deletes files for over an hour after its last commit. These settings make that a matter of seconds.
IDLE_SETTINGS = "--memory-limit=256MiB", "--lake.snapshot_retention=1s", "--gc.grace=2s"
IDLE_SECONDS = 300  # retention is checked once in this time
CHANGES = 260  # enough to include the snapshots of the recovery catalog
ROW = pa.table({"id": [1], "note": ["x"]})

Work = Callable[[], object]


class Server(Tidemark):
    def __init__(self, stack: ExitStack, *args: str, data: Path | None = None) -> None:
        data = data or scratch(stack) / "data"
        super().__init__(stack, "--store", f"file://{data}/tidemark-objects", *args, data=data)

    def cost(self, work: Work) -> float:
        """Returns the server's CPU seconds during some work."""
        before = cpu_seconds(self.pid)
        work()
        return cpu_seconds(self.pid) - before

    def settle(self, seconds: int) -> None:
        """Waits until the server has used less than 3% of a core for some time."""
        while self.cost(lambda: time.sleep(seconds)) > 0.03 * seconds:
            pass

    def requests(self) -> dict[str, int]:
        found = re.findall(r"^tidemark_objstore_requests_total{(.*)} (\S+)", self.get("/metrics"), re.MULTILINE)
        return {labels: int(float(count)) for labels, count in found}

    def call_registry(self, method: str, path: str, body: dict[str, str]) -> None:
        request = urllib.request.Request(f"http://{self.http}/registry{path}", json.dumps(body).encode(), {"Content-Type": "application/json"}, method=method)
        with urllib.request.urlopen(request, timeout=TIMEOUT) as response:
            response.read()


def change_ms(server: Server) -> float:
    """Returns the CPU time of one change of the metadata that is saved in the store before it is acknowledged."""

    def change() -> None:
        for i in range(CHANGES):
            server.call_registry("PUT", "/config/subject", {"compatibility": ("NONE", "FULL")[i % 2]})
            time.sleep(0.05)  # so that every reconciler sees every change

    return 1000 * server.cost(change) / CHANGES


def fill(server: Server, count: int) -> None:
    existing = set(server.db.tables())
    missing = [name for name in (f"shop.t{i}" for i in range(count)) if name not in existing]
    with ThreadPoolExecutor(24) as pool:
        list(pool.map(lambda name: server.db.write(name, ROW, primary_key="id", lake=True), missing))
    if missing:
        time.sleep(40)  # buckets close after 30 s
    server.settle(10)


def idle() -> None:
    with ExitStack() as stack:
        server = Server(stack, *IDLE_SETTINGS)
        fill(server, 1)
        alone = change_ms(server)
    with ExitStack() as stack:
        data = Path(os.environ.get("SCALE_DIR") or scratch(stack) / "data")
        server = Server(stack, *IDLE_SETTINGS, data=data)
        fill(server, TABLES)
        print(f"start and filling: {cpu_seconds(server.pid):.1f} s of CPU, peak {memory_mib('Peak', server.pid)} MiB", flush=True)
        before = server.requests()
        share = server.cost(lambda: time.sleep(IDLE_SECONDS)) / IDLE_SECONDS
        print(f"idle: {share:.2%} of a core, {memory_mib('Resident', server.pid)} MiB resident, {memory_mib('Files', server.pid)} of them the program's file")
        print("requests meanwhile:", {labels: n - before.get(labels, 0) for labels, n in server.requests().items() if n != before.get(labels)}, flush=True)
        print(f"a change of the metadata: {change_ms(server):.1f} ms of CPU; beside one table {alone:.1f}", flush=True)
        lookups(server)
        ask("stop", pid=server.pid)


def lookups(server: Server) -> None:
    cpu, elapsed = [], []
    for i in random.sample(range(TABLES), min(TABLES, 30)):
        before, began = cpu_seconds(server.pid), time.monotonic()
        assert server.db.get(f"shop.t{i}", 1) is not None
        elapsed.append(1000 * (time.monotonic() - began))
        cpu.append(1000 * (cpu_seconds(server.pid) - before))
    print(f"first lookup: median {statistics.median(elapsed):.1f} ms, {statistics.median(cpu):.1f} ms of CPU; load {os.getloadavg()[0]:.1f}", flush=True)


def partitions(_: ExitStack, server: Server, count: int) -> Work:
    rows = pa.table({"day": range(count), "v": range(count)})
    return lambda: server.db.write("t", rows, partition_by=["day"])


def capture(stack: ExitStack, server: Server, count: int) -> Work:
    pg = Postgres(stack, "max_locks_per_transaction=256")
    pg.sql(";".join(f"create table t{i} (id int primary key, v text); insert into t{i} values (1)" for i in range(count)))
    return lambda: server.db.captures.create("bench", pg.url("postgres"), "*")


def upserts(_: ExitStack, server: Server, count: int) -> Work:
    """Writes keys in random order, and then overwrites each of them."""
    keys = pa.array(random.Random(1).sample(range(count), count))
    passes = [pa.table({"id": keys, "v": pa.repeat(v, count), "note": keys.cast(pa.string())}) for v in (1, 2)]
    return lambda: [server.db.write("t", rows, primary_key="id") for rows in passes]


def schemas(_: ExitStack, server: Server, count: int) -> Work:
    for i in range(count):
        schema = {"type": "record", "name": f"r{i}", "fields": [{"name": f"f{n}", "type": "string"} for n in range(10)]}
        server.call_registry("POST", f"/subjects/s{i}/versions", {"schema": json.dumps(schema)})
    assert len(json.loads(server.get("/registry/schemas"))) == count
    return lambda: [server.get("/registry/schemas") for _ in range(100)]


def grow(prepare: Callable[[ExitStack, Server, int], Work], count: int) -> None:
    """Compares the CPU time of a tenth of some work with that of all of it, on new servers and with the background work that follows."""
    seconds = []
    for size in count // 10, count:
        with ExitStack() as stack:
            server = Server(stack)
            server.db.write("warm", ROW, primary_key="id")
            work = prepare(stack, server, size)
            server.settle(1)
            seconds.append(server.cost(work) + server.cost(lambda: server.settle(2)))  # noqa: B023
    print(f"{prepare.__name__}: {count // 10:,} take {seconds[0]:.2f} s, {count:,} take {seconds[1]:.2f} s: {seconds[1] / seconds[0]:.1f} times", flush=True)


def main() -> None:
    steps: dict[str, Work] = {
        "idle": idle,
        "partitions": lambda: grow(partitions, 5000),
        "capture": lambda: grow(capture, 1000),
        "upserts": lambda: grow(upserts, 2_000_000),
        "schemas": lambda: grow(schemas, 4000),
    }
    for name in sys.argv[1:] or steps:
        steps[name]()


if __name__ == "__main__":
    main()
