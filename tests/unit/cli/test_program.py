"""The program around the commands: its help, its errors, its speed, its shell completion."""

from __future__ import annotations

import asyncio
import importlib
import os
import pkgutil
import random
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

import click
import pytest

from cluster.slowness import scaled
from h9s.cli.root import _SUMMARIES
from h9s.cli.root import howbectl as root
from h9s.cli.session import Session
from h9s.config import ClientConfig
from h9s.errors import UnavailableError
from tests.builders.pods import reported_pod
from tests.unit.cli.conftest import Howbectl, remember_members
from tests.unit.cli.fake_cluster import FakeCluster, FixedClock


def test_every_command_in_the_help_exists() -> None:
    for name in _SUMMARIES:
        command = root.get_command(click.Context(root), name)
        assert command is not None
        assert command.name == name
        assert command.help
    commands = pkgutil.iter_modules(importlib.import_module("h9s.cli.commands").__path__)
    modules = {module.name.replace("_", "-") for module in commands}
    assert modules == set(_SUMMARIES)


@pytest.mark.parametrize(
    "name", [*_SUMMARIES, "rollout status", "cluster status", "worker join", "config view"]
)
def test_every_command_has_help(howbectl: Howbectl, name: str) -> None:
    result = howbectl(f"{name} --help")
    assert result.exit_code == 0
    assert result.stdout.startswith(f"Usage: howbectl {name} ")


def test_help_lists_all_commands(howbectl: Howbectl) -> None:
    stdout = howbectl("--help").stdout
    for name, summary in _SUMMARIES.items():
        assert f"  {name} " in stdout
        assert summary.split(";")[0] in stdout
    assert howbectl("").exit_code == 0


def test_global_options_may_be_anywhere(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.put(reported_pod("web", namespace="team"))
    for line in ("-n team get pods -o name", "get -n team pods -o name", "get pods -o=name -n=team"):
        assert howbectl(line).stdout == "pod/web\n"
    assert howbectl("-n nowhere get pods -n team -o name").stdout == "pod/web\n"


def _without_config(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.delenv("H9S_CONFIG")
    monkeypatch.setenv("HOME", str(tmp_path))


def test_a_missing_configuration_is_explained(
    howbectl: Howbectl, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    _without_config(monkeypatch, tmp_path)
    result = howbectl("get pods")
    assert result.exit_code == 2
    assert result.stderr == (
        f"error: no cluster configuration: {tmp_path}/.h9s/howbectl.yaml does not exist. Start a cluster "
        "with `h9s up` or `h9s setup`, or specify a configuration file with --config or H9S_CONFIG\n"
    )


def test_the_search_order_of_the_configuration(
    cluster: FakeCluster, howbectl: Howbectl, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    by_variable = os.environ["H9S_CONFIG"]
    (tmp_path / ".h9s").mkdir()
    (tmp_path / ".h9s/howbectl.yaml").write_text(Path(by_variable).read_text())
    assert howbectl("config path").stdout == f"{by_variable}\n"
    assert howbectl(f"config path --config={tmp_path}/other.yaml").stdout == f"{tmp_path}/other.yaml\n"
    _without_config(monkeypatch, tmp_path)
    assert howbectl("config path").stdout == f"{tmp_path}/.h9s/howbectl.yaml\n"
    assert howbectl("get pods --config nope.yaml").exit_code == 2
    on_server = tmp_path / "server.yaml"
    on_server.write_text(Path(by_variable).read_text())
    monkeypatch.setattr("h9s.cli.session.SERVER_CONFIG", str(on_server))
    assert howbectl("config path").stdout == f"{tmp_path}/.h9s/howbectl.yaml\n"
    (tmp_path / ".h9s/howbectl.yaml").rename(tmp_path / "elsewhere.yaml")
    assert howbectl("config path").stdout == f"{on_server}\n"
    assert howbectl("get ns -o name").stdout == "namespace/default\n"


def test_dead_replicas_are_skipped_silently(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.put(reported_pod("web"))
    for dead in (["a:1"], ["b:1"], ["b:1", "c:1"]):
        for server in cluster.servers:
            cluster.restart(server)
        for server in dead:
            cluster.kill(server)
        cluster.leader = next(server for server in cluster.servers if server not in dead)
        result = howbectl("get pods -o name")
        assert (result.exit_code, result.stdout, result.stderr) == (0, "pod/web\n", "")
        assert howbectl(f"label pod web dead={len(dead)}{dead[0][0]} --overwrite").stderr == ""


def test_no_answer_is_one_message_with_the_addresses(cluster: FakeCluster, howbectl: Howbectl) -> None:
    for server in cluster.servers:
        cluster.kill(server)
    result = howbectl("get pods --request-timeout=30ms")
    assert (result.exit_code, result.stdout) == (1, "")
    assert len(result.stderr.splitlines()) == 1
    for server in cluster.servers:
        assert server in result.stderr


def test_howbectl_fails_early_if_no_server_listens(monkeypatch: pytest.MonkeyPatch) -> None:
    from h9s.client.connection import reachability

    async def nobody(_servers: object, *, timeout: float) -> bool:
        return False

    monkeypatch.setattr(reachability, "_CHECK_INTERVAL", 0.01)
    monkeypatch.setattr(reachability, "any_may_be_reachable", nobody)
    asked = asyncio.Event()

    async def forever() -> None:
        asked.set()
        await asyncio.Event().wait()

    async def main() -> None:
        with pytest.raises(UnavailableError, match="connection refused; is it running"):
            await reachability.fail_early_if_unreachable(forever(), ("127.0.0.1:1",))
        assert asked.is_set()

    asyncio.run(main())


def test_a_long_command_continues_with_other_apiservers(
    cluster: FakeCluster, howbectl: Howbectl, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    from h9s.client.connection import reachability

    async def only_the_new_one(servers: Sequence[str], *, timeout: float) -> bool:
        return "d:1" in servers

    monkeypatch.setattr(reachability, "_CHECK_INTERVAL", 0.01)
    monkeypatch.setattr(reachability, "any_may_be_reachable", only_the_new_one)
    remember_members(tmp_path / "howbectl.yaml", ("d:1",))
    result = howbectl(f"wait --for=create pod/web --timeout={scaled(200):.0f}ms")
    assert result.stderr == "error: timed out waiting for pod/web to be created\n"


def test_a_timeout_of_a_write_says_that_it_may_have_succeeded(
    cluster: FakeCluster, howbectl: Howbectl
) -> None:
    cluster.lost_answers = 10_000
    result = howbectl(f"run web --image=x --request-timeout={scaled(250):.0f}ms")
    assert result.exit_code == 1
    assert "the change may have been made" in result.stderr
    assert "`howbectl why servers`" in result.stderr
    assert "(tried " not in result.stderr


def test_a_retry_after_a_lost_answer_writes_once(cluster: FakeCluster, howbectl: Howbectl) -> None:
    before = cluster.objects.revision
    cluster.lost_answers = 2
    assert howbectl("run web --image=x").stdout == "pod/web created\n"
    assert cluster.objects.revision == before + 1


def test_a_closed_pipe_ends_howbectl_silently(tmp_path: Path) -> None:
    script = f"{sys.executable} -m h9s.cli get --help | head -n 1; exit ${{PIPESTATUS[0]}}"
    done = subprocess.run(["bash", "-c", script], capture_output=True, text=True, check=False)
    assert done.stderr == ""
    assert done.returncode in (0, 141)
    closed = f"{sys.executable} -m h9s.cli api-resources >&-"
    assert (
        "Traceback"
        not in subprocess.run(["bash", "-c", closed], capture_output=True, text=True, check=False).stderr
    )


@pytest.mark.parametrize("line", ["--help", "get --help", "completion bash", "api-resources", "frobnicate"])
def test_commands_without_a_cluster_do_not_import_grpc(line: str) -> None:
    needless = {"grpc", "asyncio", "cryptography", "prometheus_client"}
    if line == "--help":
        needless |= {"google.protobuf", "yaml", "json", "h9s.api"}
    program = (
        "import sys\n"
        "from h9s.cli.root import howbectl\n"
        "try:\n"
        f"    howbectl({line.split()!r})\n"
        "finally:\n"
        f"    heavy = {needless!r} & set(sys.modules)\n"
        "    assert not heavy, heavy\n"
    )
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=False)
    assert "AssertionError" not in done.stderr
    assert done.stdout or done.returncode == 2


def test_get_imports_only_what_it_needs(tmp_path: Path) -> None:
    config = tmp_path / "howbectl.yaml"
    pem = b"-----BEGIN X-----\nab+/cd==\n-----END X-----\n"
    ClientConfig(servers=("a:1", "127.0.0.1:2"), ca=pem, certificate=pem, key=pem).save(config)
    program = """
import random, sys
from h9s.cli.root import howbectl
from h9s.cli.session import Session

class NothingThere:
    async def unary(self, server, method, request, *, timeout):
        return method.response()
    async def close(self):
        pass

def open_client(config, *, clock, rng, deadline):
    from h9s.client.client import Client
    from h9s.client.connection.transport import CallObserver
    return Client(config, clock=clock, rng=rng, transport=NothingThere(), observer=CallObserver())

try:
    howbectl(["get", "pods", "--config", sys.argv[1]], obj=Session(open_client=open_client))
finally:
    print(*sys.modules)
"""
    line = [sys.executable, "-c", program, str(config)]
    done = subprocess.run(line, capture_output=True, text=True, check=True)
    loaded = set(done.stdout.split())
    assert "No resources found" in done.stderr
    assert "grpc" in loaded
    needless = {"cryptography", "prometheus_client", "uvloop", "docker", "http", "urllib.request"}
    needless |= {"difflib", "hypothesis", "pysyncobj", "yaml"}
    needless |= {"h9s.client.informer", "h9s.api.manifests.json_mapping", "h9s.presentation.jsonpath"}
    assert loaded & needless == set()


@pytest.mark.parametrize(("needless", "but_for"), [("grpc", set()), ("yaml", {"diff", "patch"})])
def test_loading_a_command_does_not_load(needless: str, but_for: set[str]) -> None:
    names = [name.replace("-", "_") for name in _SUMMARIES if name not in but_for]
    program = (
        "import importlib, sys\n"
        f"for name in {names!r}: importlib.import_module('h9s.cli.commands.' + name)\n"
        f"sys.exit({needless!r} in sys.modules)\n"
    )
    assert subprocess.run([sys.executable, "-c", program], check=False).returncode == 0


def test_a_deploy_loads_only_the_rules_of_the_kinds_that_it_writes() -> None:
    program = "import sys, h9s.cli.stacks.deploying; print(*sys.modules)"
    loaded = subprocess.check_output([sys.executable, "-c", program], text=True).split()
    assert not {"h9s.api.rules.certificates", "cryptography"}.intersection(loaded)


def test_applying_a_workload_loads_neither_validation_nor_plans() -> None:
    program = "import sys, h9s.cli.commands.apply, h9s.api.rules.workloads; print(*sys.modules)"
    loaded = subprocess.check_output([sys.executable, "-c", program], text=True).split()
    assert not {"h9s.api.rules.pods", "h9s.cli.plans", "jsonpatch"}.intersection(loaded)


@pytest.mark.parametrize("shell", ["bash", "zsh", "fish"])
def test_the_completion_script_is_for_this_program(howbectl: Howbectl, shell: str) -> None:
    assert "_HOWBECTL_COMPLETE" in howbectl(f"completion {shell}").stdout


@pytest.mark.usefixtures("howbectl")
@pytest.mark.parametrize(
    ("words", "incomplete", "expected"),
    [
        ([], "sc", ["scale"]),
        (["rollout"], "re", ["restart", "resume"]),
        (["get"], "de", ["deployments"]),
        (["get"], "pods,de", ["pods,deployments"]),
        (["get"], "x", []),
        (["get", "pods"], "we", ["web-1", "web-2"]),
        (["get", "pods", "web-1"], "web-2", ["web-2"]),
        (["describe"], "pod/web-1", ["pod/web-1"]),
        (["logs"], "web", ["web-1", "web-2"]),
        (["get", "-n", "team", "pods"], "", ["other"]),
        (["get", "frobs"], "", []),
        (["completion"], "z", ["zsh"]),
        (["get", "pods", "-o"], "y", ["yaml"]),
        (["get", "pods", "-n"], "de", ["default"]),
        (["get", "--context"], "", ["default"]),
        (["config", "use-context"], "d", ["default"]),
        (["apply", "-f"], "web", ["web"]),
        (["logs", "web-1", "-c"], "", ["app"]),
        (["exec", "web-1", "-c"], "x", []),
        (["logs", "-c"], "", []),
    ],
)
def test_shell_completion(
    cluster: FakeCluster, words: list[str], incomplete: str, expected: list[str]
) -> None:
    from click.shell_completion import ShellComplete

    cluster.put(reported_pod("web-1"))
    cluster.put(reported_pod("web-2"))
    cluster.put(reported_pod("other", namespace="team"))
    session = Session(clock=FixedClock(), rng=random.Random(1), open_client=cluster.open)
    completion = ShellComplete(root, {"obj": session}, "howbectl", "_HOWBECTL_COMPLETE")
    assert [item.value for item in completion.get_completions(words, incomplete)] == expected


def test_shell_completion_without_a_cluster(
    howbectl: Howbectl, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    from click.shell_completion import ShellComplete

    _without_config(monkeypatch, tmp_path)
    completion = ShellComplete(root, {"obj": Session()}, "howbectl", "_HOWBECTL_COMPLETE")
    assert completion.get_completions(["get", "pods"], "") == []


@pytest.mark.parametrize("line", ["--help", "api-resources"])
def test_output_that_cannot_be_written_is_one_line_on_stderr(line: str) -> None:
    program = [sys.executable, "-m", "h9s.cli", line]
    with open("/dev/full", "w") as full:
        done = subprocess.run(program, stdout=full, stderr=subprocess.PIPE, text=True, check=False)
    assert done.returncode == 1
    assert done.stderr == "error: the output cannot be written: No space left on device\n"


def test_a_file_error_is_not_reported_as_an_output_error(tmp_path: Path) -> None:
    # Root may list any folder, so the refusal is imitated.
    script = (
        "import pathlib, runpy\n"
        "def refuse(folder): raise PermissionError(13, 'Permission denied', str(folder))\n"
        "pathlib.Path.iterdir = refuse\n"
        "runpy.run_module('h9s.cli', run_name='__main__')"
    )
    program = [sys.executable, "-c", script, "apply", "-f", str(tmp_path)]
    done = subprocess.run(program, capture_output=True, text=True, check=False, cwd=tmp_path)
    assert (done.returncode, done.stderr) == (1, f"error: cannot use {tmp_path}: Permission denied\n")


def test_a_list_of_files_may_be_longer_than_the_name_of_one(tmp_path: Path) -> None:
    program = [sys.executable, "-m", "h9s.cli", "apply", "-f", ",".join(["web.yaml"] * 40)]
    done = subprocess.run(program, capture_output=True, text=True, check=False, cwd=tmp_path)
    assert (done.returncode, done.stderr) == (1, "error: the file web.yaml does not exist\n")
