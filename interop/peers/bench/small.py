"""Measures the CPU time of small statements, alone and beside many tables, in this tree and in the last release. It needs Linux and psql.

Usage: go run ./bench python venv bench/small.py [dashboard] [query] [tables] [tpch]
$SCALE_TABLES replaces the 10,000 tables, and $SCALE_DIR keeps them in a directory for the next run.
"""

import json
import os
import re
import resource
import shutil
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from itertools import count
from pathlib import Path

import psycopg
import pyarrow as pa
from peers.bench.rig import Tidemark, ask, figure, tree_cpu_seconds
from peers.capture.rig import PROGRAM, scratch

TABLES = int(os.environ.get("SCALE_TABLES", "10000"))
COLUMNS = pa.schema({"id": pa.int64(), "name": pa.string(), "price": pa.float64(), "sold": pa.date32(), "note": pa.string()})
CARRIERS = pa.table({"carrier": [f"c{n % 14}" for n in range(100)]})
PEERS = Path(__file__).parents[1]
RELEASE = ask("last_release")
# The program and the Python package of each.
TREES = {"this tree": (PROGRAM, PEERS.parents[1]), RELEASE["Version"]: (RELEASE["Binary"], Path(RELEASE["Tree"]))}
COUNTERS = {"requests to workers": "sql_requests_total", "cache hits": "sql_cache_hits_total"}
SETTLE_SECONDS = 0.1
numbers = count(1000)


class Server(Tidemark):
    def __init__(self, stack: ExitStack, binary: str, data: Path | None = None) -> None:
        data = data or scratch(stack) / "data"
        address = ask("free_address")
        flags = "--store", f"file://{data}/tidemark-objects", "--postgres-listen", address, "--sql-python", sys.executable
        super().__init__(stack, *flags, data=data, released=binary != PROGRAM)
        self.binary = binary
        self.url = f"postgres://ana@{address}/tidemark"
        self.session = stack.enter_context(psycopg.connect(self.url, autocommit=True))

    def cpu_ms(self, work: Callable[["Server"], object], times: int) -> float:
        """Returns the mean for the server, its workers, and the commands that the work runs."""
        before = tree_cpu_seconds(self.pid) + children_cpu_seconds()
        for _ in range(times):
            work(self)
        return 1000 * (tree_cpu_seconds(self.pid) + children_cpu_seconds() - before) / times

    def create_tables(self, total: int) -> None:
        existing = set(self.db.tables())
        missing = [name for name in (f"shop.t{n}" for n in range(total)) if name not in existing]
        with ThreadPoolExecutor(32) as pool:
            list(pool.map(lambda name: self.db.create_table(name, COLUMNS, primary_key="id"), missing))


def children_cpu_seconds() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def small_query(server: Server) -> None:
    """Is that of bench/postgres.py. Each has another text, so that nothing can be kept for it."""
    query = f"select carrier, count(*) from carriers group by 1 limit {next(numbers)}"
    assert len(server.session.execute(query.encode(), prepare=False).fetchall()) == 14


def write_and_query(server: Server) -> None:
    server.db.write("carriers", CARRIERS.slice(0, 1))
    small_query(server)


def describe(server: Server) -> None:
    assert "t1_pkey" in subprocess.check_output(["psql", "-X", server.url, "-c", r"\d shop.t1"], text=True)


def create_and_describe(server: Server) -> None:
    server.db.create_table(f"new{next(numbers)}", COLUMNS)
    describe(server)


def list_tables(server: Server) -> None:
    assert "shop.t9 " in subprocess.check_output([server.binary, "table", "list"], env={"TIDEMARK_FLIGHT": server.flight}, text=True)


def scrape(server: Server) -> None:
    assert "tidemark_tablet_live_bytes" in server.get("/metrics")


def compare(title: str, servers: Sequence[Server], work: Callable[[Server], object], times: int, rounds: int) -> None:
    """The servers take turns, after some work that is not counted."""
    for server in servers:
        server.cpu_ms(work, min(times, 3))
    samples = [[server.cpu_ms(work, times) for server in servers] for _ in range(rounds)]
    print(f"| {title} |", *(f"{statistics.median(column):,.1f} |" for column in zip(*samples, strict=True)), flush=True)


def print_head(*titles: str) -> None:
    print("\n| ms of CPU |", *(f"{title} |" for title in titles), "\n|---|" + "---:|" * len(titles))


def query() -> None:
    with ExitStack() as stack:
        servers = [Server(stack, binary) for binary, _ in TREES.values()]
        for server in servers:
            server.db.write("carriers", CARRIERS)
        print_head(*TREES)
        compare("a group by on 100 rows", servers, small_query, 30, 5)
        compare("a write of one row, and the same", servers, write_and_query, 10, 5)


def counters(server: Server) -> list[float]:
    text = server.get("/metrics")
    return [sum(map(float, re.findall(rf"(?m)^tidemark_{name}(?:{{.*}})? (\S+)$", text))) for name in COUNTERS.values()]


def moved_bytes(server: Server) -> int:
    """Counts what the server has read and written, on sockets, pipes and files."""
    return sum(map(int, re.findall(r"[rw]char: (\d+)", Path(f"/proc/{server.pid}/io").read_text())))


def query_costs(server: Server, text: str, times: int, changes: bool) -> dict[str, float]:
    """Returns the means for a query, without the time of the change before it. {} stands for a new number each time."""
    counted = counters(server)
    cpu = seconds = moved = 0.0
    for _ in range(times if changes else 1):
        if changes:
            server.db.write("totals", {"id": [0], "carrier": ["c0"], "total": [float(next(numbers))]})
        time.sleep(SETTLE_SECONDS)
        moved -= moved_bytes(server)
        before, began = tree_cpu_seconds(server.pid), time.perf_counter()
        for _ in range(1 if changes else times):
            assert len(server.session.execute(text.format(next(numbers)).encode(), prepare=False).fetchall()) == 10
        seconds += time.perf_counter() - began
        time.sleep(SETTLE_SECONDS)  # a worker prepares its next database after it has answered
        cpu += tree_cpu_seconds(server.pid) - before
        moved += moved_bytes(server)
    totals = {"CPU ms": 1000 * cpu, "ms": 1000 * seconds, "bytes": moved}
    totals |= {unit: now - then for unit, now, then in zip(COUNTERS, counters(server), counted, strict=True)}
    return {unit: total / times for unit, total in totals.items()}


def dashboard() -> None:
    """Each query returns ten rows of a primary-key table of 100."""
    plain = "select id, total from totals limit 10"
    top = "select id, total from totals order by total desc limit 10"
    groups = "select carrier, sum(total) from totals group by 1"
    quiet = "group by after a quiet minute and a change"
    cases = {
        "plain": (plain, 100, False),
        "plain after a change": (plain, 10, True),
        "top ten": (top, 100, False),
        "top ten after a change": (top, 10, True),
        "repeated group by": (groups, 100, False),
        "new group by": (groups + " limit {}", 30, False),
        "group by after a change": (groups, 10, True),
        quiet: (groups, 1, True),
    }
    rows = {"id": range(100), "carrier": [f"c{n % 10}" for n in range(100)], "total": [n * 37 % 100 / 4 for n in range(100)]}
    with ExitStack() as stack:
        servers = {"this tree": Server(stack, PROGRAM), "last release": Server(stack, RELEASE["Binary"])}
        for server in servers.values():
            server.db.write("totals", rows, primary_key="id")
        print(f"\n| this tree / {RELEASE['Version']} | CPU ms | ms | bytes |", *(f"{unit} |" for unit in COUNTERS))
        print("|---|" + "---:|" * (3 + len(COUNTERS)))
        for title, (text, times, changes) in cases.items():
            samples: dict[str, dict[str, list[float]]] = {}
            for server in servers.values():
                query_costs(server, text, 3, changes)
            for _ in range(3):
                if title == quiet:
                    time.sleep(60)
                for system, server in servers.items():
                    for unit, value in query_costs(server, text, times, changes).items():
                        figure(f"{title}, {unit}", system, value)
                        samples.setdefault(unit, {}).setdefault(system, []).append(value)
            cells = (" / ".join(f"{statistics.median(values):,.2f}" for values in each.values()) for each in samples.values())
            print(f"| {title} |", *(f"{cell} |" for cell in cells), flush=True)


def tables() -> None:
    with ExitStack() as stack:
        kept = Path(os.environ.get("SCALE_DIR") or scratch(stack) / "data")
        with ExitStack() as filling:  # by the release, whose data both can open
            server = Server(filling, RELEASE["Binary"], kept)
            server.create_tables(TABLES)
            ask("stop", pid=server.pid)
        for title, (binary, _) in TREES.items():
            with ExitStack() as running:
                few = Server(running, binary)
                few.create_tables(10)
                servers = [few, Server(running, binary, shutil.copytree(kept, scratch(running) / "data"))]
                for server in servers:
                    server.db.write("carriers", CARRIERS)
                print_head(f"{title}: 10 tables", f"{TABLES:,} tables")
                rounds = 3 if binary == PROGRAM else 1  # the release takes long
                compare("a group by on 100 rows", servers, small_query, 10 * rounds, rounds)
                compare(r"`\d` of one table", servers, describe, 1, rounds)
                if binary == PROGRAM:  # the release keeps nothing
                    compare("the same after a table was created", servers, create_and_describe, 1, rounds)
                compare("`table list`", servers, list_tables, 1, rounds)
                compare("a scrape", servers, scrape, 3, rounds)


def tpch() -> None:
    """Is BenchmarkSQL of package flights at scale 0.1, with the Python package of each tree."""
    with ExitStack() as stack:
        directory = scratch(stack)
        generator = Path(os.environ["INTEROP_CACHE"], "venv-lake", "bin", "python")
        subprocess.run([generator, PEERS / "run.py", "sql/tpch.py", "0.1", directory], check=True)
        print_head("db.sql", "DuckDB on Parquet", "ratio")
        for title, (binary, tree) in TREES.items():
            data = scratch(stack) / "data"
            for step in "load_tpch", "measure_tpch":
                with ExitStack() as running:
                    server = Server(running, binary, data)
                    command = [sys.executable, str(PEERS / "run.py"), "bench/sql.py", step, *[str(server.pid)] * (step == "measure_tpch")]
                    env = os.environ | {"TIDEMARK_FLIGHT": server.flight, "TZ": "UTC", "PYTHONPATH": str(tree / "python" / "src")}
                    printed = subprocess.check_output(command, cwd=directory, env=env, pass_fds=[3])
                    ask("stop", pid=server.pid)
            total = json.loads(printed)["sum"]
            ours, theirs = total["cpu-ms"], total["parquet-cpu-ms"]
            figure("TPC-H, CPU ms", title, ours)
            figure("TPC-H, CPU ms", "DuckDB", theirs)
            print(f"| TPC-H, {title} | {ours:,.0f} | {theirs:,.0f} | {ours / theirs:.2f} |", flush=True)


if __name__ == "__main__":
    steps = {"dashboard": dashboard, "query": query, "tables": tables, "tpch": tpch}
    for name in sys.argv[1:] or steps:
        steps[name]()
