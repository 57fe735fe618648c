"""The scripts refuse unknown arguments, and show their help on any machine; tox runs the same steps."""

from __future__ import annotations

import configparser
import re
import shutil
import subprocess
from pathlib import Path

import pytest

from tests.conftest import ROOT

#: In place of the scripts' own: an environment that needs no installation, and a machine without a network.
_ENVIRONMENT = """
fail() { echo "error: $*" >&2; exit 1; }
ensure_environment() { :; }
run_module() { echo "$@"; }
"""
_NETWORK = "provide_network() { network_missing=everything; return 1; }\n"


@pytest.mark.parametrize("script", ["proto", "compatibility"])
@pytest.mark.parametrize("arguments", [["--chek"], ["--help"], ["--check", "x"]])
def test_a_script_that_writes_files_refuses_unknown_arguments(script: str, arguments: list[str]):
    # With this interpreter it could not write anything.
    environment = {"PATH": "/usr/bin:/bin", "H9S_PYTHON": "/nowhere/bin/python"}
    done = subprocess.run(
        [ROOT / "scripts" / script, *arguments], env=environment, capture_output=True, text=True, check=False
    )
    assert (done.returncode, done.stderr) == (1, "error: the only argument is --check\n")


@pytest.mark.parametrize("command", ["lab up --help", "lab up -h", "bench services -h"])
def test_help_needs_no_network(command: str, tmp_path: Path):
    script, *arguments = command.split()
    shutil.copy(ROOT / "scripts" / script, tmp_path)
    (tmp_path / "_environment.sh").write_text(_ENVIRONMENT)
    (tmp_path / "_network.sh").write_text(_NETWORK)
    shutil.copy(ROOT / "scripts/_browser.sh", tmp_path)

    def run(*words: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run([tmp_path / script, *words], capture_output=True, text=True, check=False)

    assert run(*arguments).stdout.endswith(" ".join(arguments) + "\n")
    assert run(*arguments[:-1]).returncode == 1


def test_tox_runs_every_step_of_the_test_script():
    tox = configparser.ConfigParser()
    tox.read(ROOT / "tox.ini")
    steps = re.search(
        r"^  steps=\((.*)\)\n.*steps\+=\((.*)\)", (ROOT / "scripts/test").read_text(), re.MULTILINE
    )
    assert steps is not None
    assert tox["tox"]["env_list"].split(", ") == " ".join(steps.groups()).split()
