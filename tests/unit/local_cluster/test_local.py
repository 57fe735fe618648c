from __future__ import annotations

import shutil
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from h9s.client.cluster.control_plane import members_file
from h9s.errors import UsageError
from h9s.local_cluster.layout import REPLICA_IDS, Layout
from h9s.local_cluster.machines import components
from h9s.local_cluster.manager import wipe
from h9s.local_cluster.settings import (
    Engine,
    RequestedSettings,
    Settings,
    choose_runtime,
    load_settings,
    resolve,
    save_settings,
)

ANSWERS = Engine(version="27.0")
ABSENT = Engine(problem="no Docker Engine runs here")


def settings(**changes: object) -> Settings:
    fields = {"cluster_id": "c", "base_port": 7400, "workers": 2, "runtime": "docker"} | changes
    return Settings(**fields)  # type: ignore[arg-type]


@given(workers=st.integers(1, 50), base_port=st.integers(1024, 64000))
def test_no_two_processes_share_a_port(workers: int, base_port: int):
    layout = Layout(Path("/state"), base_port)
    every = components(layout, settings(workers=workers, ingress=True, gateways=True), programs=Path("/bin"))
    ports = [port for component in every.values() for port in component.ports]
    assert len(ports) == len(set(ports))
    assert min(ports) == base_port


def test_apiservers_start_first():
    names = list(components(Layout(Path("/state")), settings(), programs=Path("/bin")))
    assert names == [
        *REPLICA_IDS,
        "scheduler",
        "controller-manager",
        "notifier",
        "backups",
        "proxy",
        "n1",
        "n2",
    ]


def test_the_ingress_is_optional_and_remembered():
    asked = resolve(None, RequestedSettings(ingress=True), cluster_id="", runtime="process", running=False)
    assert "ingress" in components(Layout(Path("/state")), asked, programs=Path("/bin"))
    assert resolve(asked, RequestedSettings(), cluster_id="", runtime="process", running=True).ingress
    with pytest.raises(UsageError, match="howbe-ingress is running"):
        resolve(asked, RequestedSettings(ingress=False), cluster_id="", runtime="process", running=True)
    assert not resolve(
        asked, RequestedSettings(ingress=False), cluster_id="", runtime="process", running=False
    ).ingress


def test_settings_come_back_as_they_were_kept(tmp_path: Path):
    save_settings(settings(example_applied=True), tmp_path)
    assert load_settings(tmp_path) == settings(example_applied=True)


def test_a_new_or_empty_directory_holds_no_settings(tmp_path: Path):
    assert load_settings(tmp_path) is None
    assert load_settings(tmp_path / "new") is None


def test_a_directory_with_other_files_is_refused(tmp_path: Path):
    (tmp_path / "thesis.tex").touch()
    with pytest.raises(UsageError, match="is not empty, and does not contain a cluster"):
        load_settings(tmp_path)


def test_wiping_also_removes_howbectls_file_of_members(tmp_path: Path):
    layout = Layout(tmp_path / "state")
    layout.pki_dir.mkdir(parents=True)
    save_settings(settings(), layout.state_dir)
    for file in (layout.admin_config, members_file(layout.admin_config), layout.lock_file):
        file.touch()
    wipe(layout)
    assert not layout.state_dir.exists()


def test_wiping_removes_the_rest_and_names_what_it_may_not_remove(tmp_path: Path, monkeypatch):
    layout = Layout(tmp_path / "state")
    for node in ("n1", "n2"):
        layout.data_dir(node).mkdir(parents=True)
    save_settings(settings(), layout.state_dir)
    remove = shutil.rmtree

    def remove_own(folder):
        if folder.name == "n1":
            raise PermissionError
        remove(folder)

    monkeypatch.setattr(shutil, "rmtree", remove_own)
    with pytest.raises(UsageError, match=r"`sudo rm -r \S+/state/n1`"):
        wipe(layout)
    assert list(layout.state_dir.iterdir()) == [layout.data_dir("n1")]


@pytest.mark.parametrize("text", ["workers: 2\n", "[", "hello: world\n"])
def test_damaged_settings_are_reported_with_their_file(tmp_path: Path, text: str):
    (tmp_path / "cluster.yaml").write_text(text)
    with pytest.raises(UsageError, match=r"cluster\.yaml is damaged"):
        load_settings(tmp_path)


def test_a_first_start_takes_the_defaults():
    resolved = resolve(None, RequestedSettings(), cluster_id="new", runtime="process", running=False)
    assert resolved == Settings(cluster_id="new", base_port=7400, workers=2, runtime="process")


def test_a_resumed_cluster_keeps_its_settings():
    before = settings(base_port=9000, workers=4, example_applied=True)
    assert resolve(before, RequestedSettings(), cluster_id="new", runtime="docker", running=True) == before


def test_a_running_cluster_can_only_grow():
    before = settings()
    grown = resolve(before, RequestedSettings(workers=3), cluster_id="", runtime="docker", running=True)
    assert grown.workers == 3
    with pytest.raises(UsageError, match="before you change that"):
        resolve(before, RequestedSettings(base_port=9000), cluster_id="", runtime="docker", running=True)
    with pytest.raises(UsageError, match="before you remove workers"):
        resolve(before, RequestedSettings(workers=1), cluster_id="", runtime="docker", running=True)


def test_a_stopped_cluster_can_change_ports_and_shrink():
    moved = resolve(settings(), RequestedSettings(9000, 1), cluster_id="", runtime="docker", running=False)
    assert (moved.base_port, moved.workers) == (9000, 1)


@pytest.mark.parametrize(
    "requested",
    [
        RequestedSettings(workers=0),
        RequestedSettings(workers=51),
        RequestedSettings(base_port=80),
        RequestedSettings(65500),
    ],
)
def test_invalid_settings_are_refused(requested: RequestedSettings):
    with pytest.raises(UsageError, match="is not between"):
        resolve(None, requested, cluster_id="", runtime="docker", running=False)


@pytest.mark.parametrize(
    ("requested_runtime", "previous", "engine", "runtime", "reason"),
    [
        (None, None, ANSWERS, "docker", "Docker Engine 27.0 is running"),
        (None, None, ABSENT, "process", "no Docker Engine runs here"),
        ("auto", "process", ANSWERS, "docker", "Docker Engine 27.0 is running"),
        (None, "process", ANSWERS, "process", "as before"),
        (None, "docker", ABSENT, "process", "no Docker Engine runs here"),
        ("process", "docker", ANSWERS, "process", "as requested"),
        ("docker", None, ANSWERS, "docker", "as requested; Docker Engine 27.0"),
    ],
)
def test_the_runtime_is_docker_when_an_engine_answers(
    requested_runtime: str | None, previous: str | None, engine: Engine, runtime: str, reason: str
):
    choice = choose_runtime(requested_runtime, previous=previous, engine=engine)
    assert (choice.runtime, choice.reason) == (runtime, reason)


def test_a_running_cluster_keeps_its_runtime():
    assert choose_runtime("auto", previous="docker", engine=ABSENT, running=True).runtime == "docker"
    with pytest.raises(UsageError, match="before you change that"):
        choose_runtime("process", previous="docker", engine=ANSWERS, running=True)


def test_docker_without_an_engine_is_an_error():
    with pytest.raises(UsageError, match="--runtime docker: no Docker Engine runs here"):
        choose_runtime("docker", previous=None, engine=ABSENT)
