"""The rules of roles, their bindings, PriorityClasses and RuntimeClasses."""

import pytest

from h9s.api.kinds import find_kind
from h9s.api.validation import validate_create, validate_update
from tests.unit.api.sample_objects import complete

VIEW = "roleRef: {kind: ClusterRole, name: 'system:view'}"
ACCOUNT = "subjects: [{kind: ServiceAccount, name: a}]"
URLS = "rules: [{verbs: [get], nonResourceURLs: [/metrics]}]"


def made(kind, body, name="a"):
    message = complete(f"kind: {kind}\n{body}")
    message.metadata.name = name
    message.metadata.namespace = "default" if find_kind(kind).namespaced else ""
    return message


@pytest.mark.parametrize(
    ("kind", "body", "paths"),
    [
        ("Role", "rules: [{verbs: [get], apiGroups: [''], resources: [pods]}]", []),
        ("Role", "rules: [{}]", ["rules[0].verbs", "rules[0].apiGroups", "rules[0].resources"]),
        ("Role", URLS, ["rules[0].nonResourceURLs"]),
        ("ClusterRole", URLS, []),
        ("ClusterRole", URLS.replace("verbs", "resources: [pods], verbs"), ["rules[0].nonResourceURLs"]),
        ("ClusterRole", "aggregationRule: {}", ["aggregationRule.clusterRoleSelectors"]),
        ("RoleBinding", f"{VIEW}\n{ACCOUNT}", []),
        ("RoleBinding", f"{VIEW}\nsubjects: [{{kind: User, name: Ann}}]", []),
        ("RoleBinding", f"{VIEW}\nsubjects: [{{kind: Pod, name: a}}]", ["subjects[0].kind"]),
        ("ClusterRoleBinding", f"{VIEW}\n{ACCOUNT}", ["subjects[0].namespace"]),
        ("ClusterRoleBinding", "roleRef: {kind: Role}", ["roleRef.kind", "roleRef.name"]),
        ("PriorityClass", "value: 1000000000", []),
        ("PriorityClass", "value: 1000000001", ["value"]),
        ("RuntimeClass", "handler: runc", []),
        ("RuntimeClass", "overhead: {podFixed: {cpu: much}}", ["handler", "overhead.podFixed[cpu]"]),
    ],
)
def test_errors_name_their_field(kind, body, paths):
    assert [error.path for error in validate_create(made(kind, body))] == paths


@pytest.mark.parametrize("name", ["a/b", "a%b", "..", "a\nb", "a\0", "a" * 254])
def test_the_name_of_a_role_is_one_part_of_a_path(name):
    assert validate_create(made("Role", "", "system:View_1")) == []
    assert [error.path for error in validate_create(made("Role", "", name))] == ["metadata.name"]


@pytest.mark.parametrize(
    ("kind", "old", "new", "path"),
    [
        ("RoleBinding", VIEW, f"{VIEW.replace('view', 'edit')}\n{ACCOUNT}", "roleRef"),
        ("PriorityClass", "value: 1", "value: 2\ndescription: new", "value"),
        ("RuntimeClass", "handler: a", "handler: b\nscheduling: {nodeSelector: {a: b}}", "handler"),
    ],
)
def test_immutable_fields(kind, old, new, path):
    assert [error.path for error in validate_update(made(kind, new), made(kind, old))] == [path]
