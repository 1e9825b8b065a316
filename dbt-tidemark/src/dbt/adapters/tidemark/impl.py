"""Builds models and seeds. What replaces an existing one is built under another name first, and then takes its name in one step."""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from typing import Any

from dbt.adapters.base import BaseRelation, available
from dbt.adapters.contracts.connection import AdapterResponse
from dbt.adapters.postgres import PostgresAdapter
from dbt.adapters.postgres.relation import PostgresRelation
from dbt.flags import get_flags
from dbt_common.exceptions import DbtDatabaseError, DbtRuntimeError

from . import claims, staging
from .connections import TidemarkConnectionManager, logger
from .incremental import IncrementalRun, Settings

_INSERT_CHARACTERS = 100_000  # of the values in one statement


@dataclass(frozen=True, eq=False, repr=False)
class TidemarkRelation(PostgresRelation):
    def relation_max_name_length(self) -> int:
        return staging.MAX_NAME


class TidemarkAdapter(PostgresAdapter):
    ConnectionManager = TidemarkConnectionManager
    Relation = TidemarkRelation

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self._claims: dict[str, claims.Claim] = {}  # by the node's unique_id

    def _link_cached_relations(self, manifest: Any) -> None:
        """The catalog has no dependencies, and no materialization drops the readers of its model."""

    def set_relations_cache(self, *args: Any, **kwargs: Any) -> None:
        """Also finishes the incremental models that were cut off. A run may read one of them without selecting it."""
        super().set_relations_cache(*args, **kwargs)
        if not _builds_models():
            return
        for database, schema in list(self.cache.schemas):
            for relation in self.cache.get_relations(database, schema):
                try:
                    if target := staging.committed_to(relation):
                        claims.finish(self, target, relation)
                except DbtDatabaseError as error:
                    logger.warning(f"A run was cut off, and its rows in {relation} cannot be added to their model: {error.msg}")

    @contextmanager
    def connection_named(self, name: str, query_header_context: Any = None, should_release_connection: bool = True) -> Iterator[None]:
        """dbt compiles and runs a node in this context. A macro may query the node while it is compiled, so the claim must come first.

        The context of a microbatch model has another one within it for each batch, so there only a batch takes over.
        """
        node = query_header_context
        with super().connection_named(name, node, should_release_connection):
            if not _keeps_rows(node) or not _builds_models():
                yield
                return
            settings = Settings(node.config)  # which refuses a config before any hook has run
            claim = claims.Claim(self, self.Relation.create_from(self.config, node).incorporate(type="table"))
            try:
                if settings.strategy != "microbatch":
                    claim.take_over()
                self._claims[node.unique_id] = claim
                yield
            finally:
                self._claims.pop(node.unique_id, None)
                claim.release()

    @available
    def build_incremental(self, unique_id: str, config: Any, sql: str, is_incremental: bool) -> AdapterResponse:
        settings = Settings(config)
        claim = self._claims[unique_id]
        if settings.strategy == "microbatch":
            claim.take_over()
        return IncrementalRun(self, settings, claim).build(sql, is_incremental)

    @available
    def build_model(self, target: BaseRelation, sql: str, full_refresh: bool, keeps_equal: bool, options: str = "") -> AdapterResponse:
        """With keeps_equal, a table stays if the new one has the same rows. options is the WITH of a materialized view."""
        staging.new_staged(target)  # refuses a name that is too long for the next run
        existing = self._existing(target)
        if existing is None:
            return self._create(target, sql, options)
        if existing.is_materialized_view and target.is_materialized_view and not full_refresh:
            return self.execute(f"create or replace materialized view {target}{options} as {sql}")[0]  # which keeps an unchanged one
        with self._replacing(target, keeps_equal and not full_refresh) as staged:
            return self._create(staged, sql, options)

    @available
    def build_seed(self, target: BaseRelation, columns: list[str], rows: Sequence[Sequence[Any]], full_refresh: bool) -> AdapterResponse:
        """columns has the name and the type of each, in SQL."""
        with self._replacing(target, keeps_equal=not full_refresh) as staged:
            self.execute(f"create table {staged} ({', '.join(columns)})")
            placeholders = f"({', '.join(['%s'] * len(columns))})"
            for batch in _batches(rows):
                values = [value for row in batch for value in row]
                self.add_query(f"insert into {staged} values {', '.join([placeholders] * len(batch))}", bindings=values, abridge_sql_log=True)
        return AdapterResponse(_message=f"INSERT {len(rows)}", code="INSERT", rows_affected=len(rows))

    @available
    def feeds_materialized_view(self, unique_id: str, nodes: Mapping[str, Any]) -> bool:
        """Reports whether a materialized view of the project reads a model, directly or through models that store no rows."""
        pending = [node for node in nodes.values() if node["config"].get("materialized") == "materialized_view"]
        read = set()
        while pending:
            for parent in pending.pop()["depends_on"]["nodes"]:
                if parent not in read and parent in nodes and nodes[parent]["config"].get("materialized") in ("view", "ephemeral"):
                    pending.append(nodes[parent])
                read.add(parent)
        return unique_id in read

    @available
    def temporary_relation(self, unique_id: str, base: BaseRelation) -> BaseRelation:
        """A table of a snapshot is dropped with its claim. Others must be dropped by their macros."""
        claim = self._claims.get(unique_id)
        return claim.new_table() if claim else staging.new_staged(base)

    def _existing(self, target: BaseRelation) -> BaseRelation | None:
        return self.get_relation(target.database, target.schema, target.identifier)

    def _create(self, relation: BaseRelation, sql: str, options: str = "") -> AdapterResponse:
        try:
            return self.execute(f"create {staging.kind(relation)} {relation}{options} as {sql}")[0]
        except DbtDatabaseError as error:
            reason, was_created, _ = error.msg.partition(". The view was created")
            if not was_created:
                raise
            self._drop(relation)  # it has failed on a row, and its readers would find it empty
            raise DbtDatabaseError(reason.partition("\nThe view goes on")[0]) from error

    def _drop(self, relation: BaseRelation) -> None:
        self.execute(staging.drop_statement(relation))

    @contextmanager
    def _replacing(self, target: BaseRelation, keeps_equal: bool) -> Iterator[BaseRelation]:
        """Yields the name to build under."""
        for relation in self.list_relations(target.database, target.schema):
            if staging.is_staged(relation, target):  # an interrupted run has left it
                self._drop(relation)
        staged = staging.new_staged(target)
        existing = self._existing(target)
        try:
            yield staged
            if keeps_equal and existing is not None and existing.is_table and self._are_equal(target, staged):
                self._drop(staged)  # a replacement would make the materialized views that read the table start again
            else:
                staging.replace(self, target, staged)
        except DbtRuntimeError:
            with suppress(DbtRuntimeError):  # the next run drops it
                self._drop(staged)
            raise

    def _are_equal(self, first: BaseRelation, second: BaseRelation) -> bool:
        """Compares the columns, and a sum of the rows' hashes, which needs no memory for the rows."""
        summary = "select count(*), min(typeof(dbt_row)), sum(md5_number_lower(to_json(dbt_row)::text))::text from {} dbt_row"
        _, summaries = self.execute(f"{summary.format(first)} union {summary.format(second)}", fetch=True)
        if len(summaries) > 1:
            return False
        return summaries[0][0] > 0 or self.get_columns_in_relation(first) == self.get_columns_in_relation(second)


def _builds_models() -> bool:
    """`dbt retry` has the name of the command that it repeats."""
    return getattr(get_flags(), "WHICH", None) in ("run", "build", "snapshot")


def _keeps_rows(node: Any) -> bool:
    """Reports whether a node adds to the rows of its earlier runs."""
    return getattr(node, "resource_type", None) in ("model", "snapshot") and node.config.materialized in ("incremental", "snapshot")


def _batches(rows: Sequence[Sequence[Any]]) -> Iterator[list[Sequence[Any]]]:
    batch = []
    characters = 0
    for row in rows:
        batch.append(row)
        characters += sum(len(str(value)) + 4 for value in row)
        if characters >= _INSERT_CHARACTERS:
            yield batch
            batch = []
            characters = 0
    if batch:
        yield batch
