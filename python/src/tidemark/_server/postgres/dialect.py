"""Gives the tables, functions and types of PostgreSQL's catalog in a syntax tree the names of what stands for them in DuckDB."""

import re
from itertools import pairwise

from tidemark._client.errors import NotFoundError
from tidemark._client.quoting import quote_name, quote_text
from tidemark._engine.errors import UndefinedFunctionError
from tidemark._engine.syntax.node import Node
from tidemark._engine.syntax.statement import Statement
from tidemark._engine.syntax.tree import Tree, constant_text, type_of_cast

from .functions import unsupported
from .objects import CHAR, FUNCTIONS, SCHEMA_PATH, TABLE_FUNCTIONS, TYPES, Objects
from .relations import RELATIONS
from .session import Session

SCHEMAS = ("pg_catalog", "information_schema")

_WITHOUT_PARENTHESES = {"current_user", "session_user", "current_role", "current_catalog", "current_schema"}
_REGISTERED = ("regclass", "regtype", "regnamespace", "regproc")
_OWN_HELPERS = {"words", "name_key", "if_caller", "table_oid", "type_oid", "function_oid", "no_oids", "regtypes"}
_MACROS = {*FUNCTIONS, *TABLE_FUNCTIONS} - _OWN_HELPERS
# DuckDB's own versions of these have made-up results, or tell of its internal tables.
_CATALOG_FUNCTION = re.compile(
    r"pg_(?!typeof|size_pretty|sleep|timezone_names).*|has_.*_privilege|inet_(client|server)_.*"
)
_TYPES = {"oid": TYPES["oid"], "name": TYPES["name"], '"char"': CHAR, "jsonb": "JSON"}


def reads_catalog(statement: Statement) -> bool:
    """Reports whether a statement names a schema or table of the catalog. It then follows more of PostgreSQL's dialect."""
    return any(word in SCHEMAS or word in RELATIONS or word == "pg_prepared_statements" for word in statement.words)


def is_catalog_table(node: Node) -> bool:
    """Reports whether a node is a table that is replaced by one of `Objects`, or else refused."""
    if node.type != "BASE_TABLE" or node.get("catalog_name"):
        return False
    return node.schema_name.lower() in SCHEMAS or (not node.schema_name and node.table_name.lower() in RELATIONS)


def needs_objects(statement: Statement) -> bool:
    """If this reports false, no table or function of the catalog is created for a statement."""
    words = statement.words
    calls = (word for word, after in pairwise(words) if after == "(")
    return (
        reads_catalog(statement)
        or any(word in _WITHOUT_PARENTHESES or word in _REGISTERED for word in words)
        or any(name in _MACROS or _CATALOG_FUNCTION.fullmatch(name) for name in calls)
        or ("user" in words and _is_user_a_function(statement))
    )


def _is_user_a_function(statement: Statement) -> bool:
    """DuckDB lets a column be called user."""
    return (statement.keyword(0) == "select" and "from" not in statement.words) or reads_catalog(statement)


def resolve_catalog(tree: Tree, session: Session) -> None:
    _CatalogRules(tree, session.objects).apply()


class _CatalogRules:
    def __init__(self, tree: Tree, objects: Objects) -> None:
        self._tree = tree
        self._objects = objects

    def apply(self) -> None:
        """The tables tell the types of columns, and a rule for an operand looks at the cast that the user has written."""
        tree = self._tree
        if needs_objects(tree.statement):
            for node in tree.nodes:
                if node.type == "BASE_TABLE":
                    self._table(node)
            for node in tree.nodes:
                if node.kind == "COLUMN_REF":
                    self._column(node)
                elif node.kind in ("FUNCTION", "WINDOW"):
                    self._call(node)
                elif node.kind == "CAST":
                    self._registered(node)
            for node in tree.nodes if reads_catalog(tree.statement) else ():
                self._expression(node)
            for node in tree.nodes:
                if node.type == "TABLE_FUNCTION":
                    self._function_in_from(node)
            tree.find_nodes()
        for node in tree.nodes:
            if kind := _TYPES.get(tree.written_type(node)):
                tree.cast(node, kind + type_of_cast(node)[1])

    def _table(self, node: Node) -> None:
        schema, name = node.schema_name.lower(), node.table_name.lower()
        if schema not in ("", *SCHEMAS) or node["catalog_name"].lower() not in ("", "memory"):
            return
        relation = f"{schema}.{name}" if schema == "information_schema" else name
        if relation in RELATIONS:
            self._objects.relation(relation)
            if relation == "information_schema.columns" and self._adds_columns_of_views():
                self._objects.leave_out_views(name)
            self._tree.rename(node, *SCHEMA_PATH, name)
        elif schema or name == "pg_prepared_statements":
            raise NotFoundError(f"the catalog has no table {schema or 'pg_catalog'}.{name}")

    def _adds_columns_of_views(self) -> bool:
        """PostgreSQL's information_schema lacks materialized views, so Metabase adds their columns. Grafana needs them there."""
        compared = (each for node in self._tree.nodes for each in node.comparisons())
        kinds = {constant_text(right) for left, operator, right in compared if left.column == "relkind" and operator in ("=", "in")}
        return kinds == {"m"} and {"union", "pg_attribute"}.issubset(self._tree.statement.words)

    def _call(self, node: Node) -> None:
        tree, name, schema = self._tree, node.function, node["schema"].lower()
        if schema not in ("", *SCHEMAS):
            return
        if name == "pg_partition_ancestors" and tree.parent(node).type != "TABLE_FUNCTION":
            self._as_macro(node, "no_oids")
        elif name in _MACROS:
            self._as_macro(node, name)
        elif _CATALOG_FUNCTION.fullmatch(name):
            raise UndefinedFunctionError(f"function {name} does not exist in this server's catalog")
        elif schema:
            tree.rename(node, name)

    def _as_macro(self, call: Node, name: str) -> None:
        self._objects.function(name)
        self._tree.rename(call, *SCHEMA_PATH, name)

    def _pass_to(self, macro: str, node: Node, operand: Node) -> None:
        self._tree.replace(node, f"{self._objects.function(macro)}($1)", operand)

    def _column(self, node: Node) -> None:
        """A regproc is stored as its name, but beside a number it is one. The text of a vector has spaces and no brackets."""
        tree = self._tree
        *path, name = map(str.lower, node.column_names)
        is_function = name in _WITHOUT_PARENTHESES or (name == "user" and _is_user_a_function(tree.statement))
        if is_function and path in ([], ["pg_catalog"]) and not tree.is_quoted(node):
            tree.replace(node, f"{self._objects.function(name)}()")
            return
        if len(path) > 1 and path[-2] in SCHEMAS:
            tree.will_change(node)
            node["column_names"] = [path[-1], name]
        kind, parent = self._objects.column_types.get(name), tree.parent(node)
        next_type = tree.written_type(parent)
        if kind == "regproc":
            peers = [parent.left, parent.right] if parent.operator else []
            is_compared = any(peer.integer or peer.column == "oid" for peer in peers)
            if is_compared or re.fullmatch(r"oid|int\w*|bigint", next_type):
                self._pass_to("function_oid", node, node)
        elif kind in ("int2vector", "oidvector") and next_type in ("text", "varchar") and not type_of_cast(parent)[1]:
            tree.replace(node, "array_to_string($1, ' ')", node)

    def _registered(self, cast: Node) -> None:
        """A value of regclass and its like is a number and a name at once. What stands around the cast decides which it is here."""
        tree = self._tree
        kind = tree.written_type(cast)
        if kind not in _REGISTERED:
            return
        value, parent = cast.child, tree.parent(cast)
        text, next_type = value.text, tree.written_type(parent)
        if kind == "regproc":
            tree.replace(cast, "$1" if text is None else quote_text(text.removeprefix("pg_catalog.")), value)
        elif kind == "regtype" and type_of_cast(cast)[1]:
            self._pass_to("regtypes", cast, value)
        elif type_of_cast(cast)[1]:  # the others need a subquery, which a lambda cannot have
            raise unsupported(f"there are no arrays of {kind}; cast each element")
        elif text is not None:
            oid = f"{int(text) if text.isdecimal() else self._objects.find(kind, text)}::UINTEGER"
            is_shown = next_type not in ("", "oid")
            tree.replace(cast, f"{self._objects.function(kind)}({oid})" if is_shown else oid)
        elif next_type != "oid" and not parent.operator:
            self._pass_to(kind, cast, value)
        elif kind == "regclass":
            self._pass_to("table_oid", cast, value)
        else:
            tree.replace(cast, "$1", value)

    def _expression(self, node: Node) -> None:
        tree = self._tree
        operands = node.arguments
        is_vector = bool(operands) and operands[0].column in ("indkey", "indoption")  # which begin at 0
        if is_vector and node.type in ("ARRAY_EXTRACT", "ARRAY_SLICE"):
            for index in operands[1:3]:
                if index.function != "list_value":
                    tree.replace(index, "1 + $1", index)  # a bound that is left out is an empty list
        elif is_vector and node.function == "generate_subscripts":
            tree.replace(node, "$1 - 1", node)
        elif node.type == "COLLATE" and re.fullmatch(r"(?i)pg_catalog\..*|default|c", node["collation"]):
            tree.replace(node, "$1", node.child)  # these are DuckDB's default
        elif node.operator == "=" and node.right.text == "{0}":  # psql compares a policy's roles with it
            tree.replace(node.right, "[0]")

    def _function_in_from(self, table: Node) -> None:
        """In PostgreSQL any function can stand for a table, whose only column has the table's alias."""
        tree, call = self._tree, table.call
        name = call.function
        is_scalar = name == "string_to_array" or name in _MACROS - TABLE_FUNCTIONS.keys()
        if not is_scalar and not (name in ("generate_series", "unnest") and reads_catalog(tree.statement)):
            return
        if table.alias and not table.column_aliases:
            tree.will_change(table)
            table["column_name_alias"] = [table.alias]
        if is_scalar:
            tree.replace_table(table, f"(SELECT $1 AS {quote_name(name)})", call)
