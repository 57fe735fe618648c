"""The time bar, the History page and tab, and undo."""

from __future__ import annotations

import re

import pytest
from playwright.sync_api import expect

from tests.web.support import HOSTILE, HOSTILE_SHOWN, check_accessibility, check_no_markup


@pytest.fixture
def create(api, namespace):
    def create_config_map(name, **data):
        return api.create(
            {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}, "data": data}, namespace
        )

    return create_config_map


def latest(api):
    return api.request("GET", "/apis/h9s.io/v1/history/latest")["revision"]


def entries(page):
    return page.get_by_role("list", name="Revisions").get_by_role("listitem")


def restore(page, *shown):
    """Confirm the dialog, once it shows these texts."""
    dialog = page.get_by_role("dialog")
    for text in shown:
        expect(dialog.get_by_role("list", name="What will change")).to_contain_text(text)
    dialog.get_by_role("button", name="Restore").click()
    expect(dialog).to_have_count(0)


def test_the_slider_shows_a_page_as_it_was_by_keyboard_and_mouse(page, api, namespace, create):
    api.delete(create("gone"))
    # The cluster's latest revision may already be that of a renewed Lease.
    history = f"/apis/h9s.io/v1/namespaces/{namespace}/revisions?fieldSelector=kind=configmap,name=gone"
    deleted = api.request("GET", history)["items"][0]["revision"]
    create("later")
    page.goto(f"#/configuration?namespace={namespace}")
    gone, later = (page.get_by_role("link", name=name, exact=True) for name in ("gone", "later"))
    expect(later).to_be_visible()

    page.get_by_role("button", name="Time travel").press("Enter")
    bar, slider = page.get_by_role("region", name="Time travel"), page.get_by_role("slider", name="Revision")
    expect(bar).to_contain_text("Viewing the past")
    expect(bar.get_by_role("button", name="Previous change")).to_be_enabled()
    bar.get_by_label("Range of the slider").select_option("All")
    expect(slider).to_have_attribute("min", "1")
    slider.fill(str(deleted + 1))
    slider.press("ArrowLeft")
    expect(page).to_have_url(re.compile(rf"at={deleted}$"))
    expect(later).to_have_count(0)
    expect(gone).to_have_count(0)
    bar.get_by_role("button", name="Previous change").press("Enter")
    expect(gone).to_be_visible()
    check_accessibility(page)

    box = slider.bounding_box()
    slider.hover()
    page.mouse.down()
    page.mouse.move(box["x"] + box["width"], box["y"] + box["height"] / 2, steps=5)
    page.mouse.up()
    expect(later).to_be_visible()
    bar.get_by_role("button", name="Back to now").press("Enter")
    expect(bar).to_have_count(0)
    expect(page.get_by_role("button", name="Time travel")).to_be_focused()
    page.keyboard.press("Enter")
    expect(bar).to_be_visible()
    page.go_back()
    expect(bar).to_have_count(0)
    expect(later).to_be_visible()


def test_steps_count_from_where_the_slider_is_before_the_page_is_drawn_again(page, api, namespace, create):
    create("older")
    create("first")
    first = latest(api)
    create("second")
    create("third")
    last = latest(api)
    page.goto(f"#/configuration?namespace={namespace}&at={last}")
    previous = page.get_by_role("button", name="Previous change")
    expect(previous).to_be_enabled()
    # All in one task, so that no frame comes between them.
    previous.evaluate(
        """(button, revision) => {
            const slider = document.querySelector("input[type=range]");
            [slider.min, slider.value] = [1, revision];
            slider.dispatchEvent(new Event("input"));
            button.click();
        }""",
        first,
    )
    expect(page).not_to_have_url(re.compile(rf"at=({last}|{first})$"))
    assert int(page.url.rpartition("=")[2]) < first


def test_the_slider_moves_while_another_range_loads(page, api, namespace, create):
    create("settings")
    before = latest(api) - 1
    page.goto(f"#/configuration?namespace={namespace}&at={before + 1}")
    slider = page.get_by_role("slider", name="Revision")
    expect(slider).not_to_have_attribute("min", str(before + 1))
    page.route("**/history/oldest", lambda route: None)
    with page.expect_request("**/history/oldest"):
        page.get_by_label("Range of the slider").select_option("All")
    slider.press("ArrowLeft")
    expect(page).to_have_url(re.compile(rf"at={before}$"))


def test_the_history_follows_changes_as_text_and_undoes_one(page, api, namespace, create):
    settings = create("settings", greeting="hello")
    api.create(
        {"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": {"name": "noise"}}, namespace
    )
    page.goto(f"#/history?namespace={namespace}&by=people")
    expect(entries(page).first).to_contain_text("Created ConfigMap settings")

    api.patch(settings, {"data": {"greeting": HOSTILE}})
    expect(entries(page).first.get_by_role("insertion")).to_contain_text(HOSTILE_SHOWN)
    expect(entries(page).first.get_by_role("deletion")).to_contain_text("hello")
    check_no_markup(page)
    check_accessibility(page)
    page.get_by_label("Show status, Events, Leases and endpoints").check()
    expect(entries(page).nth(1)).to_contain_text("Created Lease noise")

    page.get_by_role("button", name="Undo revision").click()
    restore(page, "data.greeting", HOSTILE_SHOWN)
    assert api.get(settings)["data"] == {"greeting": "hello"}
    expect(entries(page).first).to_contain_text("by ada")

    spec = {"selector": {"app": "web"}, "ports": [{"port": 80}]}
    api.create({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "web"}, "spec": spec}, namespace)
    main = page.get_by_role("main")
    for path in ("history", "history/compare"):
        page.goto(f"#/{path}?namespace={namespace}&routine=true")
        expect(main).to_contain_text("Created Endpoints web")
        page.get_by_label("Show status, Events, Leases and endpoints").uncheck()
        expect(main).not_to_contain_text("Created Endpoint")
        expect(main).to_contain_text("Created Service web")
        expect(main).not_to_contain_text("Created Endpoint")


def test_two_moments_are_compared_and_several_objects_restored_together(page, api, namespace, create):
    changed, deleted, kept = (create(name, text="a\nb\nc") for name in ("changed", "deleted", "kept"))
    start = latest(api)
    for each in (changed, kept):
        api.patch(each, {"data": {"text": "a\nB\nc"}})
    api.delete(deleted)
    page.set_viewport_size({"width": 360, "height": 800})
    page.goto(f"#/workloads?namespace={namespace}&at={start}")
    page.get_by_role("link", name="Changes since").click()

    difference = page.get_by_role("list", name="Differences").get_by_role("listitem").filter(has_text="kept")
    expect(difference.get_by_role("insertion")).to_have_text("added: B")
    for name in ("changed", "deleted"):
        page.get_by_label(f"Select ConfigMap {name}").check()
    page.get_by_role("button", name="Undo 2 objects").click()
    expect(page.get_by_role("list", name="What will change")).to_be_visible()
    check_accessibility(page)
    assert api.get(deleted) is None
    restore(page, "Change ConfigMap changed", "Create again: ConfigMap deleted")
    assert [api.get(each)["data"]["text"] for each in (changed, deleted, kept)] == ["a\nb\nc"] * 2 + [
        "a\nB\nc"
    ]
    expect(page.get_by_role("region", name="Time travel")).to_have_count(0)

    page.get_by_label("From").fill(str(start))
    page.get_by_label("To", exact=True).fill(str(start))
    page.get_by_label("To", exact=True).press("Enter")
    expect(page.get_by_text("Nothing differs")).to_be_visible()


def test_a_user_of_one_namespace_brings_back_a_deleted_object(open_page, api, namespace, create, console):
    page = open_page(api.create_user(f"editor-{namespace}", "edit", namespace))
    settings = create("settings", mode="first")
    first = latest(api)
    api.patch(settings, {"data": {"mode": "second"}, "immutable": True})
    api.delete(settings)
    page.goto("#/history?at=1")  # The user's namespace did not exist yet.
    expect(entries(page).first).to_contain_text("Deleted ConfigMap settings")
    page.get_by_role("button", name="Back to now").click()
    page.get_by_role("link", name="settings", exact=True).first.click()
    expect(page.get_by_role("heading", level=1)).to_have_text("settings")
    page.get_by_role("button", name="Undo revision").click()
    restore(page, "Create again: ConfigMap settings")
    assert api.get(settings)["data"] == {"mode": "second"}

    console.allow("status of 400")
    page.goto(f"#/object/ConfigMap/{namespace}/settings?at={first}")
    page.get_by_role("button", name="Restore this object").click()
    expect(page.get_by_role("dialog").get_by_role("alert")).to_contain_text("cannot replace the present one")
    expect(page.get_by_role("dialog").get_by_role("button", name="Restore")).to_be_disabled()
