"""What must exist before DuckDB runs a statement, and how often it reads each table.

DuckDB gives a syntax tree only of a query. Of any other statement this has the tokens, and the trees of its queries.
"""

from collections import Counter
from collections.abc import Iterator, Mapping
from functools import cached_property, lru_cache

from .node import Node, walk
from .parser import Token, parse, tokenize

PIVOTS = {"pivot", "pivot_wider"}
_QUERY_WORDS = {"select", "from", "with", "values", "unpivot", "pivot_longer", *PIVOTS}
_RESTRICTING = ("=", "in", "<", "<=", ">", ">=")
CLOCKS = ("current_date", "current_timestamp")  # which are parsed as columns
_BARE_SELECT = {"type", "select_list", "from_table", "aggregate_handling"}
_SHORT_CHARACTERS = 1 << 14


@lru_cache(maxsize=4)  # several steps read the same statement
def _short_tokens(text: str) -> tuple[Token, ...]:
    return tuple(tokenize(text))


class Statement:
    """One statement, without its semicolon."""

    def __init__(self, text: str) -> None:
        self.text = text
        self.tokens: list[Token] = list(_short_tokens(text) if len(text) < _SHORT_CHARACTERS else tokenize(text))
        self.words = [token.text.lower() for token in self.tokens]

    def keyword(self, at: int) -> str:
        """Returns a token in lower case, or nothing if it is a name in quotes or beyond the end."""
        return self.words[at] if at < len(self.tokens) and self.text[self.tokens[at].start] != '"' else ""

    def starts_query(self, at: int) -> bool:
        return self.keyword(at) in _QUERY_WORDS

    def closing(self, at: int) -> int:
        """Returns the index of the parenthesis that closes the one at an index, or else that of the last token."""
        depth = 0
        for end in range(at, len(self.tokens)):
            depth += {"(": 1, ")": -1}.get(self.keyword(end), 0)
            if depth == 0:
                return end
        return len(self.tokens) - 1

    def outside_parentheses(self) -> Iterator[int]:
        """Yields the indexes of those tokens."""
        at = 0
        while at < len(self.tokens):
            if self.keyword(at) == "(":
                at = self.closing(at)
            else:
                yield at
            at += 1

    def rest(self, at: int) -> str:
        """Returns the text from the token at an index on."""
        return self.text[self.tokens[at].start :] if at < len(self.tokens) else ""

    def with_quoted_default(self) -> Statement:
        """The server's default database is a reserved word of DuckDB."""
        found = (at for at, word in enumerate(self.words) if word == "default" and self.keyword(at + 1) == ".")
        return self.replaced(dict.fromkeys(found, '"default"'))

    @cached_property
    def document(self) -> Node:
        return parse(self.with_quoted_default().text)

    @cached_property
    def final_query(self) -> Statement | None:
        """The end of a statement that is no query, from its first clause of one."""
        for at in self.outside_parentheses():
            if self.starts_query(at):
                return Statement(self.rest(at)) if at else None
            if self.keyword(at) == "where":
                return Statement("SELECT 1 " + self.rest(at))
        return None

    def subqueries(self) -> Iterator[tuple[int, int]]:
        """Yields the indexes of the parentheses around each outermost subquery."""
        at = 0
        while at < len(self.tokens):
            if self.keyword(at) == "(" and self.starts_query(at + 1):
                opening, at = at, self.closing(at)
                yield opening, at
            at += 1

    @cached_property
    def whole_tree(self) -> list[Node] | None:
        """The nodes of one query that has all that the statement reads, if there is such a query."""
        if "statements" in self.document:
            return list(walk(self.document["statements"]))
        query = self.final_query
        if query is None or self.keyword(0) not in ("create", "explain"):
            return None
        has_all = len(list(self.subqueries())) == len(list(query.subqueries()))
        return query.whole_tree if has_all else None

    @cached_property
    def nodes(self) -> list[Node]:
        """The nodes of the trees of all queries in the statement. Invalid SQL has none."""
        if self.whole_tree is not None or self.document["error_type"] != "not implemented":
            return self.whole_tree or []
        numbered = self.with_numbered_parameters()
        if numbered is not self:
            return numbered.nodes
        nodes: list[Node] = []
        stand_ins: dict[int, str] = {}
        for opening, closing in self.subqueries():
            nodes += Statement(self.text[self.tokens[opening].end : self.tokens[closing].start]).nodes
            stand_ins |= dict.fromkeys(range(opening + 2, closing), "") | {opening + 1: "SELECT 1"}
        outer = self.replaced(stand_ins)
        if "statements" not in outer.document and outer.final_query is not None:
            outer = outer.final_query
        return nodes + list(walk(outer.document.get("statements")))

    def with_numbered_parameters(self) -> Statement:
        """Writes ? as $1 and so on, so that a part of the statement has the same parameters."""
        marks = [at for at in range(len(self.tokens)) if self.keyword(at) == "?"]
        return self.replaced({at: f" ${number} " for number, at in enumerate(marks, 1)})

    def names(self) -> Iterator[tuple[str | None, str]]:
        """Yields the tables as they are spelt, each with its schema. Without a tree, every name may be one."""
        if self.whole_tree is None:
            for at, token in enumerate(self.tokens):
                if token.is_name and self.keyword(at + 1) != ".":
                    is_qualified = at > 1 and self.keyword(at - 1) == "."
                    yield (self.tokens[at - 2].text if is_qualified else None), token.text
            return
        for node in self.whole_tree:
            if node.type == "BASE_TABLE":
                yield node.schema_name or None, node.table_name

    def uses(self) -> Counter[str]:
        """Counts the uses of tables, views and macros, by their names in lower case. It may count too many."""
        uses = Counter(name.lower() for _, name in self.names())
        if self.whole_tree is None and (created := self.created()):
            uses[created[1]] -= 1
        for node in self.whole_tree or ():
            if "function_name" in node:
                uses[node.function] += 1
            if node.type == "TABLE_FUNCTION":  # such as histogram(t, x), which reads t twice
                uses.update(2 * [each.column for each in node.call.arguments if each.column])
        return uses

    def restrictions(self) -> dict[str, str]:
        """Returns the columns that a WHERE clause limits by constants, in lower case, each with the operator."""
        found = {}
        conditions = [node.where for node in self.nodes if "where_clause" in node]
        for condition in conditions:  # which grows
            if condition.type == "CONJUNCTION_AND":
                conditions += condition.arguments
            for left, operator, right in condition.comparisons():
                column = left.column
                if column and operator in _RESTRICTING and _is_constant(right):
                    found[column] = operator
        return found

    def is_bare_count(self) -> bool:
        """Reports whether the statement only counts all rows of one table."""
        match self.document.get("statements"):
            case [{"node": {"select_list": [count], "from_table": {"type": "BASE_TABLE"} as table} as query}]:
                is_count = count.kind == "FUNCTION" and count["function_name"] == "count_star"
                clauses = {key for key, value in query.items() if value}
                return is_count and "filter" not in count and "sample" not in table and clauses <= _BARE_SELECT
        return False

    def repeats_a_subquery(self) -> bool:
        """Reports whether a query of a WITH clause may be used twice. PIVOT reads its source twice."""
        if not PIVOTS.isdisjoint(self.words):
            return True
        if self.whole_tree is None:
            return "with" in self.words
        uses = self.uses()
        named = (name for node in self.whole_tree for name, _, _ in node.named_queries)
        return any(uses[name] > 1 for name in named)  # as a recursive one is

    def computes_names(self) -> bool:
        """Reports whether the statement may read tables whose names are values, which its text need not have."""
        pairs = zip(self.words, self.words[1:], strict=False)
        return any(word in ("query", "query_table") and after == "(" for word, after in pairs)

    def created(self) -> tuple[str, str, bool] | None:
        """Returns the kind and the name of what a CREATE statement makes, and whether that is temporary."""
        if self.words[:1] != ["create"]:
            return None
        words = [word for word in self.words if word not in ("or", "replace", "recursive", "if", "not", "exists")]
        temporary = words[1:2] in (["temp"], ["temporary"])
        rest = [*words[2 if temporary else 1 :], "", ""]
        at = 1
        while rest[at + 1 : at + 2] == ["."]:
            at += 2
        return rest[0], rest[at], temporary

    def without_temporary(self) -> Statement:
        token = next(token for token in self.tokens if token.text.lower() in ("temp", "temporary"))
        return Statement(self.text[: token.start] + self.text[token.end :])

    def replaced(self, texts: Mapping[int, str]) -> Statement:
        """Returns the statement with other texts in the place of the tokens at some indexes."""
        parts = []
        end = 0
        for at in sorted(texts):
            parts += [self.text[end : self.tokens[at].start], texts[at]]
            end = self.tokens[at].end
        return Statement("".join(parts) + self.text[end:]) if texts else self


def split(text: str) -> list[Statement]:
    """Keeps text that is not valid, such as a comment that is not closed, so that DuckDB gets to refuse it."""
    whole = Statement(text)
    ends = [token.start for at, token in enumerate(whole.tokens) if whole.keyword(at) == ";"]
    starts = [0, *(end + 1 for end in ends)]
    parts = (
        [Statement(text[start:end]) for start, end in zip(starts, [*ends, len(text)], strict=True)] if ends else [whole]
    )
    return [part for part in parts if part.words or (part.text.strip() and "error_type" in part.document)]


def _is_constant(expression: Node) -> bool:
    return all(node.kind != "SUBQUERY" and node.column in (None, *CLOCKS) for node in walk(expression))
