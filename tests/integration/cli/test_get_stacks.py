"""`howbectl get stacks` against an apiserver without controllers."""

from __future__ import annotations

import json

import pytest
import yaml

from tests.integration.cli.conftest import Howbectl, Run
from tests.integration.cli.support import DEFINITION, deploy, make_user

ONE = 'services: {web: {image: "web:1"}}'
TWO = 'services: {web: {image: "web:1"}, db: {image: "db:1"}}'


@pytest.fixture(autouse=True)
def _stacks(run: Run) -> None:
    deploy(run, "shop", TWO)
    deploy(run, "blog", ONE)


def test_stacks_are_found_without_a_namespace(howbectl: Howbectl, run: Run) -> None:
    titles, *rows = (line.split() for line in run("get stack shop blog").splitlines())
    assert titles == ["NAME", "NAMESPACE", "SERVICES", "UP", "STATE", "AGE"]
    assert [row[:4] for row in rows] == [["shop", "shop", "2", "0"], ["blog", "blog", "1", "0"]]
    assert run("get stack/shop -o wide").splitlines()[0].split()[-2:] == ["LINKS", "CAUSE"]
    for option in ("", "-A"):
        assert {"stack.h9s.io/blog", "stack.h9s.io/shop"} <= set(run(f"get stacks {option} -o name").split())
    assert run("get stacks -n blog --no-headers").split()[0] == "blog"
    assert howbectl("get stacks -n default").stderr == "No resources found\n"


def test_documents_are_those_of_the_rest_resource(run: Run) -> None:
    shop = json.loads(run("get stack.h9s.io/shop -o json"))
    assert (shop["apiVersion"], shop["kind"], shop["metadata"]["namespace"]) == ("h9s.io/v1", "Stack", "shop")
    assert [each["images"] for each in shop["status"]["services"]] == [["db:1"], ["web:1"]]
    listed = yaml.safe_load(run("get stacks -n shop -o yaml"))
    assert [each["metadata"] for each in listed["items"]] == [shop["metadata"]]
    assert run("get stack shop -o jsonpath={.status.services[*].name}") == "db web"
    columns = "-o custom-columns=N:.metadata.name --sort-by .metadata.name"
    assert run(f"get stacks shop blog {columns}").split() == ["N", "blog", "shop"]


def test_an_earlier_state(run: Run) -> None:
    deploy(run, "grown", ONE)
    revision = run("get deployment/web -n grown -o jsonpath={.metadata.resourceVersion}")
    deploy(run, "grown", TWO)
    assert run(f"get stack grown --at-revision {revision} -o jsonpath={{.status.services[*].name}}") == "web"


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("get stack shpo", "did you mean 'shop'?"),
        ("get stack shop -n blog", "name its namespace with -n: shop"),
        ("get stack shop -A", "a name cannot be used with -A"),
        ("get stacks -w", "stacks cannot be watched"),
        ("get stacks -l a=b", "stacks have no labels"),
        ("get stack/shop pod/web", "without other kinds"),
    ],
)
def test_mistakes_are_explained(howbectl: Howbectl, line: str, message: str) -> None:
    result = howbectl(line)
    assert message in result.stderr
    assert (result.stdout, bool(result.exit_code)) == ("", True)


def test_a_missing_stack_can_be_ignored(run: Run) -> None:
    assert run("get stack gone shop --ignore-not-found -o name") == "stack.h9s.io/shop\n"


def test_a_viewer_gets_the_stacks_of_their_namespace(howbectl: Howbectl, run: Run) -> None:
    as_ann = make_user(run, "ann", "--clusterrole=view")
    deploy(run, "notes -n ann", ONE)
    listed = howbectl(f"get stacks -o name {as_ann}")
    assert listed.lines == ["stack.h9s.io/notes"]
    assert "these are the stacks in ann" in listed.stderr
    assert run(f"get stack notes -o name {as_ann}") == "stack.h9s.io/notes\n"
    assert "Forbidden" in howbectl(f"get stack shop -n shop {as_ann}").stderr
    assert "Forbidden" in howbectl(f"get stacks -A {as_ann}").stderr


def test_a_custom_kind_of_that_name_goes_first(run: Run) -> None:
    run("apply -f -", stdin=DEFINITION.replace("widgets", "stacks").replace("Widget", "Stack"))
    try:
        run("apply -f -", stdin="{apiVersion: example.com/v1, kind: Stack, metadata: {name: a}}")
        assert run("get stacks -o name") == run("get stack/a -o name") == "stack.example.com/a\n"
        assert run("get stacks.h9s.io shop -o name") == "stack.h9s.io/shop\n"
        run("delete stack a")
    finally:
        run("delete crd stacks.example.com --wait=false")
