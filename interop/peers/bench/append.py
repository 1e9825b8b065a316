"""The Python clients of BenchmarkAppends and BenchmarkWriters. Each line of input is a step, and the answer is its CPU time in nanoseconds.

Usage: bench/append.py ARROW_FILE COPIES
"""

import json
import sys
import time

import pyarrow as pa
from pyarrow import flight

BATCH_ROWS = 20_000
ACCEPT_ZSTD = (b"tidemark-accept-compression", b"zstd")
# What the Python package sends to another machine, and what it and the SQL workers send to their own.
READERS = {"plain": [], "remote": [ACCEPT_ZSTD], "local": [ACCEPT_ZSTD, (b"tidemark-loopback", b"true")]}


def put(address: str, name: str, rows: pa.Table, compression: str | None) -> None:
    options = flight.FlightCallOptions(write_options=pa.ipc.IpcWriteOptions(compression=compression))
    with flight.connect(f"grpc://{address}") as client:
        writer, _ = client.do_put(flight.FlightDescriptor.for_path(name), rows.schema, options)
        with writer:
            writer.write_table(rows, max_chunksize=BATCH_ROWS)


def count_scanned(address: str, name: str, reader: str) -> int:
    options = flight.FlightCallOptions(headers=READERS[reader])
    with flight.connect(f"grpc://{address}") as client:
        endpoints = client.get_flight_info(flight.FlightDescriptor.for_path(name)).endpoints
        return sum(len(chunk.data) for endpoint in endpoints for chunk in client.do_get(endpoint.ticket, options))


def main(path: str, copies: str) -> None:
    rows = pa.concat_tables([pa.ipc.open_file(path).read_all().combine_chunks()] * int(copies))
    for line in sys.stdin:
        address, name, step = json.loads(line)
        began = time.process_time_ns()
        if step in READERS:
            assert count_scanned(address, name, step) == len(rows)
        else:
            put(address, name, rows, None if step == "none" else step)
        print(time.process_time_ns() - began, flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
