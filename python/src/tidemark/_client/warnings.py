"""Warnings that go with a result. A SQL worker passes them on to the client of its statement."""

import sys
import warnings
from collections.abc import Mapping
from typing import Any

_PACKAGE = __name__.partition(".")[0] + "."
_NEWER_ROWS = "not read at one moment"


class ResultWarning(UserWarning):
    """A result may be out of date or incomplete, or may not mean what it seems to."""


# By default Python shows a text only once, which would make a later result look sound. Filters of the user come first.
warnings.simplefilter("always", ResultWarning, append=True)


def warn(message: str) -> None:
    """Attributes the warning to the code that has called this package. Any thread may call it."""
    frame = sys._getframe()
    level = 1
    while frame.f_back and frame.f_globals.get("__name__", "").startswith(_PACKAGE):
        frame = frame.f_back
        level += 1
    warnings.warn(message, ResultWarning, stacklevel=level)


def warn_of(result: Mapping[str, Any], quiet: bool = False) -> None:
    """Passes on the warnings in a document of the server. quiet keeps only that of newer rows, which a statement cannot foresee."""
    for message in result.get("result_warnings", ()):
        if not quiet or _NEWER_ROWS in message:
            warn(message)
