"""Drains, reboots and drills. No machine of `h9s up` carries out an order, so the tests write its status."""

from __future__ import annotations

import re

import pytest
from playwright.sync_api import expect

from tests.waiting import block_until
from tests.web.locators import act, actions, confirm, section, submit
from tests.web.support import HOSTILE, HOSTILE_SHOWN, check_accessibility, check_no_markup, deployment

NODE = "/api/v1/nodes/n2"
ORDERS = "/apis/h9s.io/v1/maintenances"
SETTINGS = "/apis/h9s.io/v1/clustersettings"
PHONE = {"width": 390, "height": 800}


def pods_on(api, node, namespace=""):
    found = api.request("GET", f"/api/v1/pods?fieldSelector=spec.nodeName={node}")["items"]
    return [each for each in found if namespace in ("", each["metadata"]["namespace"])]


def is_cordoned(api):
    return api.request("GET", NODE)["spec"].get("unschedulable", False)


@pytest.fixture(autouse=True)
def _own_node(api, namespace):
    """n2 has no pods of earlier tests, and is uncordoned afterwards."""
    block_until(lambda: not any(it["metadata"]["namespace"].startswith("test-") for it in pods_on(api, "n2")))
    yield
    api.request("PATCH", NODE, {"spec": {"unschedulable": False}})


@pytest.fixture
def run_on_n2(api, namespace):
    """Create a Deployment whose pod starts on n2, and return that pod."""

    def run(name, **spec):
        made = deployment(name)
        made["spec"]["template"]["spec"] |= spec
        api.request("PATCH", "/api/v1/nodes/n1", {"spec": {"unschedulable": True}})
        try:
            api.create(made, namespace)
            (pod,) = block_until(
                lambda: [
                    each
                    for each in pods_on(api, "n2", namespace)
                    if each["metadata"]["labels"]["app"] == name and each["status"]["phase"] == "Running"
                ]
            )
        finally:
            api.request("PATCH", "/api/v1/nodes/n1", {"spec": {"unschedulable": False}})
        return pod

    return run


@pytest.fixture
def scratch_pod(api, namespace):
    """A pod on n2 that has no controller, and writes to an emptyDir."""
    spec = deployment("scratch", volumeMounts=[{"name": "data", "mountPath": "/data"}])["spec"]["template"][
        "spec"
    ]
    spec |= {"nodeName": "n2", "volumes": [{"name": "data", "emptyDir": {}}]}
    return api.create(
        {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "scratch"}, "spec": spec}, namespace
    )


@pytest.fixture
def _installed(api):
    """Make the cluster look as if it had installed servers."""
    if api.request("GET", f"{SETTINGS}/cluster", missing_ok=True) is None:
        api.create({"apiVersion": "h9s.io/v1", "kind": "ClusterSettings", "metadata": {"name": "cluster"}})
    api.request("PATCH", f"{SETTINGS}/cluster/status", {"status": {"servers": [{"name": "m1"}]}})
    yield
    api.request("PATCH", f"{SETTINGS}/cluster/status", {"status": {"servers": None}})
    api.request("DELETE", ORDERS)


def the_order(api):
    (order,) = api.request("GET", ORDERS)["items"]
    return order


def report(api, **status):
    api.request("PATCH", f"{ORDERS}/{the_order(api)['metadata']['name']}/status", {"status": status})


def add_budget(api, namespace, app):
    spec = {"minAvailable": 1, "selector": {"matchLabels": {"app": app}}}
    budget = {"apiVersion": "policy/v1", "kind": "PodDisruptionBudget", "metadata": {"name": app}}
    return api.create(budget | {"spec": spec}, namespace)


def test_a_drain_shows_its_plan_waits_for_a_budget_and_is_undone(page, api, namespace, run_on_n2):
    run_on_n2("pinned", nodeSelector={"kubernetes.io/hostname": "n2"})
    run_on_n2("web")
    guarded = run_on_n2("guarded")
    budget = add_budget(api, namespace, "guarded")
    page.goto("#/object/Node/-/n2")
    dialog = act(page, "Drain")
    expect(dialog).to_contain_text(f"Deployment pinned in {namespace} stops")
    expect(dialog).to_contain_text(f"Deployment web in {namespace} pauses")
    check_accessibility(page)
    assert not is_cordoned(api)
    confirm(dialog)

    progress = section(page, "Drain of n2")
    expect(progress.get_by_role("listitem")).to_have_text(
        [re.compile("Waiting.*guarded.*PodDisruptionBudget")]
    )
    assert [each["metadata"]["uid"] for each in pods_on(api, "n2")] == [guarded["metadata"]["uid"]]
    check_accessibility(page)
    api.delete(budget)
    expect(progress).to_contain_text("n2 is drained")
    assert (pods_on(api, "n2"), is_cordoned(api)) == ([], True)
    block_until(lambda: len(pods_on(api, "n1", namespace)) == 2)

    progress.get_by_role("button", name="Uncordon").click()
    expect(progress).to_have_count(0)
    block_until(lambda: [each["metadata"]["labels"]["app"] for each in pods_on(api, "n2")] == ["pinned"])


def test_a_drain_names_what_it_deletes_and_needs_consent(open_page, token, api, namespace, scratch_pod):
    page = open_page(token, viewport=PHONE, color_scheme="dark")
    page.goto("#/object/Node/-/n2")
    dialog = act(page, "Drain")
    for risk, flag in (("emptyDir volumes", "--delete-emptydir-data"), ("no controller", "--force")):
        expect(dialog.locator(".notice", has_text=risk)).to_contain_text(f"{namespace}/scratch")
        expect(submit(dialog)).to_be_disabled()
        dialog.get_by_role("checkbox", name=flag).check()
    dialog.get_by_label("Type n2 to confirm").fill("n1")
    expect(submit(dialog)).to_be_disabled()
    dialog.get_by_label("Type n2 to confirm").fill("n2")
    expect(submit(dialog)).to_be_enabled()
    check_accessibility(page)
    page.keyboard.press("Enter")
    expect(section(page, "Drain of n2")).to_contain_text("n2 is drained")
    assert api.get(scratch_pod) is None


def test_a_pod_that_came_after_the_plan_is_not_deleted_unasked(page, api, console, request):
    console.allow("status of 400")
    page.goto("#/object/Node/-/n2")
    dialog = act(page, "Drain")
    expect(submit(dialog)).to_be_enabled()
    late = request.getfixturevalue("scratch_pod")
    submit(dialog).click()
    expect(dialog.get_by_role("alert")).to_contain_text(re.compile("Cannot drain node 'n2'.*/scratch"))
    assert "deletionTimestamp" not in api.get(late)["metadata"]


def test_consent_covers_only_the_pods_that_the_dialog_has_listed(page, api, namespace, scratch_pod):
    page.goto("#/object/Node/-/n2")
    dialog = act(page, "Drain")
    for flag in ("--delete-emptydir-data", "--force"):
        dialog.get_by_role("checkbox", name=flag).check()
    dialog.get_by_label("Type n2 to confirm").fill("n2")
    api.create(scratch_pod | {"metadata": {"name": "late"}}, namespace)
    submit(dialog).click()
    expect(dialog).to_contain_text("More pods are affected than before")
    expect(dialog).to_contain_text(f"{namespace}/late")
    assert not is_cordoned(api)
    confirm(dialog)
    expect(section(page, "Drain of n2")).to_contain_text("n2 is drained")


@pytest.mark.usefixtures("scratch_pod")
def test_a_drain_that_is_cancelled_during_its_last_check_does_not_start(page, api):
    page.goto("#/object/Node/-/n2")
    dialog = act(page, "Drain")
    for flag in ("--delete-emptydir-data", "--force"):
        dialog.get_by_role("checkbox", name=flag).check()
    dialog.get_by_label("Type n2 to confirm").fill("n2")
    page.route("**/plans/drain*", lambda _: None)
    with page.expect_request("**/plans/drain*"):
        submit(dialog).click()
    with page.expect_event("requestfailed", lambda request: "/plans/drain" in request.url):
        dialog.get_by_role("button", name="Cancel").click()
    expect(page.get_by_text("Cancelled. Nothing was started.")).to_be_visible()
    assert not is_cordoned(api)


@pytest.mark.usefixtures("scratch_pod")
def test_a_drain_does_not_start_if_consent_is_withdrawn_during_its_last_check(page, api):
    page.goto("#/object/Node/-/n2")
    dialog = act(page, "Drain")
    for flag in ("--delete-emptydir-data", "--force"):
        dialog.get_by_role("checkbox", name=flag).check()
    dialog.get_by_label("Type n2 to confirm").fill("n2")
    held = []
    page.route("**/plans/drain*", lambda route: held.append(route), times=1)
    with page.expect_request("**/plans/drain*"):
        submit(dialog).click()
    dialog.get_by_role("checkbox", name="--force").uncheck()
    held[0].continue_()
    expect(dialog).to_contain_text("The plan or your choices have changed.")
    assert not is_cordoned(api)


def test_the_overview_counts_cordoned_nodes(page, api):
    api.request("PATCH", NODE, {"spec": {"unschedulable": True}})
    page.goto("#/")
    expect(page.locator(".overview-tile", has_text="Nodes")).to_contain_text("1 cordoned")


def test_a_drain_stops_when_somebody_uncordons_the_node(page, api, namespace, run_on_n2, console):
    console.allow("status of 400")
    run_on_n2("guarded")
    add_budget(api, namespace, "guarded")
    page.goto("#/object/Node/-/n2")
    dialog = act(page, "Drain")
    expect(submit(dialog)).to_be_enabled()
    confirm(dialog)
    progress = section(page, "Drain of n2")
    expect(progress).to_contain_text("Waiting for 1 pod to leave")
    api.request("PATCH", NODE, {"spec": {"unschedulable": False}})
    expect(progress.get_by_role("alert")).to_contain_text("Somebody has uncordoned n2")
    expect(progress).to_contain_text("The drain has stopped")
    assert (len(pods_on(api, "n2", namespace)), is_cordoned(api)) == (1, False)


def test_a_drain_spares_later_pods_and_a_dry_run_spares_all(api, run_on_n2):
    pod = run_on_n2("web")
    drain = {"apiVersion": "h9s.io/v1", "kind": "Drain", "spec": {"node": "n2"}}
    status = api.request("POST", "/apis/h9s.io/v1/drains?dryRun=All", drain)["status"]
    assert pod["metadata"]["uid"] in [each["uid"] for each in status["pods"]]
    assert not is_cordoned(api)
    api.request("PATCH", NODE, {"spec": {"unschedulable": True}})
    continued = drain | {"spec": {"node": "n2", "pods": ["the uid of a pod that is gone"]}}
    assert api.request("POST", "/apis/h9s.io/v1/drains", continued)["status"]["drained"]
    assert "deletionTimestamp" not in api.get(pod | {"apiVersion": "v1", "kind": "Pod"})["metadata"]
    with pytest.raises(AssertionError, match=r"spec\.forse.*unknown field"):
        api.request("POST", "/apis/h9s.io/v1/drains", drain | {"spec": {"node": "n2", "forse": True}})


@pytest.mark.parametrize("action", ["Reboot", "Drill"])
def test_the_nodes_of_a_local_cluster_are_neither_rebooted_nor_cut_off(page, api, action):
    page.goto("#/object/Node/-/n2")
    dialog = act(page, action, in_menu=True)
    expect(dialog.get_by_role("alert")).to_contain_text("h9s never reboots or cuts off")
    expect(submit(dialog)).to_be_disabled()
    assert api.request("GET", ORDERS)["items"] == []


@pytest.mark.usefixtures("_installed")
def test_a_reboot_that_a_budget_forbids_is_refused(page, api, namespace, run_on_n2):
    run_on_n2("guarded")
    add_budget(api, namespace, "guarded")
    page.goto("#/object/Node/-/n2")
    dialog = act(page, "Reboot", in_menu=True)
    expect(dialog.get_by_role("alert")).to_contain_text("n2 cannot be drained")
    expect(submit(dialog)).to_be_disabled()
    dialog.get_by_role("checkbox", name="only if required").check()
    expect(submit(dialog)).to_be_enabled()
    confirm(dialog)
    spec = the_order(api)["spec"]
    assert (spec["machines"], spec["ifRequired"], spec.get("force")) == (["n2"], True, None)


@pytest.mark.usefixtures("_installed", "scratch_pod")
def test_a_round_of_reboots_is_ordered_followed_and_stopped(page, api):
    page.goto("#/nodes")
    page.get_by_role("button", name="Reboot machines").click()
    dialog = page.get_by_role("dialog")
    expect(dialog.get_by_role("heading", level=3)).to_have_text(
        [*[re.compile(r"While r\d reboots")] * 3, "While n1 reboots", "While n2 reboots"]
    )
    for flag in ("--delete-emptydir-data", "--force"):
        dialog.get_by_role("checkbox", name=flag).check()
    dialog.get_by_label("Type all machines to confirm").fill("all machines")
    check_accessibility(page)
    confirm(dialog)
    wanted = {"action": "Reboot", "deleteEmptyDirData": True, "force": True, "timeoutSeconds": 900}
    assert the_order(api)["spec"] == wanted

    progress = section(page, "Reboot of all machines")
    expect(progress).to_contain_text("Waiting for a server to accept it")
    report(api, phase="Running", step="Rebooting", message=HOSTILE, done=["n1"], remaining=["n2"])
    expect(progress).to_contain_text(f"Rebooting{HOSTILE_SHOWN}Rebootedn1Remainingn2")
    check_no_markup(page)
    check_accessibility(page)
    progress.get_by_role("button", name="Stop").click()
    confirm(dialog)
    assert the_order(api)["spec"]["cancelled"]
    report(api, phase="Cancelled", step=None, message="rebooted n1; it was cancelled")
    expect(progress).to_contain_text("Not finishedn2")
    expect(progress.get_by_role("button")).to_have_count(0)


@pytest.mark.usefixtures("_installed")
def test_an_upgrade_is_shown_and_stopped(page, api):
    wheel = {"file": "h9s-2.0-py3-none-any.whl", "sha256": "0" * 64, "parts": 1}
    order = {"apiVersion": "h9s.io/v1", "kind": "Maintenance", "metadata": {"name": "upgrade-1"}}
    api.request("POST", ORDERS, order | {"spec": {"action": "Upgrade", "wheel": wheel}})
    report(api, phase="Running", step="Installing", message="n2 is busy", done=["n1"], remaining=["n2"])
    page.goto("#/nodes")
    progress = section(page, "Upgrade of all machines")
    expect(progress).to_contain_text(f"Installingn2 is busyWheel{wheel['file']}Upgradedn1Remainingn2")
    check_accessibility(page)
    progress.get_by_role("button", name="Stop").click()
    dialog = page.get_by_role("dialog")
    expect(dialog).to_contain_text("restarting with the new version")
    confirm(dialog)
    assert the_order(api)["spec"]["cancelled"]


@pytest.mark.usefixtures("_installed", "scratch_pod")
def test_a_drill_needs_the_name_of_the_machine_and_shows_its_results(open_page, token, api, namespace):
    page = open_page(token, viewport=PHONE)
    page.goto("#/object/Node/-/n2")
    dialog = act(page, "Drill", in_menu=True)
    expect(dialog.locator(".notice", has_text="emptyDir")).to_contain_text(f"{namespace}/scratch")
    expect(submit(dialog)).to_be_disabled()
    dialog.get_by_role("combobox").select_option(label="3 minutes")
    dialog.get_by_label("Type n2 to confirm").fill("n2")
    check_accessibility(page)
    confirm(dialog)
    spec = the_order(api)["spec"]
    assert (spec["action"], spec["machines"], spec["cutSeconds"]) == ("Drill", ["n2"], 180)

    result = {
        "kind": "Service",
        "namespace": "shop",
        "name": "web",
        "planned": "Pauses",
        "observed": "Stops",
        "awayMilliseconds": 180_500,
        "method": "TCP to 10.96.0.7:80",
        "difference": "it did not come back",
    }
    report(api, phase="Succeeded", message="n2 was cut off for 3m", results=[result])
    cells = section(page, "Drill of n2").get_by_role("cell")
    expect(cells).to_contain_text(["It did not come back", "Pauses", "Stops", "180.5 s", "TCP to"])
    check_accessibility(page)


@pytest.mark.parametrize(("role", "is_everywhere"), [("view", True), ("edit", False)])
def test_other_users_are_offered_none_of_it(open_page, api, namespace, role, is_everywhere):
    token = api.create_user(namespace, role, "" if is_everywhere else namespace)
    group, named = "rbac.authorization.k8s.io", {"metadata": {"name": f"{namespace}-nodes"}}
    head = {"apiVersion": f"{group}/v1", **named}
    verbs = ["get", "list", "watch", "patch"]
    rules = [{"apiGroups": ["", "metrics.k8s.io"], "resources": ["nodes"], "verbs": verbs}]
    api.create(head | {"kind": "ClusterRole", "rules": rules})
    role_ref = {"apiGroup": group, "kind": "ClusterRole", "name": f"{namespace}-nodes"}
    subjects = [{"apiGroup": group, "kind": "User", "name": namespace}]
    api.create(head | {"kind": "ClusterRoleBinding", "roleRef": role_ref, "subjects": subjects})
    page = open_page(token)
    # The last question that decides about a drain: a viewer may list all pods, but not evict them.
    question = '"subresource":"eviction"' if is_everywhere else '"verb":"list","group":"","resource":"pods"'
    with page.expect_response(lambda it: question in (it.request.post_data or "")):
        page.goto("#/object/Node/-/n2")
    expect(actions(page).get_by_role("button")).to_have_text(["Cordon"])
    page.goto("#/nodes")
    expect(page.locator(".nodes-card")).to_have_count(2)
    expect(page.get_by_role("button", name="Reboot machines")).to_have_count(0)


def test_nothing_is_offered_in_the_past(page):
    page.goto("#/nodes")
    expect(page.get_by_role("button", name="Reboot machines")).to_be_visible()
    page.get_by_role("button", name="Time travel").click()
    expect(page.get_by_role("button", name="Reboot machines")).to_have_count(0)
