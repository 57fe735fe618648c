"""What a deploy makes of the pods and nodes that it finds."""

from __future__ import annotations

import gzip
from typing import Any

import pytest

from h9s._pb.apps_pb2 import Deployment
from h9s._pb.core_pb2 import Container, Pod
from h9s._pb.meta_pb2 import ObjectMeta
from h9s.api.stacks import stack_labels, stack_volumes
from h9s.cli.reporter import TerminalReporter
from h9s.errors import CommandError, ForbiddenError, RefusedError
from h9s.kubelet.volumes.stack_volume_mounts import NeedsClaimError, with_image_volumes
from h9s.stacks.data import maybe_hidden
from h9s.stacks.deploying.plan import Present, plan_deploy
from h9s.stacks.deploying.unnamed_volumes import UnnamedVolumes
from tests.unit.compose.conversions import SHOP, Cluster, bound, new_images, objects
from tests.unit.compose.projects import web


@pytest.mark.parametrize(
    ("answer", "is_replaced", "cause"),
    [
        (gzip.compress(b"1"), False, None),
        (gzip.compress(b"2"), True, None),
        (ForbiddenError("no"), False, "you may not"),
    ],
    ids=["same", "new", "forbidden"],
)
async def test_only_another_image_replaces_the_pods(answer, is_replaced, cause):
    cluster: Any = Cluster(objects(web()), answer)
    found, answers = await new_images(cluster, objects(web()))
    warnings, changes = answers.doubts(), answers.changes()
    (deployment,) = (each for each in found if isinstance(each, Deployment))
    assert cluster.asked == [("n1", "image-id/shop/web/web")]
    assert (stack_labels.NEW_IMAGE in deployment.spec.template.metadata.annotations) == is_replaced
    assert [cause in each for each in warnings] == [True] * bool(cause)
    assert ["service web gets another version" in each for each in changes] == [True] * is_replaced


def test_a_mount_that_may_cover_an_unrecorded_volume_is_named():
    members = bound(objects(web("volumes: [/cache]")))
    assert maybe_hidden(members, members) == []
    (warning,) = maybe_hidden(members, objects(web("volumes: [/cache, ./db:/var/db]")))
    assert "VOLUME at /var/db" in warning


@pytest.mark.parametrize("change", ["volumes: [./db:/kept]", "network_mode: 'service:web'"])
async def test_losing_one_unnamed_volume_takes_consent_and_costs_no_other(change, monkeypatch, capsys):
    async def listed(_, pod):
        return [(pod.metadata.name, "/kept")]

    monkeypatch.setattr(UnnamedVolumes, "_unnamed_volumes", listed)
    cluster: Any = Cluster(objects(web(top="  db: {image: a}")))
    for each in cluster.workloads:
        del each.metadata.annotations[stack_volumes.IMAGE_VOLUMES]
    volumes = UnnamedVolumes(cluster, SHOP, {}, cluster.workloads, 0, TerminalReporter(quiet=True))
    wanted = objects(web(top=f"  db: {{image: a, {change}}}"))
    with pytest.raises(CommandError, match="db would lose its unnamed volume at /kept"):
        await volumes.to_carry(wanted, may_lose=False)
    (carry,) = await volumes.to_carry(wanted, may_lose=True)
    assert (carry.claim, carry.volumes) == ("web-volumes", [("web", "/kept")])
    assert "db would lose" in capsys.readouterr().err


def test_no_service_starts_on_half_a_pushed_volume():
    def plan(name, content):
        wanted = objects(web("volumes: ['data:/a', './b:/b']", top="volumes: {data: }"))
        metadata = ObjectMeta(name=name, namespace="shop", annotations={stack_volumes.CONTENT: content})
        named = [stack_volumes.new_claim(metadata) if o.metadata.name == name else None for o in wanted]
        return plan_deploy(SHOP, wanted, Present(named, [], []), inactive=(), prune=False, now=0)

    assert plan("data", "fingerprint").has_changes
    assert plan("folder-b", stack_volumes.PENDING).has_changes
    with pytest.raises(RefusedError, match="has not finished with persistentvolumeclaim/data"):
        plan("data", stack_volumes.PENDING)


def test_a_container_for_debugging_asks_for_no_claim():
    pod = Pod(metadata=ObjectMeta(annotations={stack_volumes.IMAGE_VOLUMES: "web-volumes"}))
    pod.spec.ephemeral_containers.add(name="debug")
    assert with_image_volumes(pod, Container(name="debug"), ["/data"]) == (pod, Container(name="debug"))
    with pytest.raises(NeedsClaimError):
        with_image_volumes(pod, pod.spec.containers.add(name="web"), ["/data"])
