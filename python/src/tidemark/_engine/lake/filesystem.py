"""Lets DuckDB read the files of lakes through the server. Importing this module needs fsspec."""

from datetime import UTC, datetime
from typing import Any

import fsspec

from tidemark._client.connection import Connection
from tidemark._client.errors import NotFoundError

from .cache import File, FileCache, fetch_range

_WRITTEN = datetime(2020, 1, 1, tzinfo=UTC)  # files never change, so DuckDB may keep what it has read


def _parse(path: str) -> File:
    """Returns the file at tidemark://TABLE/SIZE/NAME."""
    try:
        table, size, name = path.removeprefix("tidemark://").split("/", 2)
        return File(int(table), int(size), name)
    except ValueError:
        raise NotFoundError(f"{path} is not a file of a lake") from None


class LakeFileSystem(fsspec.AbstractFileSystem):
    """Only reading takes a call, since a path has the size of its file."""

    protocol = "tidemark"
    cachable = False  # or fsspec would share an instance between logins

    def __init__(self, connection: Connection, cache: FileCache) -> None:
        super().__init__()
        self._connection = connection
        self._cache = cache

    def glob(self, path: str, *arguments: Any, **options: Any) -> list[str]:
        return [path]

    def info(self, path: str, **options: Any) -> dict[str, Any]:
        return {"name": path, "size": self.size(path), "type": "file"}

    def size(self, path: str) -> int:
        return _parse(path).size

    def modified(self, path: str) -> datetime:
        return _WRITTEN

    def open(self, path: str, mode: str = "rb", *arguments: Any, **options: Any) -> _File:
        if mode != "rb":
            raise PermissionError("the files of a lake can only be read")
        return _File(self, path)

    def cat_file(self, path: str, start: int | None = None, end: int | None = None, **options: Any) -> bytes:
        file = _parse(path)
        first, last, _ = slice(start, end).indices(file.size)
        if first >= last:
            return b""
        cached = self._cache.read(file, first, last)
        return cached or self._connection.retrying(lambda: fetch_range(self._connection, file, first, last, None))


class _File:
    def __init__(self, files: LakeFileSystem, path: str) -> None:
        self._files = files
        self._path = path
        self._position = 0

    def seek(self, position: int) -> None:
        self._position = position

    def tell(self) -> int:
        return self._position

    def read(self, length: int) -> bytes:
        data = self._files.cat_file(self._path, self._position, self._position + length)
        self._position += len(data)
        return data

    def close(self) -> None:
        """Has nothing to release."""
