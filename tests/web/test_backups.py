"""Making, verifying, restoring and deleting backups, with the real restic and a folder as the target."""

from __future__ import annotations

import re
from collections.abc import Iterator

import pytest
from playwright.sync_api import Locator, Page, expect

from tests.backup_programs import system_program
from tests.backup_targets import PASSWORD, plain_restic, quick_target
from tests.waiting import block_until
from tests.web.locators import PHONE, act, confirm, row
from tests.web.support import Document, check_accessibility, manifest
from tests.web.volumes import fact, needs_root, new_claim, note_of, own_objects, used_claim

pytestmark = needs_root


@pytest.fixture
def target(api, namespace, tmp_path) -> Iterator[Document]:
    """The target `away`, which makes backups and trial restores only on request."""
    system_program("restic")
    secret = manifest("v1", "Secret", "backup-target-away", stringData={"password": PASSWORD})
    secret = api.create(secret, "h9s-system")
    spec = {"url": str(quick_target(tmp_path / "target")), "schedule": "never", "trialDays": 0}
    target = api.create(manifest("h9s.io/v1", "BackupTarget", "away", spec=spec))
    block_until(lambda: api.get(target).get("status", {}).get("phase") == "Ready")
    yield target
    api.request("DELETE", "/apis/h9s.io/v1/backuprestores")
    api.delete(target)
    api.delete(secret)
    block_until(lambda: not own_objects(api, "clusterbackups"))


def state(page: Page) -> Locator:
    return page.locator(".object-title .status")


def back_up(page: Page, name: str) -> None:
    page.goto("#/backups")
    page.get_by_role("button", name="Back up now").click()
    page.get_by_role("dialog").get_by_label("Name").fill(name)
    confirm(page.get_by_role("dialog"))
    expect(state(page)).to_have_text("Complete")


def show_plan(page: Page) -> Locator:
    page.get_by_role("button", name="Show the plan").click()
    return page.get_by_role("dialog", name="Plan to restore from monday")


def test_the_page_says_that_there_is_no_target(page):
    page.goto("#/backups")
    expect(page.get_by_text("Nothing is backed up, because there is no backup target.")).to_be_visible()
    check_accessibility(page)
    expect(page.get_by_role("button", name="Back up now")).to_have_count(0)


def test_a_backup_is_made_described_and_proven(page, api, namespace, target):
    used_claim(api, namespace)
    back_up(page, "monday")
    expect(page.get_by_role("table", name="What it holds")).to_contain_text(f"Claim {namespace}/data")
    expect(page.get_by_text("Images from registries, logs, and what containers write")).to_be_visible()
    expect(page.get_by_role("main")).not_to_contain_text("frozenMilliseconds")
    check_accessibility(page)
    page.goto("#/backups")
    expect(fact(page, "Last complete")).to_contain_text("ago")
    expect(fact(page, "Last proven backup")).to_contain_text("None yet")

    row(page, "monday").get_by_role("link").click()
    act(page, "Verify")
    expect(state(page)).to_have_text("Proven")
    expect(fact(page, "Trial restore")).to_contain_text("Passed")
    page.goto("#/backups")
    expect(fact(page, "Last proven backup")).to_contain_text("ago")
    page.emulate_media(color_scheme="dark")
    page.set_viewport_size(PHONE)
    check_accessibility(page)
    row(page, "away").get_by_role("link").click()
    expect(fact(page, "Location")).to_have_text(target["spec"]["url"])
    check_accessibility(page)

    page.goto(f"#/storage?namespace={namespace}")
    expect(row(page, "data")).to_contain_text("6 B used at the last backup")
    expect(row(page, "data").get_by_role("link", name="ago")).to_have_attribute("href", re.compile("/monday"))
    row(page, "data").get_by_role("link", name="data", exact=True).click()
    expect(act(page, "Delete").get_by_role("region", name="Last backup")).to_contain_text("monday, made")
    check_accessibility(page)


def test_a_restore_shows_its_plan_and_replaces_data_only_after_the_name_is_typed(
    page, api, namespace, target
):
    used_claim(api, namespace)
    back_up(page, "monday")
    note_of(api, namespace).write_text("tuesday")

    page.get_by_role("button", name=f"Restore {namespace}/data").click()
    check_accessibility(page)
    plan = show_plan(page)
    expect(plan.get_by_role("alert")).to_contain_text("It would replace persistentvolumeclaim/data")
    expect(plan.get_by_role("alert")).to_contain_text("Select “Change the choices”")
    expect(plan.get_by_role("alert")).not_to_contain_text("--replace")
    expect(plan.locator("[type=submit]")).to_be_disabled()
    check_accessibility(page)
    plan.get_by_role("button", name="Change the choices").click()
    page.get_by_role("combobox", name="If something exists").select_option("Replace")
    plan = show_plan(page)
    expect(plan.get_by_role("listitem")).to_contain_text([f"Replace the data of claim {namespace}/data"])
    expect(plan.locator("[type=submit]")).to_be_disabled()
    page.keyboard.press("Escape")
    block_until(lambda: not own_objects(api, "backuprestores"))
    assert note_of(api, namespace).read_text() == "tuesday"

    page.get_by_role("button", name=f"Restore {namespace}/data").click()
    page.get_by_role("combobox", name="If something exists").select_option("Replace")
    plan = show_plan(page)
    plan.get_by_label("Type data to confirm").fill("data")
    check_accessibility(page)
    confirm(plan)
    expect(state(page)).to_have_text("Succeeded")
    assert note_of(api, namespace).read_text() == "monday"
    check_accessibility(page)


def test_a_claim_that_appears_while_the_plan_is_shown_keeps_its_data(page, api, namespace, target):
    used_claim(api, namespace)
    back_up(page, "monday")

    def delete_all(group, plural):
        path = f"/{group}/v1/namespaces/{namespace}/{plural}"
        api.request("DELETE", path)
        block_until(lambda: not api.request("GET", path)["items"])

    delete_all("apis/apps", "deployments")
    delete_all("api", "pods")
    delete_all("api", "persistentvolumeclaims")
    page.get_by_role("button", name=f"Restore {namespace}/data").click()
    page.get_by_role("combobox", name="If something exists").select_option("Replace")
    plan = show_plan(page)
    expect(plan).to_contain_text(f"Create claim {namespace}/data")
    used_claim(api, namespace)
    note_of(api, namespace).write_text("tuesday")
    if plan.get_by_label("Type data to confirm").count():
        plan.get_by_label("Type data to confirm").fill("data")
    confirm(plan)
    expect(page.get_by_text("plan has changed since it was shown").first).to_be_visible()
    assert note_of(api, namespace).read_text() == "tuesday"


def test_a_namespace_is_restored_as_a_copy(page, api, namespace, target):
    used_claim(api, namespace)
    back_up(page, "monday")
    note_of(api, namespace).write_text("tuesday")
    dialog, copy = act(page, "Restore"), f"{namespace}-copy"
    expect(dialog.locator("[type=submit]")).to_be_disabled()
    dialog.get_by_label("Namespace", exact=True).fill(namespace)
    dialog.get_by_label("Restore as a copy").fill(copy)
    plan = show_plan(page)
    expect(plan.get_by_role("list", name="Steps")).to_contain_text("The copy reaches")
    [planned] = own_objects(api, "backuprestores")
    shown = [each.lower() for each in plan.get_by_role("listitem").all_inner_texts()]
    assert sorted(shown) == sorted(each.lower().replace("`", "") for each in planned["status"]["steps"])
    assert shown[0].startswith("warning:")
    assert api.request("GET", f"/api/v1/namespaces/{copy}", missing_ok=True) is None
    check_accessibility(page)
    try:
        confirm(plan)
        expect(state(page)).to_have_text("Succeeded")
        assert [note_of(api, each).read_text() for each in (namespace, copy)] == ["tuesday", "monday"]
    finally:
        api.request("DELETE", f"/api/v1/namespaces/{copy}", missing_ok=True)


def test_a_stack_gets_back_what_is_missing_and_keeps_the_rest(page, api, namespace, target):
    def settings(name: str, stack: str) -> Document:
        metadata = {"labels": {"h9s.io/stack": stack}}
        made: Document = api.create(
            manifest("v1", "ConfigMap", name, metadata=metadata, data={"day": "monday"}), namespace
        )
        return made

    lost, changed, other = settings("lost", "shop"), settings("changed", "shop"), settings("other", "blog")
    back_up(page, "monday")
    api.delete(lost)
    api.delete(other)
    api.patch(changed, {"data": {"day": "tuesday"}})
    dialog = act(page, "Restore")
    dialog.get_by_role("combobox", name="What to restore").select_option("stack")
    dialog.get_by_label("Namespace", exact=True).fill(namespace)
    expect(dialog.locator("[type=submit]")).to_be_disabled()
    dialog.get_by_label("Stack", exact=True).fill("shop")
    dialog.get_by_role("combobox", name="If something exists").select_option("Keep")
    plan = show_plan(page)
    expect(plan).to_contain_text("Keep configmap/changed")
    confirm(plan)
    expect(state(page)).to_have_text("Succeeded")
    assert [api.get(each)["data"]["day"] for each in (lost, changed)] == ["monday", "tuesday"]
    assert api.get(other) is None


def test_a_backup_is_deleted_from_its_target_unless_that_is_append_only(page, api, target, tmp_path):
    def stored() -> bytes:
        return plain_restic(tmp_path / "target/cluster", "list", "snapshots", "--no-lock").strip()

    back_up(page, "monday")
    api.patch(target, {"spec": {"appendOnly": True}})
    dialog = act(page, "Delete")
    expect(dialog).to_contain_text("Target away is append-only.")
    expect(dialog.locator("[type=submit]")).to_be_disabled()
    assert stored()

    api.patch(target, {"spec": {"appendOnly": False}})
    expect(dialog).to_contain_text("deleted for good from the target away")
    expect(dialog).to_contain_text("This is the last complete backup")
    expect(dialog.locator("[type=submit]")).to_be_disabled()
    dialog.get_by_label("Type monday to confirm").fill("monday")
    check_accessibility(page)
    confirm(dialog)
    expect(page.get_by_text("This ClusterBackup has been deleted")).to_be_visible()
    assert not stored()


def test_the_name_of_a_stack_is_enough_to_restore_it(page, api, namespace, target):
    labels = {"h9s.io/stack": "Old_Wiki"}
    api.create(new_claim("data") | {"metadata": {"name": "data", "labels": labels}}, namespace)
    lost = api.create(manifest("v1", "ConfigMap", "lost", metadata={"labels": labels}), namespace)
    back_up(page, "monday")
    api.delete(lost)
    dialog = act(page, "Restore")
    dialog.get_by_role("combobox", name="What to restore").select_option("stack")
    dialog.get_by_label("Stack", exact=True).fill("Gone_Shop")
    expect(dialog.get_by_label("Namespace", exact=True)).to_have_attribute("placeholder", "gone-shop")
    dialog.get_by_label("Stack", exact=True).fill("Old_Wiki")
    dialog.get_by_role("combobox", name="If something exists").select_option("Keep")
    plan = show_plan(page)
    expect(plan).to_contain_text(f"Stack Old_Wiki in {namespace}")
    confirm(plan)
    expect(state(page)).to_have_text("Succeeded")
    assert api.get(lost)
