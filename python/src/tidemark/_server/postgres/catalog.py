"""The rows of PostgreSQL's catalog, made of what the server has told about the caller's tables."""

import re
import zlib
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import cached_property
from typing import Any, TypeVar, cast

import duckdb

from tidemark._client.errors import NotFoundError
from tidemark._client.quoting import quote_name
from tidemark._engine.syntax.parser import evaluate
from tidemark._engine.syntax.target import is_temporary

from .known import KnownTables
from .relations import RELATIONS

Row = dict[str, Any]
T = TypeVar("T")

_SYSTEM_SCHEMAS = {"pg_catalog": 11, "information_schema": 13000}
_SYSTEM_TABLES = {"pg_type": 1247, "pg_attribute": 1249, "pg_proc": 1255, "pg_class": 1259, "pg_namespace": 2615}
_FIRST_OID = 16384
_HEAP, _BTREE = 2, 403
_BITS = {"int2": 16, "int4": 32, "int8": 64, "float4": 24, "float8": 53}
_PREFERRED = {"bool", "text", "oid", "float8", "timestamptz", "interval", "inet"}  # in their categories
_SUBSCRIPTED = {"name": 18, "int2vector": 21, "oidvector": 26}  # the elements of types that are no ordinary arrays
_WITH_UNDERSCORE = {"json", "jsonb", "numeric", "uuid", "inet", "pg_node_tree"}  # as in json_in, and the types of times
_ROLES = {"typinput": "in", "typoutput": "out", "typreceive": "recv", "typsend": "send"}
_NAME_PART = re.compile(r'"((?:[^"]|"")*)"|([^".\s]+)')


def name_parts(text: str) -> list[str]:
    return [quoted.replace('""', '"') or word.lower() for quoted, word in _NAME_PART.findall(text)]


def reserved_words() -> list[str]:
    query = "SELECT keyword_name FROM duckdb_keywords() WHERE keyword_category IN ('reserved', 'type_function')"
    return [word for (word,) in evaluate(query)]


@dataclass(frozen=True)
class Relation:
    """A table, or the index of its primary key."""

    oid: int
    schema: str
    name: str
    columns: list[Row]
    table: Row
    table_oid: int

    @property
    def is_index(self) -> bool:
        return self.oid != self.table_oid

    @property
    def kind(self) -> str:
        """Returns PostgreSQL's letter for an index, a plain view, a materialized view or a table."""
        if self.is_index:
            return "i"
        if self.table.get("is_plain_view"):
            return "v"
        return "m" if "query" in self.table else "r"

    @property
    def key_numbers(self) -> list[int]:
        names = [column["name"] for column in self.table["columns"]]
        return [names.index(name) + 1 for name in self.table["key"]]


class Catalog:
    """An OID is a hash of a name, so it is the same for every statement, user and node, unless two collide."""

    def __init__(self, session: Row, cursor: duckdb.DuckDBPyConnection, known: KnownTables | None) -> None:
        self.session = session
        self.user: str = session["user"]
        self.path: list[str] = session["schemas"]
        self.settings: dict[str, str] = session["settings"] | {"default_table_access_method": "heap"}
        self._cursor = cursor
        self._last_known = known

    @property
    def _told(self) -> Row:
        if "catalog" not in self.session:
            raise NotFoundError("qualify the catalog's tables and functions with pg_catalog")
        told: Row = self.session["catalog"]
        return told

    @cached_property
    def _known(self) -> KnownTables:
        assert self._told and self._last_known  # which refuses a statement that the server has not taken for one on the catalog
        self._last_known.refresh((self.user, self.path))
        return self._last_known

    def kept(self, name: str, make: Callable[[], T]) -> T:
        """Makes something once while the caller's tables stay the same. Of the session, it may use only the user and the path."""
        made = self._known.made
        if name not in made:
            made[name] = make()
        return cast("T", made[name])

    @cached_property
    def _oids(self) -> tuple[dict[tuple[str, ...], int], set[int]]:
        return self.kept("oids", lambda: ({}, set()))

    def oid(self, *name: str) -> int:
        by_name, taken = self._oids
        if name not in by_name:
            oid = _FIRST_OID + zlib.crc32("\0".join(name).encode()) % (1 << 30)
            while oid in taken:
                oid += 1
            taken.add(oid)
            by_name[name] = oid
        return by_name[name]

    @cached_property
    def _reserved(self) -> set[str]:
        return set(reserved_words())

    def quoted(self, name: str) -> str:
        return name if re.fullmatch("[a-z_][a-z0-9_]*", name) and name not in self._reserved else quote_name(name)

    @cached_property
    def schemas(self) -> dict[str, int]:
        return {name: self.oid(name) for name in sorted({"default", *self._known.told["schemas"]})} | _SYSTEM_SCHEMAS

    @cached_property
    def relations(self) -> list[Relation]:
        return self.kept("relations", self._relations)

    def _relations(self) -> list[Relation]:
        assert self.schemas  # which get their OIDs first
        found = []
        for table in self._known.told["tables"]:
            schema, name = table["schema"], table["name"]
            oid = self.oid(schema, name)
            found.append(Relation(oid, schema, name, table["columns"], table, oid))
            if "key" in table:
                by_name = {column["name"]: column for column in table["columns"]}
                columns = [by_name[column] for column in table["key"]]
                found.append(Relation(self.oid(schema, name, "index"), schema, f"{name}_pkey", columns, table, oid))
        return found

    @property
    def tables(self) -> list[Relation]:
        return [each for each in self.relations if not each.is_index]

    @property
    def indexes(self) -> list[Relation]:
        return [each for each in self.relations if each.is_index]

    @cached_property
    def visible(self) -> dict[str, int]:
        """Has the OIDs by the names that need no schema. DuckDB searches the default database last."""
        return self.kept("visible", self._visible)

    def _visible(self) -> dict[str, int]:
        order = [*self.path, "default"]
        found = sorted((each for each in self.relations if each.schema in order), key=lambda r: -order.index(r.schema))
        system = {name: _SYSTEM_TABLES.get(name) or self.oid("pg_catalog", name) for name in RELATIONS}
        return {each.name: each.oid for each in found} | system

    def relation_name(self, relation: Relation) -> str:
        prefix = "" if self.visible.get(relation.name) == relation.oid else self.quoted(relation.schema) + "."
        return prefix + self.quoted(relation.name)

    @cached_property
    def types(self) -> dict[int, Row]:
        found = {}
        for base in self._told["types"]:
            found[base["oid"]] = base | {"element": 0, "align": _alignment(base)}
            array = {"name": "_" + base["name"], "sql": base["sql"] + "[]", "size": -1, "category": "A", "array": 0}
            if base["array"]:
                found[base["array"]] = array | {"element": base["oid"], "align": "d" if _alignment(base) == "d" else "i"}
        return found

    @cached_property
    def functions(self) -> dict[str, int]:
        """Has those that read and write the types, by which drivers recognize them. Package pgtypes computes the same OIDs."""
        names = sorted({name for kind in self.types.values() for name in _functions_of(kind).values()} - {"-"})
        return {name: 3 << 29 | zlib.crc32(name.encode()) >> 3 for name in names}

    def key_columns(self, index: Relation) -> str:
        return ", ".join(map(self.quoted, index.table["key"]))

    def index_definition(self, index: Relation) -> str:
        table = f"{self.quoted(index.schema)}.{self.quoted(index.table['name'])}"
        return f"CREATE UNIQUE INDEX {self.quoted(index.name)} ON {table} USING btree ({self.key_columns(index)})"

    def constraint_oid(self, index: Relation) -> int:
        return self.oid(index.schema, index.table["name"], "constraint")

    def rows(self, relation: str) -> list[Row]:
        """Returns those of one of RELATIONS."""
        return list(getattr(self, "_" + relation.replace(".", "_"), list)())

    def _pg_namespace(self) -> Iterator[Row]:
        return ({"oid": oid, "nspname": name} for name, oid in self.schemas.items())

    def _pg_class(self) -> Iterator[Row]:
        for each in self.relations:
            yield {
                "oid": each.oid,
                "relname": each.name,
                "relnamespace": self.schemas[each.schema],
                "relam": {"i": _BTREE, "v": 0}.get(each.kind, _HEAP),
                "relhasindex": "key" in each.table and not each.is_index,
                "relpersistence": "t" if is_temporary(each.schema) else "p",
                "relkind": each.kind,
                "relnatts": len(each.columns),
            }

    def _pg_attribute(self) -> Iterator[Row]:
        for each in self.relations:
            for number, column in enumerate(each.columns, 1):
                kind = self.types[column["type"]]
                yield {
                    "attrelid": each.oid,
                    "attname": column["name"],
                    "atttypid": column["type"],
                    "attnum": number,
                    "attndims": int(kind["element"] != 0),
                    "atttypmod": column["modifier"],
                    "attnotnull": column["not_null"],
                    "atthasdef": "default" in column and not each.is_index,
                    **_layout(kind, "att"),
                }

    def _default(self, column: Row) -> str | None:
        text: str | None = column.get("default")
        return f"{text}::{self.types[column['type']]['sql']}" if column.get("default_is_literal") else text

    def _pg_attrdef(self) -> Iterator[Row]:
        for each in self.tables:
            for number, column in enumerate(each.columns, 1):
                if "default" in column:
                    oid = self.oid(each.schema, each.name, "default", column["name"])
                    yield {"oid": oid, "adrelid": each.oid, "adnum": number, "adbin": self._default(column)}

    def _pg_type(self) -> Iterator[Row]:
        for oid, kind in self.types.items():
            yield {
                "oid": oid,
                "typname": kind["name"],
                "typtype": "p" if kind["name"] == "unknown" else "b",
                "typcategory": kind["category"],
                "typispreferred": kind["name"] in _PREFERRED,
                "typelem": _SUBSCRIPTED.get(kind["name"], kind["element"]),
                "typarray": kind["array"],
                **_layout(kind, "typ"),
                **_functions_of(kind),
            }

    def _pg_proc(self) -> Iterator[Row]:
        return ({"oid": oid, "proname": name} for name, oid in self.functions.items())

    def _pg_index(self) -> Iterator[Row]:
        for index in self.indexes:
            size = len(index.columns)
            yield {
                "indexrelid": index.oid,
                "indrelid": index.table_oid,
                "indkey": index.key_numbers,
                **dict.fromkeys(["indnatts", "indnkeyatts"], size),
                **dict.fromkeys(["indcollation", "indclass", "indoption"], [0] * size),
            }

    def _pg_constraint(self) -> Iterator[Row]:
        for index in self.indexes:
            yield {
                "oid": self.constraint_oid(index),
                "conname": index.name,
                "connamespace": self.schemas[index.schema],
                "conrelid": index.table_oid,
                "conindid": index.oid,
                "conkey": index.key_numbers,
            }

    def _pg_database(self) -> list[Row]:
        return [{"oid": 1}]

    def _pg_tablespace(self) -> list[Row]:
        return [{"oid": 1663}]

    def _pg_roles(self) -> list[Row]:
        return [{"rolname": self.user}]

    def _pg_user(self) -> list[Row]:
        return [{"usename": self.user}]

    def _pg_am(self) -> list[Row]:
        return [{"oid": _HEAP, "amname": "heap", "amtype": "t"}, {"oid": _BTREE, "amname": "btree", "amtype": "i"}]

    def _pg_settings(self) -> Iterator[Row]:
        return ({"name": name, "setting": value} for name, value in self.settings.items())

    def _pg_tables(self) -> Iterator[Row]:
        for each in self.tables:
            if each.kind == "r":
                names = {"schemaname": each.schema, "tablename": each.name, "tableowner": self.user}
                yield names | {"hasindexes": "key" in each.table}

    def _pg_matviews(self) -> Iterator[Row]:
        for each in self.tables:
            if each.kind == "m":
                names = {"schemaname": each.schema, "matviewname": each.name, "matviewowner": self.user}
                yield names | {"hasindexes": "key" in each.table, "definition": each.table["query"]}

    def _pg_views(self) -> Iterator[Row]:
        for each in self.tables:
            if each.kind == "v":
                yield {"schemaname": each.schema, "viewname": each.name, "viewowner": self.user, "definition": each.table.get("query")}

    def _pg_indexes(self) -> Iterator[Row]:
        for each in self.indexes:
            names = {"schemaname": each.schema, "tablename": each.table["name"], "indexname": each.name}
            yield names | {"indexdef": self.index_definition(each)}

    def _pg_stat_user_tables(self) -> Iterator[Row]:
        return ({"relid": each.oid, "schemaname": each.schema, "relname": each.name} for each in self.tables if each.kind != "v")

    _pg_statio_all_tables = _pg_stat_user_tables

    def _pg_stat_activity(self) -> Iterator[Row]:
        return (row | {"usesysid": 10 if row["usename"] == self.user else None} for row in self._told["activity"])

    def _information_schema_character_sets(self) -> list[Row]:
        return [{"character_set_name": "UTF8"}]

    def _information_schema_schemata(self) -> Iterator[Row]:
        return ({"schema_name": name, "schema_owner": self.user} for name in self.schemas)

    def _information_schema_tables(self) -> Iterator[Row]:
        for each in self.tables:
            kind, is_insertable = ("VIEW", "NO") if each.kind == "v" else ("BASE TABLE", "YES")
            if is_temporary(each.schema):
                kind = "LOCAL TEMPORARY"
            yield _table_names(each) | {"table_type": kind, "is_insertable_into": is_insertable}

    def _information_schema_views(self) -> Iterator[Row]:
        abilities = ["updatable", "insertable_into", "trigger_updatable", "trigger_deletable", "trigger_insertable_into"]
        common = {"check_option": "NONE", **{f"is_{each}": "NO" for each in abilities}}
        return (_table_names(each) | common | {"view_definition": each.table.get("query")} for each in self.tables if each.kind == "v")

    def _information_schema_columns(self) -> Iterator[Row]:
        for each in self.tables:
            for number, column in enumerate(each.columns, 1):
                kind = self.types[column["type"]]
                has_scale = kind["name"] == "numeric" and column["modifier"] >= 0
                precision, scale = divmod(column["modifier"] - 4, 1 << 16)
                yield _table_names(each) | {
                    "column_name": column["name"],
                    "ordinal_position": number,
                    "column_default": self._default(column),
                    "is_nullable": "NO" if column["not_null"] else "YES",
                    "data_type": "ARRAY" if kind["element"] else kind["sql"],
                    "character_octet_length": 1 << 30 if kind["name"] == "text" else None,
                    "numeric_precision": precision if has_scale else _BITS.get(kind["name"]),
                    "numeric_precision_radix": {"numeric": 10, **dict.fromkeys(_BITS, 2)}.get(kind["name"]),
                    "numeric_scale": scale if has_scale else {"int2": 0, "int4": 0, "int8": 0}.get(kind["name"]),
                    "datetime_precision": 6 * (kind["name"] != "date") if kind["category"] in "DT" else None,
                    "udt_name": kind["name"],
                    "dtd_identifier": str(number),
                }

    def _information_schema_table_constraints(self) -> Iterator[Row]:
        return map(_constraint_names, self.indexes)

    def _information_schema_key_column_usage(self) -> Iterator[Row]:
        for index in self.indexes:
            for number, name in enumerate(index.table["key"], 1):
                yield _constraint_names(index) | {"column_name": name, "ordinal_position": number}

    _information_schema_constraint_column_usage = _information_schema_key_column_usage


def _alignment(base: Row) -> str:
    by_name = {"name": "c", "uuid": "c", "unknown": "c", "interval": "d"}
    return by_name.get(base["name"]) or {1: "c", 2: "s", 8: "d"}.get(base["size"], "i")


def _layout(kind: Row, prefix: str) -> Row:
    """Gives the columns of pg_type or pg_attribute that say how PostgreSQL stores a type."""
    storage = "p" if kind["size"] != -1 or kind["name"] in _SUBSCRIPTED else "x"
    return {
        f"{prefix}len": kind["size"],
        f"{prefix}byval": kind["size"] in (1, 2, 4, 8),
        f"{prefix}align": kind["align"],
        f"{prefix}storage": "m" if kind["name"] in ("numeric", "inet") else storage,
    }


def _functions_of(kind: Row) -> dict[str, str]:
    prefix = "array_" if kind["element"] else kind["name"]
    if prefix in _WITH_UNDERSCORE or kind["category"] in "DT":
        prefix += "_"
    names = {column: prefix + ending for column, ending in _ROLES.items()}
    return names | {"typreceive": "-", "typsend": "-"} if kind["name"] == "aclitem" else names


def _table_names(relation: Relation) -> Row:
    return {"table_schema": relation.schema, "table_name": relation.table["name"]}


def _constraint_names(index: Relation) -> Row:
    return _table_names(index) | {"constraint_schema": index.schema, "constraint_name": index.name}
