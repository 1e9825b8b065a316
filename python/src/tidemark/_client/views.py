"""Views, which are tables that the server keeps equal to the results of queries."""

import builtins
import time
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import timedelta

from .connection import Connection, Document
from .errors import Error, InvalidError, UnavailableError, ViewStoppedError
from .scan import names_of

_DAY_SECONDS = 86400.0  # for calls that the server bounds


@dataclass(frozen=True)
class ViewPlan:
    """How a view's rounds work."""

    kind: str  # "add", "append", "recompute" or "full"
    reason: str
    scans: bool  # a round may read all rows of a source
    sources: list[str]
    key: list[str]
    notes: list[str]


@dataclass(frozen=True)
class View:
    """The state of a view when it was asked for."""

    name: str
    query: str
    plan: ViewPlan
    state: str  # "filling", "running", "paused", "stopped" or "unknown"
    reason: str
    lag: int | None  # the rows and changes of the sources that it lacks
    rounds: int
    next: View | None  # the view that is being built to replace this one
    written: str = ""  # the query as a client of PostgreSQL sent it, if that differs
    keep_expired: bool = False


@dataclass(frozen=True)
class ViewVerification:
    """The result of comparing a view with its query."""

    rows: int
    missing: int  # rows that only the query has
    extra: int  # rows that only the view has
    examples: list[str]  # the first of those, unless the view is unchecked
    unchecked: str  # unless empty, why rows may differ although the view is right
    outdated: str = ""  # unless empty, why the view lacks later changes of its sources and is not catching up


class Views:
    """The views of a server, as Database.views. A view is read as any other table is."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection

    def create(
        self,
        name: str,
        query: str,
        *,
        primary_key: str | Sequence[str] = (),
        buckets: int | None = None,
        lake: bool = False,
        interval: timedelta | None = None,
        keep_expired: bool = False,
        wait: bool = True,
    ) -> View:
        """Has the server keep a table equal to the result of a query. It goes on if this call ends.

        With keep_expired, it keeps its rows and totals when its log loses old rows.
        """
        body: Document = _settings(primary_key, buckets, interval) | {"keep_expired": keep_expired or None}
        created = self._connection.action_once("create_view", _DAY_SECONDS, name=name, query=query, lake=lake, **body)
        return self.wait(name) if wait else _view_of(created)

    def check(self, name: str, query: str, *, primary_key: str | Sequence[str] = ()) -> ViewPlan:
        """Returns the plan that create would choose, and changes nothing."""
        body = _settings(primary_key, None, None)
        return _view_of(self._connection.action_once("check_view", _DAY_SECONDS, name=name, query=query, **body)).plan

    def list(self) -> Sequence[View]:
        """Returns the views that the caller may describe, each with its state and lag."""
        return [_view_of(view) for view in self._connection.action("list_views")["views"]]

    def names(self) -> builtins.list[str]:
        return [view["name"].removeprefix("default.") for view in self._connection.action("list_views")["views"]]

    def describe(self, name: str) -> View:
        return _view_of(self._connection.action("describe_view", name=name))

    def wait(self, name: str, *, timeout: float | None = None) -> View:
        """Returns once the view has everything that was written to its sources before the call.

        Raises ViewStoppedError if it is paused or stopped before that, and TimeoutError after timeout seconds.
        """
        deadline = time.monotonic() + (_DAY_SECONDS if timeout is None else timeout)

        def attempt() -> Document:
            try:
                return self._connection.action_once("await_view", max(deadline - time.monotonic(), 0.001), name=name)
            except UnavailableError:
                if time.monotonic() >= deadline:
                    raise TimeoutError(f"view {name} has not caught up yet") from None
                raise

        try:
            return _view_of(self._connection.retrying(attempt))
        except Error as error:
            if "view_stopped" in error.reasons:
                raise ViewStoppedError(str(error)) from None
            raise

    def verify(self, name: str) -> ViewVerification:
        """Compares every row with the query, as of the last round. Writes and rounds go on meanwhile."""
        found = self._connection.action_once("verify_view", _DAY_SECONDS, name=name)
        examples, unchecked = found.get("examples", []), found.get("unchecked", "")
        return ViewVerification(found["rows"], found["missing"], found["extra"], examples, unchecked, found.get("outdated", ""))

    def pause(self, name: str) -> View:
        return _view_of(self._connection.action("pause_view", name=name))

    def resume(self, name: str, *, skip_lost: bool = False) -> View:
        """With skip_lost, the view goes on without the rows that expired before it could read them."""
        return _view_of(self._connection.action("resume_view", name=name, skip_lost=skip_lost))

    def alter(
        self,
        name: str,
        query: str | None = None,
        *,
        primary_key: str | Sequence[str] | None = None,
        buckets: int | None = None,
        interval: timedelta | None = None,
        keep_expired: bool | None = None,
        allow_loss: bool = False,
        wait: bool = True,
    ) -> View:
        """Unless only the interval changes, the new view is built beside the old one, and then takes its name.

        allow_loss accepts that it lacks what the old one has made of rows that have expired, or no longer keeps them.
        """
        body: Document = _settings(primary_key, buckets, interval) | {"query": query, "keep_expired": keep_expired, "allow_loss": allow_loss}
        altered = self._connection.action_once("alter_view", _DAY_SECONDS, name=name, **body)
        return self.wait(name) if wait and "next" in altered else _view_of(altered)

    def rebuild(self, name: str, *, allow_loss: bool = False, wait: bool = True) -> View:
        """Plans a view again, and rebuilds it from what its sources have now."""
        body: Document = {"name": name, "rebuild": True, "allow_loss": allow_loss}
        altered = self._connection.action_once("alter_view", _DAY_SECONDS, **body)
        return self.wait(name) if wait else _view_of(altered)

    def delete(self, name: str) -> None:
        """Deletes a view and its rows."""
        self._connection.action_once("delete_view", name=name)


def _settings(primary_key: str | Sequence[str] | None, buckets: int | None, interval: timedelta | None) -> Document:
    if interval is not None and interval < timedelta(milliseconds=1):
        raise InvalidError("the interval is at least a millisecond")
    return {
        "primary_key": None if primary_key is None else names_of(primary_key),
        "buckets": buckets,
        "interval_ms": None if interval is None else interval // timedelta(milliseconds=1),
    }


def _view_of(view: Document) -> View:
    plan = view["plan"]
    return View(
        name=view["name"].removeprefix("default."),
        query=view["query"],
        plan=ViewPlan(
            plan["kind"], plan["reason"], plan["scans"], plan["sources"], plan.get("key", []), plan.get("notes", [])
        ),
        state=view.get("state", ""),
        reason=view.get("reason", ""),
        lag=view.get("lag"),
        rounds=view["rounds"],
        next=_view_of(view["next"]) if "next" in view else None,
        written=view.get("written", ""),
        keep_expired=view.get("keep_expired", False),
    )
