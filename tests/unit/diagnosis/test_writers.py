"""No advice lets two pods of a stack's only writer run."""

import pytest

from h9s._pb.core_pb2 import Node
from h9s.diagnosis.rules import diagnose
from h9s.diagnosis.scheduling import change_after
from h9s.placement.state import SchedulingState
from tests.unit.diagnosis.objects import asking, deployment, sized_node, snapshot_of

WRITER = {"writer.h9s.io/data": "only"}
TERM = {"labelSelector": {"matchLabels": WRITER}, "topologyKey": "host"}
APART = {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [TERM]}}
SCALE_BACK = "`howbectl scale --replicas=1 deployment/db -n shop`"


def writer(name, *, on="", service="db"):
    made = asking(name, f"{service}-abc", affinity=APART, nodeName=on)
    made.metadata.labels.update(
        WRITER | {"h9s.io/stack": "shop", "h9s.io/service": service, "pod-template-hash": "abc"}
    )
    owner = made.metadata.owner_references[0]
    owner.kind, owner.name = "ReplicaSet", f"{service}-abc"
    if not on:
        made.status.conditions.add(type="PodScheduled", status="False", reason="Unschedulable")
    return made


def advice(*objects, hidden=()):
    """What `why` and a plan say about a new pod among these objects."""
    pod, state = writer("second"), SchedulingState()
    for each in objects:
        state.observe(None, each)
    verdict = diagnose(pod, snapshot_of([*objects, pod], hidden=hidden))
    refusal = state.try_pod(pod)
    assert not isinstance(refusal, str)
    return verdict.next_step, change_after(refusal, pod, state)


@pytest.mark.parametrize("hidden", [(), (Node,)], ids=["administrator", "member of the namespace"])
@pytest.mark.parametrize(
    "others", [[], [sized_node("n2", unschedulable=True)]], ids=["one node", "one is cordoned"]
)
def test_the_advice_for_a_second_replica_is_to_scale_back(others, hidden):
    for step in advice(sized_node("n1"), *others, writer("first", on="n1"), hidden=hidden):
        assert step.startswith("scale back to 1")
        assert step.endswith(SCALE_BACK)


def test_a_renamed_service_waits_until_the_old_one_is_pruned():
    for step in advice(sized_node("n1"), writer("first", on="n1", service="postgres")):
        assert "--prune" in step


@pytest.mark.parametrize("hidden", [(), (Node,)], ids=["administrator", "member of the namespace"])
def test_a_replacement_waits_for_the_pod_that_is_stopping(hidden):
    first = writer("first", on="n1")
    first.metadata.deletion_timestamp.seconds = 1
    for step in advice(sized_node("n1"), first, hidden=hidden):
        assert step.startswith("wait until the other pod that writes to its volume has stopped")
        assert "relax" not in step


def test_writers_that_all_run_on_a_network_share_are_a_warning():
    objects = deployment(wanted=2, ready=2)
    objects[0].spec.template.metadata.labels.update(WRITER)
    for name in ("n1", "n2"):
        running = asking(f"on-{name}", "web-1", nodeName=name)
        running.status.phase = "Running"
        running.status.conditions.add(type="Ready", status="True")
        objects.append(running)
    verdict = diagnose(objects[0], snapshot_of(objects))
    assert (verdict.level, verdict.label) == ("warning", "Several writers")
    assert verdict.next_step.endswith("`howbectl scale --replicas=1 deployment/web -n shop`")
