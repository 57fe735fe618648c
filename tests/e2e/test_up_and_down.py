from __future__ import annotations

import asyncio
import os
import signal
import socket
from collections.abc import Iterator
from pathlib import Path

import pytest

from h9s.clock import system_random
from h9s.local_cluster.layout import HOST, Layout
from h9s.local_cluster.manager import LocalCluster, take_down
from h9s.local_cluster.ports import find_base_port
from h9s.local_cluster.settings import load_settings
from h9s.machine_parts.probes import ask_pods, fetch
from tests.conftest import ROOT
from tests.e2e.conftest import start
from tests.e2e.support import Done, Howbectl, await_ready_pods, client_of, container_ids, until
from tests.waiting import TIMEOUT_SECONDS


async def script(name: str, *arguments: str) -> Done:
    process = await asyncio.create_subprocess_exec(
        str(ROOT / "scripts" / name),
        *arguments,
        stdin=asyncio.subprocess.DEVNULL,
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.PIPE,
        # The scripts have to find their way from anywhere.
        cwd="/",
    )
    async with asyncio.timeout(2 * TIMEOUT_SECONDS):
        out, err = await process.communicate()
    assert process.returncode is not None
    return Done(process.returncode, out.decode(), err.decode())


@pytest.fixture
def state_dir(tmp_path: Path) -> Iterator[Path]:
    folder = tmp_path / "state"
    yield folder
    if Layout(folder).settings_file.exists():
        take_down(Layout(folder))


@pytest.fixture(autouse=True)
def kubeconfig(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("KUBECONFIG", str(tmp_path / "kubeconfig"))
    return tmp_path / "kubeconfig"


def cluster_in(state_dir: Path) -> LocalCluster:
    settings = load_settings(state_dir)
    assert settings is not None
    return LocalCluster(Layout(state_dir, settings.base_port), settings)


async def test_up_resumes_and_down_stops(state_dir: Path, kubeconfig: Path):
    """The life of a cluster: up, up again, a process lost, down, up again, wiped."""
    await check_up_starts_a_cluster_that_serves(state_dir)
    cluster = cluster_in(state_dir)
    check_the_kubeconfig_names_the_cluster(kubeconfig, cluster)
    await check_forked_processes_are_told_apart(cluster)
    howbectl = Howbectl(cluster)
    await howbectl.ok("scale", "deployment", "hello", "--replicas=2")
    uid = (await howbectl.json("get", "deployment", "hello"))["metadata"]["uid"]

    await check_up_starts_only_what_is_missing(state_dir, cluster)
    await check_down_stops_everything_and_keeps_the_kubeconfig(state_dir, kubeconfig, cluster)
    await check_up_resumes_with_the_same_objects(state_dir, cluster, howbectl, uid)
    await check_wipe_removes_the_state_and_the_kubeconfig(state_dir, kubeconfig)


async def check_up_starts_a_cluster_that_serves(state_dir: Path):
    base_port = str(find_base_port(workers=2, rng=system_random()))
    options = ["--runtime", "process", "--base-port", base_port, "--state-dir", str(state_dir)]
    first = await script("up", *options)
    assert first.code == 0, first.out + first.err
    assert first.out.count("Hello from hello-") == 3
    assert "running on process (as requested)" in first.out
    assert f"H9S_CONFIG={state_dir}/howbectl.yaml" in first.out


def check_the_kubeconfig_names_the_cluster(kubeconfig: Path, cluster):
    assert "current-context: h9s-state\n" in kubeconfig.read_text()
    assert f"server: https://{cluster.layout.local_api_address}\n" in kubeconfig.read_text()


async def check_forked_processes_are_told_apart(cluster):
    # Forked processes have their own command lines, and only their own metrics.
    scheduler = cluster.record("scheduler")
    assert scheduler is not None
    assert tuple(filter(None, scheduler.command())) == cluster.command("scheduler")
    metrics = await fetch(
        HOST, cluster.layout.ports().metrics("scheduler"), "/metrics", timeout=TIMEOUT_SECONDS
    )
    assert "h9s_scheduler_" in metrics
    assert "h9s_raft_has_leader" not in metrics


async def check_up_starts_only_what_is_missing(state_dir: Path, cluster):
    cluster.kill("scheduler")
    # `up` waits for its answer.
    cluster.signal("r3", signal.SIGSTOP)
    survivors = {name: cluster.record(name) for name in cluster.components if name != "scheduler"}
    second = await script("up", "--state-dir", str(state_dir))
    assert second.code == 0, second.out + second.err
    assert "started scheduler; already running r1 r2 r3" in second.out
    assert {name: cluster.record(name) for name in survivors} == survivors


async def check_down_stops_everything_and_keeps_the_kubeconfig(state_dir: Path, kubeconfig: Path, cluster):
    down = await script("down", "--state-dir", str(state_dir))
    assert down.code == 0, down.out + down.err
    assert cluster.running() == []
    assert kubeconfig.exists()


async def check_up_resumes_with_the_same_objects(state_dir: Path, cluster, howbectl, uid):
    third = await script("up", "--state-dir", str(state_dir))
    assert third.code == 0, third.out + third.err
    again = await howbectl.json("get", "deployment", "hello")
    assert (again["metadata"]["uid"], again["spec"]["replicas"]) == (uid, 2)
    # `up` itself waits for its pods for a while only.
    async with client_of(cluster) as client:
        pods = await await_ready_pods(client, "app=hello", 2)

        async def missing() -> str:
            return "; ".join(f"{a.pod}: {a.problem}" for a in await ask_pods(pods, 8080) if a.problem)

        await until(missing, "answers of both pods")


async def check_wipe_removes_the_state_and_the_kubeconfig(state_dir: Path, kubeconfig: Path):
    wiped = await script("down", "--wipe", "--state-dir", str(state_dir))
    assert wiped.code == 0, wiped.out + wiped.err
    assert not state_dir.exists()
    assert not kubeconfig.exists()


async def test_a_running_cluster_without_gateways_gets_them_and_keeps_its_pods(
    state_dir: Path, kubeconfig: Path
):
    cluster = (await asyncio.to_thread(start, state_dir, runtime="process", workers=1, example=True)).cluster
    kubeconfig.write_text("[")
    async with client_of(cluster) as client:
        before = container_ids(await await_ready_pods(client, "app=hello", 3))
    with socket.create_server((HOST, cluster.layout.local_api_port)):
        done = await script("up", f"--state-dir={state_dir}")
    assert f"port {cluster.layout.local_api_port} on {HOST} (proxy: REST API) cannot be used" in done.err
    assert cluster.running() == list(cluster.components)
    done = await script("up", f"--state-dir={state_dir}")
    assert done.code == 0, done.out + done.err
    assert f"three respond at https://{cluster.layout.local_api_address}" in done.out
    async with client_of(cluster) as client:
        assert container_ids(await await_ready_pods(client, "app=hello", 3)) == before
    assert f"cannot use {kubeconfig}" in done.err
    assert kubeconfig.read_text() == "["

    kubeconfig.unlink()
    done = await script("up", "--no-kubeconfig", f"--state-dir={state_dir}")
    assert f"export KUBECONFIG={state_dir}/kubeconfig" in done.out
    assert not kubeconfig.exists()


async def test_a_taken_port_is_reported_before_anything_is_started(state_dir: Path):
    base_port = find_base_port(workers=2, rng=system_random())
    with socket.create_server((HOST, base_port + 50)):
        done = await script("up", "--runtime=process", f"--base-port={base_port}", f"--state-dir={state_dir}")
    assert done.code == 2
    assert f"port {base_port + 50} on {HOST} (controller-manager: metrics) cannot be used" in done.err
    assert cluster_in(state_dir).running() == []


async def test_a_process_that_dies_is_reported_with_the_end_of_its_log(state_dir: Path):
    base_port = find_base_port(workers=1, rng=system_random())
    options = [f"--base-port={base_port}", "--runtime=process", "--workers=1", f"--state-dir={state_dir}"]
    done = await script("up", "--no-example", *options)
    assert done.code == 0, done.out + done.err
    cluster = cluster_in(state_dir)
    cluster.stop("r1")
    identity = next(path for path in cluster.layout.data_dir("r1").iterdir() if path.is_file())
    identity.write_text("not what it was")
    done = await script("up", f"--state-dir={state_dir}")
    assert done.code != 0
    assert "r1 has died" in done.err
    assert str(cluster.layout.log_file("r1")) in done.err


async def test_a_directory_of_something_else_is_left_alone(tmp_path: Path):
    (tmp_path / "thesis.tex").touch()
    for name in ("up", "down"):
        done = await script(name, "--state-dir", str(tmp_path))
        assert done.code == 2
        assert "does not contain a cluster" in done.err
    assert [path.name for path in tmp_path.iterdir()] == ["thesis.tex"]


async def test_a_stale_record_of_a_process_never_gets_a_stranger_killed(state_dir: Path):
    base_port = find_base_port(workers=1, rng=system_random())
    options = [f"--base-port={base_port}", "--runtime=process", "--workers=1", f"--state-dir={state_dir}"]
    done = await script("up", "--no-example", *options)
    assert done.code == 0, done.out + done.err
    cluster = cluster_in(state_dir)
    record = cluster.record("scheduler")
    assert record is not None
    cluster.kill("scheduler")
    stranger = await asyncio.create_subprocess_exec("sleep", "1000")
    try:
        path = cluster.layout.record_file("scheduler")
        path.write_text(path.read_text().replace(str(record.pid), str(stranger.pid)))
        assert (await script("down", f"--state-dir={state_dir}")).code == 0
        os.kill(stranger.pid, 0)
        assert stranger.returncode is None
    finally:
        stranger.send_signal(signal.SIGKILL)
        await stranger.wait()
