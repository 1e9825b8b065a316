"""Writes the parameters of a statement as constants, without which DuckDB streams no result."""

import re
from collections.abc import Mapping
from typing import Any

from tidemark._engine.emulation.values import IS_TEXT
from tidemark._engine.errors import ParseError
from tidemark._engine.syntax.tree import Tree

from .constants import constant, elements, untyped_array

NUMBERED = "parameters are written $1, $2 and so on"
_VARCHAR = 1043  # its OID


class Parameters:
    """Serves one rewriting of a statement.

    If that is only described, its parameters have no values. Those without a type then stay, each use under its own name.
    """

    def __init__(self, given: list[dict[str, Any]], inferred: Mapping[str, str]) -> None:
        """inferred has the types of the uses that have stayed in an earlier rewriting."""
        self._given = given
        self._inferred = inferred
        self._uses = 0
        # These have the ids of the nodes to which DuckDB has given a type with fractions, where PostgreSQL may give another.
        self.inferred_fractions: set[int] = set()
        self.whole_numbers: set[int] = set()

    def next_use(self, identifier: str) -> str | None:
        """Returns what stands for a parameter: a constant, or $ and a name. Returns None unless it has a number."""
        if not re.fullmatch("[0-9]+", identifier):
            return None
        parameter = self._given[int(identifier) - 1]
        is_open_array = parameter.get("is_inferred") and parameter["type"] == "VARCHAR[]" and parameter["text"]
        if is_open_array and any(each is not None for each in elements(parameter["text"])):  # it may be of any type that is stored as text
            return untyped_array(parameter["text"])
        if "text" in parameter:
            return constant(parameter["text"], parameter["type"])
        if parameter["type"]:
            return constant(None, parameter["type"])
        self._uses += 1
        name = f"p{self._uses:07}_{int(identifier)}"
        return constant(None, self._inferred[name]) if name in self._inferred else f"${name}"

    def bind(self, tree: Tree) -> None:
        constants = []
        texts = []
        uses = [node for node in tree.nodes if node.kind == "PARAMETER"]
        for node in sorted(uses, key=lambda use: use["query_location"]):
            text = self.next_use(node.identifier)
            if text is None:
                continue
            given = self._given[int(node.identifier) - 1]
            if given.get("is_inferred") and given["type"] in ("REAL", "DOUBLE", "DECIMAL"):
                self.inferred_fractions.add(id(node))
                if re.fullmatch(r"\s*[+-]?\d{1,18}\s*", given["text"] or ""):
                    self.whole_numbers.add(id(node))
            if given.get("oid") == _VARCHAR and not given.get("is_inferred"):  # as JDBC sends a string
                texts.append(node)
            if text.startswith("$"):
                tree.will_change(node)
                node["identifier"] = text.removeprefix("$")
            else:
                constants.append((node, text))
        tree.replace_each(constants)
        for node in texts:
            node[IS_TEXT] = True


def number_of(name: str) -> str:
    """Takes the name of a use that has stayed, and returns the number that the client has given its parameter."""
    if not (parts := re.fullmatch(r"p\d{7}_(\d+)", name)):
        raise ParseError(NUMBERED)
    return parts[1]
