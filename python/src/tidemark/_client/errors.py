"""The package's exceptions, and their translation from pyarrow's."""

import re
from collections.abc import Iterator, Sequence
from contextlib import contextmanager

import pyarrow as pa
from pyarrow import flight


class Error(Exception):
    """The base of all errors of this package."""

    reasons: Sequence[str] = ()  # the codes that the server has given a refusal, such as "too_large"


class InvalidError(Error, ValueError):
    """A filter, option, schema or value was refused."""


class NotFoundError(Error, LookupError):
    """The database, table or partition does not exist."""


class AlreadyExistsError(Error):
    """The database or table exists."""


class OutOfRangeError(Error):
    """The rows to read were removed by retention or a trim."""


class AbortedError(Error):
    """A concurrent change or an interruption ended the call. It must start again from its beginning."""


class ReplacedError(AbortedError):
    """A rebuild has replaced the table, so its offsets begin again."""


class RebuildStoppedError(Error):
    """A rebuild has ended without a swap, and left the table as it was."""


class CaptureStoppedError(Error):
    """A capture or one of its tables needs a person. The message says what to do."""


class ViewStoppedError(Error):
    """A view cannot catch up, because it is paused or cannot finish a round."""


class OutdatedError(Error):
    """A job that fills the table needs a person, or has not finished its first copy. The message says what to do."""


class ResourceExhaustedError(Error):
    """The server has no free memory or disk space for the call."""


class DataLossError(Error):
    """Stored data is corrupt."""


class AuthenticationError(Error):
    """The login is missing, wrong or expired."""


class PermissionDeniedError(Error):
    """No ACL allows the call."""


class UnavailableError(Error, ConnectionError):
    """The server or a bucket's leader could not be reached in time."""


_ADVICE: dict[type[Error], str] = {
    AuthenticationError: "Pass user and password, a token or a certificate to tidemark.connect().",
    PermissionDeniedError: "An administrator can grant the right with `tidemark acl allow`.",
    OutOfRangeError: "Start between these offsets; earlier rows were removed.",
}

# pyarrow has no class for some gRPC codes, and names them only in its text.
_BY_STATUS: dict[str, type[Error]] = {
    "aborted": AbortedError,
    "already exists": AlreadyExistsError,
    "data loss": DataLossError,
    "out-of-range": OutOfRangeError,
    "resource exhausted": ResourceExhaustedError,
}
_BY_CLASS: list[tuple[type[Exception], type[Error]]] = [
    (flight.FlightUnavailableError, UnavailableError),
    (flight.FlightTimedOutError, UnavailableError),
    (flight.FlightCancelledError, UnavailableError),
    (flight.FlightUnauthenticatedError, AuthenticationError),
    (flight.FlightUnauthorizedError, PermissionDeniedError),
    (pa.ArrowKeyError, NotFoundError),
    (pa.ArrowInvalid, InvalidError),
]
# The server's codes follow its message. pyarrow may add gRPC's context after them.
_REASONS = re.compile(r"\. Detail: ((?:\[reason \w+\])+)(?=$|\. (?:gRPC client debug context|Client context): )")
_PREFIX = re.compile(r"^.{0,40}?(?:Flight|gRPC) returned ([a-z -]+?)(?: error)?,? (?:with|and) message: ")
_SUFFIX = re.compile(r"\. (?:gRPC client debug context|Client context|Detail): .*", re.DOTALL)
# gRPC's words for a connection that has broken during a call.
_BROKEN = re.compile(r"Socket closed|ping timeout|keepalive (watchdog )?timeout|recvmsg:|sendmsg:|Stream removed", re.IGNORECASE)


def _reasons(text: str) -> list[str]:
    """Returns the codes that the server has given a refusal, from pyarrow's text."""
    codes = _REASONS.search(text)
    return re.findall(r"reason (\w+)", codes[1]) if codes else []


def _translate(cause: Exception) -> Error:
    text = str(cause.args[0]) if cause.args else ""
    prefix = _PREFIX.match(text)
    message = _SUFFIX.sub("", text[prefix.end() :] if prefix else text)
    if message.startswith("not_leader: "):
        return UnavailableError("a bucket of the table has moved to another node; try again")
    if message.startswith("schema_changed: "):
        return UnavailableError(message)
    if message.startswith("table_replaced: "):
        return ReplacedError(message.removeprefix("table_replaced: "))
    kind = next((ours for theirs, ours in _BY_CLASS if isinstance(cause, theirs)), Error)
    if kind is UnavailableError and _BROKEN.match(message):
        return kind(f"lost the connection to the server ({message}); a read can be repeated, but a change may have been made")
    if prefix:
        kind = _BY_STATUS.get(prefix[1], kind)
    reasons = _reasons(text)
    if reasons and kind is Error:  # only refusals have any, but pyarrow calls the end of a DoPut an internal error
        kind = InvalidError
    if "outdated" in reasons:
        kind = OutdatedError
    error = kind(f"{message}. {_ADVICE[kind]}" if kind in _ADVICE else message)
    error.reasons = reasons
    return error


@contextmanager
def translated() -> Iterator[None]:
    """Raises the errors of Flight calls as those of this package."""
    try:
        yield
    except (pa.ArrowException, flight.FlightError) as cause:
        raise _translate(cause) from None
