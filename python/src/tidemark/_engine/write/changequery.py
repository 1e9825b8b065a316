"""Turns UPDATE, DELETE, MERGE and the forms of INSERT that need the table's rows into one query.

Its result has a row for each changed row: the index of its action, what identifies the old row, the values of the new one, and RETURNING.
Each value has a column of its own in each action, so that DuckDB rounds none to a common type.
"""

import re
from dataclasses import replace

import pyarrow as pa

from tidemark._client.connection import Description, Document
from tidemark._client.errors import InvalidError
from tidemark._client.quoting import quote_name
from tidemark._client.scan import POSITION
from tidemark._engine.errors import TOO_LONG, NotSupportedError, ParseError
from tidemark._engine.syntax.clauses import MATCHED, MERGE, NEW, NOTHING, UNMATCHED, UPDATE, Clause, Clauses
from tidemark._engine.syntax.statement import Statement
from tidemark._engine.syntax.target import DELETE, INSERT

from .casts import has_declared_scale
from .defaults import missing_defaults
from .insert import field_of

TARGET = "tidemark:target"  # the named query for the table's rows and their positions
END_MARK = "BOOLEAN[][][]"  # the type of a column after those that an INSERT names

_VOLATILE = {"random", "uuid", "uuidv4", "uuidv7", "gen_random_uuid", "clock_timestamp"}
_PARAMETER = re.compile(r"\$\w+")


def _own(name: str) -> str:
    return quote_name(f"tidemark:{name}")


_ACTION, _OLD_ACTION, _IS_NEW, _HAS_SOURCE, _END = map(_own, ("action", "old_action", "is_new", "has_source", "end"))
_HAS_TARGET = f"{quote_name(POSITION[-1])} IS NOT NULL"


class ChangeQuery:
    def __init__(self, found: Clauses, table: Description, types: dict[str, str], types_parameters: bool, rounds: bool) -> None:
        """types has DuckDB's for each column. types_parameters casts a bare parameter to that of its column, which may round it.

        rounds gives a number the scale of its column, as PostgreSQL does.
        """
        self._rounds = rounds
        self._found = found
        self._table = table
        self._types = types
        self._types_parameters = types_parameters
        self._alias = quote_name(found.target.alias or found.target.path[-1])
        self._source = found.source
        self._condition = found.condition
        self._clauses = found.clauses
        # These have the expressions over the joined rows, and those over the source alone, by their names.
        self._joined: dict[str, str] = {}
        self._inserted: dict[str, str] = {}
        # The result's columns before RETURNING, each with the table's column that it fills.
        self.outputs: dict[str, pa.Field | None] = {_ACTION: None}
        self.actions: list[Document] = []
        self.identity: dict[str, int] = {}
        self.end_at = 0  # the index of the column that must have the type END_MARK
        self._new_values: list[dict[str, str]] = []  # of each action, by the table's columns
        self._check_references()
        if found.target.command == INSERT:
            self._as_merge()
        self.has_join = bool(self._source and self._condition)  # of the table with other rows
        self.text = self._query()

    def _check_references(self) -> None:
        """A whole row would have our own columns too, and a condition is computed once for each value."""
        found = self._found
        aliases = {(found.target.alias or found.target.path[-1]).lower(), found.source_alias.lower()}
        aliases -= {name.lower() for name in self._table.schema.names}
        for text in [found.condition, *(text for each in found.clauses for text in (each.condition, *each.values))]:
            words = ["(", *Statement(text).words, ")", ")"]
            for at, word in enumerate(words[:-2]):
                is_row = (words[at - 1] in ("(", ",") and words[at + 1] in (")", ",", "::", ":", "is")) or words[at + 1 : at + 3] == [".", "*"]
                if word in aliases and is_row:
                    raise NotSupportedError(f"this statement cannot use {word} as a whole row; name its columns")
        if any(not _VOLATILE.isdisjoint(Statement(each.condition).words) for each in found.clauses):
            raise NotSupportedError("the condition of an action cannot be random; compute it in the source")

    def _as_merge(self) -> None:
        """Makes the rows of an INSERT the source, in the table's types. What is stored keeps the type that the statement gave it."""
        found, table = self._found, self._table
        if found.target.by_name or found.target.replaces:
            raise InvalidError("BY NAME and OR REPLACE go only with a plain INSERT")
        fields = self._fields(found.target.columns)
        given = {each.name: _own(f"given:{at}") for at, each in enumerate(fields)}
        stored = missing_defaults(table, fields) | given
        typed = [f"{self._as_stored(stored.get(name, 'NULL'), name)} AS {quote_name(name)}" for name in table.schema.names]
        rows = f"(SELECT *, NULL::{END_MARK} FROM ({self._typed_rows(fields)}\n)) AS given({', '.join(given.values())}, {_END})"
        source = f"SELECT {', '.join([*typed, *given.values(), _END])}, row_number() OVER () AS {_own('number')} FROM {rows}"
        key = list(map(quote_name, table.primary_key))
        if found.has_conflict and not found.clauses and key:  # the first row of each key decides
            source = f"SELECT * FROM ({source}) QUALIFY row_number() OVER (PARTITION BY {', '.join(key)} ORDER BY {_own('number')}) = 1"
        self._condition = self._conflict_condition()
        self._source = f"({source}) AS excluded"
        raw = {f"excluded.{name}".lower(): f"excluded.{value}" for name, value in given.items()}

        def as_given(value: str) -> str:
            return raw.get("".join(Statement(value).words), value)

        updates = [replace(each, values=list(map(as_given, each.values))) for each in found.clauses]
        self._clauses = [*updates, Clause(NEW, INSERT, columns=list(given), values=[f"excluded.{each}" for each in given.values()])]
        self._inserted[_END] = f"excluded.{_END}"
        self.end_at = self._output(_END, None)

    def _as_stored(self, value: str, column: str) -> str:
        """Casts a value to the type of a column, and pads it for a char(n)."""
        cast = f"CAST({value} AS {self._types[column]})"
        padded = re.fullmatch(r"char\((\d+)\)", self._table.text_types.get(column, {}).get("name", ""))
        if not padded or self._types[column] != "VARCHAR":
            return cast
        is_long = f"length(rtrim({cast}, ' ')) > {padded[1]}"
        return f"CASE WHEN {is_long} THEN error('{TOO_LONG} {padded[0]}') ELSE rpad({cast}, {padded[1]}, ' ') END"

    def _typed_rows(self, fields: list[pa.Field]) -> str:
        """Returns the query of an INSERT, with the parameters of its VALUES typed."""
        statement = Statement(self._source)
        if statement.keyword(0) != "values" or not self._types_parameters:
            return self._source
        texts = {}
        depth = column = 0
        for at in range(len(statement.tokens)):
            word = statement.keyword(at)
            depth += (word in ("(", "[")) - (word in (")", "]"))
            column = 0 if depth == 0 else column + (depth == 1 and word == ",")
            is_bare = depth == 1 and word == "$" and statement.keyword(at - 1) in ("(", ",") and statement.keyword(at + 2) in (")", ",")
            if is_bare and column < len(fields):
                texts[at + 1] = f"{statement.tokens[at + 1].text}::{self._types[fields[column].name]}"
        return statement.replaced(texts).text

    def _conflict_condition(self) -> str:
        """Returns nothing if the table's rows do not matter."""
        found, table = self._found, self._table
        named = found.conflict_columns
        if not table.primary_key and (named is not None or found.clauses):
            raise InvalidError(f"ON CONFLICT needs a primary key, and {table.name} has none")
        if named and {each.name for each in self._fields(named)} != set(table.primary_key):
            raise InvalidError(f"ON CONFLICT must name the primary key of {table.name}, which is ({', '.join(table.primary_key)})")
        if not found.has_conflict and table.options.get("merge", "last") != "last":
            raise InvalidError(f"{table.name} has a merge rule, so an INSERT with RETURNING or WITH needs ON CONFLICT")
        key = map(quote_name, table.primary_key if found.has_conflict else ())
        return " AND ".join(f"{self._alias}.{name} = excluded.{name}" for name in key)

    def _fields(self, names: list[str] | None) -> list[pa.Field]:
        fields = [field_of(self._table, name) for name in names or self._table.schema.names]
        if len({each.name for each in fields}) < len(fields):
            raise ParseError(f"the columns ({', '.join(names or ())}) name one twice")
        return fields

    def _output(self, name: str, column: pa.Field | None) -> int:
        self.outputs.setdefault(name, column)
        return list(self.outputs).index(name)

    def _old(self, column: str) -> str:
        name = _own(f"old:{[*self._table.schema.names, *POSITION].index(column)}")
        self._joined[name] = f"{self._alias}.{quote_name(column)}"
        return name

    def _choice(self, is_new: bool) -> str:
        """Returns the expression for the index of a row's action, among the clauses for new rows or among the others."""
        has_source = f"{quote_name(self._found.source_alias)}.{_HAS_SOURCE}" if self._has(UNMATCHED) else "true"
        tests = {NEW: _IS_NEW, MATCHED: f"{self._alias}.{_HAS_TARGET} AND {has_source}", UNMATCHED: f"{has_source} IS NULL"}
        cases = []
        index = 0
        for each in self._clauses:
            if (each.rows == NEW) == is_new:
                condition = f" AND ({each.condition}\n)" if each.condition else ""
                cases.append(f"WHEN {tests[each.rows]}{condition} THEN {-1 if each.action == NOTHING else index}")
            index += each.action != NOTHING
        otherwise = _OLD_ACTION if is_new else "-1"
        return f"CASE {' '.join(cases)} ELSE {otherwise} END" if cases else otherwise

    def _has(self, rows: str) -> bool:
        return any(each.rows == rows for each in self._clauses)

    def _add_action(self, clause: Clause) -> None:
        index = len(self.actions)
        fields = self._fields(clause.columns) if clause.action != DELETE else []
        if len(fields) != len(clause.values):
            raise ParseError(f"the columns ({', '.join(each.name for each in fields)}) need {len(fields)} values")
        defaults = missing_defaults(self._table, fields) if clause.action == INSERT else {}
        fields += map(self._table.schema.field, defaults)
        values = {}
        for at, (column, value) in enumerate(zip(fields, [*clause.values, *defaults.values()], strict=True)):
            if self._types_parameters and _PARAMETER.fullmatch(value):
                value = f"{value}::{self._types[column.name]}"
            if self._rounds and has_declared_scale(column.type):
                value = f"CAST(({value}\n) AS {self._types[column.name]})"
            if self._found.target.command != UPDATE:  # it must not fail on the rows of other actions
                # No action has the second number. Without it, DuckDB would merge two values that differ only as 0 and -0 do.
                value = f"CASE WHEN {self._choice(clause.rows == NEW)} IN ({index}, {-2 - at}) THEN ({value}\n) END"
            values[column.name] = _own(f"{index}:{at}")
            (self._inserted if clause.rows == NEW else self._joined)[values[column.name]] = f"({value}\n)"
        if clause.action != INSERT:
            values = {name: values.get(name) or self._old(name) for name in self._table.schema.names}
        self._new_values.append(values)
        stored = {} if clause.action == DELETE else values
        columns = {name: self._output(value, self._table.schema.field(name)) for name, value in stored.items()}
        self.actions.append({"removes": clause.action != INSERT, "columns": columns})

    def _add_identity(self) -> None:
        table = self._table
        for name in filter(None, [*table.primary_key, table.options.get("version_column")]):
            self.identity[name] = self._output(self._old(name), table.schema.field(name))
        for name in () if table.primary_key else POSITION:
            self.identity[name.partition(":")[2]] = self._output(self._old(name), None)

    def _query(self) -> str:
        for clause in self._clauses:
            if clause.action != NOTHING:
                self._add_action(clause)
        if not self.actions:
            raise InvalidError("MERGE needs a clause that does something")
        if any(each["removes"] for each in self.actions):
            self._add_identity()
        rows = self._merged_rows() if self._found.target.command in (INSERT, MERGE) else self._selected_rows()
        outputs = ", ".join(self.outputs)
        returning = ""
        if self._found.returning:
            rows = f"SELECT {outputs}, {self._new_row()} FROM ({rows})"
            returning = "".join(f", {self._returned(item)}\n" for item in self._found.returning)
        positions = ", ".join(f"0::BIGINT AS {quote_name(name)}" for name in POSITION)
        named = [f"{quote_name(TARGET)} AS NOT MATERIALIZED (SELECT *, {positions} FROM {'.'.join(map(quote_name, self._table.path))})"]
        named += filter(None, [self._found.named_queries])
        head = f"WITH {'RECURSIVE ' * self._found.is_recursive}{', '.join(named)}\n"
        return f"{head}SELECT {outputs}{returning} FROM ({rows}) AS {self._alias}"

    def _selected_rows(self) -> str:
        rows = f"SELECT 0 AS {_ACTION}{_list(self._joined)} FROM {quote_name(TARGET)} AS {self._alias}"
        if self._source:
            rows += f", {self._source}\n"
        if self._condition:
            rows += f" WHERE ({self._condition}\n)"
        if self._source:  # a row is changed once, by any one of its matches
            identity = (self._as_key(f"{self._alias}.{quote_name(name)}", name) for name in self._table.primary_key or POSITION)
            rows += f" QUALIFY row_number() OVER (PARTITION BY {', '.join(identity)}) = 1"
        return rows

    def _as_key(self, value: str, column: str) -> str:
        """A table tells apart the spellings of a key that its type would find equal."""
        kind = self._table.text_types.get(column)
        return f"encode({value})" if kind and not kind.get("keeps_equality") else value

    def _merged_rows(self) -> str:
        """A second step computes the new rows, since their expressions see only the source."""
        alias = quote_name(self._found.source_alias)
        source = self._source
        if self._has(UNMATCHED):
            source = f"(SELECT *, true AS {_HAS_SOURCE} FROM {source}\n) AS {alias}"
        kind = [["INNER", "RIGHT"], ["LEFT", "FULL"]][self._has(NEW)][self._has(UNMATCHED)]
        is_new = "true"
        if self._condition:
            source += f"\n{kind} JOIN {quote_name(TARGET)} AS {self._alias} ON ({self._condition}\n)"
            is_new = f"NOT {self._alias}.{_HAS_TARGET}"
        joined = f"SELECT {self._choice(False)} AS {_OLD_ACTION}, {is_new} AS {_IS_NEW}{_list(self._joined)}, {alias}.* FROM {source}"
        values = "".join(f", {name}" for name in self._joined) + _list(self._inserted)
        rows = f"SELECT {self._choice(True)} AS {_ACTION}{values} FROM ({joined}) AS {alias}"
        return f"SELECT * FROM ({rows}) WHERE {_ACTION} >= 0"

    def _new_row(self) -> str:
        """Returns the columns that RETURNING sees: those of the new row, or of the deleted one."""
        columns = []
        for name in self._types:
            cases = (f"WHEN {at} THEN {self._as_stored(values.get(name, 'NULL'), name)}" for at, values in enumerate(self._new_values))
            columns.append(f"CASE {_ACTION} {' '.join(cases)} END AS {quote_name(name)}")
        return ", ".join(columns)

    def _returned(self, item: str) -> str:
        words = Statement(item).words
        is_star = words == ["*"] or words == [self._alias[1:-1].lower(), ".", "*"]
        return ", ".join(map(quote_name, self._types)) if is_star else item


def _list(values: dict[str, str]) -> str:
    return "".join(f", {value} AS {name}" for name, value in values.items())
