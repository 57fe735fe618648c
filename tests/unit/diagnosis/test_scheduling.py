"""What nodes lack for a pod, and the change that places it."""

import copy
import re

import pytest
from hypothesis import given
from hypothesis import strategies as st

from h9s.api.nodes import device_files
from h9s.api.scheduling.priorities import PREEMPT_LOWER
from h9s.diagnosis.scheduling import change_after, failed_constraints, plain_summary
from h9s.placement.state import SchedulingState
from h9s.syntax.quantity import byte_count
from tests.unit.diagnosis.objects import asking, sized_node

REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution"
TERM = {"labelSelector": {"matchLabels": {"app": "web"}}, "topologyKey": "host"}
APART = {"podAntiAffinity": {REQUIRED: [TERM]}}
ON_N1 = {"matchFields": [{"key": "metadata.name", "operator": "In", "values": ["n1"]}]}
PINNED = {"nodeAffinity": {REQUIRED: {"nodeSelectorTerms": [ON_N1]}}}
SILENT = [{"type": "Ready", "status": "Unknown"}]
PORTS = [{"hostPort": 80}]


def tainted(*keys):
    return [{"key": key, "effect": "NoSchedule"} for key in keys]


def smallest_change(pod, state):
    refusal = state.try_pod(pod)
    return "" if isinstance(refusal, str) else change_after(refusal, pod, state)


def state_of(*objects):
    state = SchedulingState()
    for each in objects:
        state.observe(None, each)
    return state


def test_it_says_why_an_important_pod_preempts_nobody():
    state = state_of(sized_node("n1"), asking("old", requests={"cpu": "2"}, nodeName="n1"))
    pod = asking(requests={"cpu": "1"})
    assert "preempt" not in smallest_change(pod, state)
    pod.spec.priority_class_name, pod.spec.priority, pod.spec.preemption_policy = "high", 5, PREEMPT_LOWER
    assert "(n1 has 1 of lower priority that it cannot preempt" in smallest_change(pod, state)
    pod.spec.preemption_policy = "Never"
    assert "its preemptionPolicy is Never" in smallest_change(pod, state)
    pod.spec.priority = 0
    assert "priority is 0: check the PriorityClass “high”" in smallest_change(pod, state)


@pytest.mark.parametrize(("owner", "other"), [("n1", "n2"), ("n2", "n1")])
def test_a_device_is_freed_up_on_a_node_that_has_it(owner, other):
    node, card = sized_node(owner), {"h9s.io/video": "1"}
    node.status.allocatable.update(card)
    state = state_of(node, sized_node(other), asking("old", requests=card | {"cpu": "1"}, nodeName=owner))
    change = smallest_change(asking(requests=card), state)
    assert change == f"free up 1 of h9s.io/video on {owner}; then it fits on {owner}"


def test_a_missing_device_is_named():
    node, pod = sized_node("n1"), asking()
    node.metadata.annotations[device_files.PRESENT] = "/dev/dri/card0"
    pod.metadata.annotations[device_files.NEEDED] = "/dev/dri\n/dev/ttyUSB0"
    state = state_of(node)
    assert plain_summary(state.try_pod(pod)) == "the only node lacks the device /dev/ttyUSB0"
    assert smallest_change(pod, state) == "plug /dev/ttyUSB0 into n1; then it fits on n1"


def test_a_node_names_each_constraint_once():
    taints = tainted("node.kubernetes.io/unschedulable", "a", "b")
    state = state_of(sized_node("n1", unschedulable=True, taints=taints))
    [rejection] = state.try_pod(asking(requests={"cpu": "2300m", "memory": "1100Mi"})).rejections
    assert failed_constraints(rejection) == (
        "unschedulable: the node is cordoned",
        "untolerated taint a:NoSchedule",
        "untolerated taint b:NoSchedule",
        "cpu 300m short (2300m requested, 2 of 2 free)",
        "memory 76Mi short (1100Mi requested, 1Gi of 1Gi free)",
    )


@pytest.mark.parametrize(
    ("objects", "pod", "change"),
    [
        ([sized_node("n1")], asking(), "$"),
        ([], asking(), "add a node"),
        (
            [
                sized_node("n1", cpu="100m"),
                sized_node("n2"),
                asking("old", requests={"cpu": "1800m"}, nodeName="n2"),
            ],
            asking(requests={"cpu": "500m"}),
            r"lower .* cpu request from 500m to 200m \(or free up 300m of cpu on n2\); then it fits on n2$",
        ),
        (
            [sized_node("n1", cpu="1"), sized_node("n2", unschedulable=True)],
            asking(requests={"cpu": "2"}),
            "run `howbectl uncordon n2`;",
        ),
        (
            [sized_node("n1", conditions=SILENT, taints=tainted("node.kubernetes.io/unreachable"))],
            asking(),
            "bring n1 back [^,]*;",
        ),
        (
            [sized_node("n1", taints=tainted("a", "b")), sized_node("n2", taints=tainted("c"))],
            asking(),
            "give .* toleration .* c:NoS",
        ),
        (
            [sized_node("n1", taints=tainted("node.kubernetes.io/disk-pressure"))],
            asking(),
            "resolve the DiskPressure",
        ),
        ([sized_node("n1")], asking(nodeSelector={"host": "n1", "disk": "ssd"}), "remove disk=ssd from"),
        ([sized_node("n2")], asking(affinity=PINNED), "make the pod's node affinity preferred"),
        (
            [sized_node("n1")],
            asking(requests={"example.com/gpu": "1"}),
            "remove the pod's request for example",
        ),
        ([sized_node("n1", pods="1"), asking("old", nodeName="n1")], asking(), "move 1 of its pods off n1;"),
        (
            [sized_node("n1"), asking("old", ports=PORTS, nodeName="n1")],
            asking(ports=PORTS),
            "give .* 80/TCP",
        ),
        (
            [sized_node("n1"), asking("old", nodeName="n1", affinity=APART)],
            asking(affinity=APART),
            "make the pod's anti-affinity preferred .*, and relax",
        ),
        (
            [sized_node("n1")],
            asking(topologySpreadConstraints=[{**TERM, "topologyKey": "zone"}]),
            "set whenUn",
        ),
        (
            [sized_node("n1")],
            asking(volumes=[{"name": "v", "persistentVolumeClaim": {"claimName": "data"}}]),
            'fix this first: persistentvolumeclaim "data" not found',
        ),
    ],
)
def test_the_smallest_change(objects, pod, change):
    before = copy.deepcopy(pod)
    assert re.match(change, smallest_change(pod, state_of(*objects)))
    assert pod == before


def test_a_daemon_sets_pod_is_not_sent_to_another_node():
    pod = asking(owner="agent", affinity=PINNED)
    pod.metadata.owner_references[0].kind = "DaemonSet"
    assert smallest_change(
        pod, state_of(sized_node("n1", taints=tainted("a", "b")), sized_node("n2"))
    ).endswith("on n1")


@given(st.lists(st.integers(1, 2**33), min_size=1, max_size=4))
def test_the_advised_request_fits_and_a_mebibyte_more_does_not(sizes):
    state = state_of(*(sized_node(f"n{index}", memory=str(size)) for index, size in enumerate(sizes)))
    change = smallest_change(asking(requests={"memory": "9Gi"}), state)
    [(amount, chosen)] = re.findall(r" to (\w+); then it fits on (\w+)", change)
    assert state.try_pod(asking(requests={"memory": amount})) == chosen
    assert byte_count(amount) + 2**20 > max(sizes)
