"""Writes and follows with the Python package in a cluster. A line on standard output asks for the kill of the first node."""

import sys
from collections.abc import Iterator

import pyarrow as pa
import tidemark
from tidemark._client import write as _write

ROUNDS, ROWS = 8, 3000
SCHEMA = pa.schema({"k": pa.int64(), "n": pa.int64()})


def batch(number: int) -> pa.RecordBatch:
    return pa.record_batch({"k": range(number * ROWS, (number + 1) * ROWS), "n": [1] * ROWS}, SCHEMA)


def batches() -> Iterator[pa.RecordBatch]:
    for number in range(1, ROUNDS):
        if number == 3:
            print("kill", flush=True)
        if number == ROUNDS - 2:
            assert sys.stdin.readline() == "killed\n"
        yield batch(number)


def take(follower: tidemark.Follower, count: int) -> list[int]:
    keys: list[int] = []
    while len(keys) < count:
        rows = next(follower)
        assert set(rows["n"].to_pylist()) == {1}, "a row was added twice"
        keys += rows["k"].to_pylist()
    return keys


def main() -> None:
    _write._GATHER_BYTES = batch(0).nbytes  # so that a small write takes many rounds
    db = tidemark.connect(sys.argv[1], retry_seconds=300)
    db.write("t", batch(0), buckets=6, primary_key="k", aggregates={"n": "sum"})
    with db.follow("t", timeout=300) as follower:
        keys = take(follower, ROWS)
        assert db.write("t", pa.RecordBatchReader.from_batches(SCHEMA, batches())) == (ROUNDS - 1) * ROWS
        keys += take(follower, (ROUNDS - 1) * ROWS)
    assert sorted(keys) == list(range(ROUNDS * ROWS))
    assert db.table("t").count_rows() == ROUNDS * ROWS
    assert set(db.table("t").to_arrow()["n"].to_pylist()) == {1}
    assert db.get("t", 7) == {"k": 7, "n": 1}


main()
