from __future__ import annotations

import asyncio
import contextlib
import json
import os
from pathlib import Path
from typing import Any

import pytest

from cluster.slowness import scaled
from tests.backup_programs import system_program
from tests.conftest import ROOT

BENCH_TIMEOUT = scaled(240)


async def bench(*arguments: str, data_dir: Path, timeout: float = BENCH_TIMEOUT) -> Any:
    process = await asyncio.create_subprocess_exec(
        str(ROOT / "scripts" / "bench"),
        *arguments,
        "--json",
        f"--data-dir={data_dir}",
        stdin=asyncio.subprocess.DEVNULL,
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.PIPE,
    )
    async with asyncio.timeout(timeout):
        out, err = await process.communicate()
    assert process.returncode == 0, err.decode()
    return json.loads(out)


def check_form(document: Any, name: str) -> dict[str, Any]:
    assert document.keys() == {"benchmark", "machine", "settings", "results"}
    assert document["benchmark"] == name
    fields = {"name", "value", "unit", "peer", "ratio", "aim", "met"}
    assert all(result.keys() == fields for result in document["results"])
    assert all(result["value"] > 0 for result in document["results"])
    return {result["name"]: result for result in document["results"]}


def running_commands() -> list[str]:
    found = []
    for path in Path("/proc").glob("[0-9]*/cmdline"):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            found.append(path.read_bytes().decode(errors="replace"))
    return found


async def test_the_store_is_measured_and_leaves_nothing_behind(tmp_path: Path):
    document = await bench("store", "--seconds=0.5", "--rounds=2", data_dir=tmp_path)
    results = check_form(document, "store")
    unary = results["64 unary clients, beside empty calls"]
    assert unary["aim"] == "≥ 0.65 × empty calls"
    assert unary["met"] is (unary["ratio"] >= 0.65)
    assert results["256 outstanding, batching client"]["met"] is None
    assert results["64 outstanding: Python calls, apiservers"]["value"] > 100
    assert list(tmp_path.iterdir()) == []
    assert [command for command in running_commands() if f"{tmp_path}/bench-" in command] == []


async def test_growth_is_measured(tmp_path: Path):
    results = check_form(await bench("growth", "--objects=50", "--objects=200", data_dir=tmp_path), "growth")
    assert {"at 50 objects: writes", "at 200 objects: list of 200", "at 200 objects: memory"} < results.keys()
    assert list(tmp_path.iterdir()) == []


async def test_the_gateway_is_measured_without_a_peer(tmp_path: Path, monkeypatch):
    monkeypatch.setenv("H9S_CONFORMANCE", str(tmp_path))
    document = await bench("gateway", "--pods=100", "--rounds=1", "--seconds=0.5", data_dir=tmp_path)
    results = {result["name"]: result for result in document["results"]}
    assert results["list of 100 pods as JSON"]["peer"] is None
    assert results["list of 100 pods over gRPC"]["value"] > 0
    assert results["creates over REST, beside gRPC"]["peer"] == results["creates over gRPC"]["value"]
    assert results["REST: Python calls, gateway"]["value"] > 100
    assert results["5 idle watches: the gateway's memory"]["met"] is True
    assert list(tmp_path.iterdir()) == []


@pytest.mark.slow
async def test_a_deploy_is_measured_beside_another_version(tmp_path: Path):
    results = check_form(await bench("deploy", "--rounds=1", "--beside=HEAD", data_dir=tmp_path), "deploy")
    assert {"3 services: first deploy", "50 services: a changed variable"} < results.keys()
    assert all(result["peer"] > 0 for result in results.values())
    assert list(tmp_path.iterdir()) == []


async def test_failover_is_measured(tmp_path: Path):
    results = check_form(await bench("failover", "--rounds=2", data_dir=tmp_path), "failover")
    assert results["best gap"]["value"] <= results["median gap"]["value"] <= results["worst gap"]["value"]
    assert results["a silent leader: median gap"]["value"] <= results["a silent leader: worst gap"]["value"]


@pytest.mark.docker
@pytest.mark.lab
async def test_startup_is_measured_beside_plain_docker_and_swarm(tmp_path: Path):
    results = check_form(
        await bench("startup", "--rounds=1", "--replicas=4", "--peer", data_dir=tmp_path), "startup"
    )
    startup = results["4 replicas: apply to all Ready"]
    assert startup["peer"] > 0
    assert startup["ratio"] == pytest.approx(startup["value"] / startup["peer"])
    assert [result["peer"] > 0 for name, result in results.items() if "Swarm" in name] == [True] * 3


@pytest.mark.docker
@pytest.mark.lab
@pytest.mark.timeout(600)
async def test_services_are_measured_in_a_laboratory(tmp_path: Path):
    document = await bench(
        "services", "--rounds=1", "--seconds=1", "--peer", data_dir=tmp_path, timeout=scaled(540)
    )
    results = check_form(document, "services")
    through = results["other host: requests through a ClusterIP, beside the pod's own address"]
    assert through["ratio"] == pytest.approx(through["value"] / through["peer"])
    assert (
        sum("beside direct routes" in name and result["value"] > 0 for name, result in results.items()) == 4
    )
    assert results["1,000 services with 10,000 endpoints: first sync"]["aim"] == "≤ 2 s"


@pytest.mark.docker
@pytest.mark.lab
@pytest.mark.timeout(900)
@pytest.mark.parametrize("storage", ["local", pytest.param("replicated", marks=pytest.mark.slow)])
async def test_updates_are_measured_beside_compose(storage: str, tmp_path: Path):
    options = (f"--storage={storage}", "--rounds=1", "--megabytes=10")
    document = await bench("updates", *options, data_dir=tmp_path, timeout=scaled(840))
    results = {each["name"].removeprefix(f"{storage}: "): each for each in document["results"]}
    assert results["new application: pause with a checkpoint"]["peer"] > 0
    assert results["new database: pause without a checkpoint"]["aim"] == "≤ Compose + 1 s"
    assert results["large database: size"]["value"] > 10
    assert results["large database, new database: pause with a checkpoint"]["value"] > 0
    for failure in ("a wrong tag", "a failed rehearsal"):
        assert results[f"{failure}: failed requests"]["value"] == 0
        assert results[f"{failure}: confirmed requests"]["value"] > 0
    assert results["large database: rollback with data, until the site answers"]["value"] > 0
    assert list(tmp_path.iterdir()) == []


async def test_scale_is_measured_with_simulated_nodes(tmp_path: Path):
    document = await bench("scale", "--nodes=5", "--pods=20", "--seconds=1", data_dir=tmp_path)
    results = {result["name"]: result for result in document["results"]}
    assert results["20 pods on 5 nodes: until all run"]["value"] > 0
    assert results["20 pods on 5 nodes: peak memory of the control plane"]["value"] > 100
    assert results["heartbeats of 5 nodes: processor, all apiservers"]["aim"] == "≤ 10 % of a core"
    assert results["20 pods on 5 nodes: another client's writes, p99"]["value"] > 0
    assert {"20 pods on 5 nodes: leases lost", "20 pods on 5 nodes: new terms"} < results.keys()
    assert list(tmp_path.iterdir()) == []
    assert [command for command in running_commands() if f"{tmp_path}/bench-" in command] == []


async def test_scale_wants_pods_for_each_number_of_nodes(tmp_path: Path):
    with pytest.raises(AssertionError, match="as many numbers of pods as of nodes"):
        await bench("scale", "--nodes=5", "--nodes=10", "--pods=20", data_dir=tmp_path)


@pytest.mark.slow
@pytest.mark.skipif(os.geteuid() != 0, reason="pods of plain processes mount volumes only as root")
async def test_backups_are_measured_beside_restic(tmp_path: Path):
    system_program("restic")
    document = await bench("backup", "--case=1MB", data_dir=tmp_path)
    results = {result["name"]: result for result in document["results"]}
    assert {"restic", "reflinks"} < document["machine"].keys()
    for name in ("first backup", "second backup", "restore", "peak memory, restic"):
        assert results[f"1MB: {name}"]["ratio"] > 0
    assert results["1MB: frozen, second backup"]["value"] > 0
    assert all(result["value"] > 0 for name, result in results.items() if "memory" in name)
    assert list(tmp_path.iterdir()) == []
    assert [command for command in running_commands() if f"{tmp_path}/bench-" in command] == []


@pytest.mark.slow
@pytest.mark.docker
@pytest.mark.lab
@pytest.mark.timeout(900)
@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        ("machines", "power cuts: longest pause of writes"),
        ("volumes --part=leader --rounds=1", "next commit"),
    ],
    ids=["machines", "volumes"],
)
async def test_installed_machines_are_measured(arguments: str, expected: str, tmp_path: Path):
    document = await bench(*arguments.split(), data_dir=tmp_path, timeout=scaled(840))
    values = [result["value"] for result in document["results"] if expected in result["name"]]
    assert values, document
    assert min(values) > 0


@pytest.mark.slow
@pytest.mark.timeout(900)
async def test_a_sync_is_measured(tmp_path: Path):
    system_program("sshd")
    document = await bench("sync", "--pods=3", "--rounds=1", f"--seconds={scaled(15)}", data_dir=tmp_path)
    values = {result["name"]: result["value"] for result in document["results"]}
    assert values["the same, slowest"] > 0
    assert values["at rest: polls"] > 0
