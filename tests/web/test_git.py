"""Git repositories in the page, against real Git servers on loopback."""

from __future__ import annotations

import json
import re
import subprocess

import pytest
from playwright.sync_api import expect

from cluster.git_server import serving_on_loopback
from cluster.slowness import scaled
from tests.backup_programs import system_program
from tests.git_over_https import serving_https
from tests.waiting import block_until
from tests.web.locators import PHONE, REVISION, act, confirm, row, submit
from tests.web.support import CONNECTION_ERRORS, check_accessibility, manifest

TOKEN, NEW_TOKEN = "made-up-secret-1", "made-up-secret-2"
OWN_API = "/apis/h9s.io/v1"
RBAC = "rbac.authorization.k8s.io"
FORM = "#/stacks/add-repository"
REFUSALS = r"status of 4(00|03|22)"


def compose(**service):
    web = {"image": "h9s-hello:1", "restart": "always", "stop_grace_period": "0s"}
    return json.dumps({"services": {"web": web | service}})


def config_map(name, **data):
    return json.dumps(manifest("v1", "ConfigMap", name, data=data))


@pytest.fixture
def git(tmp_path, api):
    """A repository behind sshd. After the test, no sync is left."""
    system_program("sshd")
    with serving_on_loopback(tmp_path) as server:
        server.commit({"settings/a.yaml": config_map("a", step="1")})
        yield server
        for sync in api.request("GET", f"{OWN_API}/syncs")["items"]:
            sync_action(api, "Remove", name=sync["metadata"]["name"])


@pytest.fixture
def https(git):
    """The same repository over HTTPS."""
    with serving_https(git.folder, {f"git:{TOKEN}"}) as server:
        yield server


def sync_action(api, action, **spec):
    body = manifest("h9s.io/v1", "SyncAction", "", spec={"action": action, **spec})
    return api.request("POST", f"{OWN_API}/syncactions", body)["status"]


def add(api, https, namespace, **spec):
    keys = {"token": TOKEN, "ca.crt": (https.folder / "ca").read_text()}
    settings = {"namespace": namespace, "createServiceAccount": True, "intervalSeconds": 3600, **spec}
    sync_action(api, "Add", name="home", url=f"{https.url}/stacks", keys=keys, **settings)


def stored(api):
    """The syncs, and all that was created for them."""
    collections = ["/api/v1/secrets", "/api/v1/serviceaccounts"]
    collections += [f"/apis/{RBAC}/v1/rolebindings", f"/apis/{RBAC}/v1/clusterrolebindings"]
    paths = [f"{OWN_API}/syncs", *(f"{each}?labelSelector=h9s.io/sync" for each in collections)]
    lists = [api.request("GET", path) for path in paths]
    return {
        f"{it['kind'].removesuffix('List')} {each['metadata']['name']}"
        for it in lists
        for each in it["items"]
    }


def await_step(api, namespace, step):
    def has_step():
        found = api.request("GET", f"/api/v1/namespaces/{namespace}/configmaps/a", missing_ok=True)
        return found and found["data"] == {"step": step}

    block_until(has_step, seconds=scaled(60))


def field(page, label):
    return page.get_by_role("main").or_(page.get_by_role("dialog")).get_by_label(label, exact=True)


def press(scope, name):
    scope.get_by_role("button", name=name, exact=True).click()


def fill(page, url, namespace=""):
    field(page, "Repository URL").fill(url)
    page.get_by_role("radio", name="One namespace" if namespace else "The whole cluster").check()
    if namespace:
        field(page, "Namespace").fill(namespace)


def fill_https(page, https, namespace=""):
    page.goto(FORM)
    fill(page, f"{https.url}/stacks", namespace)
    field(page, "Token").fill(f" {TOKEN} ")
    page.get_by_text("Private CA and encrypted files").click()
    field(page, "CA certificate").fill((https.folder / "ca").read_text())


def plan(page):
    press(page, "Test and show the plan")
    dialog = page.get_by_role("dialog")
    expect(dialog.or_(page.get_by_role("alert")).first).to_contain_text("The repository can be read")
    return dialog


def expect_refusal(page, cause):
    press(page, "Test and show the plan")
    expect(page.get_by_role("alert")).to_contain_text(cause)
    expect(page.get_by_role("alert")).not_to_contain_text("--")


def repository(page, name="home"):
    return page.get_by_role("listitem", name=f"Repository {name}", exact=True)


def user_with(api, name, *rules):
    """Return the token of a user who has these rules in the whole cluster: a group, resources and verbs."""
    parts = [
        {"apiGroups": [group], "resources": what.split(), "verbs": verbs.split()}
        for group, what, verbs in rules
    ]
    api.create(manifest(f"{RBAC}/v1", "ClusterRole", name, rules=parts))
    return api.create_user(name, name)


def test_a_repository_is_kept_only_after_its_plan_is_accepted(page, api, git, https, namespace, cluster):
    commit = git.commit({"apps/shop/compose.yaml": compose(), "apps/broken/compose.yaml": "services: ["})
    page.goto("#/stacks")
    page.get_by_role("link", name="Add a Git repository").click()
    expect(page.get_by_role("heading", name="Add a Git repository")).to_be_visible()
    fill_https(page, https, namespace)
    field(page, "Branch").fill("main")
    field(page, "Folder").fill("apps")
    field(page, "Seconds between polls").fill("300")
    page.get_by_role("checkbox", name="Delete what leaves").check()
    check_accessibility(page)

    dialog = plan(page)
    expect(dialog).to_contain_text(commit)
    expect(dialog).to_contain_text("deployment.apps/web created")
    expect(dialog).to_contain_text("A failed folder is not deployed")
    expect(dialog).to_contain_text(f"do anything in namespace {namespace}")
    check_accessibility(page)
    assert stored(api) == set()
    assert api.request("GET", f"/apis/apps/v1/namespaces/{namespace}/deployments")["items"] == []

    confirm(dialog)
    expect(row(page, "shop").first).to_be_visible()
    expect(repository(page, "stacks")).to_contain_text("2 folders, 1 failed")
    check_accessibility(page)
    kinds = ("Secret", "ServiceAccount", "RoleBinding")
    assert stored(api) == {"Sync stacks", *(f"{kind} sync-stacks" for kind in kinds)}
    spec = api.request("GET", f"{OWN_API}/syncs/stacks")["spec"]
    assert (spec["branch"], spec["path"], spec["prune"], spec["intervalSeconds"]) == (
        "main",
        "apps",
        True,
        300,
    )
    kept = page.evaluate("JSON.stringify([location.href, {...localStorage}, {...sessionStorage}])")
    logs = [log.read_text() for log in cluster.layout.log_dir.iterdir()]
    assert not any(TOKEN in text for text in (kept, page.content(), *logs))


def test_a_reload_asks_before_it_loses_what_was_entered(page):
    would_ask = "!dispatchEvent(new Event('beforeunload', {cancelable: true}))"
    page.goto(FORM)
    expect(field(page, "Repository URL")).to_be_visible()
    assert not page.evaluate(would_ask)
    field(page, "Repository URL").fill("git@127.0.0.1:stacks.git")
    assert page.evaluate(would_ask)


def test_a_failed_test_names_its_cause_and_keeps_only_what_was_typed(page, api, https, namespace, console):
    console.allow(REFUSALS)
    fill_https(page, https, namespace)
    for label, wrong, cause in (
        ("Token", "wrong", "provide a token that can read the repository in the field “Token”"),
        ("Repository URL", f"{https.url}/stakcs", "stakcs/' not found"),
        ("Repository URL", "git.example.org/stacks", "Must be https://HOST/PATH"),
        (
            "Repository URL",
            https.url.replace("//", f"//ann:{TOKEN}@") + "/stacks",
            "in the field “User name”",
        ),
        ("Branch", "mian", "The repository has no branch mian"),
        ("Folder", "setings", "has no folder setings"),
        ("CA certificate", "", "is not trusted or has expired: use the field “CA certificate”"),
        ("CA certificate", "ca.crt", "Must have the certificate"),
        ("Namespace", "nowhere", "There is no namespace nowhere"),
        ("Namespace", "h9s-system", "administers the whole cluster"),
        ("Name", "My Stacks", re.compile("lower", re.IGNORECASE)),
        ("Seconds between polls", "0", "between 10 and"),
        ("Seconds between polls", "5m", "whole number"),
    ):
        right = field(page, label).input_value()
        field(page, label).fill(wrong)
        expect_refusal(page, cause)
        expect(page.get_by_role("alert")).not_to_contain_text(TOKEN)
        expect(field(page, label)).to_have_value(wrong)
        assert stored(api) == set()
        field(page, label).fill(right)
    plan(page)


def test_a_commit_that_arrives_after_the_plan_is_not_deployed_unseen(
    page, api, git, https, namespace, console
):
    console.allow(REFUSALS)
    https.logins.clear()
    fill_https(page, https, namespace)
    field(page, "Token").fill("")
    dialog = plan(page)
    commit = git.commit({"settings/a.yaml": config_map("a", step="2")})
    submit(dialog).click()
    expect(dialog).to_contain_text(f"The branch has moved on to commit {commit}")
    assert stored(api) == set()
    press(dialog, "Back")
    confirm(plan(page))
    await_step(api, namespace, "2")


def test_ssh_needs_no_terminal_and_trusts_no_host_key_by_itself(
    open_page, token, api, git, namespace, console
):
    console.allow(REFUSALS)
    page = open_page(token, viewport=PHONE)
    page.goto(FORM)
    fill(page, git.url, namespace)
    press(page, "Create a key")
    public_key = page.locator(".git-public-key").inner_text()

    press(page, "Show the server's keys")
    fingerprint = subprocess.check_output(
        ["ssh-keygen", "-lf", git.folder / "host-key.pub"], text=True
    ).split()[1]
    expect(page.get_by_text(fingerprint)).to_be_visible()
    check_accessibility(page)
    expect_refusal(page, "Is required for an SSH URL")
    expect(field(page, "Host key")).to_be_focused()

    field(page, "Host key").fill(public_key)
    expect_refusal(page, "or the sync was given a wrong one")
    press(page, "It matches: ssh-ed25519")
    expect_refusal(page, "rejected the SSH key: add it to the repository as a deploy key")
    assert stored(api) == set()

    own_key = (git.folder / "deploy-key.pub").read_text()
    (git.folder / "deploy-key.pub").write_text(public_key)
    confirm(plan(page))
    await_step(api, namespace, "1")

    # Pasted keys work too, and a host key needs no host name before it.
    (git.folder / "deploy-key.pub").write_text(own_key)
    press(repository(page, "stacks"), "Replace credentials")
    dialog = page.get_by_role("dialog")
    press(dialog, "Show the server's keys")
    expect(dialog).to_contain_text(fingerprint)
    field(page, "Private key").fill(own_key)
    field(page, "Host key").fill((git.folder / "host-key.pub").read_text())
    submit(dialog).click()
    expect(dialog).to_contain_text("Must have a private SSH key")
    field(page, "Private key").fill((git.folder / "deploy-key").read_text())
    git.commit({"settings/a.yaml": config_map("a", step="2")})
    confirm(dialog)
    await_step(api, namespace, "2")


@pytest.mark.parametrize("leaving", ["close", "stop"])
def test_a_test_that_the_user_leaves_takes_its_account_and_keys_along(page, api, https, leaving):
    https.answering.clear()
    fill_https(page, https)
    press(page, "Test and show the plan")
    block_until(lambda: "ClusterRoleBinding sync-stacks" in stored(api), seconds=scaled(30))
    if leaving == "close":
        page.close()
    else:
        press(page, "Stop the test")
    block_until(lambda: not stored(api), seconds=scaled(30))


def test_a_test_whose_gateway_has_died_is_shown_until_it_is_removed(page, api, https, faults, console):
    console.allow(rf"{CONNECTION_ERRORS}|status of 5")
    https.answering.clear()
    fill_https(page, https)
    press(page, "Test and show the plan")
    block_until(lambda: "Sync stacks" in stored(api), seconds=scaled(30))
    faults.kill_gateway("g1", "g2", "g3")
    expect(page.get_by_role("main").get_by_role("alert")).to_contain_text("The gateway did not answer")
    faults.repair()

    page.goto("#/stacks")
    expect(page.get_by_text("The test of a Git repository has not finished: stacks")).to_be_visible()
    expect(repository(page, "stacks").get_by_role("button")).to_have_text(["Remove"])
    press(repository(page, "stacks"), "Remove")
    confirm(page.get_by_role("dialog"))
    assert stored(api) == set()


def test_a_repository_is_run_paused_resumed_and_removed(page, api, git, https, namespace):
    add(api, https, namespace)
    page.goto("#/stacks")
    home, dialog = repository(page), page.get_by_role("dialog")
    expect(home).to_contain_text("Following")
    commit = git.commit({"settings/a.yaml": config_map("a", step="2")})
    press(home, "Run now")
    expect(home).to_contain_text(commit)
    await_step(api, namespace, "2")

    api.request("PATCH", f"/api/v1/namespaces/{namespace}/configmaps/a", {"data": {"step": "by hand"}})
    home.get_by_text("1 folder").click()
    press(home, "Deploy again: settings")
    confirm(dialog)
    await_step(api, namespace, "2")

    press(home, "Pause")
    expect(home).to_contain_text("Its stacks keep running, but no commit is deployed")
    expect(home.get_by_role("button")).to_have_text(["Resume", "Replace credentials", "Remove"])
    paused_at = page.evaluate(REVISION)
    git.commit({"settings/a.yaml": config_map("a", step="3")})
    press(home, "Resume")
    confirm(dialog)
    await_step(api, namespace, "3")

    page.goto(f"#/stacks?at={paused_at}")
    expect(home).to_contain_text("Paused")
    expect(home.get_by_role("button")).to_have_count(0)
    expect(page.get_by_role("link", name="Add a Git repository")).to_have_count(0)

    # The object's own page must not leave the keys and the account behind either.
    page.goto("#/object/Sync/-/home")
    expect(act(page, "Remove")).to_contain_text("Its stacks keep running with their data")
    confirm(dialog)
    assert stored(api) == set()
    await_step(api, namespace, "3")


def test_pruning_goes_on_after_a_force_push_only_when_the_user_says_so(page, api, git, https, namespace):
    git.commit({"old/b.yaml": config_map("b")})
    add(api, https, namespace, prune=True)
    page.goto("#/stacks")
    expect(repository(page)).to_contain_text("Following")
    git.commit({"old": None}, "--amend")
    press(repository(page), "Run now")
    expect(repository(page)).to_contain_text("Orphaned")
    press(repository(page), "Resume pruning")
    expect(page.get_by_role("dialog")).to_contain_text("ConfigMap b from old")
    path = f"/api/v1/namespaces/{namespace}/configmaps/b"
    assert api.request("GET", path)
    confirm(page.get_by_role("dialog"))
    block_until(lambda: not api.request("GET", path, missing_ok=True), seconds=scaled(60))


def test_credentials_are_replaced_only_by_ones_that_work(page, api, git, https, namespace, console):
    console.allow(REFUSALS)
    add(api, https, namespace)
    await_step(api, namespace, "1")
    before, secret = stored(api), f"/api/v1/namespaces/{namespace}/secrets/sync-home"
    old_keys = api.request("GET", secret)["data"]
    https.logins = {f"git:{NEW_TOKEN}"}
    page.goto("#/stacks")
    press(repository(page), "Run now")
    expect(repository(page)).to_contain_text("denied access")

    press(repository(page), "Replace credentials")
    dialog = page.get_by_role("dialog")
    expect(field(page, "Token")).to_have_value("")
    field(page, "Token").fill("wrong")
    submit(dialog).click()
    expect(dialog.get_by_role("alert")).to_contain_text("denied access")
    check_accessibility(page)
    assert (stored(api), api.request("GET", secret)["data"]) == (before, old_keys)

    field(page, "Token").fill(NEW_TOKEN)
    confirm(dialog)
    expect(repository(page)).to_contain_text("Following")
    assert stored(api) == before


def test_a_user_gets_only_what_the_rights_allow(open_page, api, git, https, namespace, console):
    console.allow(REFUSALS)
    add(api, https, namespace)
    before = stored(api)

    page = open_page(api.create_user(f"editor-{namespace}", "edit", namespace))
    page.goto(FORM)
    expect(page.get_by_text("You may not add Git repositories")).to_be_visible()
    page.goto("#/stacks")
    expect(page.get_by_role("link", name="Deploy a Compose file")).to_be_visible()
    expect(page.get_by_text("Git repositor")).to_have_count(0)

    # A role for syncs alone gives neither an account nor the use of one.
    page = open_page(user_with(api, f"syncer-{namespace}", ("h9s.io", "syncs", "*")))
    page.goto("#/stacks")
    expect(page.get_by_role("link", name="Add a Git repository")).to_be_visible()
    expect(repository(page)).to_contain_text("Following")
    expect(repository(page).get_by_role("button")).to_have_count(0)
    fill_https(page, https)
    expect_refusal(page, "cannot create resource")
    field(page, "Repository URL").fill(git.url)
    press(page, "Show the server's keys")
    expect(page.get_by_role("alert").first).to_contain_text("cannot impersonate")
    assert stored(api) == before


def test_an_existing_account_is_used_and_stays(open_page, api, https, namespace):
    account = api.create(manifest("v1", "ServiceAccount", "deployer"), namespace)
    role = {"apiGroup": RBAC, "kind": "ClusterRole", "name": "edit"}
    subjects = [{"kind": "ServiceAccount", "name": "deployer", "namespace": namespace}]
    api.create(manifest(f"{RBAC}/v1", "RoleBinding", "deployer", roleRef=role, subjects=subjects), namespace)
    rules = [
        ("h9s.io", "syncs", "*"),
        ("", "secrets", "get create delete"),
        ("", "serviceaccounts", "impersonate"),
    ]
    page = open_page(user_with(api, f"deployer-{namespace}", *rules))
    fill_https(page, https, namespace)
    page.get_by_role("radio", name="Those of an existing service account").check()
    field(page, "Service account").fill(f"{namespace}:deployer")
    confirm(plan(page))
    await_step(api, namespace, "1")
    press(repository(page, "stacks"), "Remove")
    expect(page.get_by_role("dialog")).to_contain_text(f"{namespace}:deployer stays")
    confirm(page.get_by_role("dialog"))
    assert stored(api) == set()
    assert api.get(account)
