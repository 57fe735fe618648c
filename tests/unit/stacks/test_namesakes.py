"""Stacks of one name in a folder that `howbectl stack check` reads."""

from __future__ import annotations

import shlex
from pathlib import Path

import pytest
from click.testing import CliRunner

from h9s.cli.root import howbectl
from h9s.stacks.installation.check import check_installation
from h9s.stacks.installation.search import find_stacks
from tests.unit.stacks.installations import TRAEFIK, printed, reported, stack, write_stacks

PLAIN = stack(app={})


@pytest.mark.parametrize(
    ("folders", "names"),
    [
        (["east/agent", "north/agent", "west/agent"], ["agent", "north-agent", "west-agent"]),
        (["hosts/east/stacks/agent", "hosts/west/stacks/agent"], ["agent", "west-agent"]),
        (["east/agent", "west/agent", "west-agent"], ["agent", "agent-2", "west-agent"]),
        (["my-app", "my_app"], ["my-app", "my_app-2"]),
        (["a", "old/A"], ["a", "old-A"]),
        ([f"east/{'x' * 63}", f"west/{'x' * 63}"], ["x" * 63, "x" * 61 + "-2"]),
    ],
)
def test_each_stack_gets_a_namespace_of_its_own(folders, names):
    stacks = reported(**dict.fromkeys(folders, PLAIN))
    assert [(name, each["verdict"]) for name, each in stacks.items()] == [(name, "runs") for name in names]


def test_the_printed_command_deploys_under_the_new_name_although_the_file_has_a_name():
    text = stack(app={"environment": ["WHO=${COMPOSE_PROJECT_NAME}"]}, top={"name": "agent"})
    second = reported(one=text, two=text)["two-agent"]
    assert second["formerName"] == "agent"
    assert "another stack is called agent too" in printed()
    manifests = CliRunner().invoke(howbectl, [*shlex.split(second["command"])[1:], "--print"]).stdout
    assert "namespace: two-agent" in manifests
    assert "namespace: agent" not in manifests


def test_the_stack_that_another_one_joins_keeps_its_name():
    stacks = reported(
        **{"east/db": PLAIN, "west/db": PLAIN, "west/shop": stack(shop={}, shared="db_default")}
    )
    assert stacks["db"]["command"].endswith("-c west/db/compose.yaml --share-networks default db")
    assert {name: each["verdict"] for name, each in stacks.items()} == dict.fromkeys(
        ("east-db", "db", "shop"), "runs"
    )


def test_a_name_that_would_lead_to_the_wrong_namesake_is_a_loss():
    shop = stack(shop={}, shared="db_default")
    stacks = reported(**{"east/db": PLAIN, "east/shop": shop, "west/db": PLAIN, "west/shop": shop})
    assert stacks["shop"]["lostFunctions"] == []
    (loss,) = stacks["west-shop"]["lostFunctions"]
    assert "db_default belongs to a stack that is deployed as west-db" in loss


def test_namesakes_cannot_have_the_same_router():
    routed = stack(app={"expose": [80], "labels": ["traefik.http.routers.ui.rule=Host(`a.test`)"]})
    stacks = reported(**{"east/agent": routed, "west/agent": routed, "proxy": stack(traefik=TRAEFIK)})
    assert stacks["agent"]["lostFunctions"] == []
    assert "stack agent has a router ui too" in stacks["west-agent"]["lostFunctions"][0]


def test_a_caller_that_chooses_one_name_twice_gets_a_refusal():
    write_stacks({"a": PLAIN})
    found, _ = find_stacks(Path(), environment={}, env_files=(), profiles=())
    first, second = check_installation(found * 2)
    assert (first.verdict, second.verdict, second.survival) == ("runs", "refused", None)
    assert "is the stack a too" in second.refusals[0]
