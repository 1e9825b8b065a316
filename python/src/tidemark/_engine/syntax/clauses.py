"""Divides INSERT, UPDATE, DELETE and MERGE into their clauses, of which DuckDB has no syntax tree. Expressions stay text."""

from collections.abc import Iterator
from dataclasses import dataclass, field
from itertools import accumulate

from tidemark._client.errors import InvalidError
from tidemark._engine.errors import NotSupportedError, ParseError, UndefinedObjectError

from .statement import Statement
from .target import DELETE, INSERT, Target

UPDATE, MERGE = "UPDATE", "MERGE"
NOTHING = "DO NOTHING"
# The rows that a clause applies to: those of both sides, those that only the source has, and those that only the target has.
MATCHED, NEW, UNMATCHED = "matched", "new", "unmatched"

_OPENING = {"(", "[", "{", "case"}
_CLOSING = {")", "]", "}", "end"}
_VERBS = ("insert", "update", "delete", "merge")


class Part:
    """Consecutive tokens of a statement. Reading them removes them."""

    def __init__(self, statement: Statement, start: int, end: int) -> None:
        self._statement = statement
        self._start = start
        self._end = end

    def __bool__(self) -> bool:
        return self._start < self._end

    @property
    def text(self) -> str:
        tokens = self._statement.tokens
        return self._statement.text[tokens[self._start].start : tokens[self._end - 1].end] if self else ""

    @property
    def indexes(self) -> range:
        return range(self._start, self._end)

    def copy(self) -> Part:
        """Returns one that can be read without removing tokens from this."""
        return Part(self._statement, self._start, self._end)

    def peek(self, ahead: int = 0) -> str:
        return self._statement.keyword(self._start + ahead) if self._start + ahead < self._end else ""

    def take(self, *words: str) -> bool:
        found = all(self.peek(ahead) == word for ahead, word in enumerate(words))
        self._start += len(words) if found else 0
        return found

    def expect(self, *words: str) -> None:
        if not self.take(*words):
            raise self.unexpected()

    def expect_end(self) -> None:
        if self:
            raise self.unexpected()

    def unexpected(self) -> InvalidError:
        tokens = self._statement.tokens
        place = f'at or near "{tokens[self._start].text}"' if self._start < len(tokens) else "at end of input"
        return ParseError(f"syntax error {place}")

    def required(self) -> str:
        """Returns the text, which must not be empty."""
        if not self:
            raise self.unexpected()
        return self.text

    def _outside(self) -> Iterator[int]:
        """Yields the indexes of the tokens that are in no brackets or CASE."""
        keyword = self._statement.keyword
        depth = 0
        for at in range(self._start, self._end):
            word = "" if keyword(at - 1) == "." else keyword(at)
            if depth == 0 and word and (word, keyword(at - 1)) != ("from", "distinct"):
                yield at
            depth += (word in _OPENING) - (word in _CLOSING)

    def until(self, *endings: str) -> Part:
        """Takes the tokens before the first of some endings, each of one or more words, or else all."""
        keyword = self._statement.keyword
        phrases = [ending.split() for ending in endings]
        starts = (at for at in self._outside() if any([keyword(at + n) for n in range(len(each))] == each for each in phrases))
        taken = Part(self._statement, self._start, next(starts, self._end))
        self._start = taken._end
        return taken

    def items(self) -> list[Part]:
        """Takes all tokens, divided at their commas."""
        items = [self.until(",")]
        while self.take(","):
            items.append(self.until(","))
        return items

    def parenthesized(self) -> Part:
        closing = self._statement.closing(self._start)
        self.expect("(")
        if closing >= self._end or self._statement.keyword(closing) != ")":
            raise Part(self._statement, self._end, self._end).unexpected()
        inner = Part(self._statement, self._start, closing)
        self._start = closing + 1
        return inner

    def name(self) -> str:
        if not self or not self._statement.tokens[self._start].is_name:
            raise self.unexpected()
        self._start += 1
        return self._statement.tokens[self._start - 1].text

    def path(self) -> list[str]:
        path = [self.name()]
        while self.take("."):
            path.append(self.name())
        return path

    def names(self) -> list[str]:
        """Takes a list in parentheses."""
        inner = self.parenthesized()
        names = [inner.name()]
        while inner.take(","):
            names.append(inner.name())
        inner.expect_end()
        return names

    def starts_query(self) -> bool:
        """Reports whether a query comes next, in any number of parentheses."""
        ahead = 0
        while self.peek(ahead) == "(":
            ahead += 1
        return self._statement.starts_query(self._start + ahead)


@dataclass
class Clause:
    """A WHEN of MERGE. The other statements have one or two such clauses, too."""

    rows: str  # MATCHED, NEW or UNMATCHED
    action: str  # INSERT, UPDATE, DELETE or NOTHING
    condition: str = ""
    columns: list[str] | None = None
    values: list[str] = field(default_factory=list)
    parts: list[Part] = field(default_factory=list)  # the tokens of the values, as they were written


@dataclass
class Clauses:
    target: Target
    named_queries: str = ""  # of WITH
    is_recursive: bool = False
    source: str = ""  # what follows FROM or USING, or the query of an INSERT
    source_alias: str = ""
    inserted: Part | None = None  # the tokens of the query of an INSERT
    condition: str = ""  # of WHERE, or of MERGE's ON
    clauses: list[Clause] = field(default_factory=list)
    has_conflict: bool = False
    conflict_columns: list[str] | None = None
    returning: list[str] = field(default_factory=list)

    @property
    def is_plain_insert(self) -> bool:
        return self.target.command == INSERT and not (self.has_conflict or self.returning or self.named_queries)


def changed_table(statement: Statement) -> Target | None:
    """Returns None for any other statement, and for one that does not begin rightly."""
    try:
        begun = _begin(statement)
    except InvalidError:
        return None
    return begun and begun[0].target


def clauses_of(statement: Statement) -> Clauses:
    """Takes a statement that has a `changed_table`, and whose parameters have numbers or names."""
    begun = _begin(statement)
    assert begun is not None
    found, rest = begun
    depths = list(accumulate((word == "(") - (word == ")") for word in map(statement.keyword, range(len(statement.tokens)))))
    if min(depths) < 0 or depths[-1] > 0:  # a clause could end the parentheses that its query puts around it
        raise ParseError("the statement's parentheses do not match")
    body = rest.until("returning")
    {INSERT: _insert, UPDATE: _update, DELETE: _delete, MERGE: _merge}[found.target.command](found, body)
    body.expect_end()
    if rest.take("returning"):
        found.returning = [item.required() for item in rest.items()]
    return found


def _begin(statement: Statement) -> tuple[Clauses, Part] | None:
    """Reads up to the end of the table's name."""
    if statement.keyword(0) not in ("with", *_VERBS):
        return None
    rest = Part(statement, 0, len(statement.tokens))
    found = Clauses(Target(""))
    if rest.take("with"):
        found.is_recursive = rest.take("recursive")
        found.named_queries = rest.until("select", "values", "from", *_VERBS).text
    verb = rest.peek()
    if verb not in _VERBS:
        return None
    rest.expect(verb)
    found.target.command = verb.upper()
    if verb == "insert":
        found.target.replaces = rest.take("or", "replace")
        found.has_conflict = rest.take("or", "ignore")
    if verb != "update":
        rest.expect("from" if verb == "delete" else "into")
    rest.take("only")
    found.target.path = rest.path()
    return found, rest


def _alias(rest: Part, *following: str) -> str:
    return rest.name() if rest.take("as") or (rest and rest.peek() not in following) else ""


def _update(found: Clauses, rest: Part) -> None:
    found.target.alias = _alias(rest, "set")
    rest.expect("set")
    found.clauses = [_assignments(Clause(MATCHED, UPDATE), rest.until("from", "where"))]
    _source_and_condition(found, rest, "from")


def _delete(found: Clauses, rest: Part) -> None:
    found.target.alias = _alias(rest, "using", "where")
    found.clauses = [Clause(MATCHED, DELETE)]
    _source_and_condition(found, rest, "using")


def _source_and_condition(found: Clauses, rest: Part, keyword: str) -> None:
    if rest.take(keyword):
        found.source = rest.until("where").required()
    if rest.take("where"):
        found.condition = rest.until().required()


def _assignments(clause: Clause, rest: Part) -> Clause:
    clause.columns = []
    for item in rest.items():
        if item.peek() != "(":
            clause.columns.append(item.name())
            item.expect("=")
            _add_values(clause, [item])
            continue
        clause.columns += item.names()
        item.expect("=")
        item.take("row")
        if item.starts_query():
            raise NotSupportedError("a subquery can give only one column its value; use UPDATE with FROM")
        _add_values(clause, item.parenthesized().items())
        item.expect_end()
    return clause


def _add_values(clause: Clause, values: list[Part]) -> None:
    for value in values:
        clause.values.append(value.required())
        clause.parts.append(value)


def _insert(found: Clauses, rest: Part) -> None:
    if rest.take("as"):
        found.target.alias = rest.name()
    found.target.by_name = rest.take("by", "name")
    rest.take("by", "position")
    if rest.peek() == "(" and not rest.starts_query():
        found.target.columns = rest.names()
    rest.take("overriding", "system", "value")
    found.inserted = rest.until("on conflict")
    found.source = found.inserted.required()
    found.source_alias = "excluded"
    if not rest.take("on", "conflict"):
        return
    found.has_conflict = True
    if rest.peek() == "(":
        found.conflict_columns = rest.names()
    elif rest.take("on", "constraint"):  # a table has only that of its primary key
        if not rest.name().endswith("_pkey"):
            raise UndefinedObjectError("a table's only constraint is its primary key; name its columns after ON CONFLICT")
        found.conflict_columns = []
    if rest.take("do", "nothing"):
        return
    rest.expect("do", "update", "set")
    clause = _assignments(Clause(MATCHED, UPDATE), rest.until("where"))
    if rest.take("where"):
        clause.condition = rest.until().required()
    found.clauses = [clause]


def _merge(found: Clauses, rest: Part) -> None:
    found.target.alias = _alias(rest, "using")
    rest.expect("using")
    source = rest.until("on")
    found.source = source.required()
    if source.peek() != "(":
        found.source_alias = source.path()[-1]
    if source.peek() == "(":
        source.parenthesized()
    source.take("with", "ordinality")
    found.source_alias = _alias(source, "join") or found.source_alias
    if source.peek() == "(":
        source.names()
    if source or not found.source_alias:
        raise NotSupportedError("the source of MERGE must be one table, or a query in parentheses with an alias")
    rest.expect("on")
    found.condition = rest.until("when").required()
    rest.expect("when")
    found.clauses = [_when(rest.until("when"))]
    while rest.take("when"):
        found.clauses.append(_when(rest.until("when")))


def _when(rest: Part) -> Clause:
    clause = Clause(MATCHED, NOTHING)
    if rest.take("not", "matched", "by", "source"):
        clause.rows = UNMATCHED
    elif rest.take("not", "matched"):
        clause.rows = NEW
        rest.take("by", "target")
    else:
        rest.expect("matched")
    if rest.take("and"):
        clause.condition = rest.until("then").required()
    rest.expect("then")
    if clause.rows == NEW and rest.take("insert"):
        clause.action = INSERT
        clause.columns = rest.names() if rest.peek() == "(" else None
        rest.take("overriding", "system", "value")
        rest.expect("values")
        _add_values(clause, rest.parenthesized().items())
    elif clause.rows != NEW and rest.take("update", "set"):
        clause.action = UPDATE
        _assignments(clause, rest)
    elif clause.rows != NEW and rest.take("delete"):
        clause.action = DELETE
    else:
        rest.expect("do", "nothing")
    rest.expect_end()
    return clause
