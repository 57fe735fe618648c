"""Prettier and TypeScript for the page's JavaScript. As a program, it formats: `scripts/format-web`."""

from __future__ import annotations

from pathlib import Path

from h9s.gateway.web.files import STATIC
from tests.kubernetes import tools

_PINS = Path(__file__).with_name("node-packages.txt")


def prettier(option: str) -> str:
    """Run Prettier on all modules. The style sheets keep their one line for each rule."""
    return _run("prettier/bin/prettier.cjs", option, "--log-level=warn", "static/**/*.js")


def check_types() -> None:
    """Fail with TypeScript's messages if it finds an error. The types are JSDoc comments, or inferred."""
    _run("typescript/bin/tsc", "--project", "jsconfig.json")


def _run(program: str, *arguments: str) -> str:
    path = tools.node_packages(_PINS) / "node_modules" / program
    return tools.run_node(STATIC.parent, "node", str(path), *arguments)


if __name__ == "__main__":
    print(prettier("--write"), end="")
