"""The package's three parts use each other only through public names, and in one direction. These tests need no server."""

import ast
import unittest
from collections.abc import Iterator
from pathlib import Path

import tidemark

PARTS = ["_client", "_engine", "_server"]  # each may import those before it
ROOT = Path(tidemark.__file__).parent


def modules() -> Iterator[tuple[str, str, ast.Module]]:
    """Yields the part, the path and the tree of each."""
    for part in PARTS:
        for path in sorted((ROOT / part).rglob("*.py")):
            yield part, str(path.relative_to(ROOT)), ast.parse(path.read_text())


def is_private(name: str) -> bool:
    return name.startswith("_") and not name.endswith("__")


def is_own(node: ast.Attribute) -> bool:
    return ast.unparse(node.value) in ("self", "cls", "super()")


def private_members(tree: ast.AST) -> set[str]:
    """Returns those that the classes in a tree define, or use on their own instances."""
    names = {node.attr for node in ast.walk(tree) if isinstance(node, ast.Attribute) and is_own(node)}
    for each in ast.walk(tree):
        if isinstance(each, ast.ClassDef):
            names |= {node.name for node in each.body if isinstance(node, ast.FunctionDef)}
    return set(filter(is_private, names))


class Parts(unittest.TestCase):
    def test_every_module_is_in_a_part(self) -> None:
        self.assertEqual({path.relative_to(ROOT).parts[0] for path in ROOT.rglob("*.py")}, {"__init__.py", *PARTS})

    def test_only_db_sql_imports_a_later_part(self) -> None:
        found = set()
        for part, path, tree in modules():
            for node in ast.walk(tree):
                later = PARTS[PARTS.index(part) + 1 :]
                if isinstance(node, ast.ImportFrom) and set(later) & set((node.module or "").split(".")):
                    found.add((path, node.module))
        self.assertEqual(found, {("_client/database.py", "tidemark._engine.engine")})

    def test_no_module_imports_a_private_name(self) -> None:
        imports = ((path, node) for _, path, tree in modules() for node in ast.walk(tree) if isinstance(node, ast.ImportFrom))
        self.assertEqual([(path, each.name) for path, node in imports for each in node.names if is_private(each.name)], [])

    def test_no_module_uses_a_private_member_that_another_defines(self) -> None:
        found = []
        for _, path, tree in modules():
            own = private_members(tree)
            used = (node for node in ast.walk(tree) if isinstance(node, ast.Attribute) and is_private(node.attr))
            found += [(path, ast.unparse(node)) for node in used if node.attr not in own]
        self.assertEqual(found, [("_client/warnings.py", "sys._getframe"), ("_server/worker/serve.py", "os._exit")])

    def test_no_class_uses_or_overrides_a_private_member_of_a_base_in_another_part(self) -> None:
        classes = [(part, node) for part, _, tree in modules() for node in ast.walk(tree) if isinstance(node, ast.ClassDef)]
        shared = {}
        for part, each in classes:
            names = list(map(ast.unparse, each.bases))
            for base in (base for other, base in classes if other != part and base.name in names):
                shared[each.name] = private_members(each) & private_members(base)
        self.assertIn("WorkerEngine", shared)
        self.assertEqual({name: members for name, members in shared.items() if members}, {})
