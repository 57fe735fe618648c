"""Stacks: their list, their page, and what its buttons do to the cluster."""

from __future__ import annotations

import json
import re
from typing import Any

import pytest
from playwright.sync_api import Page, expect

from h9s.api.stacks.syncs import ORIGIN
from tests.waiting import block_until
from tests.web.support import Api, check_accessibility

PHONE = {"viewport": {"width": 390, "height": 844}, "color_scheme": "dark"}


def talker(word: str, **keys) -> dict[str, Any]:
    command = ["sh", "-c", f"echo {word}; exec sleep 3600"]
    return {"image": "h9s-hello:1", "entrypoint": command, "stop_grace_period": "1s", **keys}


SERVICES = {
    "web": talker("serving", depends_on=["db"], deploy={"replicas": 2}),
    "db": talker("storing"),
    "agent": talker("watching", deploy={"mode": "global"}),
    "task": talker("working", restart="no"),
    "setup": {"image": "h9s-hello:1", "entrypoint": ["true"], "restart": "no"},
}
#: No pod starts, so these need neither a volume nor a port of the machine.
IDLE = {"image": "h9s-hello:1", "deploy": {"replicas": 0}}
WITH_DATA = {
    "services": {"db": {**IDLE, "volumes": ["data:/a", "files:/b"]}},
    "volumes": {"data": {}, "files": {}},
}


def deploy(api: Api, namespace: str, project: dict[str, Any]) -> None:
    spec = {"text": json.dumps({"name": "shop", **project}), "namespace": namespace}
    api.request("POST", "/apis/h9s.io/v1/submissions", {"spec": spec})


def running(api: Api, namespace: str) -> dict[str, str]:
    """The service of each pod that has not finished, by its uid."""
    pods = api.request("GET", f"/api/v1/namespaces/{namespace}/pods")["items"]
    return {
        each["metadata"]["uid"]: each["metadata"]["labels"]["h9s.io/service"]
        for each in pods
        if each["status"]["phase"] != "Succeeded"
    }


def names(api: Api, namespace: str, plural: str) -> list[str]:
    base = "/apis/apps/v1" if plural == "deployments" else "/api/v1"
    items = api.request("GET", f"{base}/namespaces/{namespace}/{plural}")["items"]
    return [each["metadata"]["name"] for each in items]


def state(page: Page):
    return page.locator(".object-title .status")


def open_dialog(page: Page, name: str):
    page.get_by_role("main").get_by_role("button", name=name, exact=True).click()
    return page.get_by_role("dialog")


def confirm(page: Page, name: str, typing: str = "") -> None:
    dialog = open_dialog(page, name)
    if typing:
        dialog.get_by_label("to confirm").fill(typing)
    dialog.get_by_role("button", name=name.split(maxsplit=1)[0]).click()
    expect(page.get_by_role("dialog")).to_have_count(0)


@pytest.fixture
def shop(api, namespace, page) -> dict[str, str]:
    """The pods of a stack that is up, and whose page is open."""
    deploy(api, namespace, {"services": SERVICES})
    page.goto(f"#/stacks?namespace={namespace}")
    expect(page.get_by_role("row", name="shop")).to_contain_text("5/5")
    page.get_by_role("link", name="shop", exact=True).click()
    expect(state(page)).to_have_text("Up")
    return running(api, namespace)


def test_a_stack_is_stopped_and_started_with_its_replicas(api, namespace, page, shop):
    dialog = open_dialog(page, "Stop")
    expect(dialog).to_contain_text(re.compile("setupAlready finished.*webWill be stopped"))
    expect(dialog).to_contain_text(re.compile("unnamed volumes .* is deleted with the pods of agent.* web"))
    expect(dialog.get_by_role("button", name="Stop")).to_be_disabled()
    dialog.get_by_label("Type shop to confirm").fill("shop")
    check_accessibility(page)
    dialog.get_by_role("button", name="Stop").click()
    expect(state(page)).to_have_text("Stopped")
    assert running(api, namespace) == {}
    assert api.request("GET", f"/apis/h9s.io/v1/namespaces/{namespace}/diagnoses")["items"] == []
    buttons = page.get_by_role("group", name="Actions").get_by_role("button")
    expect(buttons).to_have_text(["Start", "Give access", "Remove"])

    confirm(page, "Start web")
    expect(state(page)).to_have_text("Partly stopped")
    assert sorted(running(api, namespace).values()) == ["db", "web", "web"]
    confirm(page, "Start")
    expect(state(page)).to_have_text("Up")
    assert sorted(running(api, namespace).values()) == sorted(shop.values())


def test_a_restart_replaces_the_pods_of_a_service_or_of_all(api, namespace, page, shop):
    def kept() -> set[str]:
        return {service for uid, service in running(api, namespace).items() if uid in shop}

    confirm(page, "Restart db")
    block_until(lambda: kept() == {"web", "agent", "task"})
    confirm(page, "Restart", typing="shop")
    block_until(lambda: kept() == {"task"})
    expect(state(page)).to_have_text("Up")


def test_the_logs_of_all_services_are_shown_together(page, shop):
    check_accessibility(page)
    page.get_by_role("link", name="Logs").click()
    logs = page.get_by_role("region", name="Logs")
    for word in ("serving", "storing", "watching", "working"):
        expect(logs).to_contain_text(word)
    page.get_by_label("Container").select_option("db")
    expect(logs).not_to_contain_text("serving")
    expect(logs).to_contain_text("storing")


def test_a_crash_leads_to_the_logs_from_the_overview_and_from_its_stack(api, namespace, page):
    crashing = {"image": "h9s-hello:1", "entrypoint": ["sh", "-c", "echo no database; exit 3"]}
    deploy(api, namespace, {"services": {"web": {**crashing, "restart": "always"}}})
    for place in (f"#/?namespace={namespace}", f"#/stacks/{namespace}/shop"):
        page.goto(place)
        page.locator(".next-step").get_by_role("link", name="Read the logs").click()
        expect(page).to_have_url(re.compile("/logs"))
        expect(page.get_by_role("main")).to_contain_text("no database")


def test_a_pull_marks_a_service_whose_image_may_be_old(api, namespace, page):
    deploy(api, namespace, {"services": {"web": IDLE}})
    page.goto(f"#/stacks/{namespace}/shop")
    confirm(page, "Pull", typing="shop")
    web = api.request("GET", f"/apis/apps/v1/namespaces/{namespace}/deployments/web")
    assert "h9s.io/new-image-at" in web["spec"]["template"]["metadata"]["annotations"]


def test_a_refusal_is_shown_before_anything_is_done(page, shop, console):
    console.allow("status of 400")
    confirm(page, "Stop db")
    dialog = open_dialog(page, "Restart web")
    expect(dialog.get_by_role("alert")).to_contain_text("web depends on db, which is stopped")
    expect(dialog.get_by_role("button", name="Restart")).to_be_disabled()


def test_removing_keeps_the_volumes_until_the_name_is_typed(api, namespace, page, console):
    deploy(api, namespace, WITH_DATA)
    page.goto(f"#/stacks/{namespace}/shop?namespace={namespace}")
    expect(page.get_by_role("table", name="Volumes").get_by_role("row")).to_contain_text(
        ["Name", "data", "files"]
    )
    # Its service acts as in Swarm, so it may have unnamed volumes that do not outlast it.
    confirm(page, "Remove", typing="shop")
    expect(page.get_by_role("row", name="shop")).to_contain_text("Removed")
    assert names(api, namespace, "deployments") == []
    assert names(api, namespace, "persistentvolumeclaims") == ["data", "files"]

    page.get_by_role("link", name="shop", exact=True).click()
    dialog = open_dialog(page, "Delete volumes")
    expect(dialog.get_by_role("term")).to_have_text(["data", "files"])
    submit = dialog.get_by_role("button", name="Delete volumes")
    expect(submit).to_be_disabled()
    dialog.get_by_label("to confirm").fill("shop")
    submit.click()
    expect(page.get_by_role("main")).to_contain_text("No stacks")
    block_until(lambda: names(api, namespace, "persistentvolumeclaims") == [])


def test_only_the_listed_volumes_are_deleted(api, namespace, page, console):
    console.allow("status of 400")
    deploy(api, namespace, WITH_DATA)
    page.goto(f"#/stacks/{namespace}/shop")
    dialog = open_dialog(page, "Remove")
    dialog.get_by_label("Also delete its volumes").check()
    expect(dialog.get_by_role("definition")).to_have_text(["Its data is deleted permanently."] * 2)
    check_accessibility(page)
    deploy(api, namespace, {"services": {"mail": {**IDLE, "volumes": ["new:/a"]}}, "volumes": {"new": {}}})
    dialog.get_by_label("to confirm").fill("shop")
    dialog.get_by_role("button", name="Remove").click()
    expect(dialog).to_contain_text("Nothing was removed")
    assert names(api, namespace, "persistentvolumeclaims") == ["data", "files", "new"]


def test_links_lead_to_what_a_stack_publishes(api, namespace, open_page, token):
    labels = {
        "traefik.http.routers.shop.rule": "Host(`shop.example.com`) && PathPrefix(`/admin`)",
        "traefik.http.routers.shop.tls": "true",
        "traefik.http.services.shop.loadbalancer.server.port": "80",
    }
    deploy(api, namespace, {"services": {"web": {**IDLE, "labels": labels, "ports": ["18053:53/udp"]}}})
    page = open_page(token, **PHONE)
    for address in (f"#/stacks?namespace={namespace}", f"#/stacks/{namespace}/shop"):
        page.goto(address)
        link = page.get_by_role("link", name="shop.example.com/admin")
        expect(link).to_have_attribute("href", "https://shop.example.com/admin")
        expect(page.get_by_role("main")).to_contain_text("18053->53/udp")
        expect(page.get_by_role("link", name="18053")).to_have_count(0)
        check_accessibility(page)


def test_an_editor_of_one_namespace_sees_the_commit_and_is_warned_of_the_sync(api, namespace, open_page):
    deploy(api, namespace, {"services": {"web": talker("serving")}})
    path = f"/apis/apps/v1/namespaces/{namespace}/deployments/web"
    api.request("PATCH", path, {"metadata": {"annotations": {ORIGIN: "home@3f9c2d1a7b"}}})
    page = open_page(api.create_user(f"editor-{namespace}", "edit", namespace))
    page.goto("#/stacks")
    page.get_by_role("link", name="shop", exact=True).click()
    expect(page.get_by_role("definition")).to_have_text(["3f9c2d1a7b", "home"])
    dialog = open_dialog(page, "Stop")
    expect(dialog).to_contain_text("Sync home deploys this stack from Git")
    dialog.get_by_role("button", name="Stop").click()
    expect(state(page)).to_have_text("Stopped")
    confirm(page, "Remove")
    assert names(api, namespace, "deployments") == []


def test_a_viewer_and_the_past_have_no_buttons(api, namespace, open_page, page):
    deploy(api, namespace, {"services": {"web": IDLE}})
    page.goto(f"#/stacks/{namespace}/shop")
    revision = api.request("GET", "/apis/h9s.io/v1/history/latest")["revision"]
    confirm(page, "Stop", typing="shop")
    expect(state(page)).to_have_text("Stopped")
    page.goto(f"#/stacks/{namespace}/shop?at={revision}")
    expect(state(page)).to_have_text("Up")
    viewer = open_page(api.create_user(f"viewer-{namespace}", "view", namespace))
    with viewer.expect_response("**/selfsubjectrulesreviews"):
        viewer.goto(f"#/stacks/{namespace}/shop")
    expect(state(viewer)).to_have_text("Stopped")
    for each in (page, viewer):
        expect(each.get_by_role("main").get_by_role("button", name=re.compile("St|Re|Pull"))).to_have_count(0)
