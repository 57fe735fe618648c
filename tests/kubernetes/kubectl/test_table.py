"""No command is left out."""

import importlib
from pathlib import Path

from tests.kubernetes.kubectl import cases


def test_every_command_has_a_case_and_a_row(kubectls):
    for path in Path(__file__).parent.glob("test_*.py"):
        importlib.import_module(f"tests.kubernetes.kubectl.{path.stem}")
    new, old = map(cases.subcommands, kubectls)
    assert new | old == cases.COMMANDS == set(cases.rows())
