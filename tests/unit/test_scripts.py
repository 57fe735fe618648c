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
    steps = re.search(r"^all_steps=\((.*)\)$", (ROOT / "scripts/test").read_text(), re.MULTILINE)
    assert steps is not None
    assert tox["tox"]["env_list"].split(", ") == steps[1].split()


#: In place of Python and the checkers: notes who was called, and how.
_SPY = """#!/bin/sh
echo "$(id -u) $HOME ${DOCKER_HOST:-engine} ${0##*/} $*" >>"${0%/*}/calls"
"""


def run_test_script(folder: Path, *arguments: str) -> tuple[list[str], list[str]]:
    """Run a copy of scripts/test whose tools do nothing; return its steps, and the calls of the tools."""
    scripts, tools = folder / "scripts", folder / ".venv/bin"
    shutil.copytree(ROOT / "scripts", scripts)
    tools.mkdir(parents=True)
    for tool in (*(tools / name for name in ("python", "ruff", "mypy", "lint-imports")), scripts / "proto"):
        tool.write_text(_SPY)
        tool.chmod(0o755)
    for what in ("backups", "browser", "compose", "docker", "network"):
        with (scripts / f"_{what}.sh").open("a") as file:
            file.write(f"provide_{what}() {{ echo provide_{what} >>{tools}/calls; }}\n")
    environment = {"PATH": "/usr/bin:/bin", "HOME": "/home/user", "H9S_PYTHON": str(tools / "python")}
    done = subprocess.run(
        [scripts / "test", *arguments], env=environment, capture_output=True, text=True, check=True
    )
    steps = re.findall(r"^(\w+) +ok ", done.stdout.partition("=== summary")[2], re.MULTILINE)
    return sorted(steps), (tools / "calls").read_text().splitlines()


def test_without_arguments_tests_have_no_root_no_engine_and_another_home(tmp_path: Path):
    steps, calls = run_test_script(tmp_path)
    assert steps == ["cluster", "contracts", "lint", "sim", "types", "unit"]
    assert not [call for call in calls if "provide_" in call or " -m cluster." in call]
    tests = [call.split() for call in calls if " -m pytest " in call]
    assert len(tests) == 3
    for user, home, engine, *_ in tests:
        assert user != "0"
        assert home != "/home/user"
        assert engine.startswith(f"unix://{home}/")
        assert not Path(home).exists()


def test_only_a_run_with_the_properties_in_its_background_leaves_them_out(tmp_path: Path):
    def selections(*arguments: str) -> list[str]:
        _, calls = run_test_script(tmp_path / arguments[0], *arguments)
        return sorted(call.partition(" -q ")[2] for call in calls if " tests/unit " in call)

    assert selections("unit") == ["tests/unit -m not slow -n auto"]
    assert selections("--all") == [
        "tests/unit -m not (hypothesis or simulated) -n auto",
        "tests/unit tests/robustness -m (hypothesis or simulated) -n auto",
    ]


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        ("--all", "lint types contracts unit sim robustness integration e2e kubernetes lab web properties"),
        ("--quick", "lint types contracts unit sim robustness integration"),
        ("--slow", "slow soak"),
        ("--all lab", "lab"),
    ],
)
def test_arguments_choose_the_steps(arguments: str, expected: str, tmp_path: Path):
    steps, calls = run_test_script(tmp_path, *arguments.split())
    assert steps == sorted(expected.split())
    assert ("provide_docker" in calls) is (arguments != "--quick")
