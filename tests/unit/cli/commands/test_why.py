"""`howbectl why`, and the commands that show its answer."""

import json

import pytest

from h9s._pb.apps_pb2 import Deployment
from h9s._pb.core_pb2 import Pod
from h9s._pb.services_pb2 import Service
from h9s.api.kinds import kind_of
from h9s.api.labels import MAX_REQUIREMENTS
from h9s.cli.commands import rollout
from h9s.cli.printers.verdicts import verdict_text
from h9s.client.client import Client
from h9s.errors import ForbiddenError
from tests.unit.diagnosis.objects import asking, deployment, event, made, pending, sized_node

CAUSE = "  Cause:      Its pod finds no node: the only node has too little free cpu."
STEP = "Lower the pod's cpu request from 500m to 200m (or free up 300m of cpu on n2); then it fits on n2."


@pytest.fixture(autouse=True)
def _crowded(cluster):
    web, *below = deployment(pending("1 Insufficient cpu", owner="web-1", requests={"cpu": "500m"}))
    web.metadata.labels.update({"h9s.io/stack": "shop", "h9s.io/service": "web"})
    other = asking("other", requests={"cpu": "1800m"}, nodeName="n2")
    other.metadata.namespace = "default"
    other.status.phase = "Running"
    other.status.conditions.add(type="Ready", status="True")
    told = event("new", "Insufficient cpu", "FailedScheduling", text="the only node has too little free cpu")
    for each in (web, *below, other, told, sized_node("n2")):
        cluster.put(each)


def test_one_object_has_the_whole_answer(howbectl):
    assert howbectl("why deploy/web -n shop").lines == [
        "Deployment shop/web: Unschedulable",
        CAUSE,
        "  Chain:      pod/new",
        "  Evidence:   pods: 1 desired, 0 ready",
        "              pod new: is waiting for a node: 0/1 nodes are available: 1 Insufficient cpu.",
        "  Nodes:      n2: cpu 300m short (500m requested, 200m of 2 free)",
        f"  Next step:  {STEP}",
    ]
    assert howbectl("why node n2").lines == ["Node n2: Ready"]


def test_without_an_argument_each_trouble_comes_once(howbectl):
    [item] = json.loads(howbectl("why -o json").stdout)["items"]
    assert (item["metadata"], item["nextStep"]) == ({"name": "deployment.web", "namespace": "shop"}, STEP)
    assert howbectl("why nodes").lines == ["Nothing is unhealthy."]


@pytest.mark.parametrize(
    "line", ["why stack/shop", "describe deploy/web", "rollout status deploy/web --watch=false"]
)
def test_other_questions_get_the_same_next_step(howbectl, line):
    result = howbectl(f"{line} -n shop")
    assert result.exit_code == 0
    assert STEP in (result.stderr if "rollout" in line else result.stdout)


def test_a_rollout_that_stands_still_is_explained(howbectl, cluster, monkeypatch):
    def print_and_delete(*arguments, **options):
        cluster.remove(cluster.stored(Deployment, "web", "shop"))
        return verdict_text(*arguments, **options)

    monkeypatch.setattr(rollout, "_FIRST_LOOK", 0.001)
    monkeypatch.setattr(rollout, "verdict_text", print_and_delete)
    assert howbectl("rollout status deploy/web -n shop").stderr.count(STEP) == 1


def test_a_user_of_one_namespace_is_told_what_was_not_seen(howbectl, monkeypatch):
    list_all = Client.list

    async def list_own(self, cls, namespace="", **options):
        if not namespace:
            raise ForbiddenError(f"{kind_of(cls).plural} is forbidden")
        return await list_all(self, cls, namespace, **options)

    monkeypatch.setattr(Client, "list", list_own)
    result = howbectl("why deploy/web -n shop")
    assert CAUSE in result.lines
    assert result.lines[-1] == "  Not seen:   nodes, pods of all namespaces (you may not list them)"
    assert "n2" not in result.stdout
    assert "this is only namespace default" in howbectl("why").stderr
    assert howbectl("why -A").exit_code == 1


def test_a_message_cannot_steer_the_terminal(howbectl, cluster):
    cluster.put(made(Pod, "odd", status={"phase": "Failed", "message": "a\x1b[2J\nb"}))
    assert howbectl("why pod/odd -n shop").lines[1] == "  Cause:      A\\x1b[2J b."


@pytest.mark.parametrize("words", ["stack", "stack/none", "deploy/none", "-n none"])
def test_what_does_not_exist_is_not_called_well(howbectl, words):
    result = howbectl(f"why {words}")
    assert (bool(result.exit_code), result.stdout) == (True, "")


def test_a_selector_may_be_longer_than_that_of_a_list(howbectl, cluster):
    selector = {f"key{index}": "a" for index in range(MAX_REQUIREMENTS + 1)}
    cluster.put(made(Service, "wide", spec={"selector": selector}))
    assert howbectl("why service/wide -n shop").lines[:1] == ["Service shop/wide: No endpoints"]
