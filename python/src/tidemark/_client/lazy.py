"""Stands in for `pyarrow.compute`, whose import takes a third as long as that of the rest of pyarrow."""

import importlib
from typing import TYPE_CHECKING, Any

__all__ = ["pc"]


class _Module:
    """Imports a module when one of its names is first used."""

    def __init__(self, name: str) -> None:
        self._name = name

    def __getattr__(self, attribute: str) -> Any:
        return getattr(importlib.import_module(self._name), attribute)


if TYPE_CHECKING:
    import pyarrow.compute as pc
else:
    pc = _Module("pyarrow.compute")
