"""Finds the warnings and errors that the node's source logs."""

import ast
from pathlib import Path

import raftkeeper


def find_warnings() -> dict[str, str]:
    """Return the level of each structured warning or error, by event name."""
    root = Path(raftkeeper.__file__).parent
    found = {}
    for file in (*root.glob("server/**/*.py"), *root.glob("admin/*.py")):
        for node in ast.walk(ast.parse(file.read_text(encoding="utf-8"))):
            match node:
                case ast.Call(
                    func=ast.Attribute(
                        attr="warning" | "error" | "exception" | "critical" as level
                    ),
                    args=[ast.Constant(value=str(name))],
                ):
                    found[name] = level
                case _:
                    pass
    return found
