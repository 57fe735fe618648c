"""Adding, changing and removing backup targets, with the real restic and servers on the loopback address."""

from __future__ import annotations

import base64
import json
import re
import socket
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from playwright.sync_api import Locator, Page, expect

from tests.backup_programs import system_program
from tests.backup_targets import PASSWORD, plain_restic, quick_target, served
from tests.integration.ports import free_ports
from tests.waiting import block_until
from tests.web.locators import PHONE, act, actions, confirm, row, submit
from tests.web.support import Api, Document, check_accessibility, manifest
from tests.web.volumes import fact, needs_root, own_objects

pytestmark = needs_root

TARGET = "#/object/BackupTarget/-/away"
ACTIONS = "/apis/h9s.io/v1/backuptargetactions"
SECRET = "/api/v1/namespaces/h9s-system/secrets/backup-target-away"
#: A complete backup is shown as proven as soon as it has passed a trial restore.
IS_COMPLETE = re.compile("Complete|Proven")
S3_KEYS = {"Access key ID": "ann", "Secret access key": "open-sesame"}


@pytest.fixture(autouse=True)
def _no_target_stays(api: Api) -> Iterator[None]:
    system_program("restic")
    yield
    api.request("DELETE", "/apis/h9s.io/v1/backuptargets")
    api.request("DELETE", SECRET, missing_ok=True)
    block_until(lambda: not own_objects(api, "clusterbackups"))


def stored_keys(api: Api) -> dict[str, str]:
    secret = api.request("GET", SECRET, missing_ok=True) or {"data": {}}
    return {key: base64.b64decode(value).decode() for key, value in secret["data"].items()}


def is_nothing_stored(api: Api) -> bool:
    return not own_objects(api, "backuptargets") and not stored_keys(api)


def add_through_api(api: Api, url: object, **credentials: str) -> Document:
    spec = {
        "action": "Add",
        "name": "away",
        "settings": {"url": str(url), "trialDays": 0, "schedule": "never"},
        "credentials": {"password": PASSWORD, **credentials},
    }
    answer: Document = api.request("POST", ACTIONS, {"spec": spec})
    return answer


def fill(dialog: Locator, fields: dict[str, str]) -> None:
    for label, value in fields.items():
        dialog.get_by_label(label, exact=True).fill(value)


def choose_password(dialog: Locator, password: str) -> None:
    fill(dialog, {"Backup password": password, "Repeat the password": password})


def new_target(page: Page, kind: str, fields: dict[str, str], password: str = PASSWORD) -> Locator:
    """Fill in the form for the target `away`, and return it."""
    page.goto("#/backups")
    page.get_by_role("button", name="Add target").click()
    dialog = page.get_by_role("dialog", name="Add a backup target")
    dialog.get_by_role("combobox", name="Kind of storage").select_option(kind)
    fill(dialog, {"Name": "away", **fields})
    choose_password(dialog, password)
    dialog.get_by_label("I have stored the password").check()
    return dialog


def fails(dialog: Locator, cause: str) -> None:
    submit(dialog).click()
    expect(dialog.get_by_role("alert")).to_contain_text(cause)


def added(page: Page, dialog: Locator) -> Locator:
    """Send the form, and return the dialog with the result."""
    submit(dialog).click()
    result = page.get_by_role("dialog", name="Target away is added")
    expect(result).to_be_visible()
    return result


def back_up(page: Page) -> None:
    page.get_by_role("button", name="Done").click()
    page.get_by_role("button", name="Back up now").click()
    fill(page.get_by_role("dialog"), {"Name": "monday"})
    confirm(page.get_by_role("dialog"))
    expect(page.locator(".object-title .status")).to_have_text(IS_COMPLETE)


def test_a_new_folder_is_added_with_its_schedule_and_takes_a_backup(page, api, tmp_path):
    folder = tmp_path / "new"
    dialog = new_target(page, "folder", {"Folder": f" {folder} "}, password=f" {PASSWORD} ")
    expect(dialog).to_contain_text("It is never shown again")
    fill(dialog, {"Time": "01:30", "Time zone": "Europe/Berlin", "Daily backups": "14"})
    dialog.get_by_text("More settings").click()
    fill(dialog, {"Days between trial restores": "0"})
    check_accessibility(page)
    result = added(page, dialog)
    expect(result).to_contain_text("is on the same disk as the cluster's data")
    expect(fact(page, "Location")).to_have_text(str(folder))
    check_accessibility(page)
    [target] = own_objects(api, "backuptargets")
    defaults = api.request(
        "POST",
        "/apis/h9s.io/v1/backuptargets?dryRun=All",
        manifest("h9s.io/v1", "BackupTarget", "other", spec={"url": str(folder)}),
    )["spec"]
    chosen = {"schedule": "30 1 * * *", "timeZone": "Europe/Berlin", "keepDaily": 14, "trialDays": 0}
    assert target["spec"] == defaults | chosen | {"appendOnly": False}
    kept_by_browser = page.evaluate("JSON.stringify([location.href, localStorage, sessionStorage])")
    assert PASSWORD not in page.content() + kept_by_browser
    back_up(page)
    assert plain_restic(folder / "cluster", "list", "snapshots", "--no-lock").strip()


def test_mistakes_are_named_in_the_forms_words_and_store_nothing(page, api, tmp_path):
    dialog = new_target(page, "folder", {"Folder": "backups"})
    dialog.get_by_label("Name", exact=True).press("Enter")
    expect(dialog.get_by_role("alert")).to_contain_text("Folder: it must be an absolute path")
    expect(dialog.get_by_role("alert")).to_be_in_viewport()
    fill(dialog, {"Folder": str(tmp_path / "unmounted/backups"), "Repeat the password": "typo"})
    fails(dialog, "The two passwords differ")
    choose_password(dialog, PASSWORD)
    dialog.get_by_label("I have stored the password").uncheck()
    fails(dialog, "Store the password outside this cluster")
    dialog.get_by_label("I have stored the password").check()
    fill(dialog, {"Weekly backups": ""})
    fails(dialog, "Weekly backups: this field is required")
    fill(dialog, {"Weekly backups": "4", "Name": "My NAS", "Time zone": "Berlin"})
    fails(dialog, "Time zone: ")
    expect(dialog.get_by_role("alert")).to_contain_text("Name: ")
    fill(dialog, {"Name": "away", "Time zone": ""})
    fails(dialog, "is it mounted?")
    dialog.get_by_role("combobox", name="Kind of storage").select_option("rest")
    fill(dialog, {"Address": "http://ann:open-sesame@127.0.0.1/"})
    fails(dialog, "Address: it must not contain a user or a password")
    page.emulate_media(color_scheme="dark")
    page.set_viewport_size(PHONE)
    check_accessibility(page)
    assert is_nothing_stored(api)


def test_a_removed_target_keeps_its_backups_and_comes_back_only_with_their_password(page, api, tmp_path):
    folder = quick_target(tmp_path / "target")
    assert PASSWORD not in json.dumps(add_through_api(api, folder))
    backup = api.create(manifest("h9s.io/v1", "ClusterBackup", "monday", spec={"targetName": "away"}))
    block_until(lambda: api.get(backup).get("status", {}).get("phase") == "Complete")
    page.goto(TARGET)
    dialog = act(page, "Remove", in_menu=True)
    expect(dialog).to_contain_text(f"Its backups are not deleted. They stay at {folder}")
    expect(submit(dialog)).to_be_disabled()
    dialog.get_by_label("Type away to confirm").fill("away")
    check_accessibility(page)
    confirm(dialog)
    expect(page.get_by_text("Nothing is backed up")).to_be_visible()
    assert is_nothing_stored(api)

    dialog = new_target(page, "folder", {"Folder": str(folder)}, password="another one")
    fails(dialog, "The password is wrong")
    assert is_nothing_stored(api)
    choose_password(dialog, PASSWORD)
    expect(added(page, dialog)).to_contain_text("It already has 1 backup.")
    page.get_by_role("button", name="Done").click()
    expect(row(page, "monday")).to_contain_text(IS_COMPLETE)


def test_s3_is_added_once_its_key_is_right(page, api, console, tmp_path):
    console.allow("status of 422")
    quick_target(tmp_path / "bucket/h9s")
    with served(tmp_path, "s3", "--auth-key=ann,open-sesame") as url:
        fields = {"Endpoint": f"{url}/", "Bucket": "bucket/h9s", **S3_KEYS, "Secret access key": ""}
        dialog = new_target(page, "s3", fields)
        fails(dialog, "Secret access key: ")
        fill(dialog, {"Secret access key": "closed-sesame"})
        fails(dialog, "The target refuses the keys")
        expect(dialog).not_to_contain_text("closed-sesame")
        assert is_nothing_stored(api)
        fill(dialog, {"Secret access key": " open-sesame "})
        expect(added(page, dialog)).to_contain_text(f"s3:{url}/bucket/h9s")
        back_up(page)


@pytest.mark.parametrize(
    ("field", "wrong_key"), [("Private key", "stranger"), ("Host key of the server", "stranger.pub")]
)
def test_sftp_is_added_once_its_keys_are_right(page, api, tmp_path, field, wrong_key):
    system_program("ssh")
    for name in ("host", "user", "stranger"):
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", tmp_path / name], check=True)

    def key(name: str) -> str:
        return Path(tmp_path, name).read_text().strip()

    quick_target(tmp_path / "served/backups")
    options = (f"--key={tmp_path}/host", f"--authorized-keys={tmp_path}/user.pub")
    with served(tmp_path / "served", "sftp", *options) as url:
        place = {"Server": url.removeprefix("http://"), "User": "ann", "Folder": "/backups"}
        keys = {"Private key": key("user"), "Host key of the server": key("host.pub")}
        dialog = new_target(page, "sftp", place | keys | {field: key(wrong_key)})
        fails(dialog, "Ssh has failed")
        assert is_nothing_stored(api)
        fill(dialog, keys)
        expect(added(page, dialog).locator(".notice")).to_have_count(0)


def test_a_server_that_is_not_there_is_not_added(page, api):
    dialog = new_target(page, "rest", {"Address": f"http://127.0.0.1:{free_ports(1)[0]}/"})
    fails(dialog, "connection refused")
    expect(dialog.get_by_role("alert")).to_contain_text("The target was not added")
    assert is_nothing_stored(api)


@pytest.mark.parametrize("closed", ["form", "tab"])
def test_leaving_during_the_test_takes_the_target_and_its_keys_back(page, api, closed):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        dialog = new_target(page, "rest", {"Address": f"http://127.0.0.1:{silent.getsockname()[1]}/"})
        submit(dialog).click()
        expect(dialog).to_contain_text("The target is being tested from all nodes")
        block_until(lambda: stored_keys(api))
        if closed == "tab":
            page.close()
        else:
            dialog.get_by_role("button", name="Cancel").click()
            expect(page.locator(".toasts")).to_contain_text("The test is cancelled")
        block_until(lambda: is_nothing_stored(api))


def test_new_credentials_replace_the_old_ones_only_if_they_work(page, api, tmp_path):
    quick_target(tmp_path / "served")
    logins = tmp_path / "logins"
    # The passwords of both users are "password".
    logins.write_text("".join(f"{user}:{{SHA}}W6ph5Mm5Pz8GgiULbPgzG37mj9g=\n" for user in ("ann", "bob")))
    with served(tmp_path / "served", "restic", f"--htpasswd={logins}") as url:
        login = {"User on the server": "ann", "Password on the server": "password"}
        added(page, new_target(page, "rest", {"Address": url, **login}))
        old_keys = stored_keys(api)
        page.goto(TARGET)
        dialog = act(page, "Change credentials")
        expect(dialog.get_by_label("Password on the server")).to_have_value("")
        expect(submit(dialog)).to_be_disabled()
        fill(dialog, {"User on the server": "eve"})
        fails(dialog, "The target keeps its old password and keys")
        check_accessibility(page)
        assert stored_keys(api) == old_keys
        assert own_objects(api, "backuptargets")[0]["status"]["phase"] == "Ready"
        fill(dialog, {"User on the server": "bob"})
        confirm(dialog)
        assert stored_keys(api) == old_keys | {"RESTIC_REST_USERNAME": "bob"}
        confirm(act(page, "Test", in_menu=True))
        expect(page.locator(".toasts")).to_contain_text("Target away has passed the test")


def test_the_settings_are_changed(page, api, console, tmp_path):
    add_through_api(api, quick_target(tmp_path / "target"))
    page.goto(TARGET)
    dialog = act(page, "Change settings")
    dialog.get_by_role("combobox", name="Back up").select_option("cron")
    fill(dialog, {"Cron schedule": "weekly"})
    console.allow("status of 422")
    fails(dialog, "Cron schedule: ")
    expect(dialog).not_to_contain_text("deleted for good")
    fill(dialog, {"Cron schedule": "0 4 * * 1", "Time zone": "Europe/Berlin", "Monthly backups": "0"})
    expect(dialog).to_contain_text("deleted for good")
    check_accessibility(page)
    confirm(dialog)
    expect(fact(page, "Schedule")).to_have_text("Every Monday at 04:00 (Europe/Berlin)")
    expect(fact(page, "Keeps")).to_contain_text("7 daily, 4 weekly and 0 monthly")

    dialog = act(page, "Change settings")
    fill(dialog, {"Time zone": ""})
    dialog.get_by_text("More settings").click()
    dialog.get_by_label("The storage is append-only").check()
    submit(dialog).click()
    expect(page.get_by_role("dialog", name="are saved")).to_contain_text("it lets the cluster delete")
    expect(fact(page, "Schedule")).to_have_text("Every Monday at 04:00 (UTC)")


def test_a_user_who_may_not_write_the_keys_gets_no_buttons_and_stores_nothing(
    open_page, api, console, tmp_path
):
    rules = [
        {"apiGroups": ["h9s.io"], "resources": ["clusterbackups"], "verbs": ["get", "list", "watch"]},
        {"apiGroups": ["h9s.io"], "resources": ["backuptargets", "backuptargets/status"], "verbs": ["*"]},
    ]
    api.create(manifest("rbac.authorization.k8s.io/v1", "ClusterRole", "target-keeper", rules=rules))
    token = api.create_user("target-keeper", "target-keeper")
    page = open_page(token)
    page.goto("#/backups")
    expect(page.get_by_text("An administrator can add one")).to_be_visible()
    folder = quick_target(tmp_path / "target")
    spec = {
        "action": "Add",
        "name": "away",
        "settings": {"url": str(folder)},
        "credentials": {"password": "a"},
    }
    console.allow("status of 403")
    send = """([path, spec]) => import('./core/api.js')
        .then(({ request }) => request(path, { method: 'POST', body: { spec } }))
        .catch((error) => error.code)"""
    assert page.evaluate(send, [ACTIONS, spec]) == 403
    assert is_nothing_stored(api)
    expect(page.get_by_role("button", name="Add target")).to_have_count(0)

    add_through_api(api, folder)
    page.goto(TARGET)
    expect(actions(page).get_by_role("button")).to_have_text(["Change settings"])


@pytest.mark.parametrize(
    ("query", "fields", "cause"),
    [
        ("", {"action": "Delete"}, "must be one of Add, Test, Remove"),
        ("", {"action": "Remove"}, "unknown field; Remove has action, name"),
        ("", {"settings": {"keepDays": 3}}, "spec.settings.keepDays"),
        ("", {"credentials": {}}, "spec.credentials.password"),
        ("", {"credentials": {"password": "open-sesame\nmore"}}, "must have only one line"),
        ("", {"credentials": {"password": "open-sesame" * 1000}}, "at most 8,192 characters"),
        ("", {"credentials": {"open-sesame": "a"}}, "each key must be password"),
        ("?dryRun=All", {}, "Add has no dry run"),
    ],
)
def test_a_wrong_request_is_refused_without_repeating_its_credentials(api, tmp_path, query, fields, cause):
    spec = {
        "action": "Add",
        "name": "away",
        "settings": {"url": str(tmp_path)},
        "credentials": {"password": "a"},
    }
    with pytest.raises(AssertionError, match=cause) as refusal:
        api.request("POST", ACTIONS + query, {"spec": spec | fields})
    assert "open-sesame" not in str(refusal.value)
    assert is_nothing_stored(api)


def test_files_that_windows_has_saved_are_stored_clean(api, tmp_path):
    pasted = {"known-hosts": "\ufeffa ssh-ed25519 AAAA\r\nb ssh-ed25519 AAAA", "ssh-key": " "}
    add_through_api(api, quick_target(tmp_path / "target"), **pasted)
    assert stored_keys(api) == {
        "password": PASSWORD,
        "known-hosts": "a ssh-ed25519 AAAA\nb ssh-ed25519 AAAA\n",
    }
