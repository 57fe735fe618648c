"""`howbectl set env` and `set resources`."""

from __future__ import annotations

import pytest

from h9s._pb import api_pb2, apps_pb2, config_pb2, core_pb2
from tests.builders.workloads import deployment
from tests.unit.cli.conftest import Howbectl
from tests.unit.cli.fake_cluster import FakeCluster


@pytest.fixture(autouse=True)
def web(cluster: FakeCluster) -> None:
    found = deployment()
    spec = found.spec.template.spec
    spec.containers[0].env.add(name="LEVEL", value="info")
    spec.containers[0].env.add(name="OLD", value="1")
    spec.containers.add(name="log", image="log:1")
    cluster.put(found)


def _containers(cluster: FakeCluster) -> list[core_pb2.Container]:
    return list(cluster.stored(apps_pb2.Deployment, "web").spec.template.spec.containers)


def _env(container: core_pb2.Container) -> list[tuple[str, str]]:
    return [(variable.name, variable.value) for variable in container.env]


def test_variables_are_set_and_removed(cluster: FakeCluster, howbectl: Howbectl) -> None:
    result = howbectl("set env deploy/web LEVEL=debug OLD- NEW=a=b")
    assert result.stdout == "deployment.apps/web env updated\n"
    app, log = _containers(cluster)
    assert _env(app) == [("LEVEL", "debug"), ("NEW", "a=b")]
    assert _env(log) == [("LEVEL", "debug"), ("NEW", "a=b")]
    assert howbectl("set env deploy/web LEVEL=debug").stdout == "deployment.apps/web env unchanged\n"


def test_only_some_containers(cluster: FakeCluster, howbectl: Howbectl) -> None:
    howbectl("set env deploy web -c 'l*' -e A=1")
    app, log = _containers(cluster)
    assert (len(app.env), _env(log)) == (2, [("A", "1")])


@pytest.mark.parametrize("kind", ["configmap", "secret"])
def test_variables_from_a_secret(cluster: FakeCluster, howbectl: Howbectl, kind: str) -> None:
    source = config_pb2.ConfigMap() if kind == "configmap" else config_pb2.Secret()
    source.metadata.name, source.metadata.namespace = "db", "default"
    for key in ("user.name", "pass-word"):
        if isinstance(source, config_pb2.Secret):
            source.data[key] = b"x"
        else:
            source.data[key] = "x"
    cluster.put(source)
    howbectl(f"set env deploy/web -c log --from={kind}/db --prefix=DB_")
    (first, second) = _containers(cluster)[1].env
    assert (first.name, second.name) == ("DB_PASS_WORD", "DB_USER_NAME")
    reference = first.value_from.secret_key_ref if kind == "secret" else first.value_from.config_map_key_ref
    assert (reference.name, reference.key) == ("db", "pass-word")
    listed = howbectl("set env deploy/web --list -c log")
    assert listed.lines == [
        "# Deployment web, container log",
        f"# DB_PASS_WORD from {kind} db, key pass-word",
        f"# DB_USER_NAME from {kind} db, key user.name",
    ]
    assert "has no key 'x'; its keys are: pass-word, user.name" in (
        howbectl(f"set env deploy/web --from={kind}/db --keys=x").stderr
    )


def test_resources_are_set_and_removed(cluster: FakeCluster, howbectl: Howbectl) -> None:
    result = howbectl("set resources deploy/web --requests=cpu=100m,memory=65536Ki --limits=cpu=1000m")
    assert result.stdout == "deployment.apps/web resource requirements updated\n"
    howbectl("set resources deploy/web -c app --limits=cpu=0,memory=1Gi")
    app, log = (container.resources for container in _containers(cluster))
    assert dict(app.requests) == dict(log.requests) == {"cpu": "100m", "memory": "64Mi"}
    assert (dict(app.limits), dict(log.limits)) == ({"memory": "1Gi"}, {"cpu": "1"})


def test_only_a_pod_is_resized(cluster: FakeCluster, howbectl: Howbectl) -> None:
    howbectl("run db --image=db")
    sent: list[api_pb2.Operation] = []
    cluster.intercept = lambda _server, _method, request: sent.extend(getattr(request, "operations", ()))
    assert "a separate command" in howbectl("set resources deploy/web pod/db --limits cpu=1").stderr
    assert not sent
    for target in ("pod/db", "deploy/web"):
        assert howbectl(f"set resources {target} --limits cpu=300m").stdout.endswith(" updated\n")
    assert {one.object.type_url.rpartition(".")[2]: one.subresource for one in sent} == {
        "Pod": "resize",
        "Deployment": "",
    }


def test_a_dry_run_changes_nothing(cluster: FakeCluster, howbectl: Howbectl) -> None:
    for line in ("env deploy/web A=1", "resources deploy/web --limits=cpu=1", "image deploy/web app=x:2"):
        before = cluster.objects.revision
        assert howbectl(f"set {line} --dry-run=client").stdout.endswith(" updated (dry run)\n")
        assert cluster.objects.revision == before


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("env deploy/web", "specify variables"),
        ("env deploy/web --list A=1", "--list cannot be used together with changes"),
        ("env deploy/web A=1 -c x", "has no container 'x'; its containers are: app, log"),
        ("env deploy/web LEVEL=x --overwrite=false", "LEVEL is already set in container app"),
        ("env deploy/web --from=node/n1", "use configmap/NAME or secret/NAME"),
        ("env node/n1 A=1", "nodes have no containers"),
        ("resources deploy/web", "specify what to set"),
        ("resources deploy/web --limits=cpu", "expected NAME=AMOUNT, got 'cpu'"),
        ("resources deploy/nobody --limits=cpu=1", '"nobody" not found'),
    ],
)
def test_set_errors(howbectl: Howbectl, line: str, message: str) -> None:
    assert message in howbectl(f"set {line}").stderr


@pytest.mark.parametrize(
    "line",
    [
        "set env deploy/web A=1",
        "set resources deploy/web --limits=cpu=1",
        "create ingress a --rule=/=b:80",
        "create job a --image=b",
        "create configmap a",
    ],
)
def test_the_namespace_option_may_be_last(howbectl: Howbectl, line: str) -> None:
    assert "No such option" not in howbectl(f"{line} --dry-run=client -n other").stderr
