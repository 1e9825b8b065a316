"""Finds the names in SQL text. DuckDB parses it; this only decides what must exist beforehand."""

import re
from collections import Counter
from collections.abc import Iterator, Mapping
from dataclasses import dataclass

_LETTER = r"[^\s\x00-\x40\x5b-\x5e\x60\x7b-\x7f]"  # with the underscore, and all that is not ASCII
_TOKEN = re.compile(
    r"""(?P<comment>--[^\n\r]*)|/\*"""
    r"""|[eE]'(?:[^'\\]|\\.|'')*'|[xX]'[^']*'|'(?:[^']|'')*'"""
    rf"""|\$(?P<tag>(?:{_LETTER}(?:{_LETTER}|\d)*)?)\$.*?\$(?P=tag)\$"""
    rf"""|"(?P<quoted>(?:[^"]|"")*)"|(?P<word>{_LETTER}(?:{_LETTER}|[\d$])*|\d\w*)|\S""",
    re.DOTALL,
)
_COMMENT_MARK = re.compile(r"/\*|\*/")
_RESTRICTION = re.compile(
    r"\b(?:where|and) (?:\w+ \. )*(?P<column>\w+) (?P<operator>=|<|>|in|between) (?:[=(-] )*"
    r"(?:[\d'?$]|(?:date|timestamp|timestamptz|now|today|current_date|current_timestamp) )"
)
_BARE_COUNT = re.compile(r"select count \( \*? ?\)(?: as \w+)? from \w+(?: \. \w+)*")


@dataclass(frozen=True)
class Token:
    text: str  # of a name, without its quotes
    is_name: bool
    start: int
    end: int


class Statement:
    """One statement, without its semicolon."""

    def __init__(self, text: str) -> None:
        self.text = text
        self.tokens = list(_tokens(text))
        self.words = [token.text.lower() for token in self.tokens]

    def names(self) -> Iterator[tuple[str | None, str]]:
        """Yields what may be tables as they are spelt, each with the name before its dot."""
        words = ["", "", *self.words, ""]
        for at, token in enumerate(self.tokens):
            if token.is_name and words[at + 3] != "." and words[at + 1] != "as":
                yield (self.tokens[at - 2].text if words[at + 1] == "." and at > 1 else None), token.text

    def uses(self) -> Counter[str]:
        """Counts the names in lower case. A column with a table's name counts too."""
        return Counter(name.lower() for _, name in self.names())

    def restrictions(self) -> dict[str, str]:
        """Guesses which columns a WHERE clause compares with constants, and how. The names are in lower case."""
        found = {}
        for match in _RESTRICTION.finditer(" ".join(map(_shape, self.tokens))):
            found[match["column"]] = match["operator"]
        return {} if "or" in self.words else found

    def is_bare_count(self) -> bool:
        """Guesses whether the statement only counts all rows of one table."""
        return bool(_BARE_COUNT.fullmatch(" ".join(map(_shape, self.tokens))))

    def repeats_a_subquery(self) -> bool:
        """Reports whether a query of a WITH clause may be used twice. PIVOT reads its source twice."""
        if not {"pivot", "pivot_wider", "recursive"}.isdisjoint(self.words):
            return True
        uses = self.uses()
        depth = 0
        candidates: dict[int, str] = {}  # at each depth, the name after the latest WITH or comma
        for before, word, after in zip(["", *self.words], self.words, [*self.words[1:], ""], strict=False):
            depth += {"(": 1, ")": -1}.get(word, 0)
            if before in ("with", ","):
                candidates[depth] = word
            if word == "as" and after in ("(", "not") and uses[candidates.get(depth, "")] > 2:
                return True
        return False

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

    def without_temporary(self) -> "Statement":
        token = next(token for token in self.tokens if token.text.lower() in ("temp", "temporary"))
        return Statement(self.text[: token.start] + self.text[token.end :])

    def replaced(self, texts: Mapping[int, str]) -> "Statement":
        """Returns the statement with other texts in the place of the tokens at some indexes."""
        parts = []
        end = 0
        for at in sorted(texts):
            parts += [self.text[end : self.tokens[at].start], texts[at]]
            end = self.tokens[at].end
        return Statement("".join(parts) + self.text[end:]) if texts else self


def split(text: str) -> list[Statement]:
    ends = [token.start for token in _tokens(text) if token.text == ";" and not token.is_name]
    starts = [0, *(end + 1 for end in ends)]
    statements = (Statement(text[start:end]) for start, end in zip(starts, [*ends, len(text)], strict=True))
    return [statement for statement in statements if statement.words]


def _shape(token: Token) -> str:
    """Hides the words within a string."""
    return "'" if not token.is_name and len(token.text) > 1 else token.text.lower()


def _without_block_comments(text: str) -> Iterator[re.Match[str]]:
    """Block comments nest. One that is not closed is the last token, so that DuckDB gets to refuse it."""
    at = 0
    while match := _TOKEN.search(text, at):
        at = match.end()
        if match[0] != "/*":
            yield match
            continue
        depth = 1
        while depth and (mark := _COMMENT_MARK.search(text, at)):
            depth += 1 if mark[0] == "/*" else -1
            at = mark.end()
        if depth:
            yield match
            return


def _tokens(text: str) -> Iterator[Token]:
    for match in _without_block_comments(text):
        if match["quoted"] is not None:
            yield Token(match["quoted"].replace('""', '"'), True, *match.span())
        elif match["comment"] is None:
            yield Token(match[0], match["word"] is not None, *match.span())
