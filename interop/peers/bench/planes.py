"""Measures the bytes and the CPU time of a log of the flights that the server compresses, beside the last release. It needs Linux.

Usage: go run ./bench python venv bench/planes.py [COPIES [ROUNDS]]
"""

import io
import random
import re
import statistics
import sys
from collections import defaultdict
from contextlib import ExitStack
from functools import partial
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet
from peers.bench.flights_file import read_flights
from peers.bench.rig import Tidemark, ask, cpu_seconds, figure, memory_mib, timed
from peers.capture.rig import scratch, until
from pyarrow import flight

BATCH_ROWS = 10_000
READERS = {"pyarrow": [], "a reader that accepts zstd": [(b"tidemark-accept-compression", b"zstd")]}
DESCRIPTOR = flight.FlightDescriptor.for_path("flights")


def loopback_bytes() -> int:
    """Other programs' traffic counts too."""
    return int(Path("/sys/class/net/lo/statistics/rx_bytes").read_text())


def scan(client: flight.FlightClient, headers: list[tuple[bytes, bytes]], keep: bool = False) -> list[pa.RecordBatch]:
    options = flight.FlightCallOptions(headers=headers)
    endpoints = client.get_flight_info(DESCRIPTOR).endpoints
    return [chunk.data for endpoint in endpoints for chunk in client.do_get(endpoint.ticket, options) if keep]


def store_total(server: Tidemark, name: str) -> float:
    return sum(map(float, re.findall(rf"^tidemark_objstore_{name}_total\S* (\S+)", server.get("/metrics"), re.MULTILINE)))


def put(stack: ExitStack, server: Tidemark, name: str, table: pa.Table, copies: int) -> dict[str, float]:
    """Writes a new table without compression, and returns what a row has cost once it is uploaded."""
    rows = copies * len(table)
    server.db.create_table(name, table.schema)
    sent, requests = store_total(server, "sent_bytes"), store_total(server, "requests")
    before = cpu_seconds(server.pid)
    client = stack.enter_context(flight.connect(f"grpc://{server.flight}"))
    writer, _ = client.do_put(flight.FlightDescriptor.for_path(name), table.schema)
    with writer:
        for _ in range(copies):
            writer.write_table(table, max_chunksize=BATCH_ROWS)
    until("the server has uploaded the rows", server.is_quiet)
    return {
        "plain DoPut with its upload, ns in the server": (cpu_seconds(server.pid) - before) / rows * 1e9,
        "bytes sent to the store": (store_total(server, "sent_bytes") - sent) / rows,
        "requests to the store, for a million": (store_total(server, "requests") - requests) / rows * 1e6,
    }


def random_integers(rows: int) -> pa.Table:
    """Returns rows of 128 bytes that do not compress."""
    buffers = {f"c{i}": pa.py_buffer(random.Random(i).randbytes(8 * rows)) for i in range(16)}
    return pa.table({name: pa.Array.from_buffers(pa.int64(), rows, [None, values]) for name, values in buffers.items()})


def measure(stack: ExitStack, flights: pa.Table, copies: int, released: bool) -> dict[str, float]:
    rows = copies * len(flights)
    directory = scratch(stack)
    args = ("--store", f"file://{directory}/store", "--upload.interval", "1s")
    server = Tidemark(stack, *args, data=directory / "data", released=released)
    figures = put(stack, server, "flights", flights, copies)
    figures["peak MiB of the whole write"] = memory_mib("Peak", server.pid)
    ask("stop", pid=server.pid)
    figures["bytes in the store"] = sum(file.stat().st_size for file in (directory / "store").rglob("*") if file.is_file()) / rows

    server = Tidemark(stack, *args, data=directory / "data", released=released)  # which has no uncompressed copy
    client = stack.enter_context(flight.connect(f"grpc://{server.flight}"))
    figures["first scan, ns in server and client"] = timed(server.pid, lambda: scan(client, []))[2] / rows * 1e9
    for name, headers in READERS.items():
        sent = loopback_bytes()
        figures[f"scan by {name}, ns in server and client"] = timed(server.pid, partial(scan, client, headers))[2] / rows * 1e9
        figures[f"scan by {name}, bytes on the network"] = (loopback_bytes() - sent) / rows
        assert pa.Table.from_batches(scan(client, headers, keep=True)).equals(pa.concat_tables([flights] * copies)), "the rows differ"
    for name, value in put(stack, server, "random", random_integers(len(flights)), copies).items():
        figures[f"random integers: {name}"] = value
    return figures


def main(copies: int = 10, rounds: int = 5) -> None:
    flights = read_flights()
    parquet = io.BytesIO()
    pyarrow.parquet.write_table(flights, parquet, compression="zstd")
    print(f"zstd Parquet: {parquet.tell() / len(flights):.1f} bytes a row")
    figure("bytes in the store", "Parquet", parquet.tell() / len(flights))
    results: dict[str, dict[bool, list[float]]] = defaultdict(lambda: defaultdict(list))
    for _ in range(rounds):
        for released in (True, False):
            with ExitStack() as stack:
                for name, value in measure(stack, flights, copies, released).items():
                    results[name][released].append(value)
                    figure(name, "release" if released else "Tidemark", value)
    print("| for a row, median | the last release | this tree | ratio |\n|---|---:|---:|---:|")
    for name, values in results.items():
        old, new = statistics.median(values[True]), statistics.median(values[False])
        print(f"| {name} | {old:.1f} | {new:.1f} | {new / old:.2f} |")


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))
