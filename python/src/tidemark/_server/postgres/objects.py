"""Creates those of PostgreSQL's tables and functions that a statement names, in a schema of their own."""

import re
import string
from collections.abc import Callable, Iterable
from typing import Any

import duckdb
import pyarrow as pa

from tidemark._client.errors import NotFoundError
from tidemark._client.quoting import quote_name, quote_text
from tidemark._engine.names import INTERNAL
from tidemark._engine.syntax.target import is_temporary

from .catalog import Catalog, name_parts, reserved_words
from .relations import RELATIONS

SCHEMA_PATH = ("memory", f"{INTERNAL}pg_catalog")
SCHEMA = ".".join(map(quote_name, SCHEMA_PATH))
"""Has the objects."""

CHAR = "ENUM ('', ',', " + ", ".join(f"'{c}'" for c in string.ascii_letters + " *") + ")"
"""Stands for the type "char", which drivers decode otherwise than text."""

TYPES = {
    "char": CHAR,
    "int2vector": "SMALLINT[]",
    "oidvector": "UINTEGER[]",
    **dict.fromkeys(["oid", "xid"], "UINTEGER"),
    **dict.fromkeys(["name", "varchar", "regproc", "pg_node_tree", "aclitem", "inet"], "VARCHAR"),
}
"""Has what stands for the catalog's types that DuckDB lacks, or does not tell apart."""

_NO_TEXT = "NULL::VARCHAR"
_OF_NOTHING = ["(x) AS " + _NO_TEXT, "(x, y) AS " + _NO_TEXT, "(x, y, z) AS " + _NO_TEXT]
_PART = '"(?:[^"]|"")*"|[^".\\s]+'

# The overloads of each macro. {name} is another macro, and {name[key]} a value of one of _LOOKUPS.
FUNCTIONS: dict[str, list[str]] = {
    "version": ["() AS 'PostgreSQL ' || {current_setting}('server_version') || ', with DuckDB ' || version()"],
    "current_setting": [
        "(x) AS coalesce({settings}[lower(x)], error('unrecognized configuration parameter ' || x))",
        (
            "(x, y) AS CASE WHEN y THEN {settings}[lower(x)] ELSE "
            "coalesce({settings}[lower(x)], error('unrecognized configuration parameter ' || x)) END"
        ),
    ],
    "set_config": ["(x, y, z) AS y::VARCHAR"],  # the server makes the change
    **{name: ["() AS 'tidemark'"] for name in ("current_database", "current_catalog")},
    **{name: ["() AS {user_name}"] for name in ("current_user", "session_user", "current_role", "user")},
    "current_schema": ["() AS {path}[1]"],
    "current_schemas": ["(x) AS if(x, ['pg_catalog'] || {path}, {path})"],
    "pg_backend_pid": ["() AS {id}"],
    "pg_is_in_recovery": ["() AS false"],
    "pg_my_temp_schema": ["() AS {temporary_schema}::UINTEGER"],
    "pg_is_other_temp_schema": ["(x) AS false"],
    "pg_encoding_to_char": ["(x) AS if(x = 6, 'UTF8', '')"],
    "pg_get_userbyid": ["(x) AS if(x = 10, {user_name}, 'unknown (OID=' || x || ')')"],
    "pg_table_is_visible": ["(x) AS {visible[x]}"],
    **{f"pg_{kind}_is_visible": ["(x) AS x IS NOT NULL"] for kind in ("type", "function", "collation")},
    "pg_relation_is_publishable": ["(x) AS false"],
    "format_type": [
        (
            "(x, y) AS CASE WHEN x IN (1700, 1231) AND y >= 4 THEN 'numeric(' || ((y - 4) >> 16) || ',' || "
            "((y - 4) & 65535) || if(x = 1231, ')[]', ')') WHEN x IS NOT NULL THEN coalesce({type_names}[x::BIGINT], '???') END"
        )
    ],
    "pg_get_indexdef": [
        "(x) AS {indexes[x]}[1]",
        "(x, y, z) AS {indexes[x]}[y + 1]",
    ],
    "pg_get_constraintdef": ["(x) AS {constraints[x]}", "(x, y) AS {constraints[x]}"],
    "pg_get_viewdef": ["(x) AS {queries[{table_oid}(x)]}", "(x, y) AS {queries[{table_oid}(x)]}"],
    "pg_get_expr": ["(x, y) AS x::VARCHAR", "(x, y, z) AS x::VARCHAR"],  # pg_attrdef has the text of a default
    # Tables have no comments, triggers or partitions of PostgreSQL's kind, and there are no functions.
    **dict.fromkeys(["obj_description", "col_description", "shobj_description"], _OF_NOTHING),
    **dict.fromkeys(["pg_get_serial_sequence", "pg_get_triggerdef", "pg_get_ruledef"], _OF_NOTHING),
    **dict.fromkeys(["pg_get_partkeydef", "pg_get_statisticsobjdef_columns", "pg_get_function_result"], _OF_NOTHING),
    **dict.fromkeys(["pg_get_function_arguments", "pg_get_function_identity_arguments"], _OF_NOTHING),
    "pg_get_partition_constraintdef": _OF_NOTHING,
    # The server does not tell the workers any size.
    **{f"pg_{kind}_size": ["(x) AS NULL::BIGINT"] for kind in ("table", "relation", "total_relation", "indexes")},
    "to_regclass": ["(x) AS {relation_oids[{name_key}(x)]}"],
    "to_regtype": [r"""(x) AS {type_oids[regexp_replace(replace(lower(x), '"', ''), '^pg_catalog\.', '')]}"""],
    "to_regnamespace": ["(x) AS {schema_oids[{name_key}(x)]}"],
    "regclass": ["(x) AS coalesce({relation_names[{table_oid}(x)]}, if(x::VARCHAR = '0', '-', x::VARCHAR))"],
    "regtype": ["(x) AS coalesce({type_names}[{type_oid}(x)::BIGINT], if(x::VARCHAR = '0', '-', x::VARCHAR))"],
    "regtypes": ["(x) AS list_transform(x, lambda p: coalesce({type_names}[p::BIGINT], p::VARCHAR))"],
    "regnamespace": ["(x) AS coalesce({schema_names[x]}, if(x = 0, '-', x::VARCHAR))"],
    "type_oid": ["(x) AS coalesce(try_cast(x::VARCHAR AS UINTEGER), {to_regtype}(x::VARCHAR))"],
    "function_oid": ["(x) AS if(x = '-', 0, {function_oids[x]})::UINTEGER"],
    "no_oids": ["(x) AS unnest([]::UINTEGER[])"],
    "table_oid": [
        (
            "(x) AS coalesce(try_cast(x::VARCHAR AS UINTEGER), {to_regclass}(x::VARCHAR), "
            "error('relation ' || x || ' does not exist'))"
        )
    ],
    **{
        f"has_{kind}_privilege": [
            "(x, y) AS list_has_any({privileges[{table_oid}(x)]}, {words}(y))",
            "(u, x, y) AS {if_caller}(u, list_has_any({privileges[{table_oid}(x)]}, {words}(y)))",
        ]
        for kind in ("table", "any_column")
    },
    "has_schema_privilege": [
        "(x, y) AS list_contains({words}(y), 'usage')",
        "(u, x, y) AS {if_caller}(u, list_contains({words}(y), 'usage'))",
    ],
    "if_caller": ["(u, x) AS if(u::VARCHAR IN ({user_name}, '10'), x, error('only your own rights are known'))"],
    "words": [r"(x) AS regexp_extract_all(lower(x), '\w+')"],
    "parse_ident": [
        (
            f"(x) AS list_transform(regexp_extract_all(x, '{_PART}'), lambda p: "
            """if(p[1] = '"', replace(p[2:-2], '""', '"'), """
            f"translate(p, '{string.ascii_uppercase}', '{string.ascii_lowercase}')))"
        )
    ],
    "name_key": ["(x) AS array_to_string({parse_ident}(x), '/')"],
    "quote_ident": [
        (
            "(x) AS if(regexp_full_match(x, '[a-z_][a-z0-9_]*') AND NOT list_contains({reserved}, x), x, "
            """'"' || replace(x, '"', '""') || '"')"""
        )
    ],
    "quote_literal": [r"(x) AS if(contains(x::VARCHAR, '\'), 'E''', '''') || regexp_replace(x::VARCHAR, '[''\\]', '\0\0', 'g') || ''''"],
    "array_lower": ["(x, y) AS CASE WHEN len(x) > 0 AND y = 1 THEN 1 END"],
    "array_upper": ["(x, y) AS CASE WHEN len(x) > 0 AND y = 1 THEN len(x)::INTEGER END"],
    "array_remove": ["(x, y) AS list_filter(x, lambda p: p IS DISTINCT FROM y)"],
    "_pg_expandarray": ["(x) AS unnest(list_transform(x, lambda p, q: struct_pack(x := p, n := q::INTEGER)))"],
}
TABLE_FUNCTIONS = {
    "pg_get_keywords": "() AS TABLE SELECT keyword_name AS word FROM duckdb_keywords()",
    "pg_partition_ancestors": "(x) AS TABLE SELECT 0::UINTEGER AS relid WHERE false",
    "pg_available_extensions": "() AS TABLE SELECT '' AS name, '' AS default_version, '' AS comment WHERE false",
}


def _type_oids(catalog: Catalog) -> dict[str, int]:
    return {kind[name]: oid for oid, kind in catalog.types.items() for name in ("name", "sql")} | {"trigger": 2279}


def _relation_oids(catalog: Catalog) -> dict[str, int]:
    system = {f"pg_catalog/{name}": catalog.visible[name] for name in RELATIONS}
    return catalog.visible | system | {f"{each.schema}/{each.name}": each.oid for each in catalog.relations}


def _relation_names(catalog: Catalog) -> dict[int, str]:
    system = {catalog.visible[name]: name for name in RELATIONS}
    return system | {each.oid: catalog.relation_name(each) for each in catalog.relations}


def _index_texts(catalog: Catalog) -> dict[int, list[str]]:
    """Gives the definition of each index, and then its columns."""
    return {i.oid: [catalog.index_definition(i), *map(catalog.quoted, i.table["key"])] for i in catalog.indexes}


# The types of the keys and the values, and what makes them.
_LOOKUPS: dict[str, tuple[str, str, Callable[[Catalog], dict[Any, Any]]]] = {
    "visible": ("oid", "bool", lambda c: {r.oid: c.visible.get(r.name) == r.oid for r in c.relations}),
    "type_oids": ("text", "oid", _type_oids),
    "function_oids": ("text", "oid", lambda c: c.functions),
    "schema_names": ("oid", "text", lambda c: {oid: c.quoted(name) for name, oid in c.schemas.items()}),
    "schema_oids": ("text", "oid", lambda c: c.schemas),
    "relation_names": ("oid", "text", _relation_names),
    "relation_oids": ("text", "oid", _relation_oids),
    "indexes": ("oid", "text[]", _index_texts),
    "constraints": (
        "oid",
        "text",
        lambda c: {c.constraint_oid(i): f"PRIMARY KEY ({c.key_columns(i)})" for i in c.indexes},
    ),
    "queries": ("oid", "text", lambda c: {r.oid: r.table["query"] for r in c.tables if "query" in r.table}),
    "privileges": ("oid", "text[]", lambda c: {r.oid: r.table["privileges"] for r in c.relations}),
}
# The relations and lookups that grow with the tables, and that Catalog.kept may keep.
_KEPT = {"pg_class", "pg_attribute", "pg_index", "pg_constraint", "pg_tables", "information_schema.tables"}
_KEPT |= {"information_schema.columns", "visible", "relation_names", "relation_oids", "indexes", "constraints", "privileges"}
_MACRO = re.compile(r"\{(\w+)\}")
_LOOKUP = re.compile(r"\{(\w+)\[(.*?)\]\}")


def text_list(texts: Iterable[str]) -> str:
    return f"[{', '.join(map(quote_text, texts))}]::VARCHAR[]"


def _columns(specification: str) -> Iterable[tuple[str, str, str]]:
    """Yields the name, the type and the default of each column of one of RELATIONS."""
    kind = ""
    for word, default in re.findall(r"([^\s=]+)(?:=('[^']*'|\S+))?", specification):
        if word.endswith(":"):
            kind = word[:-1]
        else:
            yield word, kind, default or ("false" if kind == "bool" else "NULL")


def _in_duckdb(kind: str) -> str:
    element = kind.removesuffix("[]")
    return TYPES.get(element, element) + kind[len(element) :]


class Objects:
    """Creates each object when it is first asked for. Their schema lasts for one statement."""

    def __init__(self, catalog: Catalog, cursor: duckdb.DuckDBPyConnection) -> None:
        self.catalog = catalog
        self._cursor = cursor
        self._created: set[str] = set()
        self.column_types: dict[str, str] = {}  # PostgreSQL's, by the names in the tables that were created

    @property
    def has_tables(self) -> bool:
        return bool(self.column_types)

    def _is_new(self, name: str) -> bool:
        if not self._created:
            self._cursor.execute(f"CREATE SCHEMA {SCHEMA}")
        is_new = name not in self._created
        self._created.add(name)
        return is_new

    def relation(self, name: str) -> None:
        table = f"{SCHEMA}.{quote_name(name.rpartition('.')[2])}"
        if self._is_new(table):
            self.column_types |= {column: kind for column, kind, _ in _columns(RELATIONS[name])}
            self._create_table(table, RELATIONS[name], self._rows(name, lambda: self.catalog.rows(name)))

    def leave_out_views(self, name: str) -> None:
        """Takes a table of information_schema that was created."""
        views = text_list(f"{each.schema}.{each.name}" for each in self.catalog.tables if each.kind == "m")
        self._cursor.execute(f"DELETE FROM {SCHEMA}.{quote_name(name)} WHERE table_schema || '.' || table_name = ANY ({views})")

    def _rows(self, name: str, make: Callable[[], list[dict[str, Any]]]) -> pa.Table:
        """The rows have the columns of the first."""
        if name in _KEPT:
            return self.catalog.kept(f"rows of {name}", lambda: pa.Table.from_pylist(make()))
        return pa.Table.from_pylist(make())

    def _create_table(self, table: str, specification: str, rows: pa.Table) -> None:
        given = set(rows.column_names)
        values = []
        for name, kind, default in _columns(specification):
            value = f"r.{quote_name(name)}" if name in given else default
            values.append(f"({value})::{_in_duckdb(kind)} AS {quote_name(name)}")
        source = "range(0)"
        if rows.num_rows:
            self._cursor.register(f"{INTERNAL}rows", rows.__arrow_c_stream__())
            source = f"{quote_name(f'{INTERNAL}rows')} AS r"
        self._cursor.execute(f"CREATE TABLE {table} AS SELECT {', '.join(values)} FROM {source}")

    def function(self, name: str) -> str:
        macro = f"{SCHEMA}.{quote_name(name)}"
        if self._is_new(macro):
            overloads = TABLE_FUNCTIONS.get(name) or ", ".join(FUNCTIONS[name])
            # The lookups come first, since the macros bring in the caller's texts.
            overloads = _MACRO.sub(self._macro, _LOOKUP.sub(self._lookup, overloads))
            self._cursor.execute(f"CREATE MACRO {macro}{overloads}")
        return macro

    def _macro(self, match: re.Match[str]) -> str:
        match match[1]:
            case "user_name":
                return quote_text(self.catalog.user)
            case "path":
                return f"({text_list(each for each in self.catalog.path if not is_temporary(each))})"
            case "temporary_schema":
                return str(next((oid for name, oid in self.catalog.schemas.items() if is_temporary(name)), 0))
            case "settings":
                settings = self.catalog.settings
                return f"map({text_list(settings)}, {text_list(settings.values())})"
            case "type_names":
                types = self.catalog.types
                return f"map({list(types)}::BIGINT[], {text_list(kind['sql'] for kind in types.values())})"
            case "id":
                return str(self.catalog.session["id"])
            case "reserved":
                return text_list(reserved_words())
        return self.function(match[1])

    def _lookup(self, match: re.Match[str]) -> str:
        """The columns have names that the key, which is an expression of the statement, cannot have."""
        table = f"{SCHEMA}.{quote_name(INTERNAL + match[1])}"
        key, value = f"{INTERNAL}key", f"{INTERNAL}value"
        if self._is_new(table):
            key_type, value_type, pairs = _LOOKUPS[match[1]]
            rows = self._rows(match[1], lambda: [{key: k, value: v} for k, v in pairs(self.catalog).items()])
            self._create_table(table, f"{key_type}: {key} {value_type}: {value}", rows)
        return f"(SELECT {quote_name(value)} FROM {table} WHERE {quote_name(key)} = {match[2]})"

    def find(self, kind: str, text: str) -> int:
        """Returns the OID for a constant of the type regclass, regtype or regnamespace."""
        lookup = {"regclass": "relation_oids", "regtype": "type_oids", "regnamespace": "schema_oids"}[kind]
        key = text.lower().removeprefix("pg_catalog.") if kind == "regtype" else "/".join(name_parts(text))
        oid: int | None = _LOOKUPS[lookup][2](self.catalog).get(key)
        if oid is None:
            raise NotFoundError(f"the catalog has no {kind} {text}")
        return oid
