"""Servers, CPU time and memory for the benchmarks, all from interop/bench/driver, which must run the script."""

import functools
import json
import os
import socket
import threading
import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from typing import Any, TextIO

import tidemark
from peers.capture.rig import PostgresClient, TidemarkClient, scratch

# Threads share one connection to the driver, so each must read its own answer.
ASKING = threading.Lock()


@functools.cache
def driver() -> TextIO:
    return socket.socket(fileno=3).makefile("rw")


def ask(op: str, **fields: Any) -> Any:
    with ASKING:
        print(json.dumps({"op": op, **fields}), file=driver(), flush=True)
        answer = json.loads(driver().readline())
    if answer["Error"]:
        raise RuntimeError(answer["Error"])
    return answer["Result"]


def figure(what: str, system: str, value: float) -> None:
    """Reports the value of one round, as interop/bench/figure does."""
    if os.environ.get("BENCH_FIGURES"):
        print("figure", what, system, value, sep="\t", flush=True)


def cpu_seconds(*pids: int) -> float:
    return sum(ask("cpu_ns", pid=pid) for pid in pids) / 1e9


def tree_cpu_seconds(pid: int) -> float:
    """Counts the process's descendants too, running or ended."""
    return ask("tree_cpu_ns", pid=pid) / 1e9


def memory_mib(kind: str, *pids: int) -> int:
    """kind is Resident, Files or Peak."""
    return sum(ask("memory", pid=pid)[kind] for pid in pids) >> 20


def timed(server_pid: int, work: Callable[[], Any]) -> tuple[Any, float, float]:
    """Returns the result of some work, its seconds, and the CPU seconds of this process and a server. Neither counts the requests."""
    server = cpu_seconds(server_pid)
    own, began = time.process_time(), time.perf_counter()
    result = work()
    seconds, own = time.perf_counter() - began, time.process_time() - own
    return result, seconds, own + cpu_seconds(server_pid) - server


def start_peer(stack: ExitStack, name: str, *command: object) -> int:
    """Runs another system's program until the stack closes, and returns its process id."""
    pid: int = ask("start_peer", args=[name, *map(str, command)])
    stack.callback(ask, "kill", pid=pid)
    return pid


class Postgres(PostgresClient):
    def __init__(self, stack: ExitStack, *settings: str) -> None:
        self.pid, port, programs = ask("start_postgres", args=settings)
        stack.callback(ask, "kill", pid=self.pid)
        self.port, self.programs = int(port), Path(programs)


class Tidemark(TidemarkClient):
    """Without a data directory it gets a new one, and an object store beside it. released runs the last release."""

    def __init__(self, stack: ExitStack, *args: str, data: Path | None = None, released: bool = False) -> None:
        self.directory = scratch(stack)
        if data is None:
            data = self.directory / "data"
            args = ("--store", f"file://{self.directory}/store", *args)
        self.pid, self.kafka, self.http, self.flight = ask("start_tidemark", data=str(data), args=args, released=released)
        stack.callback(ask, "kill", pid=self.pid)
        self.db = stack.enter_context(tidemark.connect(self.flight))

    def is_quiet(self) -> bool:
        before = cpu_seconds(self.pid)
        time.sleep(2)
        return cpu_seconds(self.pid) - before < 0.02
