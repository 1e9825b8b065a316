"""Changes an incremental model so that no run, wherever it is cut off, leaves a row missing or doubled.

A run computes its rows into a staged table, and then publishes that with one statement. Either the table replaces the model, or it is
renamed as committed. The rows of a committed table are appended to the model, and only then is it dropped. The server stores each of
them once however often APPEND FROM runs, and none after the drop. So any run can finish a committed table, even beside another.

Before dbt compiles the model, which may already query it, a run takes over. It creates an empty staged table, its claim. It then drops
all other staged tables and finishes the committed ones, until a listing shows none. It publishes only if it still finds its claim.

Suppose that run A publishes after that last listing of run B. A created the table before it found its claim, and the table existed until
it was published. The listing did not show it, so A found its claim after the listing. The listing did not show that either, so A's claim is
the later one. A has therefore taken over from B: what B has not published by A's last listing, it never will. So each published table was
computed from the model with all earlier ones, whole. This holds too if B is dead and its last statement still runs.
"""

from contextlib import suppress

from dbt.adapters.base import BaseAdapter, BaseRelation
from dbt_common.exceptions import DbtDatabaseError, DbtRuntimeError

from . import staging


class Claim:
    """The right of one run to change a model. It uses the connection of the calling thread."""

    def __init__(self, adapter: BaseAdapter, target: BaseRelation) -> None:
        self.target = target
        self._adapter = adapter
        self._staged: list[BaseRelation] = []
        self._marker = staging.new_staged(target)
        self._unfinished: dict[BaseRelation, str] = {}  # committed tables that could not be appended, and why

    def new_table(self) -> BaseRelation:
        """Returns a name for a staged table, which release drops."""
        self._staged.append(staging.new_staged(self.target))
        return self._staged[-1]

    def take_over(self) -> None:
        self._staged.append(self._marker)
        self._adapter.execute(f"create table {self._marker} (claimed boolean)")
        failures: dict[BaseRelation, str] = {}
        while True:
            listed = _listing(self._adapter, self.target)
            staged = [each for each in listed if staging.is_staged(each, self.target) and each.identifier != self._marker.identifier]
            committed = [each for each in listed if (model := staging.committed_to(each)) and model.identifier == self.target.identifier]
            if not staged and all(each in failures for each in committed):
                self._unfinished = {each: failures[each] for each in committed}
                return
            for relation in staged:
                self._adapter.execute(staging.drop_statement(relation))
            for relation in committed:
                try:
                    finish(self._adapter, self.target, relation)
                except DbtDatabaseError as error:  # which does not matter if the model is built anew
                    failures[relation] = error.msg

    def check_complete(self) -> None:
        """Raises an error unless the model has all rows of the earlier runs."""
        for relation, reason in self._unfinished.items():
            raise DbtRuntimeError(
                f"An earlier run was cut off, and its rows in {relation.identifier} cannot be added: {reason}\n"
                "Remove the cause and run dbt again, or rebuild the model with --full-refresh."
            )

    def check_held(self) -> None:
        if self._marker.identifier not in [each.identifier for each in _listing(self._adapter, self.target)]:
            raise DbtRuntimeError(f"Another run of {self.target.identifier} has begun, so this one has stopped. Run it again after that one.")

    def replace_with(self, staged: BaseRelation, keeps_row_ttl: bool = True) -> None:
        self.check_held()
        staging.replace(self._adapter, self.target, staged, keeps_row_ttl)
        for relation in self._unfinished:  # until then, the server refuses to append them to the newer table
            self._adapter.execute(staging.drop_statement(relation))

    def append(self, staged: BaseRelation) -> None:
        committed = staging.new_committed(self.target)
        self.check_held()
        self._adapter.execute(f"alter table {staged} rename to {self._adapter.quote(committed.identifier)}")
        finish(self._adapter, self.target, committed)

    def release(self) -> None:
        if not self._staged:
            return
        with suppress(DbtRuntimeError):  # the next run drops them
            self._adapter.execute(f"drop table if exists {', '.join(map(str, self._staged))}")


def finish(adapter: BaseAdapter, target: BaseRelation, committed: BaseRelation) -> None:
    """Gives a model the rows of a committed table that it lacks, and drops that table."""
    try:
        adapter.execute(f"alter table if exists {target} append from {committed}")
    except DbtDatabaseError:
        if committed.identifier in [each.identifier for each in _listing(adapter, target)]:  # or another run has finished it
            raise
    adapter.execute(staging.drop_statement(committed))


def _listing(adapter: BaseAdapter, target: BaseRelation) -> list[BaseRelation]:
    """Returns what the model's schema has at one moment. dbt's query takes the schema's name as a pattern."""
    found = adapter.list_relations_without_caching(target.without_identifier())
    return [each for each in found if each.schema.lower() == target.schema.lower()]
