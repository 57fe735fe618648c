"""The scripts refuse unknown arguments, and show their help on any machine. `scripts/test` follows its
plan."""

from __future__ import annotations

import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.conftest import ROOT
from tests.steps.table import BASIC, GATE, STEPS

#: In place of the scripts' own: an environment that needs no installation, and a machine without a network.
_ENVIRONMENT = """
root=/nowhere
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
    for name in ("_browser.sh", "_backups.sh", "_compose.sh", "_docker.sh"):
        shutil.copy(ROOT / "scripts" / name, tmp_path)

    def run(*words: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run([tmp_path / script, *words], capture_output=True, text=True, check=False)

    assert run(*arguments).stdout.endswith(" ".join(arguments) + "\n")
    assert run(*arguments[:-1]).returncode == 1


#: In place of Python and the checkers: notes who was called, and how. Only the plan is real.
_SPY = f"""#!/bin/sh
case "$*" in
  "-m tests.steps"*) cd {ROOT} && exec {sys.executable} "$@" ;;
  "-m cluster.slowness") echo 2 && exit ;;
esac
echo "$(id -u) $HOME ${{DOCKER_HOST:-engine}} ${{0##*/}} $*" >>"${{0%/*}}/calls"
case "${{0##*/}} $*" in *"$FAILING"*) exit 1 ;; esac
"""


def run_test_script(
    folder: Path, *arguments: str, failing: str = "nothing"
) -> tuple[dict[str, str], list[str]]:
    """Run a copy of scripts/test whose tools do nothing, or fail if their command line has `failing`. Return
    the verdict on each step, and the calls of the tools."""
    scripts, tools = folder / "scripts", folder / ".venv/bin"
    shutil.copytree(ROOT / "scripts", scripts)
    tools.mkdir(parents=True)
    for tool in (*(tools / name for name in ("python", "ruff", "mypy", "lint-imports")), scripts / "proto"):
        tool.write_text(_SPY)
        tool.chmod(0o755)
    for what in ("backups", "browser", "compose", "docker", "network"):
        with (scripts / f"_{what}.sh").open("a") as file:
            file.write(f"provide_{what}() {{ echo provide_{what} >>{tools}/calls; }}\n")
            # The real one would install a package on this machine.
            file.write("provide_registry() { :; }\n")
    environment = {"PATH": "/usr/bin:/bin", "HOME": "/home/user", "H9S_PYTHON": str(tools / "python")}
    done = subprocess.run(
        [scripts / "test", *arguments],
        env=environment | {"FAILING": failing, "TMPDIR": str(folder)},
        capture_output=True,
        text=True,
        check=False,
    )
    assert (done.returncode, done.stderr) == (int(failing != "nothing"), "")
    summary = done.stdout.partition("=== summary")[2]
    rows = re.findall(r"^(\S+) +(ok|FAILED|not run)(?: +\d+ s)?$", summary, re.MULTILINE)
    verdicts = {step: verdict for step, verdict in rows if step != "environment"}
    return verdicts, (tools / "calls").read_text().splitlines()


def test_without_arguments_tests_have_no_root_no_engine_and_another_home(tmp_path: Path):
    verdicts, calls = run_test_script(tmp_path)
    assert list(verdicts) == [step.name for step in BASIC]
    assert not [call for call in calls if "provide_" in call or " -m cluster." in call]
    tests = [call.split() for call in calls if " -m pytest " in call]
    assert len(tests) == 4
    for user, home, engine, *_ in tests:
        assert user != "0"
        assert home != "/home/user"
        assert engine.startswith(f"unix://{home}/")
        assert not Path(home).exists()


def test_the_first_step_that_fails_ends_the_gate_before_anything_is_installed(tmp_path: Path):
    verdicts, calls = run_test_script(tmp_path, "--ci", failing="lint-imports")
    assert list(verdicts) == [step.name for step in (*BASIC, *GATE)]
    assert list(verdicts.values()) == ["ok", "FAILED", *["not run"] * (len(verdicts) - 2)]
    assert calls[-1].split()[-1] == "lint-imports"


def test_other_runs_go_on_after_a_failure(tmp_path: Path):
    verdicts, _ = run_test_script(tmp_path, "compose", "web", failing="test_compose_parity")
    assert verdicts == {"compose": "FAILED", "web": "ok"}


def test_every_step_runs_and_each_need_is_provided_once(tmp_path: Path):
    verdicts, calls = run_test_script(tmp_path, "--ci", "--all", "--slow")
    assert verdicts == dict.fromkeys(STEPS, "ok")
    assert [calls.count(f"provide_{what}") for what in ("backups", "browser", "compose", "docker")] == [1] * 4
    (power_cut,) = (call for call in calls if "test_power_cut.py" in call)
    assert power_cut.split()[1:3] == ["/home/user", "engine"]
