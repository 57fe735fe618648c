"""The page of Raft: the replicas, the writes, and what the loss of the leader or of the quorum looks like."""

from __future__ import annotations

import re

from playwright.sync_api import Locator, Page, expect

from h9s.local_cluster.layout import REPLICA_IDS
from h9s.local_cluster.temporary import leader_id
from tests.kubernetes.faults import run_blocking
from tests.web.support import HOSTILE, check_accessibility, check_no_markup, deployment

#: Names of roles may have any printable character but the slash.
HOSTILE_NAME = HOSTILE.replace("/", "").replace("\u202e", "")


def lane(page: Page, name: str) -> Locator:
    return page.get_by_role("listitem", name=name, exact=True)


def figure(page: Page, label: str) -> Locator:
    return page.locator(f".raft-figures dt:text-is('{label}') + dd")


def counters(api, namespace: str) -> list[dict[str, str]]:
    found = api.request("GET", f"/api/v1/namespaces/{namespace}/configmaps?labelSelector=h9s.io/raft-counter")
    return [{"name": each["metadata"]["name"], **each["data"]} for each in found["items"]]


def test_the_leader_is_killed_and_comes_back_while_no_write_is_lost(page, cluster, api, namespace, faults):
    page.goto(f"#/raft?namespace={namespace}")
    kill = page.get_by_role("button", name="Kill the leader")
    expect(kill).to_be_enabled()
    old = run_blocking(leader_id(cluster))
    process = cluster.record(old)
    expect(lane(page, old)).to_contain_text("Leader")
    page.get_by_role("button", name="Start writing").click()
    kill.click()

    expect(page.get_by_text(f"{old} was killed.")).to_be_visible()
    assert not process.is_alive()
    failover = api.request("GET", "/apis/h9s.io/v1/failovers")["items"][-1]["status"]
    assert (failover["from"], failover["cause"]) == (old, "ConnectionLost")
    row = page.get_by_role("table", name="Failovers").get_by_role("row").nth(1)
    expect(row).to_contain_text(f"{old} → {failover['to']}")
    (counter,) = counters(api, namespace)
    expect(page.get_by_role("slider", name="Commit latency")).to_have_attribute(
        "aria-valuetext", re.compile("s$")
    )
    check_accessibility(page)

    page.get_by_role("button", name="Stop writing").click()
    expect(page.get_by_text("finished")).to_be_visible()
    expect(figure(page, "Lost")).to_have_text("0")
    expect(figure(page, "Longest pause")).to_have_text(re.compile(r"[\d.]+ m?s"))
    acknowledged = figure(page, "Acknowledged").inner_text()
    assert int(acknowledged.replace(",", "")) >= int(counter["count"]) >= 20
    expect(page.get_by_text(f"{acknowledged} read back")).to_be_visible()
    assert counters(api, namespace) == []

    # Nothing but the gateway's command starts it.
    expect(kill).to_be_enabled()
    assert cluster.record(old) not in (None, process)
    expect(lane(page, old)).to_contain_text("Follower")
    assert api.request("GET", f"/apis/h9s.io/v1/failovers/term-{failover['term']}")["status"] == failover


def test_writes_are_shown_a_count_that_went_back_is_lost_and_leaving_cleans_up(page, api, namespace, console):
    console.allow("status of 409")
    page.goto(f"#/raft?namespace={namespace}")
    role = {"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "Role", "metadata": {"name": HOSTILE_NAME}}
    api.create(role, namespace)
    row = page.get_by_role("table", name="Writes").get_by_role("row").filter(has_text="created Role")
    expect(row.get_by_role("link")).to_have_text(HOSTILE_NAME)
    expect(row).to_contain_text("admin/admin")
    check_no_markup(page)

    page.get_by_role("button", name="Start writing").click()
    expect(figure(page, "Acknowledged")).to_have_text(re.compile(r"\d\d"))
    expect(page.get_by_role("table", name="Writes")).to_contain_text(re.compile(r"raft-counter-.*\d times"))
    (counter,) = counters(api, namespace)
    path = f"/api/v1/namespaces/{namespace}/configmaps/{counter['name']}"
    api.request("PATCH", path, {"data": {"count": "0"}})
    expect(figure(page, "Lost")).to_have_text(re.compile(r"\d\d"))

    with page.expect_response(lambda response: response.request.method == "DELETE"):
        page.get_by_role("button", name="Time travel").click()
    expect(page.get_by_text("Raft's state has no past")).to_be_visible()
    assert counters(api, namespace) == []


def test_a_viewer_watches_the_writes_of_a_namespace_and_cannot_kill(open_page, api, namespace):
    page = open_page(
        api.create_user(f"viewer-{namespace}", "view", namespace), viewport={"width": 360, "height": 800}
    )
    page.goto("#/raft")
    expect(page.get_by_text("You may not see these writes")).to_be_visible()
    expect(
        page.get_by_text(re.compile(r"r\d leads in term \d+\. A write counts once 2 of 3"))
    ).to_be_visible()
    page.get_by_label("Namespace").select_option(namespace)
    api.create({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "watched"}}, namespace)
    expect(page.get_by_role("table", name="Writes").get_by_role("link", name="watched")).to_be_visible()
    expect(page.get_by_role("button", name=re.compile("Kill|writing"))).to_have_count(0)
    check_accessibility(page)


def test_a_lost_quorum_is_explained_and_writes_wait_for_its_return(
    page, open_page, token, api, cluster, namespace, faults, console
):
    console.allow("status of (409|50[34])|status of 500.*/readyz")
    api.create(deployment("web", replicas=0), namespace)
    scaling = open_page(token)
    scaling.goto(f"#/object/Deployment/{namespace}/web")
    scaling.get_by_role("button", name="Scale").click()
    dialog = scaling.get_by_role("dialog")
    dialog.get_by_label("Replicas").fill("1")
    page.goto(f"#/raft?namespace={namespace}")
    page.get_by_role("button", name="Start writing").click()
    expect(figure(page, "Lost")).to_have_text("0")
    kill = page.get_by_role("button", name="Kill the leader")
    expect(kill).to_be_enabled()
    leader = run_blocking(leader_id(cluster))
    first, second = (name for name in REPLICA_IDS if name != leader)
    faults.freeze(first)
    expect(page.get_by_text(f"{first} does not answer. Writes go on, but one more loss")).to_be_visible()
    expect(kill).to_be_disabled()
    faults.freeze(second)
    dialog.get_by_role("button", name="Scale").click()
    latecomer = open_page(token)
    latecomer.goto("#/pods")
    expect(dialog).to_contain_text(re.compile("Waiting for the cluster.*(no leader|no apiserver)"))
    expect(latecomer.get_by_role("main")).to_contain_text(re.compile("no leader|no apiserver"))
    expect(page.get_by_text("A majority of the replicas is missing")).to_be_visible()
    expect(page.get_by_text("a write is waiting")).to_be_visible()
    faults.repair()
    expect(latecomer.locator("#connection")).to_have_text("Live")
    expect(kill).to_be_enabled()
    page.get_by_role("button", name="Stop writing").click()
    expect(page.get_by_text("finished")).to_be_visible()
    expect(figure(page, "Lost")).to_have_text("0")
