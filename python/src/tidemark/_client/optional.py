"""Recognizes the objects of optional libraries without importing those."""

import sys


def is_instance(value: object, module: str, *classes: str) -> bool:
    """Reports whether a value is of one of a module's classes. The module lacks them while a thread still imports it."""
    loaded = sys.modules.get(module)
    return any(isinstance(value, getattr(loaded, name, ())) for name in classes)
