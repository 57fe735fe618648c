from __future__ import annotations

import base64

from h9s._pb import apps_pb2, config_pb2
from tests.unit.cli.conftest import Howbectl
from tests.unit.cli.fake_cluster import FakeCluster

WEB = """
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 2
  selector: {matchLabels: {app: web}}
  template: {metadata: {labels: {app: web}}, spec: {containers: [{name: web, image: "nginx:1"}]}}
"""


def test_nothing_differs_after_an_apply(howbectl: Howbectl) -> None:
    howbectl("apply -f -", stdin=WEB)
    result = howbectl("diff -f -", stdin=WEB)
    assert (result.exit_code, result.stdout, result.stderr) == (0, "", "")


def test_changes_are_shown_with_context(cluster: FakeCluster, howbectl: Howbectl) -> None:
    howbectl("apply -f -", stdin=WEB)
    result = howbectl("diff -f -", stdin=WEB.replace("nginx:1", "nginx:2"))
    assert result.exit_code == 1
    assert result.lines[:2] == ["--- live/deployment.apps/web", "+++ applied/deployment.apps/web"]
    assert [line.replace(" ", "") for line in result.lines if line[0] in "+-"][2:] == [
        "-image:nginx:1",
        "+image:nginx:2",
    ]
    assert cluster.stored(apps_pb2.Deployment, "web").spec.template.spec.containers[0].image == "nginx:1"


def test_new_objects_are_shown_completely(cluster: FakeCluster, howbectl: Howbectl) -> None:
    result = howbectl("diff -f -", stdin=WEB)
    assert result.exit_code == 1
    assert "+kind: Deployment" in result.lines
    assert cluster.stored(apps_pb2.Deployment, "web") is None


def test_a_replica_count_that_the_manifest_leaves_out_does_not_differ(howbectl: Howbectl) -> None:
    manifest = WEB.replace("  replicas: 2\n", "")
    howbectl("apply -f -", stdin=manifest)
    howbectl("scale deploy web --replicas=5")
    assert howbectl("diff -f -", stdin=manifest).exit_code == 0


def test_an_error_has_another_exit_code_than_a_difference(howbectl: Howbectl) -> None:
    for text in (WEB.replace("nginx:1", ""), WEB.replace("replicas", "replica")):
        result = howbectl("diff -f -", stdin=text)
        assert (result.exit_code, result.stdout) == (2, "")
        assert result.stderr.startswith("error: ")


def test_a_secret_only_shows_that_it_differs(cluster: FakeCluster, howbectl: Howbectl) -> None:
    secret = config_pb2.Secret(data={"token": b"hidden1", "same": b"hidden2"}, type="Opaque")
    secret.metadata.name, secret.metadata.namespace = "s", "default"
    cluster.put(secret)
    texts = [base64.b64encode(value).decode() for value in (b"hidden3", b"hidden2")]
    manifest = f"kind: Secret\nmetadata: {{name: s}}\ndata: {{token: {texts[0]}, same: {texts[1]}}}"
    result = howbectl("diff -f -", stdin=manifest)
    assert result.exit_code == 1
    assert "-  token: '*** (before)'" in result.lines
    assert "+  token: '*** (after)'" in result.lines
    assert not any(text in result.stdout for text in texts)


def test_diff_of_a_file_and_a_revision_is_refused(howbectl: Howbectl) -> None:
    assert howbectl("diff -f - --from 10m", stdin=WEB).exit_code == 2
    assert howbectl("diff").exit_code == 2
