"""The servers and clients that all tables of a run share."""

import importlib.metadata
import json
import shutil
import sys
import threading
from contextlib import ExitStack
from typing import Any

import duckdb
import tidemark
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient
from peers.capture.rig import TIMEOUT, Postgres, Tidemark


class Servers:
    def __init__(self, stack: ExitStack) -> None:
        self.postgres = Postgres(stack, "max_replication_slots=50", "max_wal_senders=50", "max_connections=200", "autovacuum=off")
        # Only object topics outlive the data directory.
        self.tidemark = Tidemark(stack, "--topic-default=tidemark.storage=object", "--sql-python", sys.executable)
        self.db = stack.enter_context(tidemark.connect(self.tidemark.flight, retry_seconds=TIMEOUT))
        self.kafka = {"bootstrap.servers": self.tidemark.kafka, "log_level": 0, "reconnect.backoff.max.ms": 200}
        self.producer = Producer(self.kafka | {"enable.idempotence": True})
        self.admin = AdminClient(self.kafka)
        self.duckdb = stack.enter_context(duckdb.connect(config={"autoinstall_known_extensions": False, "threads": 1}))
        for name in ("httpfs", "avro", "iceberg"):
            files = importlib.metadata.distribution(f"duckdb-extension-{name}").files or []
            self.duckdb.load_extension(next(str(f.locate()) for f in files if f.name.endswith(".duckdb_extension")))
        self.duckdb.execute("SET GLOBAL TimeZone = 'UTC'; SET GLOBAL http_retries = 0")
        self.duckdb.execute(f"ATTACH '' AS lake (TYPE iceberg, ENDPOINT 'http://{self.tidemark.http}/iceberg', AUTHORIZATION_TYPE 'none')")
        self.outage_over = threading.Event()  # clear from the start of a round until its outage has ended
        self.outage_over.set()

    def action(self, action: str, **body: Any) -> dict[str, Any]:
        """Runs a Flight action that may be repeated."""
        return dict(self.db._connection.action(action, **body))

    def action_once(self, action: str, **body: Any) -> dict[str, Any]:
        return dict(self.db._connection.action_once(action, TIMEOUT, **body))

    def catalog(self, path: str) -> Any:
        return json.loads(self.tidemark.get(f"/iceberg/v1/namespaces/{path}"))

    def restart(self, outage: str) -> None:
        server = self.tidemark
        server.kill()
        if outage == "recover":
            shutil.rmtree(server.data)
            server.run("recover", "--store", server.store, "--data-dir", server.data, "--execute")
        server.start()
        if outage == "recover":
            server.run("cluster", "alter", "--unset", "tidemark.deletion.suspended")
