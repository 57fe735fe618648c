"""A rehearsal gets an isolated namespace and its copies, and nothing of it is left behind."""

from __future__ import annotations

from dataclasses import replace

import pytest

from h9s._pb.api_pb2 import Operation
from h9s._pb.snapshots_pb2 import ClaimRestore
from h9s._pb.updates_pb2 import StackUpdate
from h9s.api.objects import from_any
from h9s.api.stacks.updates import NODE_SUPPORT
from h9s.controllers.stacks.rehearsals import ObservedRehearsal, decide
from tests.builders.metadata import meta, namespace
from tests.builders.nodes import node
from tests.builders.pods import pod

NAME = "shop--rehearsal-00abcd"
ENFORCING = {"ServiceProxyReady": "True", "NetworkUnavailable": "False"}
SUPPORT = {NODE_SUPPORT: "true"}


def asked():
    update = StackUpdate(metadata=meta("shop", "shop", uid="u"))
    update.spec.rehearsal.id = "00abcd"
    update.spec.rehearsal.claims.add(name="data")
    original = namespace("shop")
    original.metadata.labels.update({"h9s.io/confined": "true", "team": "a"})
    original.metadata.annotations["h9s.io/shared-networks"] = "proxy"
    nodes = [node(ready="True", conditions=ENFORCING, annotations=SUPPORT)]
    return ObservedRehearsal(NAME, update, original, nodes=nodes)


def written(observed):
    return [from_any(each.object) for each in decide(observed).operations]


def deleted(observed):
    return [each.key.kind for each in decide(observed).operations if each.verb == Operation.DELETE]


def copying():
    made, _, group, update = written(asked())
    return replace(asked(), update=update, namespace=made, group=group)


def test_the_namespace_is_confined_and_isolated_from_its_first_commit():
    made, policy, group, update = written(asked())
    assert (made.metadata.name, dict(made.metadata.labels)) == (NAME, {"h9s.io/confined": "true"})
    assert made.metadata.annotations["h9s.io/shared-networks"] == ""
    assert list(policy.spec.policy_types) == ["Ingress", "Egress"]
    assert (group.metadata.namespace, group.spec.claims[0].policy) == ("shop", "IfCheap")
    assert update.status.rehearsal.phase == "Copying"


@pytest.mark.parametrize(
    ("other", "words"),
    [
        (node("n2", ready="True", conditions=ENFORCING), "earlier version"),
        (node("n2", ready="True", annotations=SUPPORT), "does not enforce network policies"),
        (
            node(
                "n2", ready="True", conditions=ENFORCING | {"ServiceProxyReady": "False"}, annotations=SUPPORT
            ),
            "does not work",
        ),
    ],
)
def test_it_is_refused_if_a_node_cannot_isolate_it(other, words):
    (update,) = written(replace(asked(), nodes=[*asked().nodes, other]))
    assert update.status.rehearsal.phase == "Failed"
    assert words in update.status.rehearsal.message


def test_it_is_refused_before_anything_is_made_if_a_proxy_works_in_userspace():
    observed = asked()
    (proxy,) = (each for each in observed.nodes[0].status.conditions if each.type == "ServiceProxyReady")
    proxy.reason = "PoliciesNotEnforced"
    (update,) = written(observed)
    assert update.status.rehearsal.phase == "Failed"
    assert "userspace" in update.status.rehearsal.message


def test_a_lost_node_ends_it_only_if_it_has_a_pod_there():
    observed = replace(copying(), nodes=[*asked().nodes, node("n2", ready="Unknown")])
    assert written(observed) == []
    (update,) = written(replace(observed, pods=[pod(node="n2")]))
    assert update.status.rehearsal.message == "node n2 was lost"
    assert deleted(replace(observed, update=update)) == ["Namespace", "SnapshotGroup"]


def test_it_is_ready_when_each_snapshot_is_restored_and_then_needs_them_no_more():
    observed = copying()
    observed.group.status.phase = "Ready"
    observed.group.status.volumes.add(claim_name="data", snapshot_name="s", state="Saved")
    (restore,) = written(observed)
    assert isinstance(restore, ClaimRestore)
    assert (restore.metadata.namespace, restore.spec.snapshot_name) == (NAME, "s")
    observed = replace(observed, restores=[restore])
    assert written(observed) == []
    restore.status.phase = "Succeeded"
    (update,) = written(observed)
    assert deleted(replace(observed, update=update)) == ["SnapshotGroup"]


def test_a_volume_that_is_left_out_fails_it():
    observed = copying()
    observed.group.status.volumes.add(claim_name="data", state="LeftOut", message="it is large")
    status = written(observed)[0].status.rehearsal
    assert (status.phase, status.claim_name, status.is_too_large) == ("Failed", "data", True)


def test_without_renewals_it_is_removed_but_an_earlier_refusal_stays():
    observed = replace(copying(), silence=60)
    assert deleted(observed) == ["StackUpdate"]
    observed.update.spec.refusal.cause = "earlier"
    (update,) = written(observed)
    assert (update.spec.refusal.cause, update.spec.HasField("rehearsal")) == ("earlier", False)
    assert deleted(replace(observed, update=None)) == ["Namespace", "SnapshotGroup"]
