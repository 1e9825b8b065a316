"""Tidemark's tables for pyarrow, DuckDB, Polars and pandas. Start with `connect`."""

from typing import TYPE_CHECKING, Any

from ._client.capture import Capture, CaptureCheck, CapturedTable, Captures, Verification
from ._client.database import Database, connect
from ._client.errors import (
    AbortedError,
    AlreadyExistsError,
    AuthenticationError,
    CaptureStoppedError,
    DataLossError,
    Error,
    InvalidError,
    NotFoundError,
    OutdatedError,
    OutOfRangeError,
    PermissionDeniedError,
    RebuildStoppedError,
    ReplacedError,
    ResourceExhaustedError,
    UnavailableError,
    ViewStoppedError,
)
from ._client.follow import Follower
from ._client.rebuild import Rebuild, RebuildCheck
from ._client.scan import Scan
from ._client.views import View, ViewPlan, Views, ViewVerification
from ._client.warnings import ResultWarning

if TYPE_CHECKING:
    from ._client.table import Table

__version__ = "0.12.0"

__all__ = [
    "AbortedError",
    "AlreadyExistsError",
    "AuthenticationError",
    "Capture",
    "CaptureCheck",
    "CaptureStoppedError",
    "CapturedTable",
    "Captures",
    "DataLossError",
    "Database",
    "Error",
    "Follower",
    "InvalidError",
    "NotFoundError",
    "OutOfRangeError",
    "OutdatedError",
    "PermissionDeniedError",
    "Rebuild",
    "RebuildCheck",
    "RebuildStoppedError",
    "ReplacedError",
    "ResourceExhaustedError",
    "ResultWarning",
    "Scan",
    "Table",
    "UnavailableError",
    "Verification",
    "View",
    "ViewPlan",
    "ViewStoppedError",
    "ViewVerification",
    "Views",
    "connect",
]


def __getattr__(name: str) -> Any:
    """Table is imported late, since its base class makes pyarrow import pandas."""
    if name != "Table":
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    from ._client.table import Table

    return Table
