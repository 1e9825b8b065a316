"""Measures how many WAL objects a bulk writer needs on a directory, and the server's CPU time, beside the last release. It needs Linux.

Usage: go run ./bench python venv bench/bulk.py [BATCHES [ROUNDS]]
"""

import random
import re
import statistics
import sys
import time
from collections import defaultdict
from contextlib import ExitStack

import pyarrow as pa
from peers.bench.planes import store_total
from peers.bench.rig import Tidemark, cpu_seconds
from pyarrow import flight

BATCH_ROWS = 5120
# After how many batches a writer waits for its acknowledgements. One that always waits sends a quarter of the batches.
WRITERS = {"never waits": 0, "waits after 20 batches": 20, "waits for each batch": 1}


def make_batch() -> pa.RecordBatch:
    rng = random.Random(1)
    return pa.record_batch(
        {
            "id": range(BATCH_ROWS),
            "amount": [rng.randrange(100_000) / 100 for _ in range(BATCH_ROWS)],
            "page": [f"/products/{rng.randrange(10_000)}?session={rng.randrange(1 << 24):08x}" for _ in range(BATCH_ROWS)],
        }
    )


def wal_objects(server: Tidemark) -> float:
    return float(re.findall(r"^tidemark_stream_wal_object_records_count (\S+)", server.get("/metrics"), re.MULTILINE)[0])


def measure(server: Tidemark, name: str, batch: pa.RecordBatch, batches: int, wait_after: int) -> dict[str, float]:
    server.db.create_table(name, batch.schema)
    objects, sent, requests = wal_objects(server), store_total(server, "sent_bytes"), store_total(server, "requests")
    cpu, began = cpu_seconds(server.pid), time.perf_counter()
    options = flight.FlightCallOptions(write_options=pa.ipc.IpcWriteOptions(compression="zstd", use_threads=False))
    with flight.connect(f"grpc://{server.flight}") as client:
        writer, acknowledgements = client.do_put(flight.FlightDescriptor.for_path(name), batch.schema, options)
        with writer:
            for count in range(1, batches + 1):
                writer.write_batch(batch)
                if wait_after and count % wait_after == 0:
                    for _ in range(wait_after):
                        acknowledgements.read()
    rows = batches * len(batch)
    return {
        "ns a row": (time.perf_counter() - began) / rows * 1e9,
        "ns of the server's CPU a row": (cpu_seconds(server.pid) - cpu) / rows * 1e9,
        "WAL objects for 100 batches": (wal_objects(server) - objects) / batches * 100,
        "requests for 100 batches": (store_total(server, "requests") - requests) / batches * 100,
        "bytes sent to the store a row": (store_total(server, "sent_bytes") - sent) / rows,
    }


def main(batches: int = 2000, rounds: int = 3) -> None:
    batch = make_batch()
    results: dict[str, dict[bool, list[float]]] = defaultdict(lambda: defaultdict(list))
    for _ in range(rounds):
        for title, wait_after in WRITERS.items():
            for released in (True, False):
                with ExitStack() as stack:
                    count = batches // 4 if wait_after == 1 else batches
                    for name, value in measure(Tidemark(stack, released=released), "bulk", batch, count, wait_after).items():
                        results[f"{title}: {name}"][released].append(value)
    print("| pyarrow, median | the last release | this tree | ratio |\n|---|---:|---:|---:|")
    for name, values in results.items():
        old, new = statistics.median(values[True]), statistics.median(values[False])
        print(f"| {name} | {old:.1f} | {new:.1f} | {new / old:.2f} |")


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))
