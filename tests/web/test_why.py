"""`why`, `doctor`, `plan` and the page say the same of one cluster."""

import json
import subprocess

from playwright.sync_api import expect

from h9s.clock import SystemClock
from h9s.config import ClientConfig
from h9s.local_cluster.temporary import leader_id
from h9s.machine.checks import examination
from h9s.machine.checks.machine_files import MachineFiles
from h9s.machine.commands.doctor import lines_of
from h9s.machine.identity import SERVER, MachineIdentity
from h9s.machine_parts.layout import Layout
from h9s.machine_parts.settings import MachineSettings
from tests.kubernetes.faults import run_blocking
from tests.waiting import TIMEOUT_SECONDS, block_until
from tests.web.support import deployment


def howbectl(cluster, line):
    command = [cluster.programs / "howbectl", "--config", cluster.layout.admin_config, *line.split()]
    return subprocess.run(command, capture_output=True, text=True, check=False).stdout


def doctor(cluster):
    """What it says of the cluster. Its other checks need an installed machine."""
    config = ClientConfig.load(cluster.layout.admin_config)
    files = MachineFiles(
        Layout(),
        MachineSettings(node_name="n1"),
        MachineIdentity(role=SERVER, node_name="n1", cluster_id=""),
    )
    asking = examination._node_and_network(files, config, SystemClock(), TIMEOUT_SECONDS, with_wrong_clock=())
    checks = run_blocking(asking)
    return "\n".join(line for check in checks for line in lines_of(check))


def test_all_name_the_same_quota_and_the_same_only_copy(page, api, cluster, namespace):
    create_an_only_copy_and_a_full_quota(api, cluster, namespace)

    unwell = json.loads(howbectl(cluster, f"why -n {namespace} -o json"))["items"]
    examined, plan = doctor(cluster), json.loads(howbectl(cluster, "plan --any-node -o json"))
    page.goto(f"#/?namespace={namespace}")
    note = check_all_name_the_quota(page, namespace, unwell, examined, plan)
    check_plan_and_doctor_name_the_only_copy(namespace, examined, plan)
    check_the_overview_repeats_the_plan(page, namespace, note)


def create_an_only_copy_and_a_full_quota(api, cluster, namespace):
    def create(kind, name, **spec):
        return api.create(
            {"apiVersion": "v1", "kind": kind, "metadata": {"name": name}, "spec": spec}, namespace
        )

    claim = create(
        "PersistentVolumeClaim",
        "data",
        accessModes=["ReadWriteOnce"],
        resources={"requests": {"storage": "1Mi"}},
    )
    db = deployment("db")
    db["spec"]["template"]["spec"] |= {
        "volumes": [{"name": "v", "persistentVolumeClaim": {"claimName": "data"}}],
        "nodeSelector": {"kubernetes.io/hostname": "n2"},
    }
    api.create(db, namespace)
    block_until(lambda: api.get(claim)["status"].get("phase") == "Bound")
    create("ResourceQuota", "small", hard={"pods": "1"})
    api.create(deployment("web"), namespace)
    # Until the event with the details arrives, the cause is the refusal's own text.
    block_until(lambda: "“small” allows only" in howbectl(cluster, f"why deploy/web -n {namespace}"))


def check_all_name_the_quota(page, namespace, unwell, examined, plan):
    problems = page.get_by_role("list", name="Problems")
    expect(problems.get_by_role("listitem")).to_have_count(len(unwell))
    for each in unwell:
        expect(problems).to_contain_text(each["cause"])
        line = f"{each['subject']['kind']} {namespace}/{each['subject']['name']}: {each['cause'][:-1]}"
        assert line.lower() in examined.lower()
    (note,) = (each for each in plan["notes"] if namespace in each)
    assert ("replicaset/web-" in note, 'quota "small"' in note) == (True, True)
    return note


def check_plan_and_doctor_name_the_only_copy(namespace, examined, plan):
    assert [
        (loss["nodes"], each["object"]["name"])
        for loss in plan["losses"]
        for each in loss["findings"]
        if each["reason"] == "OnlyCopy" and each["object"]["namespace"] == namespace
    ] == [(["n2"], "data")]
    assert ["if n2 is lost" in line for line in examined.splitlines() if f"{namespace}/data" in line] == [
        True
    ]


def check_the_overview_repeats_the_plan(page, namespace, note):
    survival = page.locator(".overview-survival")
    expect(survival).to_contain_text(note)
    expect(survival.locator("li", has_text=f"data in {namespace} has its only copy")).to_contain_text(
        "Without n2"
    )


def test_a_server_is_named_while_it_stands_still_and_afterwards(page, cluster, faults):
    name = "r2" if run_blocking(leader_id(cluster)) == "r3" else "r3"
    page.goto("#/")
    shown = page.get_by_role("list", name="Problems").get_by_role("listitem").filter(has_text=f"{name}Server")
    faults.freeze(name)
    expect(shown).to_contain_text("is not responding")
    block_until(lambda: f"Server {name}: No answer" in howbectl(cluster, "why"))
    faults.repair()
    expect(shown).to_contain_text("Stalling")
    assert f"Server {name}: Stalling" in howbectl(cluster, "why")
