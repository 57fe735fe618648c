"""The space of a claim, and what the page does to it. Without DRBD, no volume becomes replicated here."""

from __future__ import annotations

import re

from playwright.sync_api import expect

from tests.waiting import block_until
from tests.web.locators import PHONE, REVISION, act, actions, confirm, row
from tests.web.support import check_accessibility
from tests.web.volumes import fact, needs_root, new_claim, note_of, own_objects, used_claim

pytestmark = needs_root


def test_a_claim_shows_its_space_and_gets_a_snapshot(page, api, namespace, console):
    console.allow("status of 422")
    used_claim(api, namespace)
    check_the_list_shows_free_space_at_every_width(page, namespace)
    check_the_claim_offers_its_actions(page)
    other = check_a_snapshot_is_taken_on_the_other_node(page, api, namespace)
    check_deleting_a_snapshot_needs_its_name(page, api, namespace, other)


def check_the_list_shows_free_space_at_every_width(page, namespace):
    page.goto("#/storage")
    expect(row(page, "data").filter(has_text=namespace)).to_contain_text("free")
    for width in (620, 1024, 1200):
        page.set_viewport_size({"width": width, "height": 800})
        assert page.get_by_role("table", name="Claims").evaluate(
            "it => it.offsetWidth <= it.parentNode.offsetWidth"
        )
    page.goto(f"#/storage?namespace={namespace}")
    expect(row(page, "data")).to_contain_text(re.compile(r"B free on the disk of n\d.*One copy"))
    check_accessibility(page)


def check_the_claim_offers_its_actions(page):
    row(page, "data").get_by_role("link", name="data", exact=True).click()
    expect(fact(page, "Last backup")).to_have_text("None")
    expect(actions(page).get_by_role("button")).to_have_text(["Make replicated", "Take snapshot", "Delete"])


def check_a_snapshot_is_taken_on_the_other_node(page, api, namespace):
    other = "n1" if "n2" in fact(page, "Copies").inner_text() else "n2"
    dialog = act(page, "Take snapshot")
    expect(dialog).to_contain_text("the snapshot is lost together with the volume's node")
    check_accessibility(page)
    dialog.get_by_label("Name").fill("Not a name")
    dialog.locator("[type=submit]").click()
    expect(dialog.get_by_role("alert")).to_contain_text("metadata.name")
    dialog.get_by_label("Name").fill("monday")
    dialog.get_by_role("combobox").select_option(other)
    confirm(dialog)
    expect(row(page, "monday")).to_contain_text("Ready")
    [snapshot] = own_objects(api, "claimsnapshots", namespace)
    assert snapshot["spec"] == {"claimName": "data", "nodeName": other}
    assert int(snapshot["status"]["sizeBytes"]) > 0
    page.set_viewport_size(PHONE)
    check_accessibility(page)
    return other


def check_deleting_a_snapshot_needs_its_name(page, api, namespace, other):
    row(page, "monday").get_by_role("link").click()
    expect(fact(page, "Kept on")).to_contain_text(other)
    dialog = act(page, "Delete")
    expect(dialog).to_contain_text("The files in this snapshot are deleted for good.")
    expect(dialog.locator("[type=submit]")).to_be_disabled()
    dialog.get_by_label("Type monday to confirm").fill("monday")
    confirm(dialog)
    assert not own_objects(api, "claimsnapshots", namespace)


def test_a_claim_that_cannot_be_replicated_says_why_and_keeps_its_data(page, api, namespace):
    used_claim(api, namespace)
    page.goto(f"#/object/PersistentVolumeClaim/{namespace}/data")
    dialog = act(page, "Make replicated")
    expect(dialog).to_contain_text("The pods that use this volume stop while its files are copied.")
    expect(dialog).to_contain_text(re.compile("Fewer than two nodes can store a copy.*n1: it .*n2: it "))
    confirm(dialog)
    expect(page.get_by_role("alert")).to_contain_text("The move to class replicated failed.")
    [order] = own_objects(api, "claimrestores", namespace)
    assert order["spec"] == {
        "claimName": "data",
        "move": True,
        "mode": "Move",
        "storageClassName": "replicated",
    }
    check_accessibility(page)
    expect(page.get_by_role("alert")).to_contain_text(
        order["status"]["message"].replace("`", ""), ignore_case=True
    )
    assert note_of(api, namespace).read_text() == "monday"
    page.get_by_role("button", name="Dismiss").click()
    block_until(lambda: not own_objects(api, "claimrestores", namespace))


def test_a_replicated_claim_is_asked_to_grow_but_not_to_shrink(page, api, namespace):
    claim = api.create(new_claim("big", storageClassName="replicated"), namespace)
    page.goto(f"#/object/PersistentVolumeClaim/{namespace}/big")
    dialog = act(page, "Grow")
    expect(dialog.get_by_label("New size in GiB")).to_have_value("2")
    check_accessibility(page)
    for wrong in ("1", "0.5", "", "5Gi", "-3"):
        dialog.get_by_label("New size in GiB").fill(wrong)
        expect(dialog.locator("[type=submit]")).to_be_disabled()
    dialog.get_by_label("New size in GiB").fill("5")
    confirm(dialog)
    assert api.get(claim)["spec"]["resources"]["requests"] == {"storage": "5Gi"}


def test_only_who_may_edit_a_claim_gets_its_actions_and_deletes_it_by_name(open_page, api, namespace):
    claim = used_claim(api, namespace)
    address = f"#/object/PersistentVolumeClaim/{namespace}/data"
    viewer = open_page(api.create_user(f"viewer-{namespace}", "view"))
    viewer.goto(address)
    expect(fact(viewer, "Space")).to_have_text("You may not see this")
    viewer.wait_for_function(
        """namespace => import('./cluster/permissions.js').then(({ may }) => false ===
            may('delete', {group: '', plural: 'persistentvolumeclaims', namespaced: true}, {namespace}))""",
        arg=namespace,
    )
    expect(actions(viewer).get_by_role("button")).to_have_count(0)
    expect(fact(viewer, "Last backup")).to_have_count(0)
    viewer.goto("#/backups")
    expect(viewer.get_by_text("You may not see backups")).to_be_visible()
    expect(viewer.get_by_text("Nothing is backed up")).to_have_count(0)

    editor = open_page(api.create_user(f"editor-{namespace}", "edit", namespace))
    editor.goto(address)
    confirm(act(editor, "Take snapshot"))
    expect(editor.get_by_role("table", name="Snapshots")).to_contain_text(
        re.compile(r"data-\d{8}-\d{6}Ready")
    )
    editor.goto(f"{address}?at={editor.evaluate(REVISION)}")
    expect(fact(editor, "Space")).to_have_text("Not recorded for the past")
    expect(actions(editor)).to_have_count(0)

    editor.goto(address)
    dialog = act(editor, "Delete")
    expect(dialog).to_contain_text("The data of the claim data is deleted for good")
    dialog.get_by_label("Type data to confirm").fill("dat")
    expect(dialog.locator("[type=submit]")).to_be_disabled()
    dialog.get_by_label("Type data to confirm").fill("data")
    confirm(dialog)
    assert "deletionTimestamp" in api.get(claim)["metadata"]
