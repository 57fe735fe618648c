"""The map of nodes and pods."""

from __future__ import annotations

import re

import pytest
from playwright.sync_api import expect

from tests.web.support import HOSTILE, HOSTILE_SHOWN, check_accessibility, check_no_markup, deployment


@pytest.fixture
def create_pod(api, namespace):
    def create(name, *, image="h9s-hello:1", **spec):
        template = deployment(name, image=image, resources={"requests": {"memory": "20Mi"}})["spec"][
            "template"
        ]
        metadata = {"name": name, "labels": {"app": name}}
        return api.create(
            {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": template["spec"] | spec},
            namespace,
        )

    return create


def card(page, name):
    return page.locator(".nodes-card").filter(has=page.get_by_role("heading", name=name, exact=True))


def test_pods_show_on_their_nodes_by_state_and_by_load(page, namespace, create_pod):
    page.goto(f"#/nodes?namespace={namespace}")
    expect(card(page, "n1")).to_contain_text("No pods")
    create_pod("good", nodeName="n1")
    create_pod("homeless", nodeSelector={"disk": "none"})
    good = card(page, "n1").get_by_role("link", name="good")
    expect(good).to_contain_text("Running")
    homeless = card(page, "Not on a node").get_by_role("link", name="homeless")
    expect(homeless).to_contain_text("Unschedulable")
    homeless.hover()
    expect(page.get_by_role("tooltip")).to_contain_text("20 MiB requested")
    check_accessibility(page)

    page.get_by_role("button", name="Running 1").click()
    expect(page.locator(".nodes-card h2")).to_have_text(["n1", "n2"])
    page.get_by_role("searchbox").fill("app=good")
    expect(page.locator(".nodes-card h2")).to_have_text(["n1"])
    page.get_by_role("searchbox").fill(HOSTILE)
    page.get_by_role("button", name="Clear the filter").click()

    page.get_by_role("button", name="Memory").click()
    expect(page.get_by_role("group", name="Legend")).to_contain_text("What pods use now.")
    expect(good).to_contain_text(re.compile(r"\d [KM]iB"))
    expect(homeless).to_contain_text("Not measured")
    expect(card(page, "n1")).to_contain_text(re.compile(r"\d% used"))
    page.set_viewport_size({"width": 360, "height": 700})
    expect(page.locator(".nodes-row")).to_have_count(3)
    check_accessibility(page)
    good.click()
    expect(page).to_have_title("good · h9s")


def test_the_map_works_by_keyboard_and_keeps_the_focus_when_a_pod_goes(page, api, namespace, create_pod):
    first = create_pod("first", nodeName="n1")
    create_pod("second", nodeName="n1", image=HOSTILE)
    page.goto(f"#/nodes?namespace={namespace}")
    expect(page.locator(".nodes-pod")).to_have_count(2)
    page.get_by_role("button", name="Finished").focus()
    focused = page.locator(":focus")
    for key, name in (("Tab", "n1"), ("ArrowRight", "n2"), ("Home", "n1"), ("ArrowDown", "first")):
        page.keyboard.press(key)
        expect(focused).to_contain_text(name)
        expect(page.get_by_role("tooltip")).to_contain_text(name)
    api.delete(first)
    expect(focused).to_contain_text("second")
    expect(page.get_by_role("tooltip")).to_contain_text(HOSTILE_SHOWN)
    check_no_markup(page)
    page.keyboard.press("Escape")
    expect(page.get_by_role("tooltip")).to_have_count(0)
    page.keyboard.press("ArrowUp")
    expect(focused).to_have_text("n1")
    page.keyboard.press("Enter")
    expect(page).to_have_title("n1 · h9s")


def test_the_page_follows_the_rights_of_its_user(open_page, api, namespace, create_pod):
    create_pod("mine", nodeName="n2")
    page = open_page(api.create_user(namespace, "view", namespace))
    page.goto("#/nodes")
    expect(page.get_by_text("You may not see nodes. The map shows where your pods run.")).to_be_visible()
    expect(page.locator(".nodes-pod")).to_have_text([re.compile("mine")])
    api.request(
        "DELETE", f"/apis/rbac.authorization.k8s.io/v1/namespaces/{namespace}/rolebindings/{namespace}"
    )
    expect(page.get_by_text("An administrator can bind a role to you.")).to_be_visible()
    check_accessibility(page)
