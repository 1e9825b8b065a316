"""The pass for the functions that make JSON of other values."""

import json
from collections.abc import Sequence
from typing import Any

from tidemark._client.quoting import quote_name, quote_text
from tidemark._engine.syntax.lineage import Source, Stored, alias_of
from tidemark._engine.syntax.node import Node
from tidemark._engine.syntax.parser import VARIABLE
from tidemark._engine.syntax.tree import Tree, detailed_type_name

from .corrections import is_written
from .digits import PROTECTED_JSON, Scales, restored, without_added_zeros
from .numbers import DECIMAL, NUMERIC_SCALE
from .session import Session
from .texts import JSON_FLOAT, WITH_LEADING_ZERO, is_hashed


def keep_json_values(tree: Tree, session: Session) -> None:
    """DuckDB would pass their decimals and the numbers of their JSON through floats, and make a string of JSON that is stored as text."""
    calls = tree.calls("to_json", "row_to_json", "array_to_json", "json_object") if session.corrects_digits else []
    calls = [call for call in calls if is_written(call) and not is_hashed(tree, call)]
    if not calls:
        return
    values = [(call, call.arguments[1::2] if call.function == "json_object" else call.arguments[:1]) for call in calls]
    type_of = tree.types((each for _, operands in values for each in operands), _type_with_fields)
    protection = _Protection(tree, session)
    changes = [(call, [(each, protection.of(type_of(each) or "", [each])) for each in operands]) for call, operands in values]
    for call, templates in changes:
        for operand, template in templates:
            if template:
                tree.replace(operand, template, operand)
        if any(template for _, template in templates):
            tree.replace(call, restored("$1"), call)


def _type_with_fields(described: dict[str, Any]) -> str:
    """Is `detailed_type_name`, but a struct is a JSON object with the type of each field."""
    details = described.get("type_info") or {}
    if described["id"] in ("LIST", "ARRAY"):
        return _type_with_fields(details["child_type"]) + "[]"
    if described["id"] == "STRUCT":
        return json.dumps({each["first"]: _type_with_fields(each["second"]) for each in details["child_types"]})
    return detailed_type_name(described)


def _for_each(template: str, values: str) -> str:
    return f"list_transform({values}, lambda {VARIABLE}: {template.replace('$1', VARIABLE)})"


class _Protection:
    """Makes the templates that keep the digits of a value on its way into JSON."""

    def __init__(self, tree: Tree, session: Session) -> None:
        self._tree = tree
        self._tables = session.described()
        self._lineage = session.lineage(tree)
        self._scales = Scales(tree, session)

    def of(self, kind: str, sources: Sequence[Source]) -> str:
        """Takes the type of a value, and where it comes from. Returns nothing if it needs no change."""
        if kind.endswith("[]"):
            element = self.of(kind.removesuffix("[]"), sources)
            return element and _for_each(element, "$1")
        if kind.startswith("{"):
            return self._of_row(json.loads(kind), sources)
        if size := DECIMAL.fullmatch(kind):
            scale = self._kept_scale(int(size[2]), sources)
            text = WITH_LEADING_ZERO if scale is None else without_added_zeros("$1", scale)
            return f"chr(0) || {text}"
        if kind == "DOUBLE":
            return PROTECTED_JSON.replace("$1", JSON_FLOAT)
        return PROTECTED_JSON if kind == "JSON" or (kind == "VARCHAR" and self._is_json(sources)) else ""

    def _of_row(self, fields: dict[str, str], sources: Sequence[Source]) -> str:
        templates = {name: self.of(kind, self._field(sources, name)) for name, kind in fields.items()}
        if not any(templates.values()) or not all(fields):
            return ""
        changed = (f"{quote_name(name)} := {template.replace('$1', f'{VARIABLE}[{quote_text(name)}]')}" for name, template in templates.items() if template)
        return f"list_transform([$1], lambda {VARIABLE}: CASE WHEN {VARIABLE} IS NOT NULL THEN struct_update({VARIABLE}, {', '.join(changed)}) END)[1]"

    def _field(self, sources: Sequence[Source], name: str) -> list[Source]:
        """Returns the sources of a field, if some values are whole rows of a part of FROM."""
        found: list[Source] = []
        for row in self._lineage.origins(sources):
            if not isinstance(row, Node) or not row.column:
                continue
            queries = (each for each in self._tree.ancestors(row) if each.type == "SELECT_NODE")
            item = next((item for query in queries for item in query.from_table.joined()[0] if alias_of(item) == row.column.lower()), None)
            found += [source for each in (self._lineage.outputs(item) if item else ()) if each.name == name.lower() for source in each.sources]
        return found

    def _is_json(self, sources: Sequence[Source]) -> bool:
        origins = [each for each in self._lineage.origins(sources) if isinstance(each, Stored) or each.kind != "CONSTANT"]
        names = {self._tables[each.table].text_types.get(each.column, {}).get("name") if isinstance(each, Stored) else None for each in origins}
        return bool(names) and names <= {"json", "jsonb"}

    def _kept_scale(self, scale: int, sources: Sequence[Source]) -> int | None:
        """Returns the number of decimals beyond which a value has no zeros at its end, or None if it keeps all."""
        terms = [each for source in sources for each in self._scales.terms(source)]
        if any(map(self._scales.may_be_unscaled, sources)):
            type_of = self._tree.types(each for each in terms if isinstance(each, Node))
            found = [self._scales.of(each, type_of) for each in sources]
            return min(kept for kept, _ in found) if any(is_unscaled for _, is_unscaled in found) else None
        is_stored = all(isinstance(each, Stored) for each in self._lineage.origins(sources))
        return 0 if scale == NUMERIC_SCALE and not is_stored else None  # which a cast to numeric has given it
