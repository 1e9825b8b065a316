"""Respells what a statement has of PostgreSQL's catalog for DuckDB. It replaces tokens, and leaves parsing to DuckDB."""

import re
from typing import NoReturn, cast

from ..._errors import InvalidError, NotFoundError
from .objects import CHAR, FUNCTIONS, SCHEMA, TABLE_FUNCTIONS, TYPES, Objects
from .relations import RELATIONS

# The server has removed the comments.
_TOKEN = re.compile(
    r"""(\s*)([eE]'(?:[^'\\]|\\.|'')*'|'(?:[^']|'')*'|"(?:[^"]|"")*"|\$((?:[^\W\d]\w*)?)\$.*?\$\3\$"""
    r"""|[\w\x80-\U0010ffff][\w$\x80-\U0010ffff]*|::|!?~~?\*?|\S)""",
    re.DOTALL | re.ASCII,
)
_WITHOUT_PARENTHESES = {"current_user", "session_user", "current_role", "user", "current_catalog", "current_schema"}
_OWN_HELPERS = {"words", "name_key", "if_caller", "table_oid", "type_oid", "function_oid", "no_oids"}
_OWN_HELPERS |= {"unnest_two", "unnest_two_numbered"}
# DuckDB's own versions of these have made-up results, or tell of its internal tables.
_CATALOG_FUNCTION = re.compile(
    r"pg_(?!typeof|size_pretty|sleep|timezone_names).*|has_.*_privilege|inet_(client|server)_.*"
)
_CLAUSES = {"select", "from", "where", "group", "order", "having", "on", "union", "limit"}
_BEFORE_PARENTHESES = _CLAUSES | {"by", "and", "or", "not", "when", "then", "else", "case", "distinct", "in", "as"}
_REGISTERED = ("regclass", "regtype", "regnamespace", "regproc")
# These match tokens with spaces between them.
_NUMBER_BEFORE = re.compile(r"\b(\d+|oid) (=|! =|< >)$")
_NUMBER_AFTER = re.compile(r"(=|! =|< >|>) (\d+|(\w+ \. )?oid)\b|:: (pg_catalog \. )?(oid|int\w*|bigint)\b")


class _NeedsObjectsError(Exception):
    """A statement names something of the catalog."""


class _NoObjects:
    def __getattr__(self, name: str) -> NoReturn:
        raise _NeedsObjectsError


def is_unchanged(text: str) -> bool:
    """Reports whether DuckDB takes a statement as it is, without any table or function of the catalog."""
    try:
        return Translation(text, cast(Objects, _NoObjects())).text.strip() == text.strip()
    except _NeedsObjectsError:
        return False


class Translation:
    """reads_catalog is set if the statement names one of the catalog's tables. It then follows more of PostgreSQL's dialect."""

    def __init__(self, text: str, objects: Objects) -> None:
        self._objects = objects
        matches = list(_TOKEN.finditer(text))
        self._gaps = [match[1] for match in matches]
        self._texts = [match[2] for match in matches]
        self._words = [each.lower() for each in self._texts]
        self._partners = _partners(self._words)
        self._in_from = _in_from(self._words)
        self.reads_catalog = False
        for at in range(len(self._words)):
            self._name(at)
        self._is_for_catalog = self.reads_catalog or "pg_catalog" in self._words
        for at in range(len(self._words)):
            self._cast(at)
            if self._is_for_catalog or (self._word(at) in FUNCTIONS and self._word(at + 1) == "("):
                self._syntax(at)
            if self.reads_catalog:
                self._column(at)
        self.text = "".join(gap + each for gap, each in zip(self._gaps, self._texts, strict=True))

    def _word(self, at: int) -> str:
        return self._words[at] if 0 <= at < len(self._words) else ""

    def _identifier(self, at: int) -> str:
        return self._word(at).strip('"')

    def _replace(self, first: int, last: int, text: str) -> None:
        self._texts[first : last + 1] = [text] + [""] * (last - first)

    def _start(self, at: int) -> int:
        """Returns where a name begins, with the catalog's schemas before it."""
        if self._word(at - 1) != "." or self._identifier(at - 2) not in ("pg_catalog", "information_schema"):
            return at
        return at - 4 if self._word(at - 3) == "." and self._identifier(at - 4) == "tidemark" else at - 2

    def _name(self, at: int) -> None:
        name, start = self._identifier(at), self._start(at)
        schema = self._identifier(at - 2) if start < at else ""
        before = self._word(start - 1)
        if before in (".", "as") and not schema:
            return
        is_call = self._word(at + 1) == "("
        is_table = self._in_from[at] and before in ("from", "join", ",", "(", "only") and not is_call
        relation = f"{schema}.{name}" if schema == "information_schema" else name
        if (is_table or before == "table") and relation in RELATIONS and self._word(at + 1) != ".":
            self.reads_catalog = True
            self._replace(start, at, self._objects.relation(relation))
        elif is_table and (schema or name == "pg_prepared_statements"):
            raise NotFoundError(f"the catalog has no table {schema or 'pg_catalog'}.{name}")
        elif before == "::" or (before == "as" and not is_call):
            self._replace(start, at, self._texts[at])
        elif is_call and name == "pg_partition_ancestors" and not self._in_from[at]:
            self._replace(start, at, self._objects.function("no_oids"))
        elif is_call and (name in TABLE_FUNCTIONS or name in FUNCTIONS) and name not in _OWN_HELPERS:
            self._replace(start, at, self._objects.function(name))
        elif is_call and _CATALOG_FUNCTION.fullmatch(name):
            raise InvalidError(f"Catalog Error: Function with name {name} does not exist in this server's catalog")
        elif self._word(at) in _WITHOUT_PARENTHESES and self._word(at + 1) != "." and not is_table:
            reads_no_table = self._word(0) == "select" and "from" not in self._words
            names_catalog = "pg_catalog" in self._words or "information_schema" in self._words
            if name != "user" or reads_no_table or names_catalog:  # DuckDB lets a column be called user
                self._replace(start, at, self._objects.function(name) + "()")
        elif schema:
            self._replace(start, at, f"{SCHEMA}.{name}" if self._word(at + 1) == "." else self._texts[at])

    def _operand(self, last: int) -> int:
        """Returns where the operand of a cast begins."""
        first = last
        if self._word(last) in (")", "]"):
            first = self._partners.get(last, 0)
            before = self._word(first - 1)
            if before in (")", "]") or (before[-1:].isalnum() and before not in _BEFORE_PARENTHESES):
                return self._operand(first - 1)
        elif self._word(first - 1) in (".", "::"):
            return self._operand(first - 2)
        return first

    def _cast(self, at: int) -> None:
        """Takes the index of a type's name."""
        name, start = self._word(at), self._start(at)
        if self._identifier(at) in _REGISTERED:
            name = self._identifier(at)
        if self._word(start - 1) == "::":
            first, last = self._operand(start - 2), at
            operand = (first, start - 2)
        elif self._word(start - 1) == "as" and self._word(self._partners.get(at + 1, 0) - 1) == "cast":
            first, last = self._partners[at + 1] - 1, at + 1
            operand = (first + 2, start - 2)
        else:
            return
        if name in _REGISTERED:
            value = "".join(self._gaps[each] + self._texts[each] for each in range(operand[0], operand[1] + 1))
            if self._word(last + 1) == "[":
                self._replace(first, last + 2, f"list_transform({value}, lambda p: {self._objects.function(name)}(p))")
            else:
                self._replace(first, last, self._registered(name, value, first, last))
        elif name in ("oid", "name"):
            self._replace(start, at, TYPES[name])
        elif name == '"char"':
            self._replace(start, at, CHAR)

    def _registered(self, kind: str, value: str, first: int, last: int) -> str:
        """A value of regclass and its like is a number and a name at once. What stands around the cast decides which it is here."""
        constant = re.fullmatch(r"[(\s]*'((?:[^']|'')*)'[)\s]*", value)
        if kind == "regproc":
            return value.replace("'pg_catalog.", "'")
        next_type = self._word(last + 4 if self._word(last + 2) == "pg_catalog" else last + 2)
        if constant is None:
            is_number = self._word(last + 1) in ("::", "as") and next_type == "oid"
            if is_number or self._word(first - 1) == "=" or self._word(last + 1) in ("=", "!", "<"):
                return f"{self._objects.function('table_oid')}({value})" if kind == "regclass" else value
            return f"{self._objects.function(kind)}({value})"
        text = constant[1].replace("''", "'")
        oid = int(text) if text.isdecimal() else self._objects.find(kind, text)
        is_shown = self._word(last + 1) == "::" and next_type != "oid"
        return f"{self._objects.function(kind)}({oid}::UINTEGER)" if is_shown else f"({oid}::UINTEGER)"

    def _syntax(self, at: int) -> None:
        word, after = self._word(at), self._word(at + 1)
        if self._texts[at].isidentifier() and self._texts[at].lower() == word:
            self._texts[at] = word
        end = self._partners.get(at + 1, at)  # of the parentheses or brackets that follow
        if word == "operator" and after == "(":
            self._replace(at, end, "".join(self._words[at + 4 : end]))
        elif self._word(at - 1) == "as" and word in ("collate", "check", "default", "table", "column"):
            self._texts[at] = f'"{word}"'
        elif word == "collate" and self._identifier(at + 1) in ("pg_catalog", "default", "c"):  # DuckDB's default
            self._replace(at, at + 3 if self._word(at + 2) == "." else at + 1, "")
        elif word in ("indkey", "indoption") and after == "[":  # these arrays begin at 0
            self._texts[at + 1] = "[1 + "
        elif word == "generate_subscripts" and self._word(end - 3) == "indkey":
            self._texts[at] = "(" + self._texts[at]
            self._texts[end] += " - 1)"
        elif word == "generate_series" and after == "(" and not self._in_from[at] and self._word(at - 2) != "unnest":
            self._texts[at] = "unnest(" + self._texts[at]  # DuckDB would give one list
            self._texts[end] += ")"
        elif word == "'{0}'" and self._word(at - 1) == "=":  # psql compares the roles of a policy with it
            self._texts[at] = "[0]"
        elif after == "(" and self._in_from[at] and self._word(self._start(at) - 1) in ("from", "join", ",", "lateral"):
            self._function_in_from(at, end)

    def _column(self, at: int) -> None:
        """A regproc is stored as its name, but beside a number it is one. The text of a vector has spaces and no brackets."""
        kind = self._objects.column_types.get(self._identifier(at))
        if kind not in ("regproc", "int2vector", "oidvector"):
            return
        first = self._operand(at)
        before = " ".join(map(self._identifier, range(first - 3, first)))
        after = " ".join(map(self._identifier, range(at + 1, at + 6)))
        if kind == "regproc" and (_NUMBER_BEFORE.search(before) or _NUMBER_AFTER.match(after)):
            self._texts[first] = f"{self._objects.function('function_oid')}({self._texts[first]}"
            self._texts[at] += ")"
        elif kind != "regproc" and re.match(r":: (pg_catalog \. )?(text|varchar)\b(?! \[)", after):
            self._texts[first] = f"array_to_string({self._texts[first]}"
            self._texts[at] += ", ' ')"

    def _function_in_from(self, at: int, end: int) -> None:
        """In PostgreSQL any function can stand for a table, whose only column has the table's alias."""
        alias = end + 1 + (self._word(end + 1) == "as")
        if self._word(at) == "string_to_array" or self._word(at) in FUNCTIONS.keys() - _OWN_HELPERS:
            self._texts[self._start(at)] = "(SELECT " + self._texts[self._start(at)]
            self._texts[end] += f' AS "{self._word(at)}")'
        elif self._word(at) == "unnest" and self._word(self._operand(end - 1) - 1) == ",":
            is_numbered = self._word(end + 2) == "ordinality"
            self._replace(self._start(at), at, self._objects.function("unnest_two" + "_numbered" * is_numbered))
            self._replace(end, end + 2 * is_numbered, ")")
        elif self._word(at) not in ("generate_series", "unnest"):
            return
        is_alias = self._word(alias).isidentifier() and self._word(alias) not in _CLAUSES | {
            "with",
            "join",
            "left",
            "cross",
        }
        if is_alias and self._word(alias + 1) != "(":
            self._texts[alias] += f"({self._texts[alias]})"


def _partners(words: list[str]) -> dict[int, int]:
    """Maps the index of each parenthesis or bracket to that of its other half."""
    partners = {}
    opened = []
    for at, word in enumerate(words):
        if word in ("(", "["):
            opened.append(at)
        elif word in (")", "]") and opened:
            partners[at] = opened.pop()
            partners[partners[at]] = at
    return partners


def _in_from(words: list[str]) -> list[bool]:
    """Tells of each token whether a table could stand there: in a FROM clause, but not in a condition or in arguments."""
    found = []
    clauses = [""]
    for before, word in zip(["", *words], words, strict=False):
        if word in ("(", "["):
            clauses.append("from" if clauses[-1] == "from" and before in ("from", "join", ",", "(") else "")
        elif word in (")", "]") and len(clauses) > 1:
            clauses.pop()
        elif word == "join" or (word == "," and clauses[-1] == "on"):
            clauses[-1] = "from"
        elif word in _CLAUSES and before != "distinct":
            clauses[-1] = word
        found.append(clauses[-1] == "from")
    return found
