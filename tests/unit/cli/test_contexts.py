"""Contexts: which cluster and which namespace howbectl works in."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from h9s import pki
from h9s.config import ClientConfig
from tests.builders.pods import reported_pod
from tests.unit.cli.conftest import Howbectl
from tests.unit.cli.fake_cluster import FakeCluster


def _config() -> ClientConfig:
    return ClientConfig.load(os.environ["H9S_CONFIG"])


def test_a_file_without_contexts_has_a_default_context(howbectl: Howbectl) -> None:
    before = Path(os.environ["H9S_CONFIG"]).read_text()
    assert howbectl("config current-context").stdout == "default\n"
    assert howbectl("config use-context default").stdout == 'Switched to context "default".\n'
    assert howbectl("config get-contexts -o name").stdout == "default\n"
    assert Path(os.environ["H9S_CONFIG"]).read_text() == before


def test_set_context_changes_the_namespace(cluster: FakeCluster, howbectl: Howbectl) -> None:
    cluster.put(reported_pod("web", namespace="team"))
    done = howbectl("config set-context --current --namespace=team")
    assert done.stdout == 'Context "default" modified.\n'
    assert howbectl("get pods -o name").stdout == "pod/web\n"
    assert _config().contexts == {}  # still a file that earlier versions read


@pytest.fixture
def contexts(cluster: FakeCluster, howbectl: Howbectl, tmp_path: Path) -> None:
    """Create the contexts `team` and `prod`, each of which sees one pod."""
    cluster.put(reported_pod("web", namespace="team"))
    cluster.put(reported_pod("shop", namespace="shop"))
    other = tmp_path / "prod.yaml"
    ClientConfig(servers=cluster.servers, ca=b"", certificate=b"", key=b"", namespace="shop").save(other)
    assert howbectl("config set-context team -n team").stdout == 'Context "team" created.\n'
    assert howbectl("config set-context prod --cluster prod.yaml").stdout == 'Context "prod" created.\n'


def test_created_contexts_are_listed(contexts, howbectl: Howbectl, tmp_path: Path) -> None:
    own, other = os.environ["H9S_CONFIG"], tmp_path / "prod.yaml"
    assert [line.split() for line in howbectl("config get-contexts").lines] == [
        ["CURRENT", "NAME", "CLUSTER", "NAMESPACE"],
        ["*", "default", own, "default"],
        ["team", own, "team"],
        ["prod", str(other)],
    ]


def test_an_option_chooses_the_context_of_one_command(contexts, howbectl: Howbectl) -> None:
    assert howbectl("get pods -o name --context=team").stdout == "pod/web\n"
    assert howbectl("--context prod get pods -o name").stdout == "pod/shop\n"


def test_the_context_in_use_gives_the_default_namespace(contexts, howbectl: Howbectl) -> None:
    assert howbectl("config use-context team").exit_code == 0
    assert howbectl("get pods -o name").stdout == "pod/web\n"
    assert howbectl("get pods -o name -n shop").stdout == "pod/shop\n"


def test_a_renamed_context_stays_in_use(contexts, howbectl: Howbectl) -> None:
    assert howbectl("config use-context team").exit_code == 0
    assert howbectl("config rename-context team mine").stdout == 'Context "team" renamed to "mine".\n'
    assert howbectl("config current-context").stdout == "mine\n"


def test_after_the_context_in_use_is_deleted_another_must_be_chosen(contexts, howbectl: Howbectl) -> None:
    own = os.environ["H9S_CONFIG"]
    assert howbectl("config use-context team").exit_code == 0
    assert howbectl("config rename-context team mine").exit_code == 0
    gone = howbectl("config delete-context mine")
    assert gone.stdout == f"deleted context mine from {own}\n"
    assert "that was the current context" in gone.stderr
    assert "choose one with `howbectl config use-context`: default, prod" in howbectl("get pods").stderr
    assert "no context is in use" in howbectl("config set-context --current -n shop").stderr
    assert howbectl("config get-contexts -o name").lines == ["default", "prod"]
    assert howbectl("get pods -o name --context prod").stdout == "pod/shop\n"


def test_renewal_writes_to_the_file_of_the_context(howbectl: Howbectl, tmp_path: Path) -> None:
    for path in (Path(os.environ["H9S_CONFIG"]), tmp_path / "prod.yaml"):
        ca = pki.create_ca(path.stem)
        own = pki.issue(ca, common_name="me", organization=pki.ROLE_ADMIN, client=True)
        ClientConfig(("a:1",), ca.certificate, own.certificate, own.key).save(path)
    assert howbectl("config set-context prod --cluster prod.yaml").exit_code == 0
    before = _config()
    refused = howbectl("cluster renew-certificate --context prod --server a:1")
    assert "is another cluster's configuration: leave out --server" in refused.stderr
    assert _config() == before


@pytest.mark.parametrize(
    ("line", "words"),
    [
        ("get pods --context nope", "there is no context 'nope'; the contexts are: default"),
        ("config use-context nope", "there is no context 'nope'"),
        ("config delete-context default", "'default' is the only context"),
        ("config rename-context default default", "the context 'default' already exists"),
        ("config set-context", "specify a context"),
    ],
)
def test_what_cannot_be_is_said(howbectl: Howbectl, line: str, words: str) -> None:
    before = _config()
    result = howbectl(line)
    assert result.exit_code != 0
    assert words in result.stderr
    assert _config() == before
