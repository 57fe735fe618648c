"""`howbectl stack` against an apiserver. No controller runs, so nothing here waits for pods."""

from __future__ import annotations

import json
from functools import partial
from pathlib import Path

import pytest

from h9s._pb.batch_pb2 import Job
from h9s.cli.session import Session
from h9s.client.client import Client
from tests.integration.cli.conftest import Howbectl, Run
from tests.integration.cli.support import deploy

SHOP = """\
services:
  web:
    image: web:1
    configs: [page]
  db:
    image: db:1
    volumes: ["data:/data"]
  migrate:
    image: web:1
    restart: "no"
  debug:
    image: shell:1
    profiles: [debug]
configs:
  page: {content: first}
volumes:
  data:
"""
WEB = "services: {web: {image: 'web:1'}}"
ALL = "deployments,daemonsets,jobs,services,configmaps,secrets,networkpolicies,pvc"


def published(port: int, service: str = "web") -> str:
    return json.dumps({"services": {service: {"image": "web:1", "ports": [f"{port}:80"]}}})


def objects(run: Run, namespace: str) -> dict[str, str]:
    """Return the version of each object, other than those of a stack's history."""
    items = json.loads(run(f"get {ALL} -n {namespace} -l !h9s.io/history-of -o json"))["items"]
    return {
        f"{each['kind']}/{each['metadata']['name']}": each["metadata"]["resourceVersion"] for each in items
    }


def services(run: Run, stack: str) -> list[str]:
    return run(f"stack services -q {stack}").split()


def test_a_deploy_is_one_transaction_and_a_second_one_changes_nothing(run: Run) -> None:
    assert "deployment.apps/web created" in deploy(run, "same", SHOP)
    before = objects(run, "same")
    assert len(set(before.values())) == 1
    assert deploy(run, "same", SHOP) == []
    assert objects(run, "same") == before
    assert deploy(run, "same", SHOP.replace("db:1", "db:2")) == ["deployment.apps/db configured"]


def test_files_are_found_and_laid_over_each_other(run: Run) -> None:
    Path("compose.yaml").write_text("name: found\nservices: {web: {image: 'web:${TAG}'}}")
    Path("compose.override.yaml").write_text("services: {web: {deploy: {replicas: 0}}}")
    Path("live.env").write_text("TAG=7")
    run("stack deploy -d --env-file live.env")
    assert json.loads(run("stack services found -o json")) == [
        {"name": "web", "mode": "replicated", "replicas": "0/0", "image": "web:7", "ports": ""}
    ]
    assert "found" in run("stack ls -q").split()
    assert run("stack ls -n found").splitlines()[1].split()[:2] == ["found", "1"]


def test_what_is_printed_can_be_applied_and_is_the_same_stack(run: Run) -> None:
    run("apply -f -", stdin=run("stack deploy --print -c - printed", stdin=SHOP))
    assert deploy(run, "printed", SHOP) == []


def test_a_dry_run_changes_nothing(howbectl: Howbectl, run: Run) -> None:
    assert "deployment.apps/web created (server dry run)" in run(
        "stack deploy --dry-run -c - dry", stdin=SHOP
    )
    assert "NotFound" in howbectl("get namespace dry").stderr


def test_a_refused_object_leaves_all_as_it_was(howbectl: Howbectl, run: Run) -> None:
    deploy(run, "quota", WEB)
    limits = {"limits": [{"type": "PersistentVolumeClaim", "min": {"storage": "1000Ti"}}]}
    limit = {"apiVersion": "v1", "kind": "LimitRange", "metadata": {"name": "large"}, "spec": limits}
    run("apply -n quota -f -", stdin=json.dumps(limit))
    before = objects(run, "quota")
    refused = howbectl("stack deploy -d -c - quota", stdin=SHOP)
    assert refused.exit_code
    assert "minimum" in refused.stderr
    assert objects(run, "quota") == before


def test_services_go_only_with_prune_and_not_for_their_profile(howbectl: Howbectl, run: Run) -> None:
    deploy(run, "prune --profile debug", SHOP)
    deploy(run, "prune --prune", SHOP)
    assert services(run, "prune") == ["db", "debug", "migrate", "web"]
    assert "without --prune: db, debug, migrate" in howbectl("stack deploy -d -c - prune", stdin=WEB).stderr
    assert len(services(run, "prune")) == 4
    deploy(run, "prune --prune", WEB)
    assert services(run, "prune") == ["web"]
    assert "PersistentVolumeClaim/data" in objects(run, "prune")


def test_what_a_service_no_longer_needs_goes_without_prune(run: Run) -> None:
    deploy(run, "closed", published(7001))
    assert "*:7001->80/tcp" in run("stack services closed")
    changed = deploy(run, "closed", "services: {web: {image: 'web:1', deploy: {mode: global}}}")
    assert {"service/web-published pruned", "deployment.apps/web pruned"} < set(changed)


def test_a_job_runs_again_only_if_it_has_failed(run: Run) -> None:
    deploy(run, "again", SHOP)

    async def end_job(client: Client, outcome: str) -> str:
        [job] = (await client.list(Job, "again")).items
        del job.status.conditions[:]
        job.status.conditions.add(type=outcome, status="True")
        return (await client.update_status(job)).metadata.name

    name = Session().run(partial(end_job, outcome="Failed"))
    assert deploy(run, "again", SHOP) == [f"job.batch/{name} replaced"]
    Session().run(partial(end_job, outcome="Complete"))
    assert deploy(run, "again", SHOP) == []


def test_a_config_stays_while_pods_may_need_it(run: Run) -> None:
    def configs() -> set[str]:
        return {name for name in objects(run, "configs") if name.startswith("ConfigMap/")}

    deploy(run, "configs", SHOP)
    first = configs()
    deploy(run, "configs", SHOP.replace("first", "second"))
    assert deploy(run, "configs", SHOP.replace("first", "second")) == []
    assert first < configs()
    deploy(run, "configs", SHOP.replace("first", "third"))
    assert len(configs()) == 2
    assert not first & configs()


@pytest.mark.parametrize(
    ("namespace", "owner", "said"),
    [("foreign", "", "is not part of a stack"), ("shared", "other", "belongs to stack other")],
)
def test_objects_of_others_are_not_taken_over(
    howbectl: Howbectl, run: Run, namespace: str, owner: str, said: str
) -> None:
    run(f"create namespace {namespace}")
    if owner:
        deploy(run, f"{owner} -n {namespace}", WEB)
    else:
        run(f"create deployment web --image=mine -n {namespace}")
    before = objects(run, namespace)
    refused = howbectl(f"stack deploy -d -c - shop -n {namespace}", stdin=SHOP)
    assert refused.exit_code == 1
    assert f"/web exists in namespace {namespace} and {said}" in refused.stderr
    assert objects(run, namespace) == before


def test_a_port_is_published_once(howbectl: Howbectl, run: Run) -> None:
    deploy(run, "early", published(7002))
    refused = howbectl("stack deploy -d -c - late", stdin=published(7002, "api"))
    assert "service api cannot publish port 7002/tcp: service web of stack early has it" in refused.stderr
    assert "NotFound" in howbectl("get namespace late").stderr
    assert "--prune" in howbectl("stack deploy -d -c - early", stdin=published(7002, "api")).stderr
    deploy(run, "early --prune", published(7002, "api"))
    assert services(run, "early") == ["api"]


def test_volumes_stay_until_they_are_asked_to_go(howbectl: Howbectl, run: Run) -> None:
    deploy(run, "kept", SHOP)
    assert "These volumes stay: data." in howbectl("stack rm kept").stderr
    assert list(objects(run, "kept")) == ["PersistentVolumeClaim/data"]
    assert run("stack rm -d --volumes kept") == "persistentvolumeclaim/data deleted\nnamespace/kept deleted\n"


def test_removal_leaves_what_others_have_made(run: Run) -> None:
    deploy(run, "mixed", WEB)
    run("expose deployment web --name=mine --port=80 -n mixed")
    assert "namespace/" not in run("stack rm --volumes mixed")
    assert list(objects(run, "mixed")) == ["Service/mine"]
    run("create namespace older")
    deploy(run, "older", WEB)
    assert "namespace/" not in run("stack rm --volumes older")


@pytest.mark.parametrize("command", ["ps", "services", "rm"])
def test_a_stack_in_another_namespace_is_pointed_to(howbectl: Howbectl, run: Run, command: str) -> None:
    deploy(run, "away -n team", WEB)
    result = howbectl(f"stack {command} away")
    assert result.exit_code == 1
    assert "there is no stack away in namespace away; name its namespace with -n: team" in result.stderr


def test_the_admin_of_one_namespace_runs_stacks_there(howbectl: Howbectl, run: Run) -> None:
    run("create namespace ann")
    run("user create ann -n ann")
    run("create rolebinding ann --clusterrole=admin --user=ann -n ann")
    ann = "--config ann/howbectl.yaml"
    assert "-n ann deploys into your own" in howbectl(f"stack deploy -d -c - blog {ann}", stdin=WEB).stderr
    deploy(run, f"blog -n ann {ann}", SHOP)
    deploy(run, f"blog -n ann {ann}", published(7003))
    assert run(f"stack ls -q {ann}") == "blog\n"
    assert run(f"stack services -q blog {ann}") == run("stack services -q blog -n ann") != ""
    assert run(f"stack ps blog {ann}").startswith("NAME")
    refused = howbectl(f"stack deploy -c - blog -n ann {ann}", stdin="services: {web: {build: .}}")
    assert "you may not load images" in refused.stderr
    run(f"stack rm -d --volumes blog {ann}")
    assert run("get deployments,services -n ann -o name") == ""


def test_apply_deploys_a_compose_file_and_routes_go_with_their_labels(howbectl: Howbectl, run: Run) -> None:
    labels = {"traefik.http.routers.web.rule": "Host(`a.test`)"}
    routed = {"name": "routed", "services": {"web": {"image": "a", "expose": [80], "labels": labels}}}
    Path("routed.yaml").write_text(json.dumps(routed))
    for option in ("--dry-run", "--dry-run=client", "--dry-run=server"):
        assert "ingress.networking.k8s.io/web created" in run(f"apply -f routed.yaml {option}")
    assert "routed" not in run("get namespaces -o name")
    applied = howbectl("apply -f routed.yaml")
    assert "ingress.networking.k8s.io/web created" in applied.stdout
    assert "no machine serves the stack's Ingresses" in applied.stderr
    assert "ingress.networking.k8s.io/web pruned" in deploy(run, "routed", WEB)
    assert "run it with `howbectl stack deploy -c -`" in howbectl("apply -f -", stdin=WEB + "\n").stderr
