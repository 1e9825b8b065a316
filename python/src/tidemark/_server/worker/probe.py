"""Prints what the server needs to start this Python without an environment, or what it lacks. Runs in any Python 3."""

import sys


def main() -> None:
    sys.path[:] = filter(None, sys.path)  # not the server's working directory
    import importlib.util
    import json
    import os

    packages = []
    missing = []
    for name in ("duckdb", "pyarrow", "fsspec", "numpy", "tzdata"):
        spec = importlib.util.find_spec(name)
        if spec and spec.origin:
            packages.append(os.path.dirname(os.path.dirname(os.path.abspath(spec.origin))))
        elif name in ("duckdb", "pyarrow"):
            missing.append(name)
    found = {"executable": sys.executable, "minor": sys.version_info[1], "packages": packages, "missing": missing}
    print(json.dumps(found))


if __name__ == "__main__":
    main()
