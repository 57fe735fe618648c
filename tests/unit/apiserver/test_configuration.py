"""What can be done to ConfigMaps, Secrets and quotas, and what cannot."""

from typing import Any, cast

import pytest

from h9s._pb import config_pb2
from h9s.client.operations import create, update
from h9s.errors import InvalidError
from tests.builders.metadata import meta
from tests.unit.apiserver.support import CommitPath


def config_map(*, immutable: bool | None = None, **data: str) -> config_pb2.ConfigMap:
    return config_pb2.ConfigMap(metadata=meta("settings", "default"), data=data, immutable=immutable)


def secret(
    kind: str = "", *, immutable: bool | None = None, texts=(), annotations=(), **data: Any
) -> config_pb2.Secret:
    made = config_pb2.Secret(metadata=meta("word", "default"), type=kind, data=data, immutable=immutable)
    made.string_data.update(texts)
    made.metadata.annotations.update(annotations)
    return made


class TestImmutable:
    def test_a_config_map_stays_as_it_is_but_for_its_metadata(self):
        world = CommitPath()
        world.commit(create(config_map(immutable=True, a="1")))
        for changed in (
            config_map(immutable=True, a="2"),
            config_map(a="1"),
            config_map(immutable=False, a="1"),
        ):
            with pytest.raises(InvalidError, match="cannot be changed"):
                world.commit(update(changed))
        labelled = config_map(immutable=True, a="1")
        labelled.metadata.labels["b"] = "c"
        world.commit(update(labelled))

    def test_a_secret_too(self):
        world = CommitPath()
        world.commit(create(secret(immutable=True, a=b"1")))
        for changed in (
            secret(immutable=True, a=b"2"),
            secret(a=b"1"),
            secret(immutable=True, texts={"a": "2"}),
        ):
            with pytest.raises(InvalidError, match="cannot be changed"):
                world.commit(update(changed))
        world.commit(update(secret(immutable=True, texts={"a": "1"})))

    def test_what_can_be_changed_can_become_immutable(self):
        world = CommitPath()
        world.commit(create(config_map(a="1")))
        world.commit(update(config_map(immutable=True, a="2")))
        with pytest.raises(InvalidError):
            world.commit(update(config_map(immutable=True, a="3")))


class TestSecrets:
    def test_text_becomes_data_and_wins(self):
        made = CommitPath().commit_one(create(secret(texts={"a": "text"}, a=b"data", b=b"more")))
        assert dict(made.data) == {"a": b"text", "b": b"more"}
        assert not made.string_data

    def test_the_type_stays(self):
        world = CommitPath()
        world.commit(create(secret("example.com/kind", a=b"1")))
        assert world.commit_one(update(secret(a=b"2"))).type == "example.com/kind"
        with pytest.raises(InvalidError, match="type: cannot be changed"):
            world.commit(update(secret("Opaque", a=b"2")))

    @pytest.mark.parametrize(
        ("bad", "good"),
        [
            (secret("kubernetes.io/tls", **cast(Any, {"tls.crt": b""})), {"tls.key": b""}),
            (secret("kubernetes.io/ssh-auth"), {"ssh-privatekey": b"x"}),
            (secret("kubernetes.io/basic-auth"), {"password": b"x"}),
            (
                secret("kubernetes.io/dockerconfigjson", **cast(Any, {".dockerconfigjson": b"{"})),
                {".dockerconfigjson": b"{}"},
            ),
            (secret("kubernetes.io/dockercfg"), {".dockercfg": b"{}"}),
        ],
    )
    def test_types_have_rules(self, bad, good):
        with pytest.raises(InvalidError, match=r"data\["):
            CommitPath().commit(create(bad))
        for key, value in good.items():
            bad.data[key] = value
        CommitPath().commit(create(bad))

    def test_a_token_names_its_account(self):
        kind = "kubernetes.io/service-account-token"
        with pytest.raises(InvalidError, match="annotations"):
            CommitPath().commit(create(secret(kind)))
        CommitPath().commit(
            create(secret(kind, annotations={"kubernetes.io/service-account.name": "default"}))
        )


class TestQuotas:
    def quota(self, hard: dict[str, str], *scopes: str) -> config_pb2.ResourceQuota:
        made = config_pb2.ResourceQuota(metadata=meta("quota", "default"))
        made.spec.hard.update(hard)
        made.spec.scopes.extend(scopes)
        return made

    @pytest.mark.parametrize(
        ("hard", "scopes", "message"),
        [
            ({"gold": "1"}, (), "not a resource that a quota can limit"),
            ({"count/golds": "1"}, (), "not a resource that a quota can limit"),
            ({"pods": "500m"}, (), "not a whole number"),
            ({"services": "1"}, ("BestEffort",), "they only apply to pods"),
            ({"pods": "-1"}, (), "pods"),
            ({"pods": "1"}, ("Golden",), "Golden"),
        ],
    )
    def test_what_cannot_be_counted_is_refused(self, hard, scopes, message):
        with pytest.raises(InvalidError, match=message):
            CommitPath().commit(create(self.quota(hard, *scopes)))

    def test_all_that_kubernetes_limits_can_be(self):
        hard = dict.fromkeys(
            (
                *("cpu", "memory", "ephemeral-storage", "requests.cpu", "limits.memory", "hugepages-2Mi"),
                *("requests.example.com/gpu", "requests.storage", "persistentvolumeclaims", "pods"),
                *("gold.storageclass.storage.k8s.io/requests.storage", "configmaps", "secrets", "services"),
                *("services.nodeports", "services.loadbalancers", "replicationcontrollers", "resourcequotas"),
                *("count/deployments.apps", "count/jobs.batch", "count/pods"),
            ),
            "1",
        )
        CommitPath().commit(create(self.quota(hard)))

    def test_scopes_stay(self):
        world = CommitPath()
        world.commit(create(self.quota({"pods": "1"}, "BestEffort")))
        with pytest.raises(InvalidError, match="scopes: cannot be changed"):
            world.commit(update(self.quota({"pods": "1"}, "NotBestEffort")))
