"""`howbectl plan` and --if-revision against a real apiserver, which has no node."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from h9s.api.manifests.codec import to_yaml
from tests.integration.cli.support import make_user
from tests.sim.planning import make, workload


def save(*objects):
    Path("f.yaml").write_text("---\n".join(map(to_yaml, objects)))


def revision_of(howbectl, line="plan -f f.yaml"):
    return howbectl(line).stdout.rpartition("--if-revision ")[2].strip()


def test_the_exit_code_tells_no_change_from_changes_and_from_trouble(howbectl, run):
    save(
        make("v1 ConfigMap", "codes", "data: {a: b}"), make("v1 Secret", "codes", "stringData: {a: hunter2}")
    )
    changes = howbectl("plan -f f.yaml")
    assert (changes.exit_code, "+  a: b" in changes.lines) == (2, True)
    assert "hunter2" not in changes.stdout
    assert "aHVudGVyMg" not in changes.stdout
    assert howbectl("get configmap codes").exit_code == 1
    run("apply -f f.yaml")
    assert run("plan -f f.yaml").startswith("Nothing would change")
    save(
        workload("codes"),
        workload("bare", kind="Pod"),
        workload("once", kind="Job", pod="restartPolicy: Never"),
    )
    trouble = howbectl("plan -f f.yaml -o json")
    found = json.loads(trouble.stdout)
    assert (trouble.exit_code, found["severity"], found["objects"][0]["action"]) == (3, "Outage", "created")
    assert [each["reason"] for each in found["change"]["findings"]] == ["DoesNotFit"] * 3


@pytest.mark.parametrize(
    "line",
    [
        "plan",
        "plan --bogus",
        "-f x plan",
        "plan -f missing",
        "plan --any-node --prune",
        "plan --without-node x",
        "stack deploy --plan --print",
    ],
)
def test_no_error_looks_like_changes(howbectl, line):
    assert howbectl(line).exit_code == 1
    assert howbectl("get pod plan --bogus").exit_code == 2


@pytest.mark.parametrize(
    ("name", "meanwhile", "refusal"),
    [
        ("a", "scale deployment a --replicas 7", "deployment.apps/a was changed"),
        ("b", "label deployment b x=y", "deployment.apps/b was changed"),
        ("c", "delete deployment c", "deployment.apps/c was deleted"),
        ("d", "create configmap d", "configmap/d was created"),
        ("e", "create configmap another", ""),
        (
            "f",
            """patch deployment f --subresource status --type merge -p '{"status": {"replicas": 1}}'""",
            "",
        ),
    ],
)
def test_if_revision_refuses_after_a_change_of_these_objects(howbectl, run, name, meanwhile, refusal):
    save(workload(name))
    run("apply -f f.yaml")
    save(workload(name, image="app:2"), make("v1 ConfigMap", name))
    revision = revision_of(howbectl)
    run(meanwhile)
    applied = howbectl(f"apply -f f.yaml --if-revision {revision}")
    assert (applied.exit_code, refusal in applied.stderr) == (int(bool(refusal)), True)
    assert ("app:2" in howbectl(f"get deployment {name} -o yaml").stdout) != bool(refusal)
    assert "does not exist yet" in howbectl("apply -f f.yaml --if-revision 999999").stderr


def test_a_stack_has_a_plan_too(howbectl, run):
    text = "name: planned\nservices: {web: {image: 'app:%d', deploy: {replicas: 0}}}"
    Path("compose.yaml").write_text(text % 1)
    assert howbectl("plan -f compose.yaml").exit_code == 2
    run(f"stack deploy -d --if-revision {revision_of(howbectl, 'stack deploy --plan')}")
    run("stack deploy --plan")
    Path("compose.yaml").write_text(text % 2)
    changed = [line for line in howbectl("stack deploy --plan").lines if line.startswith(("+ ", "- "))]
    assert [line.split()[-1] for line in changed] == ["app:1", "app:2"]
    revision = revision_of(howbectl, "stack deploy --plan")
    run("scale -n planned deployment web --replicas 1")
    assert "was changed" in howbectl(f"apply -f compose.yaml --if-revision {revision}").stderr


def test_a_user_plans_what_they_may_write(howbectl, run):
    as_paula = make_user(run, "paula", "--clusterrole=edit")
    save(workload("own", namespace="paula"))
    assert "deployment/own in paula does not start" in howbectl(f"{as_paula} plan -f f.yaml").stdout
    run(f"{as_paula} apply -f f.yaml --if-revision {revision_of(howbectl, f'{as_paula} plan -f f.yaml')}")
    assert "Forbidden" in howbectl(f"{as_paula} plan --any-node").stderr


def test_the_plan_of_an_ingress_names_services_only_to_who_may_list_them(howbectl, run):
    as_ines = make_user(run, "ines")
    run("create role routes -n ines --verb=get,list,create,patch --resource=ingresses,pods")
    run("create rolebinding routes -n ines --role=routes --user=ines")
    backend = "spec: {defaultBackend: {service: {name: web, port: {number: 80}}}}"
    save(make("networking.k8s.io/v1 Ingress", "front", backend, namespace="ines"))
    assert "there is no Service web" in howbectl("plan -f f.yaml").stdout
    hidden = howbectl(f"{as_ines} plan -f f.yaml").stdout
    assert "objects that you may not list" in hidden
    assert "there is no Service" not in hidden


def test_what_a_user_may_not_list_counts_but_has_no_name(howbectl, run):
    as_nora = make_user(run, "nora", "--clusterrole=edit")
    run("create clusterrole nodes --verb=list --resource=nodes")
    run("create clusterrolebinding nodes --clusterrole=nodes --user=nora")
    save(make("v1 Node", "far", namespace=""), workload("confidential", kind="Pod", pod="nodeName: far"))
    run("apply -f f.yaml")
    assert "confidential" in howbectl("plan --without-node far -o json").stdout
    hidden = howbectl(f"{as_nora} plan --without-node far -o json").stdout
    assert "objects that you may not list" in hidden
    assert "confidential" not in hidden
    save(workload("large", cpu="9", namespace="nora"))
    assert "far: " in howbectl("plan -f f.yaml").stdout
    counted = howbectl(f"{as_nora} plan -f f.yaml").stdout
    assert ("0/1 nodes are available" in counted, "far" in counted) == (True, False)


def test_a_stuck_object_is_named_only_to_who_may_list_it(howbectl, run):
    as_sam = make_user(run, "sam", "--clusterrole=edit")
    save(workload("unlucky", pod="serviceAccountName: missing"))
    run("apply -f f.yaml")
    save(workload("own", namespace="sam"))
    assert "In this plan, replicaset/unlucky-" in howbectl("plan -f f.yaml").stderr
    hidden = howbectl(f"{as_sam} plan -f f.yaml -o json").stdout
    assert ('"stuck": []' in hidden, "unlucky" in hidden) == (True, False)
    run("delete deployment unlucky")
