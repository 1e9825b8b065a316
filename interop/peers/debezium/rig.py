"""Real databases and a Kafka Connect worker with Debezium, for scripts whose arguments are TIDEMARK KAFKA FLIGHT CACHE REGISTRY."""

import os
import shutil
import signal
import socket
import subprocess
import sys
import time
import zipfile
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pyarrow as pa
import pymongo
from pyarrow import flight

TIDEMARK, KAFKA, FLIGHT, CACHE, REGISTRY = sys.argv[1], sys.argv[2], sys.argv[3], Path(sys.argv[4]), sys.argv[5]
TIMEOUT = 600
Settings = dict[str, Any]


def tidemark(*args: str) -> str:
    env = os.environ | {"TIDEMARK_SERVER": KAFKA, "TIDEMARK_FLIGHT": FLIGHT}
    return subprocess.run([TIDEMARK, *args], env=env, check=True, stdout=subprocess.PIPE, text=True, timeout=TIMEOUT).stdout


def read(table: str, stale: bool = False) -> pa.Table:
    """Without stale, it fails while the table's ingestion waits for a person."""
    aligned = pa.ipc.IpcReadOptions(ensure_alignment=pa.ipc.Alignment.DataTypeSpecific)
    options = flight.FlightCallOptions(read_options=aligned, headers=[(b"tidemark-stale-reads", b"true")] if stale else [])
    with flight.connect(f"grpc://{FLIGHT}") as client:
        info = client.get_flight_info(flight.FlightDescriptor.for_path(*table.split(".", 1)), options)
        return pa.concat_tables(client.do_get(e.ticket, options).read_all() for e in info.endpoints)


def until(what: str, holds: Callable[[], bool]) -> None:
    deadline = time.monotonic() + TIMEOUT
    while not holds():
        assert time.monotonic() < deadline, what
        time.sleep(0.5)


def run_until_exit(stack: ExitStack, command: list[Any], stop: int = signal.SIGKILL, **options: Any) -> subprocess.Popen[bytes]:
    process = subprocess.Popen(command, **options)
    stack.callback(process.wait)
    stack.callback(process.send_signal, stop)
    return process


def hold_port(stack: ExitStack) -> str:
    """The port stays bound until the server has it too, so that no other program gets it."""
    held = stack.enter_context(socket.socket())
    held.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    held.bind(("127.0.0.1", 0))
    return str(held.getsockname()[1])


def succeeds(command: list[Any]) -> bool:
    return subprocess.run(command, check=False, capture_output=True).returncode == 0


class Postgres:
    def __init__(self, stack: ExitStack, directory: Path) -> None:
        self.bin, data, user = CACHE / "postgresql" / "bin", directory / "data", None
        data.mkdir(mode=0o700)
        if os.geteuid() == 0:  # PostgreSQL refuses to run as root, and another user may not reach the cache
            user = "nobody"
            directory.chmod(0o755)
            shutil.chown(data, user)
            subprocess.run(["micromamba", "create", "-qy", "--offline", "--clone", self.bin.parent, "-p", directory / "postgresql"], check=True)
            self.bin = directory / "postgresql" / "bin"
        self.port = hold_port(stack)
        subprocess.run([self.bin / "initdb", "-D", data, "-U", "postgres", "-E", "UTF8", "--no-locale", "--no-sync", "-A", "trust"],
                       check=True, user=user, cwd=directory, stdout=subprocess.DEVNULL)
        settings = ["wal_level=logical", "fsync=off", "listen_addresses=127.0.0.1", "unix_socket_directories=", "log_min_messages=fatal",
                    "max_replication_slots=40", "max_wal_senders=40", "timezone=UTC"]
        command = [self.bin / "postgres", "-D", data, "-p", self.port, *(f"--{s}" for s in settings)]
        run_until_exit(stack, command, signal.SIGQUIT, user=user, cwd=directory)  # which ends its children too
        until("PostgreSQL starts", lambda: succeeds([self.bin / "pg_isready", "-U", "postgres", "-h", "127.0.0.1", "-p", self.port]))

    def sql(self, text: str) -> str:
        command = [str(self.bin / "psql"), "-h", "127.0.0.1", "-p", self.port, "-U", "postgres", "-qAt", "-v", "ON_ERROR_STOP=1"]
        return subprocess.run(command, input=text, check=True, stdout=subprocess.PIPE, encoding="utf-8", env={"PGCLIENTENCODING": "UTF8"}).stdout

    def connector(self, name: str) -> Settings:
        """It needs the publication "everything"."""
        return {
            "connector.class": "io.debezium.connector.postgresql.PostgresConnector", "plugin.name": "pgoutput",
            "database.hostname": "127.0.0.1", "database.port": self.port, "database.user": "postgres", "database.dbname": "postgres",
            "slot.name": name, "publication.name": "everything", "skipped.operations": "none",
        }


class MySQL:
    def __init__(self, stack: ExitStack, directory: Path) -> None:
        self.port = hold_port(stack)
        self.directory = directory
        self.replicas = 0
        programs = CACHE / "mysql" / "bin"
        self.client: list[Any] = [programs / "mysql", "--no-defaults", "-h", "127.0.0.1", "-P", self.port, "-u", "root", "-N", "--default-character-set=utf8mb4"]
        server: list[Any] = [programs / "mysqld", "--no-defaults", f"--datadir={directory / 'mysql'}", f"--log-error={directory / 'mysql.log'}",
                  "--performance-schema=off", *(["--user=root"] if os.geteuid() == 0 else [])]
        subprocess.run([*server, "--initialize-insecure"], check=True)
        # Without a mode it takes zero dates.
        run_until_exit(stack, [*server, "--bind-address=127.0.0.1", f"--port={self.port}", f"--socket={directory / 'mysql.sock'}", "--loose-mysqlx=off",
                               "--sql-mode=", "--default-time-zone=+00:00", "--sync-binlog=0", "--innodb-flush-log-at-trx-commit=0"])
        until("MySQL starts", lambda: succeeds([*self.client, "-e", "create database shop"]))

    def sql(self, text: str) -> str:
        return subprocess.run([*self.client, "shop"], input=text, check=True, stdout=subprocess.PIPE, encoding="utf-8").stdout

    def connector(self, name: str) -> Settings:
        self.replicas += 1
        return {
            "connector.class": "io.debezium.connector.mysql.MySqlConnector", "database.hostname": "127.0.0.1", "database.port": self.port,
            "database.user": "root", "database.password": "", "database.server.id": 100 + self.replicas, "database.include.list": "shop",
            "schema.history.internal": "io.debezium.storage.file.history.FileSchemaHistory",
            "schema.history.internal.file.filename": self.directory / f"{name}.history", "include.schema.changes": "false", "skipped.operations": "none",
        }


class MongoDB:
    def __init__(self, stack: ExitStack, directory: Path) -> None:
        port = hold_port(stack)
        self.address = f"127.0.0.1:{port}"
        (directory / "mongodb").mkdir()
        run_until_exit(stack, [CACHE / "mongodb" / "bin" / "mongod", "--dbpath", directory / "mongodb", "--bind_ip", "127.0.0.1", "--port", port,
                               "--nounixsocket", "--replSet", "one", "--wiredTigerCacheSizeGB", "0.25", "--logpath", directory / "mongodb.log"],
                       stdout=subprocess.DEVNULL)
        client: Any = stack.enter_context(pymongo.MongoClient(self.address, directConnection=True, serverSelectionTimeoutMS=TIMEOUT * 1000))
        client.admin.command("replSetInitiate", {"_id": "one", "members": [{"_id": 0, "host": self.address}]})
        until("MongoDB elects itself", lambda: client.admin.command("hello")["isWritablePrimary"])
        self.shop = client.shop

    def connector(self, name: str) -> Settings:
        return {"connector.class": "io.debezium.connector.mongodb.MongoDbConnector", "mongodb.connection.string": f"mongodb://{self.address}/?replicaSet=one"}


def encoding(name: str) -> Settings:
    """Returns the converters for "typed" or "bare", which are JSON with and without schemas, or for "avro"."""
    settings: Settings = {".registry": REGISTRY, "": "RegistryAvroConverter"}
    if name != "avro":
        settings = {"": "org.apache.kafka.connect.json.JsonConverter", ".schemas.enable": name == "typed"}
    return {f"{side}.converter{key}": value for side in ("key", "value") for key, value in settings.items()}


def start_connect(stack: ExitStack, directory: Path, connectors: dict[str, Settings]) -> subprocess.Popen[bytes]:
    """Runs connectors, whose names begin their topics."""
    classes = directory / "classes"
    # Apicurio's jar announces converters whose dependencies are left out, so only its classes are taken.
    with zipfile.ZipFile(next((CACHE / "connect-avro").glob("apicurio-*.jar"))) as apicurio:
        apicurio.extractall(classes, [name for name in apicurio.namelist() if name.endswith(".class")])
    path = os.pathsep.join(map(str, [CACHE / "kafka" / "*", *(CACHE / "connect-avro").glob("avro-*.jar"), *(CACHE / "connect-avro").glob("commons-*.jar"), classes]))
    subprocess.run(["javac", "-proc:none", "-cp", path, "-d", classes, Path(__file__).with_name("RegistryAvroConverter.java")], check=True)
    services = classes / "META-INF" / "services"
    services.mkdir(parents=True)
    (services / "org.apache.kafka.connect.storage.Converter").write_text("RegistryAvroConverter\n")
    plugins = directory / "plugins"
    for name in "debezium", "debezium-mongodb":
        (plugins / name).mkdir(parents=True)
        for jar in (CACHE / name).glob("*.jar"):
            if not jar.name.startswith("jackson-"):  # a plugin shares its types with the worker's JsonConverter
                (plugins / name / jar.name).symlink_to(jar)
    files = {"worker": encoding("typed") | {
        "bootstrap.servers": KAFKA, "listeners": "http://127.0.0.1:0", "offset.storage.file.filename": directory / "offsets",
        "plugin.path": plugins, "plugin.discovery": "service_load",
    }}
    files |= {name: {"name": name, "topic.prefix": name} | settings for name, settings in connectors.items()}
    for name, settings in files.items():
        (directory / f"{name}.properties").write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
    java = ["java", "-Xmx1g", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Duser.timezone=UTC", "-cp", path]
    return run_until_exit(stack, [*java, "org.apache.kafka.connect.cli.ConnectStandalone", *(directory / f"{name}.properties" for name in files)])
