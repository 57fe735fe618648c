"""How roles and their bindings are described."""

from h9s.cli.describe.describer import describe
from h9s.cli.describe.related import Related
from tests.unit.api.sample_objects import complete


def lines(manifest):
    return [" ".join(line.split()) for line in describe(complete(manifest), Related(), 0).splitlines()]


def test_a_role_has_a_row_for_each_resource_and_url():
    found = lines("""
kind: ClusterRole
rules:
- {apiGroups: [apps], resources: [deployments/scale], resourceNames: [web], verbs: [get, patch]}
- {nonResourceURLs: [/metrics], verbs: [get]}
""")
    assert {"deployments.apps/scale [] [web] [get patch]", "[/metrics] [] [get]"} <= set(found)


def test_a_binding_shows_its_role_and_subjects():
    found = lines("kind: RoleBinding\nroleRef: {kind: Role, name: view}\nsubjects: [{kind: User, name: ann}]")
    assert {"Name: view", "User ann"} <= set(found)
