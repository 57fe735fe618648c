"""What the server adds to a write: a pod's own labels in its selectors, warnings, and a policy's status."""

import copy
from typing import Any

import pytest

from h9s.api.manifests.codec import from_dict
from h9s.client.operations import create, update
from h9s.errors import InvalidError
from h9s.pki import ROLE_ADMIN, Identity
from h9s.placement.pod_info import read_pod_info
from tests.builders.pods import pod
from tests.unit.apiserver.commit.extended import definition, extended_cluster
from tests.unit.apiserver.support import OPERATOR, Cluster, CommitPath, virtual


def spread_pod() -> Any:
    new = pod("a")
    new.metadata.labels["rev"] = "1"
    constraint = new.spec.topology_spread_constraints.add(
        max_skew=1, topology_key="zone", when_unsatisfiable="DoNotSchedule", match_label_keys=["rev", "other"]
    )
    constraint.label_selector.SetInParent()
    return new


def requirements(stored: Any) -> list[tuple[str, ...]]:
    selector = stored.spec.topology_spread_constraints[0].label_selector
    return [(each.key, each.operator, *each.values) for each in selector.match_expressions]


def test_label_keys_are_merged_once_and_the_manifest_can_be_sent_again():
    world = CommitPath("default")
    stored = world.commit_one(create(spread_pod()))
    assert requirements(stored) == [("rev", "In", "1")]
    again = copy.deepcopy(stored)
    again.spec.topology_spread_constraints[0].CopyFrom(spread_pod().spec.topology_spread_constraints[0])
    again.metadata.labels.update(rev="2", other="3")
    relabelled = world.commit_one(update(again))
    assert requirements(relabelled) == [("rev", "In", "1")]
    selector = read_pod_info(relabelled).spread_constraints[0].selector
    assert selector is not None
    assert selector.matches({"rev": "1", "other": "3"})
    stored.metadata.name, stored.metadata.resource_version = "copy", ""
    assert requirements(world.commit_one(create(stored))) == [("rev", "In", "1")]


def test_a_new_pod_says_that_it_is_gated():
    new = pod("a")
    new.spec.scheduling_gates.add(name="example.com/wait")
    (condition,) = CommitPath("default").commit_one(create(new)).status.conditions
    assert (condition.type, condition.status, condition.reason) == (
        "PodScheduled",
        "False",
        "SchedulingGated",
    )


@pytest.mark.parametrize(
    "program", [OPERATOR, Identity("s1.machine-controller", ROLE_ADMIN)], ids=["controller", "restore"]
)
def test_own_programs_make_objects_from_what_is_older_than_a_rule(program):
    world, new = CommitPath("default"), pod("a")
    new.spec.containers[0].lifecycle.pre_stop.sleep.seconds = 31
    with pytest.raises(InvalidError, match="longer than terminationGracePeriodSeconds"):
        world.commit(create(new))
    stored = world.commit_one(create(new), caller=program)
    stored.spec.containers[0].image = "other"
    assert world.commit_one(update(stored)).spec.containers[0].image == "other"


@virtual
async def test_advice_is_a_warning_even_in_a_strict_request():
    cluster, new = await Cluster.with_default_namespace(), pod("a")
    new.spec.containers[0].resources.requests["memory"] = "100m"
    (warning,) = (await cluster.send(cluster.request(create(new), strict=True))).warnings
    assert warning.message.startswith("spec.containers[0].resources.requests[memory]: 100m is not a whole")


def policy(group: str, resource: str, *expressions: str) -> Any:
    rule = {"apiGroups": [group], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": [resource]}
    spec = {
        "paramKind": {"apiVersion": "v1", "kind": "ConfigMap"},
        "matchConstraints": {"resourceRules": [rule]},
        "validations": [{"expression": each} for each in expressions],
    }
    return from_dict({"kind": "ValidatingAdmissionPolicy", "metadata": {"name": resource}, "spec": spec})


def type_warnings(stored: Any) -> dict[str, str]:
    return {each.field_ref: each.warning for each in stored.status.type_checking.expression_warnings}


@virtual
async def test_a_policy_says_which_expressions_do_not_fit_its_kinds():
    cluster, _ = await extended_cluster()
    right = (
        "oldObject == null || object.spec.replicas <= int(params.data.most) && object.kind != ''",
        "object.spec.template.spec.volumes.all(v, !has(v.csi) && v.name != object.metadata.labels.app)",
        "object.spec.strategy.rollingUpdate.maxSurge == '25%' && has(object.metadata.creationTimestamp)",
    )
    wrong = ("object.spec.replicaz < 3", "object.spec.replicas > '1'", "has(params.spec)")
    stored = await cluster.commit_one(create(policy("apps", "deployments", *wrong, *right)))
    found = type_warnings(stored)
    assert list(found) == [f"spec.validations[{index}].expression" for index in range(3)]
    assert "apps/v1, Kind=Deployment: " in found["spec.validations[0].expression"]
    assert "undefined field 'replicaz'" in found["spec.validations[0].expression"]
    assert stored.status.observed_generation == 1
    del stored.spec.validations[:3]
    stored = await cluster.commit_one(update(stored))
    assert (type_warnings(stored), stored.status.observed_generation) == ({}, 2)
    stored.metadata.labels["a"] = "b"
    assert (await cluster.commit_one(update(stored))).status.observed_generation == 2


@virtual
async def test_a_policy_is_checked_against_the_schema_of_a_custom_kind():
    cluster, _ = await extended_cluster()
    await cluster.commit(create(definition()))
    checked = policy(
        "example.com", "widgets", "object.spec.size < size(object.metadata.name)", "object.spec.sise < 3"
    )
    assert list(type_warnings(await cluster.commit_one(create(checked)))) == [
        "spec.validations[1].expression"
    ]
