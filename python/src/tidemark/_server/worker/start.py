"""Starts a SQL worker of the server: confines the process, then imports the package from the server's copy.

The server runs this text by itself, before any thread exists, because Landlock binds only threads that start later.
"""

import ctypes
import errno
import importlib
import importlib.abc
import importlib.machinery
import os
import resource
import struct
import sys
import zoneinfo
from types import ModuleType
from typing import Any

# What the dynamic linker, DuckDB and Arrow read beside Python's modules.
_LIBRARIES = ["/lib", "/lib64", "/usr/lib", "/usr/lib64", "/usr/local/lib", "/etc/ld.so.cache", "/usr/share/zoneinfo"]
_DEVICES = ["/dev/urandom", "/proc/cpuinfo", "/proc/meminfo", "/sys/devices/system/cpu"]
_CONTROL_GROUPS = ["/proc/self/cgroup", "/sys/fs/cgroup"]

_PR_SET_NO_NEW_PRIVS = 38
_CREATE_RULESET, _ADD_RULE, _RESTRICT_SELF = 444, 445, 446
_READ_FILE, _READ_DIR = 1 << 2, 1 << 3
_FILE_RIGHTS_BY_VERSION = {1: 13, 2: 14, 3: 15, 4: 15}  # how many there are; later versions have 16
_UNAVAILABLE = (errno.ENOSYS, errno.EOPNOTSUPP, errno.EPERM, errno.EINVAL)

# For each machine: its id in a filter, the number of seccomp, and those of socket, connect, execve and execveat.
_MACHINES = {
    "x86_64": (0xC000003E, 317, [41, 42, 59, 322]),
    "aarch64": (0xC00000B7, 277, [198, 203, 221, 281]),
}
_IO_URING_SETUP = 425


def _call(function: str, *arguments: int | bytes | None) -> int:
    converted = [ctypes.c_long(each) if isinstance(each, int) else each for each in arguments]
    result: int = getattr(ctypes.CDLL(None, use_errno=True), function)(*converted)
    if result < 0:
        raise OSError(ctypes.get_errno(), f"{function} {arguments[0]!r}: {os.strerror(ctypes.get_errno())}")
    return result


def restrict_files(readable: list[str]) -> bool:
    """Leaves only some paths to read, and no TCP or signals to others. Reports whether the kernel has Landlock."""
    if sys.platform != "linux":
        return False
    _call("prctl", _PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)
    try:
        version = _call("syscall", _CREATE_RULESET, None, 0, 1)
    except OSError as error:
        if error.errno in _UNAVAILABLE:
            return False
        raise
    files = (1 << _FILE_RIGHTS_BY_VERSION.get(version, 16)) - 1
    handled = struct.pack("=QQQ", files, 0b11 if version >= 4 else 0, 0b11 if version >= 6 else 0)
    ruleset = _call("syscall", _CREATE_RULESET, handled, len(handled), 0)
    for path in filter(os.path.exists, readable):
        # It stays open: a rule is bound to an inode, and /proc makes new ones for files that have left its cache.
        descriptor = os.open(path, os.O_PATH)
        rights = _READ_FILE | _READ_DIR if os.path.isdir(path) else _READ_FILE
        _call("syscall", _ADD_RULE, ruleset, 1, struct.pack("=Qi", rights, descriptor), 0)
    _call("syscall", _RESTRICT_SELF, ruleset, 0)
    os.close(ruleset)
    return True


def forbid_sockets() -> bool:
    """Lets no thread open a socket or run a program from now on. Reports whether the kernel has seccomp."""
    if sys.platform != "linux" or os.uname().machine not in _MACHINES or sys.maxsize < 1 << 32:
        return False
    machine, seccomp, calls = _MACHINES[os.uname().machine]
    load, if_equal, if_at_least, finish = 0x20, 0x15, 0x35, 0x06
    refuse = (finish, 0, 0, 0x00050000 | errno.EPERM)
    steps = [(load, 0, 0, 4), (if_equal, 1, 0, machine), refuse]
    steps += [(load, 0, 0, 0), (if_at_least, 0, 1, 0x40000000), refuse]  # the calls of x32
    for call in [*calls, _IO_URING_SETUP]:
        steps += [(if_equal, 0, 1, call), refuse]
    steps.append((finish, 0, 0, 0x7FFF0000))
    program = ctypes.create_string_buffer(b"".join(struct.pack("=HBBI", *step) for step in steps))
    set_filter, all_threads = 1, 1
    try:
        header = struct.pack("HP", len(steps), ctypes.addressof(program))
        return _call("syscall", seccomp, set_filter, all_threads, header) == 0
    except OSError as error:
        if error.errno in _UNAVAILABLE:
            return False
        raise


class _Importer(importlib.abc.MetaPathFinder, importlib.abc.Loader):
    def __init__(self, sources: dict[str, str]) -> None:
        self._sources = sources

    def find_spec(self, name: str, path: Any, target: Any = None) -> importlib.machinery.ModuleSpec | None:
        if name == "pandas":  # pyarrow would import it if it is installed, which doubles the time to start
            raise ModuleNotFoundError("a SQL worker has no pandas", name=name)
        if name.partition(".")[0] != "tidemark":
            return None
        return importlib.machinery.ModuleSpec(name, self, is_package=self._file(name).endswith("/__init__.py"))

    def exec_module(self, module: ModuleType) -> None:
        file = self._file(module.__name__)
        exec(compile(self._sources[file], file, "exec"), module.__dict__)  # noqa: S102

    def _file(self, module: str) -> str:
        path = module.replace(".", "/")
        return f"{path}.py" if f"{path}.py" in self._sources else f"{path}/__init__.py"


def main(settings: dict[str, Any]) -> None:
    replies = os.fdopen(os.dup(1), "wb")
    os.dup2(2, 1)  # DuckDB can be made to print
    for limit in (resource.RLIMIT_CORE, resource.RLIMIT_FSIZE):
        resource.setrlimit(limit, (0, 0))
    sys.path += [path for path in settings["packages"] if path not in sys.path]
    python = [*sys.path, os.path.join(sys.base_prefix, "lib"), *zoneinfo.TZPATH]  # conda has its own zone files
    landlock = restrict_files(python + _LIBRARIES + _DEVICES + _CONTROL_GROUPS)
    sys.meta_path.insert(0, _Importer(settings["sources"]))
    serve = importlib.import_module("tidemark._server.worker.serve")
    worker = serve.Worker(settings["socket"], settings["memory"], replies)
    worker.serve({"landlock": landlock, "seccomp": forbid_sockets()})
