"""The names of the tables that a run builds beside a model. The server gives NAME__dbt_ with 16 hexadecimal digits the rights of NAME.

The first eight digits say what the table is for. The others are random, so that no name is used twice.
"""

import hashlib
import secrets

from dbt.adapters.base import BaseAdapter, BaseRelation
from dbt_common.exceptions import DbtDatabaseError, DbtRuntimeError

MAX_NAME = 120  # the server's limit
_MARK = "__dbt_"
_DIGITS = 8


def new_staged(target: BaseRelation) -> BaseRelation:
    """Returns a name for unfinished work, which any later run of the model may drop. Two runs cannot publish each other's."""
    return _new(target, _staged_mark(target.identifier))


def new_committed(target: BaseRelation) -> BaseRelation:
    """Returns a name for rows that must reach the model before its query runs again."""
    return _new(target, _committed_mark(target.identifier))


def is_staged(relation: BaseRelation, target: BaseRelation) -> bool:
    stems = [target.identifier, target.identifier[:40]]  # release 0.8.0 cut the name
    return relation.identifier[:-_DIGITS] in [stem + _staged_mark(target.identifier) for stem in stems]


def committed_to(relation: BaseRelation) -> BaseRelation | None:
    """Returns the model of a table whose name is from new_committed."""
    name = relation.identifier.rpartition(_MARK)[0]
    if relation.identifier[:-_DIGITS] != name + _committed_mark(name):
        return None
    return relation.incorporate(path={"identifier": name})


def replace(adapter: BaseAdapter, target: BaseRelation, staged: BaseRelation, keeps_row_ttl: bool = True) -> None:
    """A model keeps the settings that it got outside dbt, or its rows would stop expiring and its lake would go."""
    settings = "retention, lake, row_ttl" if keeps_row_ttl else "retention, lake"
    statement = f"alter table {target} replace with {staged}"
    try:
        adapter.execute(f"{statement} keep ({settings})")
    except DbtDatabaseError as error:
        if 'syntax error at or near "keep"' not in error.msg:
            raise
        adapter.execute(statement)  # a node of release 0.11.0 keeps no setting


def drop_statement(relation: BaseRelation) -> str:
    return f"drop {kind(relation)} if exists {relation}"


def kind(relation: BaseRelation) -> str:
    return str(relation.type).replace("_", " ")


def _new(target: BaseRelation, mark: str) -> BaseRelation:
    suffix = mark + secrets.token_hex(_DIGITS // 2)
    if len(target.identifier + suffix) > MAX_NAME:
        raise DbtRuntimeError(f"the name {target.identifier} is longer than {MAX_NAME - len(suffix)} characters")
    return target.incorporate(path={"identifier": target.identifier + suffix})


def _staged_mark(name: str) -> str:
    return _MARK + hashlib.sha256(name.encode()).hexdigest()[:_DIGITS]


def _committed_mark(name: str) -> str:
    return _staged_mark(f"{name} committed")
