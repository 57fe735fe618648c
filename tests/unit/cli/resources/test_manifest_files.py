"""What -f names: encodings, folders, several files at once, kinds that h9s does not have."""

from __future__ import annotations

from pathlib import Path

import pytest

from h9s._pb import config_pb2
from tests.unit.cli.conftest import Howbectl
from tests.unit.cli.fake_cluster import FakeCluster


def _config_map(name: str, text: str = "x") -> str:
    return f"apiVersion: v1\nkind: ConfigMap\nmetadata:\n  name: {name}\ndata:\n  text: {text}\n"


ISSUER = "apiVersion: cert-manager.io/v1\nkind: Issuer\nmetadata: {name: app}\nspec: {}\n"


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-32"])
@pytest.mark.parametrize("newline", ["\n", "\r\n"])
def test_the_byte_order_mark_decides_the_encoding(
    cluster: FakeCluster, howbectl: Howbectl, tmp_path: Path, encoding: str, newline: str
) -> None:
    (tmp_path / "a.yaml").write_bytes(_config_map("a", "Grüße").replace("\n", newline).encode(encoding))
    assert howbectl("apply -f a.yaml").stdout == "configmap/a created\n"
    assert cluster.stored(config_pb2.ConfigMap, "a").data["text"] == "Grüße"


@pytest.mark.parametrize(("text", "encoding"), [("x", "utf-16-le"), ("ü", "utf-16-le"), ("ü", "utf-16-be")])
def test_utf_16_without_a_byte_order_mark_is_an_error(
    howbectl: Howbectl, tmp_path: Path, text: str, encoding: str
) -> None:
    (tmp_path / "a.yaml").write_bytes(_config_map("a", text).encode(encoding))
    assert "a.yaml looks like UTF-16 without a byte-order mark" in howbectl("apply -f a.yaml").stderr


def test_reviews_are_left_to_kubectl(howbectl: Howbectl) -> None:
    review = "apiVersion: authentication.k8s.io/v1\nkind: TokenReview\nspec: {token: x}\n"
    assert "send it with `kubectl create" in howbectl("create -f -", stdin=review).stderr


def _folders(top: Path) -> None:
    for place in ("a.yaml", "below/b.yml", "below/deeper/c.json", ".github/workflows/ci.yml", "notes.txt"):
        path = top / place
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text("on: push\n" if ".github" in place else _config_map(path.stem))


def test_subfolders_are_read_with_recursive(howbectl: Howbectl, tmp_path: Path) -> None:
    _folders(tmp_path / "all")
    assert howbectl("apply -f all").stdout == "configmap/a created\n"
    done = howbectl("apply -f all -R").lines
    assert done == ["configmap/a unchanged", "configmap/b created", "configmap/c created"]
    assert howbectl("delete -f all").stdout == 'configmap "a" deleted\n'
    assert howbectl("get -o name -f all/below -R").lines == ["configmap/b", "configmap/c"]
    (tmp_path / "all/a.yaml").unlink()
    assert "-R to also read its subfolders" in howbectl("apply -f all").stderr


def test_an_empty_file_name_is_refused(cluster: FakeCluster, howbectl: Howbectl, tmp_path: Path) -> None:
    (tmp_path / "howbectl.yaml").rename(tmp_path / "howbectl.conf")
    (tmp_path / "a.yaml").write_text(_config_map("a"))
    assert howbectl("apply -f a.yaml --config howbectl.conf").exit_code == 0
    assert howbectl("delete --config howbectl.conf -f", "").stderr == "error: -f names no file\n"
    assert cluster.stored(config_pb2.ConfigMap, "a") is not None


def test_several_files_in_one_option(howbectl: Howbectl, tmp_path: Path) -> None:
    for name in ("a", "b", "c,d"):
        (tmp_path / f"{name}.yaml").write_text(_config_map(name[0]))
    assert howbectl("apply -f a.yaml,b.yaml").lines == ["configmap/a created", "configmap/b created"]
    assert howbectl("apply -f c,d.yaml").lines == ["configmap/c created"]


def test_an_unknown_kind_is_reported_once(cluster: FakeCluster, howbectl: Howbectl, tmp_path: Path) -> None:
    (tmp_path / "a.yaml").write_text("---\n".join([_config_map("a"), ISSUER, ISSUER.replace("app", "b")]))
    before = cluster.objects.revision
    refused = howbectl("apply -f a.yaml")
    assert (refused.exit_code, cluster.objects.revision) == (1, before)
    issuer = "Issuer (cert-manager.io/v1)"
    assert refused.stderr == f"error: a.yaml:9: h9s has no kind {issuer}; --skip-unknown skips such objects\n"
    done = howbectl("apply -f a.yaml --skip-unknown")
    assert done.stdout == "configmap/a created\n"
    assert done.stderr == f"Warning: skipped 2 objects of kinds that h9s does not have: {issuer}\n"


def test_skip_unknown_does_not_skip_misspelled_kinds(howbectl: Howbectl, tmp_path: Path) -> None:
    (tmp_path / "a.yaml").write_text(_config_map("a").replace("ConfigMap", "ConfigMapp"))
    result = howbectl("apply -f a.yaml --skip-unknown")
    assert (result.exit_code, "did you mean 'ConfigMap'?" in result.stderr) == (1, True)


def test_a_kind_that_has_no_objects_is_refused_with_the_reason(howbectl: Howbectl, tmp_path: Path) -> None:
    (tmp_path / "a.yaml").write_text("{apiVersion: storage.k8s.io/v1, kind: CSIDriver, metadata: {name: a}}")
    assert "h9s runs no CSI drivers" in howbectl("apply -f a.yaml").stderr
