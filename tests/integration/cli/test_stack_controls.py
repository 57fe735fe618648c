"""`howbectl stack stop`, `start`, `restart` and `pull` against an apiserver without controllers."""

from __future__ import annotations

import json
from typing import Any

import pytest

from h9s._pb.core_pb2 import Pod
from h9s.api.images import image_pins
from h9s.api.stacks.stack_labels import NEW_IMAGE, ON_FAILURE, ROLLBACK, ROLLED_BACK
from tests.integration.cli.conftest import Howbectl, Run
from tests.integration.cli.support import deploy

SHOP = """\
services:
  web: {image: "web:1", depends_on: [db], deploy: {replicas: 3}}
  sidecar: {image: "vpn:1", network_mode: "service:db"}
  db: {image: "db:1"}
  agent: {image: "agent:1", deploy: {mode: global, placement: {constraints: [node.labels.disk == ssd]}}}
  migrate: {image: "web:1", restart: "no"}
  spare: {image: "web:1", deploy: {replicas: 0}}
"""


def specs(run: Run, stack: str) -> dict[str, dict[str, Any]]:
    items = json.loads(run(f"get deployments,daemonsets,jobs -n {stack} -o json"))["items"]
    return {each["metadata"]["labels"]["h9s.io/service"]: each["spec"] for each in items}


def test_start_restores_what_stop_has_changed(run: Run) -> None:
    deploy(run, "rest", SHOP)
    before = specs(run, "rest")
    assert "web: stopped" in run("stack stop rest")
    after = specs(run, "rest")
    assert (after["web"]["replicas"], after["migrate"]["suspend"]) == (0, True)
    assert "h9s.io/stopped" in after["agent"]["template"]["spec"]["nodeSelector"]
    [row] = json.loads(run("stack ls -n rest -o json"))
    assert (row["services"], row["up"], row["stopped"]) == ("5", "0", "5")
    assert {each["replicas"] for each in json.loads(run("stack services rest -o json"))} == {"stopped"}
    assert "Stopped" in run("why stack/rest")
    assert "web: already stopped" in run("stack stop rest")
    run("stack start -d rest")
    assert specs(run, "rest") == before
    assert deploy(run, "rest", SHOP) == []


@pytest.mark.parametrize("command", ["restart -d", "deploy -d -c -"])
def test_a_restart_or_a_deploy_starts_a_stopped_stack(run: Run, command: str) -> None:
    name = command.split(maxsplit=1)[0]
    deploy(run, name, SHOP)
    before = specs(run, name)
    run(f"stack stop {name}")
    run(f"stack {command} {name}", stdin=SHOP)
    assert specs(run, name) == before
    assert "h9s.io/stopped" not in run(f"get deployments,daemonsets,jobs -n {name} -o yaml")


def test_a_service_starts_with_those_that_it_depends_on(howbectl: Howbectl, run: Run) -> None:
    deploy(run, "needs", SHOP)
    assert run("stack stop needs sidecar") == "db: stopped\n"
    assert "web depends on db, which is stopped" in howbectl("stack restart -d needs web").stderr
    run("stack stop needs")
    assert run("stack start -d needs web") == "db: started\nweb: started\n"
    assert "These services are stopped: agent, migrate, spare." in howbectl("stack ps needs").stderr


def test_a_service_that_was_scaled_up_is_not_stopped_any_more(run: Run) -> None:
    deploy(run, "scaled", SHOP)
    run("stack stop scaled web")
    run("scale deployment/web -n scaled --replicas=5")
    assert run("stack start -d scaled web") == "web: already started\n"
    run("stack stop scaled web")
    run("stack start -d scaled web")
    assert specs(run, "scaled")["web"]["replicas"] == 5


def test_the_pods_of_a_restart_keep_their_images(run: Run) -> None:
    def pin():
        pod = Pod()
        pod.metadata.annotations.update(specs(run, "anew")["web"]["template"]["metadata"]["annotations"])
        pod.metadata.owner_references.add(kind="ReplicaSet", name="web", controller=True)
        return image_pins.new_pin(pod)

    deploy(run, "anew", SHOP)
    for _ in range(2):
        before = pin()
        assert "migrate: not changed, because it is a job" in run("stack restart -d anew")
        assert image_pins.inherits_from(pin(), [before]) is before
    assert deploy(run, "anew", SHOP) == []


def test_a_pull_leaves_a_stopped_service_stopped(run: Run) -> None:
    deploy(run, "newer", SHOP)
    run("stack stop newer web")
    assert run("stack pull newer web") == "web: gets the newest image when it starts\n"
    web = specs(run, "newer")["web"]
    assert (web["replicas"], NEW_IMAGE in web["template"]["metadata"]["annotations"]) == (0, True)


def test_a_refusal_changes_no_service(howbectl: Howbectl, run: Run) -> None:
    deploy(run, "typo", SHOP)
    run("rollout pause deployment/web -n typo")
    before = specs(run, "typo")
    for line, message in (
        ("stop typo db wbe", "stack typo has no service wbe; its services are agent, db, migrate, sidecar"),
        ("restart typo", "the rollouts of service web are paused"),
        ("start none", "there is no stack none"),
    ):
        result = howbectl(f"stack {line}")
        assert (result.exit_code, message in result.stderr) == (1, True), result.stderr
    assert specs(run, "typo") == before


@pytest.mark.parametrize("action", ["stop", "restart", "pull"])
def test_a_person_is_asked_before_unnamed_volumes_are_deleted(howbectl, run, monkeypatch, action):
    name = f"ask-{action}"
    deploy(run, name, SHOP)
    before = specs(run, name)
    monkeypatch.setattr("h9s.programs.command_line._is_at_terminal", lambda: True)
    refused = howbectl(f"stack {action} -d {name} web", stdin="n\n")
    assert refused.stderr.index("deleted with the pods of web") < refused.stderr.index("Continue?")
    assert (refused.exit_code, specs(run, name)) == (1, before)
    assert howbectl(f"stack {action} -d {name} web", stdin="y\n").stderr.count("unnamed volumes") == 1
    run(f"stack {action} -d {name} agent --yes")
    # This service keeps its unnamed volumes, so there is nothing to ask.
    run(f"stack {action} -d {name} db")
    changed = {service for service, spec in specs(run, name).items() if spec != before[service]}
    assert changed == {"web", "agent", "db"}


def test_a_removal_asks_too(howbectl, run, monkeypatch):
    deploy(run, "ask-rm", SHOP)
    monkeypatch.setattr("h9s.programs.command_line._is_at_terminal", lambda: True)
    refused = howbectl("stack rm -d ask-rm", stdin="n\n")
    assert "unnamed volumes or in an image's VOLUME is deleted with the pods of agent" in refused.stderr
    assert (refused.exit_code, len(specs(run, "ask-rm"))) == (1, 5)
    run("stack rm -d ask-rm --yes")
    assert specs(run, "ask-rm") == {}


def test_only_a_new_template_can_be_rolled_back_again(run):
    def rollback():
        return json.loads(run("get deployment/web -n back -o json"))["metadata"]["annotations"][ROLLBACK]

    deploy(run, "back", SHOP)
    run(f"annotate deployment/web -n back '{ROLLBACK}={ROLLED_BACK}it crashed'")
    for action in ("stop", "start"):
        run(f"stack {action} -d back web")
        assert rollback() == f"{ROLLED_BACK}it crashed"
    run("stack restart -d back web")
    assert rollback() == ON_FAILURE
