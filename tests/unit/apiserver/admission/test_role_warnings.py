"""Roles and bindings that name nothing: Kubernetes stores them, so h9s does too, but says so."""

import pytest

from h9s._pb import rbac_pb2
from h9s.client.operations import create
from h9s.errors import InvalidError
from tests.builders.access import binding, role, rule
from tests.unit.apiserver.support import Cluster, virtual


def without_subjects(made):
    del made.subjects[:]
    return made


def aggregating(made):
    made.aggregation_rule.cluster_role_selectors.add(match_labels={"a": "b"})
    return made


def urls(verb, url):
    return role("r", rbac_pb2.PolicyRule(verbs=[verb], non_resource_urls=[url]), ns="")


@pytest.mark.parametrize(
    ("objects", "warning"),
    [
        (
            [role("r", rule("get", "secrets pod"))],
            "rules[0].resources[1]: there is no resource 'pod' in the API group '', did you mean 'pods'?",
        ),
        (
            [role("r", rule("get", "deployments"))],
            "rules[0].resources[0]: there is no resource 'deployments' in the API group '', "
            "but there is in 'apps'",
        ),
        (
            [role("r", rule("list gett", "pods"))],
            "rules[0].verbs[1]: there is no verb 'gett', did you mean 'get'?",
        ),
        (
            [role("r", rule("gett", "widgets", "example.com"))],
            "rules[0].verbs[0]: there is no verb 'gett', did you mean 'get'?",
        ),
        ([urls("get", "metrics")], "rules[0].nonResourceURLs[0]: a path must begin with /"),
        ([role("r")], ": the Role has no rules, so it grants nothing"),
        ([binding("b", "ghost")], "roleRef: the Role 'ghost' does not exist yet"),
        (
            [without_subjects(binding("b", "r")), role("r", rule("*", "*"))],
            ": the RoleBinding has no subjects, so it grants nothing",
        ),
        ([binding("b", "r"), role("r", rule("get", "pods/log */scale"))], ""),
        ([role("r", rule("get synchronize", "widgets", "example.com"))], ""),
        ([role("r", rule("get", "ingresses", "extensions"))], ""),
        ([aggregating(role("r", ns=""))], ""),
        ([urls("post", "/a/*")], ""),
    ],
)
@virtual
async def test_a_role_or_binding_that_names_nothing_is_stored_with_a_warning(objects, warning):
    cluster = await Cluster.with_default_namespace()
    response = await cluster.send(cluster.request(*map(create, objects)))
    assert "".join(f"{each.path}: {each.message}" for each in response.warnings) == warning
    assert cluster.get(objects[0]) is not None


@virtual
async def test_each_role_of_a_large_commit_gets_its_first_warnings():
    cluster = await Cluster.with_default_namespace()
    roles = [*(role(f"r{each}") for each in range(29)), role("last", rule("a b c d e", "pods"))]
    response = await cluster.send(cluster.request(*map(create, roles)))
    assert [each.operation for each in response.warnings] == [*range(29), 29, 29, 29, 29]
    assert [each.path for each in response.warnings[29:]] == [*(f"rules[0].verbs[{n}]" for n in range(3)), ""]
    assert response.warnings[-1].message.startswith("more parts grant nothing")


@pytest.mark.parametrize(
    ("groups", "warnings"),
    [
        (
            ["v1", "apps/v1", "core", "app"],
            [
                "rules[0].apiGroups[0]: there is no API group 'v1', the core group is written ''",
                "rules[0].apiGroups[1]: there is no API group 'apps/v1', "
                "a group is written without a version",
                "rules[0].apiGroups[2]: there is no API group 'core', the core group is written ''",
                "rules[0].apiGroups[3]: there is no API group 'app', did you mean 'apps'?",
            ],
        ),
        (
            ["nothing", "apps"],
            [
                "rules[0].apiGroups[0]: there is no API group 'nothing'",
                "rules[0].resources[0]: there is no resource 'pods' in the API group 'apps', "
                "but there is in ''",
            ],
        ),
        (["", "apps", "autoscaling", "batch", "extensions", "policy"], []),
        (["*", "example.com", "metrics.k8s.io", "storage.k8s.io"], []),
    ],
)
@virtual
async def test_each_group_that_cannot_exist_gets_a_warning(groups, warnings):
    cluster = await Cluster.with_default_namespace()
    written = role("r", rbac_pb2.PolicyRule(verbs=["get"], api_groups=groups, resources=["pods"]))
    response = await cluster.send(cluster.request(create(written)))
    assert [f"{each.path}: {each.message}" for each in response.warnings] == warnings


@virtual
async def test_a_strict_commit_is_refused_instead():
    cluster = await Cluster.with_default_namespace()
    objects = binding("b", "ghost"), role("r", rule("get", "pods"))
    with pytest.raises(InvalidError, match="roleRef: the Role 'ghost' does not exist yet") as refused:
        await cluster.send(cluster.request(*map(create, objects), strict=True))
    assert refused.value.operation == 0
    assert not any(map(cluster.get, objects))
