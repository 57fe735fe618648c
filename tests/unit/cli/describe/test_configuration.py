"""ConfigMaps, Secrets, accounts, quotas and limits: how they are made, listed and described."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from h9s import pki
from h9s._pb import config_pb2, core_pb2
from tests.unit.cli.conftest import Howbectl
from tests.unit.cli.fake_cluster import FakeCluster


def quota() -> config_pb2.ResourceQuota:
    made = config_pb2.ResourceQuota()
    made.metadata.name, made.metadata.namespace = "small", "default"
    for field, amounts in (("hard", ("4", "2Gi")), ("used", ("1", "1Gi"))):
        getattr(made.status, field).update(zip(("pods", "limits.memory"), amounts, strict=True))
    made.spec.hard.update(made.status.hard)
    return made


def limits() -> config_pb2.LimitRange:
    made = config_pb2.LimitRange()
    made.metadata.name, made.metadata.namespace = "sizes", "default"
    item = made.spec.limits.add(type="Container")
    item.default["cpu"], item.max["memory"] = "1", "2Gi"
    return made


class TestCreate:
    def test_a_config_map_takes_values_files_and_folders(
        self, cluster: FakeCluster, howbectl: Howbectl, tmp_path: Path
    ) -> None:
        folder = tmp_path / "data"
        (folder / "sub").mkdir(parents=True)
        (folder / "web.conf").write_text("color=blue\n")
        (folder / "logo").write_bytes(b"\xff\x00")
        (folder / "not a key").write_text("left out")
        result = howbectl(
            f"create configmap web --from-literal=a=b=c --from-file={folder} "
            f"--from-file=other={folder}/web.conf"
        )
        assert result.stdout == "configmap/web created\n"
        made = cluster.stored(config_pb2.ConfigMap, "web")
        assert dict(made.data) == {"a": "b=c", "web.conf": "color=blue\n", "other": "color=blue\n"}
        assert dict(made.binary_data) == {"logo": b"\xff\x00"}

    def test_and_lines_of_variables(
        self, cluster: FakeCluster, howbectl: Howbectl, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
    ) -> None:
        monkeypatch.setenv("H9S_TEST_VALUE", "from here")
        (tmp_path / "env").write_text("# note\n\nA=1\n  B = two \nH9S_TEST_VALUE\nH9S_TEST_NONE\n")
        refused = howbectl(f"create cm web --from-env-file={tmp_path}/env")
        assert "env:4: 'B ' is not a valid name for a variable" in refused.stderr
        (tmp_path / "env").write_text("# note\n\nA=1\n  B=two \nH9S_TEST_VALUE\nH9S_TEST_NONE\n")
        howbectl(f"create cm web --from-env-file={tmp_path}/env --immutable")
        made = cluster.stored(config_pb2.ConfigMap, "web")
        assert dict(made.data) == {"A": "1", "B": "two ", "H9S_TEST_VALUE": "from here"}
        assert made.immutable

    @pytest.mark.parametrize(
        ("arguments", "message"),
        [
            ("--from-literal=a", "expected KEY=VALUE"),
            ("--from-literal=a=1 --from-literal=a=2", "given twice"),
            ("--from-file=/nowhere/at/all", "cannot read"),
            ("--from-file=a=/", "is a folder"),
            ("--from-literal=a=1 --from-env-file=x", "cannot be used with"),
        ],
    )
    def test_what_cannot_be_is_said(self, howbectl: Howbectl, arguments: str, message: str) -> None:
        result = howbectl(f"create configmap web {arguments}")
        assert result.exit_code != 0
        assert message in result.stderr

    def test_a_generic_secret(self, cluster: FakeCluster, howbectl: Howbectl) -> None:
        howbectl("create secret generic db --from-literal=password=s3cr3t --type=example.com/db")
        made = cluster.stored(config_pb2.Secret, "db")
        assert (made.type, dict(made.data)) == ("example.com/db", {"password": b"s3cr3t"})

    def test_a_certificate_and_its_key(
        self, cluster: FakeCluster, howbectl: Howbectl, tmp_path: Path
    ) -> None:
        pair = pki.create_ca("a")
        pair.save(tmp_path / "c", tmp_path / "k")
        howbectl(f"create secret tls web --cert={tmp_path}/c --key={tmp_path}/k")
        made = cluster.stored(config_pb2.Secret, "web")
        assert made.type == "kubernetes.io/tls"
        assert dict(made.data) == {"tls.crt": pair.certificate, "tls.key": pair.key}

    @pytest.mark.parametrize(
        ("cert", "key", "message"),
        [
            ("k", "c", "must be a PEM-encoded certificate and its key"),
            ("c", "other", "does not match the certificate"),
        ],
    )
    def test_a_certificate_and_what_is_not_its_key(
        self, howbectl: Howbectl, tmp_path: Path, cert: str, key: str, message: str
    ) -> None:
        pki.create_ca("a").save(tmp_path / "c", tmp_path / "k")
        pki.create_ca("b").save(tmp_path / "d", tmp_path / "other")
        result = howbectl(f"create secret tls web --cert={tmp_path}/{cert} --key={tmp_path}/{key}")
        assert result.exit_code == 2
        assert message in result.stderr

    def test_a_registry(self, cluster: FakeCluster, howbectl: Howbectl) -> None:
        howbectl(
            "create secret docker-registry pull --docker-server=r.example.com "
            "--docker-username=me --docker-password=pw"
        )
        made = cluster.stored(config_pb2.Secret, "pull")
        assert json.loads(made.data[".dockerconfigjson"]) == {
            "auths": {"r.example.com": {"username": "me", "password": "pw", "auth": "bWU6cHc="}}
        }
        assert howbectl("create secret docker-registry pull").exit_code != 0

    def test_an_account_and_a_quota(self, cluster: FakeCluster, howbectl: Howbectl) -> None:
        assert howbectl("create sa robot").stdout == "serviceaccount/robot created\n"
        howbectl("create quota small --hard=pods=4,requests.cpu=2 --scopes=NotTerminating")
        made = cluster.stored(config_pb2.ResourceQuota, "small")
        assert dict(made.spec.hard) == {"pods": "4", "requests.cpu": "2"}
        assert list(made.spec.scopes) == ["NotTerminating"]
        assert "expected NAME=AMOUNT" in howbectl("create quota bad --hard=pods").stderr


class TestShow:
    def test_nothing_of_a_secret_is_shown(self, cluster: FakeCluster, howbectl: Howbectl) -> None:
        howbectl("create secret generic db --from-literal=password=s3cr3t")
        found = cluster.stored(config_pb2.Secret, "db")
        found.metadata.annotations["kept"] = "s3cr3t"
        cluster.put(found)
        described = howbectl("describe secret db").stdout
        assert (
            "password:   8 bytes" in described or "password:  6 bytes" in described or "6 bytes" in described
        )
        assert "s3cr3t" not in described
        assert "czNjcjN0" not in described
        assert howbectl("get secrets").lines[1].split()[:3] == ["db", "Opaque", "1"]

    def test_a_config_map_is(self, howbectl: Howbectl) -> None:
        howbectl("create configmap web --from-literal=color=blue")
        assert "color:  blue" in howbectl("describe cm web").stdout
        assert howbectl("get cm").lines[1].split()[:2] == ["web", "1"]

    def test_quotas_and_limits(self, cluster: FakeCluster, howbectl: Howbectl) -> None:
        cluster.put(quota())
        cluster.put(limits())
        listed = howbectl("get quota").stdout
        assert "pods: 1/4" in listed
        assert "limits.memory: 1Gi/2Gi" in listed
        rows = [line.split() for line in howbectl("describe quota small").lines]
        assert ["pods", "1", "4"] in rows
        rows = [line.split() for line in howbectl("describe limits sizes").lines]
        assert ["Container", "cpu", "-", "-", "1", "1", "-"] in rows
        assert ["Container", "memory", "-", "2Gi", "2Gi", "2Gi", "-"] in rows

    def test_a_namespace_shows_them_too(self, cluster: FakeCluster, howbectl: Howbectl) -> None:
        namespace = core_pb2.Namespace()
        namespace.metadata.name = "default"
        namespace.status.phase = "Active"
        for found in (namespace, quota(), limits()):
            cluster.put(found)
        text = howbectl("describe ns default").stdout
        assert "Active" in text
        assert "Quota small" in text
        assert "Container" in text

    def test_an_account(self, howbectl: Howbectl) -> None:
        howbectl("create sa robot")
        assert "Image pull secrets" in howbectl("describe sa robot").stdout
