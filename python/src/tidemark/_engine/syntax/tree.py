"""DuckDB's syntax tree of one query, which can be changed, asked for the types of its expressions, and written as SQL again."""

import json
import re
import sys
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from functools import cached_property, lru_cache
from typing import TYPE_CHECKING, Any

from tidemark._client.quoting import quote_text
from tidemark._engine.names import INTERNAL

from .node import Node, walk
from .parser import parse, parser_database, unparse
from .statement import CLOCKS, Statement

if TYPE_CHECKING:
    import duckdb

TEXT, UNTYPED = "text in quotes", "null or parameter"
"""Stand for the types of the expressions that take one from their place."""

_Namer = Callable[[dict[str, Any]], str]  # of a type in one of DuckDB's plans
_MARK = f"{INTERNAL}type"
_MAX_KEPT_TEMPLATE = 4000  # characters; one with the elements of an array may have millions


class Tree:
    """Nodes are changed in place, so each goes on standing for its expression. One node may be in several places."""

    def __init__(self, statement: Statement, document: Node, cursor: Callable[[], duckdb.DuckDBPyConnection] = parser_database) -> None:
        """document is the statement's verbose one. In cursor, DuckDB can plan the statement."""
        self.statement = statement
        self.is_changed = False
        self.lacks_types = False  # DuckDB has not told some, although the query is valid
        self._document = document
        self.query: Node = document.query
        self._cursor = cursor
        self.nodes: list[Node] = []  # each comes after its operands
        self._parents: dict[int, Node] = {}
        self._is_stale = True  # something has changed since the nodes were found
        self.find_nodes()

    def find_nodes(self) -> None:
        """Adds the nodes that replacements have brought in. Until then, nodes has only those that the user wrote."""
        if not self._is_stale:
            return
        self._is_stale = False
        self.nodes = []
        self._parents = {}
        pending: list[tuple[Any, Node]] = [(self._document["statements"], self._document)]
        while pending:
            value, parent = pending.pop()
            if isinstance(value, list):
                pending += [(each, parent) for each in value]
            elif isinstance(value, Node) and id(value) not in self._parents:
                self._parents[id(value)] = parent
                if value.type:
                    self.nodes.append(value)
                    parent = value
                pending += [(each, parent) for each in value.values() if isinstance(each, dict | list)]
        self.nodes.reverse()

    def ancestors(self, node: Node) -> Iterator[Node]:
        """Yields the nearest first."""
        while id(node) in self._parents:
            node = self._parents[id(node)]
            yield node

    def parent(self, node: Node) -> Node:
        return self._parents[id(node)]

    def query_of(self, node: Node) -> Node:
        """Returns the SELECT or set operation that a node belongs to."""
        return next((each for each in self.ancestors(node) if each.type.endswith("_NODE")), Node())

    def filtered_by(self, node: Node) -> Node:
        """Returns the query or join in whose condition a null from a node counts as false. It is empty if there is none."""
        path = [node, *self.ancestors(node)]
        top = next(at for at, each in enumerate(path) if at and each.kind != "CONJUNCTION")
        is_filter = any(path[top].get(key) is path[top - 1] for key in ("where_clause", "having", "condition"))
        return path[top] if is_filter else Node()

    def calls(self, *names: str) -> list[Node]:
        """Returns the calls of some functions or operators."""
        return [node for node in self.nodes if node.function in names]

    @cached_property
    def _indexes(self) -> dict[int, int]:
        """Has the index of each token by its offset in bytes."""
        indexes = {}
        offset = start = 0
        for at, token in enumerate(self.statement.tokens):
            offset += len(self.statement.text[start : token.start].encode())
            start = token.start
            indexes[offset] = at
        return indexes

    def index(self, node: Node) -> int | None:
        """Returns the token at which DuckDB has found a node. Only it tells spellings with the same tree apart."""
        return self._indexes.get(node.get("query_location", -1))

    def word(self, at: int | None) -> str:
        return "" if at is None or not 0 <= at < len(self.statement.words) else self.statement.words[at]

    def is_quoted(self, name: Node) -> bool:
        at = self.index(name)
        return at is not None and not self.statement.keyword(at)

    def written_type(self, node: Node) -> str:
        """Returns the first word of the type in a cast that the user has written without a precision, and else nothing.

        The tree has the same type for numeric and numeric(18, 3).
        """
        if node.kind != "CAST":
            return ""
        at = self._type_index(node)
        if self.word(at) == "char" and not self.statement.keyword(at):
            return '"char"'
        return self.word(at) if self.word(at + 1) != "(" else ""

    def written_size(self, cast: Node) -> tuple[str, str]:
        """Returns the name of the type in a cast that the user has written, and the only number in its parentheses or nothing."""
        start = self._type_index(cast)
        end = start + 2 if self.word(start + 1) == "varying" else start + 1
        has_size = self.word(end) == "(" and self.word(end + 2) == ")" and self.word(end + 1).isdecimal()
        return " ".join(map(self.statement.keyword, range(max(start, 0), end))), self.word(end + 1) if has_size else ""

    def _type_index(self, node: Node) -> int:
        at = self.index(_element_type(node)[0])
        if at is None:  # as in numeric '1.5'
            at = (self.index(node.child) or 0) - 1 if node.child.text is not None else -1
        elif self.word(at) == ":":
            at += 2
        elif self.word(at) in ("cast", "try_cast"):
            at = next(each for each in range(self.statement.closing(at + 1), at, -1) if self.word(each) == "as") + 1
        return at

    def cast(self, node: Node, kind: str) -> None:
        """Changes the type of a cast."""
        self.replace(node, f"{verb_of(node)}($1 AS {kind})", node.child)

    def rename(self, node: Node, *path: str) -> None:
        """Gives a table or a call another name, which may have a catalog and a schema."""
        self.will_change(node)
        is_table = node.type == "BASE_TABLE"
        keys = ("catalog_name", "schema_name", "table_name") if is_table else ("catalog", "schema", "function_name")
        node.update(zip(keys, ("", "", *path)[-3:], strict=True))
        node["qualified_name"] = {"path": list(path)}

    def replace_table(self, table: Node, subquery: str, *operands: Node) -> None:
        """Puts a subquery in the place of a part of FROM, under the same aliases."""
        self.will_change(table)
        changed = _filled(f"1 FROM {subquery}", operands).from_table
        changed |= {key: table[key] for key in ("alias", "column_name_alias")}
        table.clear()
        table.update(changed)

    def replace(self, node: Node, template: str, *operands: Node) -> None:
        """Puts an expression in the place of a node. Its $1, $2 and so on are the operands, which may include the node."""
        self.will_change(node)
        _put(node, template, operands)

    def restore(self, node: Node, template: str, *operands: Node) -> None:
        """Is `replace` for what the user wrote, and the parser got in another spelling. It is no change of the statement."""
        self._is_stale = True
        _put(node, template, operands)

    def replace_each(self, changes: list[tuple[Node, str]]) -> None:
        """Is `replace` without operands. It parses only once, since a statement may have thousands of parameters."""
        if not changes:
            return
        for node, _ in changes:
            self.will_change(node)
        parsed = _filled(", ".join(text for _, text in changes), [], is_repeated=False).select_list
        for (node, _), each in zip(changes, parsed, strict=True):
            _overwrite(node, each)

    def will_change(self, node: Node) -> None:
        """Keeps the names of the columns that a node is part of, which DuckDB makes of their expressions."""
        self.is_changed = self._is_stale = True
        for each in [node, *self.ancestors(node)][:-1]:
            if self._is_unnamed_column(each) and not expands(each):
                each["alias"] = each.column_names[-1] if each.kind == "COLUMN_REF" else sql_of(each)

    def _is_unnamed_column(self, node: Node) -> bool:
        items = self._parents.get(id(node), Node()).select_list
        return any(item is node for item in items) and not node.alias

    def text(self) -> str:
        return unparse(self._document)

    def types(self, expressions: Iterable[Node], name_of: _Namer | None = None) -> Callable[[Node], str | None]:
        """Returns what gives the type of each expression, or None if DuckDB does not tell it, as in an invalid query."""
        nodes = {id(node): node for node in expressions}
        known = {key: _type_of_constant(node) for key, node in nodes.items()}
        left = [node for key, node in nodes.items() if known[key] is None and not expands(node)]
        if alone := [node for node in left if _stands_alone(node)]:  # DuckDB has only their values in a plan
            with suppress(sys.modules["duckdb"].Error):
                kinds = self._cursor().sql(f"SELECT {sql_of(*alone)}").types
                known |= {id(node): str(kind) for node, kind in zip(alone, kinds, strict=True)}
        if placed := [node for node in left if not _stands_alone(node)]:
            known |= self._planned_types(placed, name_of or type_name)
        return lambda node: known[id(node)]

    def _identity(self, node: Node) -> Any:
        """The copies in a GROUP BY, or in the ORDER BY of a DISTINCT aggregate, need one mark, or DuckDB would no longer find them equal."""
        query = self.query_of(node)
        if not query.groups and not any(each.get("distinct") for each in self.ancestors(node)):
            return id(node)

        def essence(fields: dict[str, Any]) -> dict[str, Any]:
            part = Node(fields)
            if part.kind == "COLUMN_REF":
                return {"name": part.column_names[-1].lower()}
            return {key: value for key, value in part.items() if not key.startswith(("query_location", "alias"))}

        return id(query), json.dumps(json.loads(json.dumps(node), object_hook=essence))

    def copies(self, node: Node) -> list[Node]:
        """Returns an expression, and those that must change with it because it is part of a GROUP BY."""
        query = self.query_of(node)
        named = {each.integer or each.column for each in query.groups}
        items = [item for at, item in enumerate(query.select_list, 1) if named & {str(at), item.alias.lower()}]
        identity = self._identity(node)

        def is_copy(other: Node) -> bool:
            return (other.type, other.function) == (node.type, node.function) and self._identity(other) == identity

        if not any(map(is_copy, walk([query.groups, items]))):
            return [node]
        return [node, *(each for each in self.nodes if each is not node and is_copy(each))]

    def _planned_types(self, nodes: list[Node], name_of: _Namer) -> dict[int, str]:
        """Puts each expression into a struct whose field has a name of its own, and finds that name in DuckDB's plan."""
        names: dict[Any, str] = {}
        marks = [(node, names.setdefault(self._identity(node), f"{_MARK}{len(names)}")) for node in nodes]
        changes = [(node, f"""struct_extract(struct_pack("{mark}" := [$1]), '{mark}')[1]""") for node, mark in marks]
        for node in self.nodes:
            if _type_of_constant(node) == UNTYPED:  # a plan has no arithmetic with null, and no parameter without a type
                user = next(each for each in self.ancestors(node) if each.kind != "CAST")
                operators = ("/", "*") if user is self.parent(node) else ("/", "*", "+", "-")
                changes.append((node, "1" if user.function in operators else "NULL"))
        saved = [dict(node) for node, _ in changes]
        for node, template in changes:
            if node.kind == "COLUMN_REF" and self._is_unnamed_column(node):
                node["alias"] = node.column_names[-1]
            _put(node, template, [node])
        text = self.text()
        for (node, _), before in zip(changes, saved, strict=True):
            node.clear()
            node.update(before)
        found: dict[str, set[str]] = {}

        def note(part: dict[str, Any]) -> dict[str, Any]:
            if isinstance(part.get("first"), str) and part["first"].startswith(_MARK):
                found.setdefault(part["first"], set()).add(name_of(part["second"]).removesuffix("[]"))
            return part

        if json.loads(self._plan(text), object_hook=note)["error"] and self.is_valid():
            with_copies = {id(each): each for node in nodes for each in self.copies(node)}
            if len(with_copies) > len(nodes):
                return self._planned_types(list(with_copies.values()), name_of)
            self.lacks_types = True
        return {id(node): min(found[mark]) for node, mark in marks if len(found.get(mark, ())) == 1}

    def is_valid(self) -> bool:
        return not json.loads(self._plan(self.text()))["error"]

    def _plan(self, text: str) -> str:
        (plan,) = self._cursor().sql(f"SELECT json_serialize_plan({quote_text(text)}, skip_null := true)").fetchall()[0]
        return str(plan).replace('"value":NAN', '"value":NaN')  # DuckDB writes what is no JSON even to Python


def type_name(described: dict[str, Any]) -> str:
    """Takes a type of one of DuckDB's plans."""
    if described["id"] == "LIST":
        return type_name(described["type_info"]["child_type"]) + "[]"
    return scalar_type_name(described)


def detailed_type_name(described: dict[str, Any]) -> str:
    """Is `type_name`, but does not call JSON, structs and other such types text."""
    details = described.get("type_info") or {}
    if described["id"] in ("LIST", "ARRAY"):
        return detailed_type_name(details["child_type"]) + "[]"
    if "child_types" in details:
        return f"STRUCT({', '.join(detailed_type_name(each['second']) for each in details['child_types'])})"
    return str(details.get("alias") or (type_name(described) if described["id"] == "DECIMAL" else described["id"]))


def scalar_type_name(described: dict[str, Any]) -> str:
    name: str = described["id"]
    if name == "DECIMAL":
        return f"DECIMAL({described['type_info']['width']}, {described['type_info']['scale']})"
    is_simple = described.get("type_info") is None and name not in ("UNKNOWN", "ANY", "NULL", "INVALID")
    return name if is_simple else "VARCHAR"


def select_list(query: Node) -> list[Node]:
    """Of a union or a recursive query, returns that of the first part, which names the columns."""
    return select_list(query.branches[0]) if query.branches else list(query.select_list)


def verb_of(cast: Node) -> str:
    return "TRY_CAST" if cast["try_cast"] else "CAST"


def type_of_cast(cast: Node) -> tuple[str, str]:
    """Returns the name of the type or of its elements in upper case, and the brackets of its lists."""
    element, dimensions = _element_type(cast)
    return str(element["type_name"]).upper(), "[]" * dimensions


def _element_type(cast: Node) -> tuple[Node, int]:
    kind, dimensions = cast["type_expr"], 0
    while kind["type_name"] == "list" and kind["children"]:
        kind = kind["children"][0]
        dimensions += 1
    return kind, dimensions


def constant_text(node: Node) -> str | None:
    """Returns the value of a constant in quotes, also with a cast to text."""
    if node.kind == "CAST":
        kind = node["type_expr"]["type_name"]
        return constant_text(node.child) if kind.lower() in ("varchar", "text") else None
    return node.text


def is_untyped(node: Node) -> bool:
    """Reports whether an expression is a null or a parameter, also with casts."""
    return is_untyped(node.child) if node.kind == "CAST" else _type_of_constant(node) == UNTYPED


def sql_of(*nodes: Node) -> str:
    document = json.loads(_parsed("1"), object_hook=Node)
    document.query["select_list"] = [node.but(alias="") for node in nodes]
    return unparse(document).removeprefix("SELECT ")


def sql_of_query(query: Node) -> str:
    return unparse(Node(error=False, statements=[Node(node=query, named_param_map=[])]))


def expression(template: str, *operands: Node) -> Node:
    """Returns a new expression, in which $1, $2 and so on are the operands."""
    return _filled(template, operands).select_list[0]


def expands(node: Node) -> bool:
    """Reports whether an expression stands for several, as one with * or COLUMNS does."""
    return node.kind == "STAR" or any(each.get("columns") is True for each in walk(node))


def _stands_alone(node: Node) -> bool:
    """Reports whether an expression needs nothing of its query."""
    others = ("COLUMN_REF", "POSITIONAL_REFERENCE", "SUBQUERY", "PARAMETER", "WINDOW")
    return all(each.kind not in others or each.column in CLOCKS for each in walk(node))


def _type_of_constant(node: Node) -> str | None:
    if node.kind == "PARAMETER":
        return UNTYPED
    if node.kind != "CONSTANT":
        return None
    if node.text is not None:
        return TEXT
    if digits := node.integer:
        return "INTEGER" if abs(int(digits)) < 2**31 else "BIGINT" if abs(int(digits)) < 2**63 else "HUGEINT"
    if node["literal"]["kind"] == "NUMERIC" and (parts := re.fullmatch(r"-?(\d*)\.(\d+)", node["literal"]["text"])):
        return f"DECIMAL({len(parts[1] + parts[2])}, {len(parts[2])})"
    return UNTYPED if node["literal"]["kind"] == "NULL_LITERAL" else None


@lru_cache(maxsize=256)
def _parsed(template: str) -> str:
    return json.dumps(parse(f"SELECT {template}", is_verbose=True))


def _filled(template: str, operands: Sequence[Node], is_repeated: bool = True) -> Node:
    """Returns the query SELECT template."""

    def fill(fields: dict[str, Any]) -> Node:
        part = Node(fields)
        if "query_location" in part:
            part["query_location"] = 2**64 - 1  # none
        if part.kind != "PARAMETER":
            return part
        operand = operands[int(part.identifier) - 1]
        return operand.but(alias=part.alias) if part.alias else operand

    parsed = _parsed if is_repeated and len(template) < _MAX_KEPT_TEMPLATE else _parsed.__wrapped__
    query: Node = json.loads(parsed(template), object_hook=fill).query
    return query


def _put(node: Node, template: str, operands: Iterable[Node]) -> None:
    given = [node.but(alias="") if each is node else each for each in operands]
    _overwrite(node, expression(template, *given))


def _overwrite(node: Node, expression: Node) -> None:
    changed = expression | {"alias": node.alias}
    node.clear()
    node.update(changed)
