from __future__ import annotations

from typing import Any

import pytest
import yaml

from tests.unit.cli.conftest import Howbectl
from tests.unit.cli.fake_cluster import FakeCluster

RBAC = "rbac.authorization.k8s.io"


def made(howbectl: Howbectl, line: str) -> Any:
    return yaml.safe_load(howbectl(f"create {line} --dry-run=client -o yaml").stdout)


def test_a_role_has_one_rule_for_each_group(howbectl: Howbectl) -> None:
    role = made(howbectl, "role r --verb=get,list --verb=get --resource=deploy/scale,po --resource=svc")
    assert role["rules"] == [
        {"verbs": ["get", "list"], "apiGroups": [""], "resources": ["pods", "services"]},
        {"verbs": ["get", "list"], "apiGroups": ["apps"], "resources": ["deployments/scale"]},
    ]


def test_impersonated_users_are_not_the_kind_user(howbectl: Howbectl) -> None:
    groups = [
        made(howbectl, f"clusterrole r --verb={verb} --resource=users")["rules"][0]["apiGroups"]
        for verb in ("impersonate", "get")
    ]
    assert groups == [[""], ["h9s.io"]]


def test_a_role_can_name_resources_that_are_no_kinds(howbectl: Howbectl) -> None:
    result = howbectl("create role r --verb=get --resource=history,things.example.com -o yaml")
    rules = [(rule["apiGroups"], rule["resources"]) for rule in yaml.safe_load(result.stdout)["rules"]]
    assert rules == [(["example.com"], ["things"]), (["h9s.io"], ["history"])]
    assert result.stderr == "Warning: the cluster has no definition of things.example.com\n"


def test_cluster_roles_have_urls_or_aggregate(howbectl: Howbectl) -> None:
    role = made(howbectl, "clusterrole r --verb=get --non-resource-url=/logs/*")
    assert role["rules"] == [{"verbs": ["get"], "nonResourceURLs": ["/logs/*"]}]
    role = made(howbectl, "clusterrole r --aggregation-rule=a=b")
    assert role["aggregationRule"] == {"clusterRoleSelectors": [{"matchLabels": {"a": "b"}}]}


def test_bindings_have_all_subjects(howbectl: Howbectl) -> None:
    binding = made(
        howbectl, "clusterrolebinding b --clusterrole=view --user=u --group=g --serviceaccount=n:s"
    )
    assert binding["roleRef"] == {"apiGroup": RBAC, "kind": "ClusterRole", "name": "view"}
    assert binding["subjects"] == [
        {"apiGroup": RBAC, "kind": "User", "name": "u"},
        {"apiGroup": RBAC, "kind": "Group", "name": "g"},
        {"kind": "ServiceAccount", "name": "s", "namespace": "n"},
    ]


@pytest.mark.parametrize(
    ("line", "said"),
    [
        ("create role r --verb=get", "--resource"),
        ("create role r --resource=pods", "--verb"),
        ("create role r --verb=get --resource=podz", "unknown kind 'podz'"),
        ("create clusterrole r --verb=list --non-resource-url=/a", "not a valid verb for URLs"),
        ("create clusterrole r --verb=get --aggregation-rule=a=b", "cannot be used with"),
        ("create rolebinding b --role=a --clusterrole=b", "either"),
        ("create rolebinding b --role=a --serviceaccount=s", "NAMESPACE:NAME"),
        ("create token s --bound-object-name=p", "--bound-object-kind"),
        ("auth can-i get", "a verb and a kind"),
        ("auth can-i --list get pods", "cannot be used with"),
        ("get pods --as=", "it is empty"),
        ("get pods --as-group=g", "require --as"),
        ("kubeconfig --as=alice", "your own key"),
    ],
)
def test_bad_command_lines(howbectl: Howbectl, line: str, said: str) -> None:
    result = howbectl(line)
    assert result.exit_code
    assert said in result.stderr


def test_built_in_kinds_need_no_discovery(cluster: FakeCluster, howbectl: Howbectl) -> None:
    for line in ("apply -f -", "get cm,deployments.v1.apps", "explain pod.spec.containers", "delete cm/c"):
        assert howbectl(line, stdin="{kind: ConfigMap, metadata: {name: c}}").exit_code == 0
    assert cluster.discoveries == 0
    howbectl("get all")
    assert cluster.discoveries == 1
