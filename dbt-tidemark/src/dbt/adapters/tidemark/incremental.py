"""Computes the rows of an incremental model, with the results that dbt-postgres gives."""

import re
from contextlib import suppress
from typing import Any

from dbt.adapters.base import BaseAdapter, BaseRelation
from dbt.adapters.contracts.connection import AdapterResponse
from dbt_common.exceptions import CompilationError, DbtDatabaseError, DbtRuntimeError

from .claims import Claim
from .connections import logger

Columns = dict[str, str]  # DuckDB's type for each name

_SCHEMA_CHANGES = ("ignore", "fail", "append_new_columns", "sync_all_columns")
_NO_KEY_TYPE = re.compile(r"FLOAT|DOUBLE|.*\]|(STRUCT|MAP|UNION)\(.*")
# ADD COLUMN takes these, and gives the column the type that CREATE TABLE AS would.
_ADDABLE_TYPE = re.compile(
    r"UUID|JSON|(BOOLEAN|U?(TINYINT|SMALLINT|INTEGER|BIGINT)|DOUBLE|DECIMAL\(.*\)|VARCHAR|BLOB|DATE|TIME|TIMESTAMP( WITH TIME ZONE)?|INTERVAL)(\[\])?"
)


class Settings:
    """The config of a model. It refuses what is not offered."""

    def __init__(self, config: Any) -> None:
        self.strategy = config.get("incremental_strategy") or "default"
        self.on_schema_change = config.get("on_schema_change") or "ignore"
        self.unique_key = [] if self.strategy == "append" else _as_list(config.get("unique_key"))
        self._updated = [_unquoted(name).lower() for name in _as_list(config.get("merge_update_columns"))]
        self._excluded = [_unquoted(name).lower() for name in _as_list(config.get("merge_exclude_columns"))]
        self.row_ttl = config.get("row_ttl")
        self._row_ttl_column = _unquoted(config.get("row_ttl_column") or "")
        if self.strategy not in ("default", "append", "delete+insert", "merge", "microbatch"):
            raise CompilationError(
                f"Tidemark has no incremental strategy '{self.strategy}'. Use 'append', 'delete+insert', 'merge' or 'microbatch'."
                " Or use materialized='materialized_view', which the server keeps current."
            )
        if self.strategy == "microbatch" and not self.unique_key:
            raise CompilationError("The strategy 'microbatch' needs a `unique_key`, as it does in PostgreSQL.")
        if self.unique_key and (config.get("incremental_predicates") or config.get("predicates")):
            raise CompilationError("Tidemark finds a model's old rows by `unique_key` alone, and needs no scan. Remove `incremental_predicates`.")
        if self.on_schema_change not in _SCHEMA_CHANGES:
            raise CompilationError(f"`on_schema_change` must be one of {', '.join(_SCHEMA_CHANGES)}.")
        if self._updated and self._excluded:
            raise CompilationError("Give only one of `merge_update_columns` and `merge_exclude_columns`.")
        if self.row_ttl is not None and not self.unique_key:
            raise CompilationError("`row_ttl` needs a `unique_key`, and another strategy than 'append'.")
        if self._row_ttl_column and self.row_ttl is None:
            raise CompilationError("`row_ttl_column` needs `row_ttl`.")

    @property
    def row_ttl_options(self) -> str:
        """The list for ALTER TABLE ... SET."""
        return f"row_ttl = {_literal(str(self.row_ttl))}, row_ttl_column = {_literal(self._row_ttl_column)}"

    @property
    def merges(self) -> bool:
        return self.strategy in ("merge", "microbatch") and bool(self.unique_key)

    def updates(self, column: str) -> bool:
        """Reports whether a merge gives the column of an existing row its new value."""
        return column.lower() in self._updated if self._updated else column.lower() not in self._excluded

    def key_among(self, columns: Columns) -> list[str]:
        """Returns the columns of unique_key, or none if it has an expression."""
        by_name = {name.lower(): name for name in columns}
        names = [_unquoted(name.strip()).lower() for part in self.unique_key for name in part.split(",")]
        return list(dict.fromkeys(by_name[name] for name in names)) if set(names) <= by_name.keys() else []


class IncrementalRun:
    """One run of a model. Nothing reaches the model before all its rows are computed and checked."""

    def __init__(self, adapter: BaseAdapter, settings: Settings, claim: Claim) -> None:
        self._adapter = adapter
        self._settings = settings
        self._claim = claim
        self._target = claim.target

    def build(self, sql: str, is_incremental: bool) -> AdapterResponse:
        if is_incremental:
            self._claim.check_complete()
        computed = self._claim.new_table()
        try:
            response = self._adapter.execute(f"create table {computed} as {sql}")[0]
            if not is_incremental:
                self._replace_with(computed)
                return response
            self._add(computed, is_empty=response.rows_affected == 0)
            self._set_row_ttl(self._target)
        except DbtDatabaseError:
            with suppress(DbtDatabaseError):
                self._claim.check_held()  # a later run drops the tables of this one
            raise
        return AdapterResponse(_message=f"INSERT 0 {response.rows_affected}", code="INSERT", rows_affected=response.rows_affected)

    def _add(self, computed: BaseRelation, is_empty: bool) -> None:
        old = self._columns(self._target)
        spelling = {name.lower(): name for name in old}
        new = {spelling.get(name.lower(), name): kind for name, kind in self._columns(computed).items()}
        columns = self._next_columns(old, new)
        key = self._settings.key_among(columns)
        if self._settings.unique_key and not key:  # which is an expression, or a mistake
            self._adapter.execute(f"select {', '.join(self._settings.unique_key)} from {computed} where false")
        if is_empty and columns == old:
            return
        has_key = set(key) == self._primary_key() and bool(key) == bool(self._settings.unique_key)
        if self._settings.merges and not has_key:
            self._check_key(self._target, old)
        rows = self._conformed(computed, old, new, columns)
        if key and has_key:
            has_key = self._check_key(rows, columns, is_needed=self._settings.strategy != "delete+insert" or bool(self._settings.row_ttl))

        added = {name: kind for name, kind in columns.items() if name not in old}
        if not has_key or not old.items() <= columns.items() or not all(map(_ADDABLE_TYPE.fullmatch, added.values())):
            self._replace_with(self._copy(rows, old, columns))
            return
        if added:
            additions = ", ".join(f"add column if not exists {_quoted(name)} {kind}" for name, kind in added.items())
            self._adapter.execute(f"alter table {self._target} {additions}")
        self._claim.append(rows)

    def _next_columns(self, old: Columns, new: Columns) -> Columns:
        policy = self._settings.on_schema_change
        if policy == "sync_all_columns":
            return {name: new[name] for name in old | new if name in new}
        if policy == "append_new_columns":
            return old | {name: kind for name, kind in new.items() if name not in old}
        if (policy == "fail" and new != old) or not old.keys() <= new.keys():
            raise CompilationError(
                f"The columns of the query differ from those of {self._target.identifier}. Only the query has: {_difference(new, old)}."
                f" Only the table has: {_difference(old, new)}.\n"
                "Set `on_schema_change` to 'append_new_columns' or 'sync_all_columns', or rebuild the model with --full-refresh."
            )
        return old

    def _conformed(self, computed: BaseRelation, old: Columns, new: Columns, columns: Columns) -> BaseRelation:
        """Returns a table of whole rows with the model's types. So a value that does not fit fails before the first row is added."""
        merges = self._settings.merges
        kept = [name for name in columns if merges and name in old and (name not in new or not self._settings.updates(name))]
        if new == columns and not kept:
            return computed
        values = {name: f"s.{_quoted(name)}" for name in columns if name in new}
        source = f"{computed} s"
        if kept:
            key = self._settings.key_among(old)
            source += f" left join {self._target} t using ({_listed(key)})"
            for name in kept:
                values[name] = f"case when t.{_quoted(key[0])} is null then {values.get(name, 'null')} else t.{_quoted(name)} end"
        rows = self._claim.new_table()
        template = ", ".join(f"{'t' if old.get(name) == kind else 's'}.{_quoted(name)}" for name, kind in columns.items())
        self._adapter.execute(f"create table {rows} as select {template} from {self._target} t, {computed} s where false")
        try:
            self._adapter.execute(f"insert into {rows} ({_listed(list(values))}) select {', '.join(values.values())} from {source}")
        except DbtDatabaseError as error:
            raise DbtDatabaseError(
                f"{error.msg}\nThe model is unchanged. If a column needs another type, set on_schema_change='sync_all_columns'."
            ) from error
        return rows

    def _copy(self, rows: BaseRelation, old: Columns, columns: Columns) -> BaseRelation:
        """Returns a table with some new rows, and the rows of the model that they do not replace."""
        logger.warning(f"{self._target.identifier} is copied whole, because its columns or its primary key do not fit the new rows")
        copy = self._claim.new_table()
        staying = _listed([name for name in columns if name in old])
        key = _listed(self._settings.key_among(columns)) or ", ".join(self._settings.unique_key)
        where = f" where (({key}) in (select {key} from {rows})) is not true" if key else ""
        order = _listed(list(columns))
        self._adapter.execute(f"create table {copy} as select {order} from {rows} where false")
        self._adapter.execute(f"insert into {copy} ({staying}) select {staying} from {self._target}{where}")
        self._adapter.execute(f"insert into {copy} select {order} from {rows}")
        return copy

    def _replace_with(self, staged: BaseRelation) -> None:
        if self._settings.unique_key:
            columns = self._columns(staged)
            if self._check_key(staged, columns, is_needed=self._settings.merges or bool(self._settings.row_ttl)):
                self._adapter.execute(f"alter table {staged} add primary key ({_listed(self._settings.key_among(columns))})")
        self._set_row_ttl(staged)
        self._claim.replace_with(staged, keeps_row_ttl=self._settings.row_ttl is None)

    def _set_row_ttl(self, table: BaseRelation) -> None:
        """Without the setting, the table keeps the row TTL that it has."""
        if self._settings.row_ttl is not None:
            self._adapter.execute(f"alter table {table} set ({self._settings.row_ttl_options})")

    def _check_key(self, table: BaseRelation, columns: Columns, is_needed: bool = True) -> bool:
        """Reports whether unique_key can be a table's primary key. If not, it raises an error or, unless a key is needed, warns."""
        key = self._settings.key_among(columns)
        if not key:
            fault = f"{', '.join(self._settings.unique_key)} is not a list of its columns"
        elif any(_NO_KEY_TYPE.fullmatch(columns[name]) for name in key):
            fault = "it has a float or a nested column"
        else:
            texts = ", ".join(f"coalesce({_quoted(name)}::text, 'null')" for name in key)
            nulls = " or ".join(f"{_quoted(name)} is null" for name in key)
            found = self._fetch(f"select concat_ws(', ', {texts}), count(*) from {table} group by {_listed(key)} having count(*) > 1 or {nulls} limit 1")
            if not found:
                return True
            fault = f"the key ({found[0][0]}) {'repeats' if found[0][1] > 1 else 'has a null'}"
        problem = f"The `unique_key` of {self._target.identifier} cannot be its primary key: {fault}."
        if is_needed:
            alternative = " To keep them without a primary key, set incremental_strategy='delete+insert'."
            if self._settings.strategy == "microbatch" or self._settings.row_ttl:
                alternative = ""
            raise DbtRuntimeError(f"{problem} The model is unchanged.\nCorrect the rows or the key.{alternative}")
        logger.warning(f"{problem} As long as that is so, each run with new rows copies the whole table.")
        return False

    def _columns(self, table: BaseRelation) -> Columns:
        """The catalog has PostgreSQL's types, which do not tell all of Tidemark's apart."""
        return {row[0]: row[1] for row in self._fetch(f"describe select * from {table}")}

    def _primary_key(self) -> set[str]:
        schema, name = (part.replace("'", "''") for part in (self._target.schema, self._target.identifier))
        query = f"select column_name from information_schema.key_column_usage where table_schema = '{schema}' and table_name = '{name}'"
        return {row[0] for row in self._fetch(query)}

    def _fetch(self, query: str) -> list[tuple[Any, ...]]:
        """dbt's own fetch would take a text such as 'null' for a null."""
        return self._adapter.add_query(query, auto_begin=False)[1].fetchall()


def _as_list(value: str | list[str] | None) -> list[str]:
    return [value] if value and isinstance(value, str) else list(value or [])


def _unquoted(name: str) -> str:
    return name.removeprefix('"').removesuffix('"')


def _quoted(name: str) -> str:
    return '"' + name.replace('"', '""') + '"'


def _literal(text: str) -> str:
    return "'" + text.replace("'", "''") + "'"


def _listed(names: list[str]) -> str:
    return ", ".join(map(_quoted, names))


def _difference(first: Columns, second: Columns) -> str:
    return ", ".join(f"{name} {kind.lower()}" for name, kind in first.items() if second.get(name) != kind) or "none"
