"""The page People: giving a colleague access to a stack, new tokens, and revoking."""

from __future__ import annotations

import base64
import json
import re
from collections.abc import Iterator

import pytest
from playwright.sync_api import Locator, Page, expect

from tests.web.links import expect_signed_in, expect_signed_out, new_link
from tests.web.locators import PHONE, actions, confirm, lines, submit
from tests.web.stack_editor import IDLE, PASSWORD, RUNNING, click, deploy, editor, review
from tests.web.support import Api, Document, check_accessibility, manifest

RBAC = "rbac.authorization.k8s.io"
USERS = "/apis/h9s.io/v1/users"
CONFINED = "h9s.io/confined"
TALKING = RUNNING.replace("[sleep, '3600']", "[sh, -c, 'echo open for business; exec sleep 3600']")
TRUST = re.compile("I trust .* with the whole cluster")


@pytest.fixture
def name(api: Api, namespace: str) -> Iterator[str]:
    """A name that no user has. Its User is deleted after the test."""
    unused = f"bo-{namespace}@example.test"
    yield unused
    api.request("DELETE", f"{USERS}/{unused}", missing_ok=True)


def fill_form(page: Page, name: str, rights: str, stack: str = "") -> Locator:
    click(page, "Give access")
    dialog = page.get_by_role("dialog")
    dialog.get_by_label("Rights").select_option(label=rights)
    if stack:
        dialog.get_by_label("Stack", exact=True).select_option(stack)
    dialog.get_by_label("Name", exact=True).fill(name)
    return dialog


def take_token(dialog: Locator) -> tuple[str, str]:
    """Submit the dialog, and return the token and the address that the next one shows."""
    submit(dialog).click()
    token = dialog.get_by_label("Token", exact=True).input_value()
    address = dialog.get_by_label("Address", exact=True).input_value()
    check_accessibility(dialog.page)
    dialog.get_by_label("Token", exact=True).press("Escape")
    dialog.get_by_role("heading").click()
    dialog.page.keyboard.press("Escape")
    click(dialog, "Done")
    expect(dialog).to_have_count(0)
    return token, address


def sign_in(page: Page, token: str, address: str = "#/") -> Page:
    page.goto(address)
    page.get_by_label("Or paste a token").fill(token)
    click(page, "Sign in")
    return page


def person(page: Page, name: str) -> Locator:
    return page.get_by_role("table", name="People").get_by_role("row").filter(has_text=name)


def roles_of(api: Api, name: str, namespace: str) -> list[str]:
    bindings = api.request("GET", f"/apis/{RBAC}/v1/namespaces/{namespace}/rolebindings")["items"]
    own = (each for each in bindings if name in [subject["name"] for subject in each["subjects"]])
    return sorted(each["roleRef"]["name"] for each in own)


def metadata_of(api: Api, namespace: str) -> Document:
    metadata: Document = api.request("GET", f"/api/v1/namespaces/{namespace}")["metadata"]
    return metadata


def binding(kind: str, name: str, role: str, *subjects: Document) -> Document:
    role_ref = {"apiGroup": RBAC, "kind": "ClusterRole", "name": role}
    return manifest(f"{RBAC}/v1", kind, name, roleRef=role_ref, subjects=list(subjects))


def expect_no_form(page: Page, namespace: str) -> None:
    page.get_by_role("link", name="People").click()
    expect(page.get_by_role("main")).to_contain_text("You may not see people")
    expect(page.get_by_role("button", name="Give access")).to_have_count(0)
    page.goto(f"#/stacks/{namespace}/shop")
    expect(page.get_by_role("table", name="Services")).to_be_visible()
    expect(page.get_by_role("button", name="Give access")).to_have_count(0)


def test_an_editor_signs_in_reads_logs_deploys_and_is_revoked(api, namespace, name, page, open_page, console):
    deploy(api, namespace, TALKING)
    page.goto("#/people")
    dialog = fill_form(page, f" {name} ", "Edit", f"{namespace}/shop")
    dialog.get_by_label("The token lasts").select_option(label="30 days")
    expect(dialog.get_by_label(f"Confine the namespace {namespace}")).to_be_checked()
    expect(dialog).not_to_contain_text("It also holds")
    # This cluster's runtime is the only way to the machines.
    expect(dialog.locator(".notice.warning li")).to_have_text(
        [re.compile("n1 and n2 run as plain processes")]
    )
    expect(submit(dialog)).to_be_disabled()
    check_accessibility(page)
    assert api.request("GET", f"{USERS}/{name}", missing_ok=True) is None
    dialog.get_by_label(TRUST).check()
    token, address = take_token(dialog)

    claims = json.loads(base64.urlsafe_b64decode(token.split(".")[1] + "=="))
    assert claims["exp"] - claims["iat"] == 30 * 86_400
    assert metadata_of(api, namespace)["labels"][CONFINED] == "true"
    expect(person(page, name)).to_contain_text(f"Edit in the namespace {namespace}Stack shop")
    expect(person(page, name)).not_to_contain_text("Not confined")
    kept = page.evaluate("JSON.stringify([localStorage, sessionStorage, location.href])")
    assert token not in kept + page.content() + address

    # An e-mail has broken the token into lines.
    colleague = sign_in(open_page(None), f" {token[:70]}\r\n{token[70:]}\n", address)
    expect_signed_in(colleague, name)
    expect(colleague.get_by_role("heading", level=1)).to_have_text("shop")
    expect(colleague.locator(".object-title .status")).to_have_text("Up")
    colleague.get_by_role("link", name="Logs", exact=True).click()
    expect(lines(colleague)).to_contain_text(["open for business"])
    colleague.get_by_role("link", name="Files", exact=True).click()
    expect(colleague.get_by_label("DB_PASSWORD", exact=True)).to_have_value(PASSWORD)
    editor(colleague).fill(TALKING.replace("open for business", "under new management"))
    confirm(review(colleague))
    colleague.get_by_role("link", name="Logs", exact=True).click()
    expect(lines(colleague).filter(has_text="under new management")).to_have_count(1)
    expect_no_form(colleague, namespace)

    # Signing out does not use up the token.
    click(colleague, "Sign out")
    expect_signed_out(colleague)
    expect_signed_in(sign_in(colleague, token), name)

    console.allow("status of 401")
    click(page, f"Revoke {name}")
    confirm(dialog)
    expect_signed_out(colleague, "has been revoked")
    expect(person(page, name)).to_have_count(0)
    assert roles_of(api, name, namespace) == []


def test_a_viewer_gets_access_from_the_stacks_page_and_sees_no_password(
    api, namespace, name, page, open_page
):
    deploy(api, namespace, TALKING)
    deploy(api, namespace, IDLE.replace("web:", "blog:"), name="blog")
    api.create(manifest("v1", "Secret", "mail"), namespace)
    page.set_viewport_size(PHONE)
    page.goto(f"#/stacks/{namespace}/shop")
    dialog = fill_form(page, name, "View")
    expect(dialog).to_contain_text("It also holds the stack blog and Secret mail.")
    expect(dialog).not_to_contain_text("root")
    token, _ = take_token(dialog)
    assert CONFINED not in metadata_of(api, namespace)["labels"]

    colleague = sign_in(open_page(None), token)
    colleague.get_by_role("navigation", name="Pages").get_by_role("link", name="Stacks").click()
    expect(colleague.get_by_role("table", name="Stacks").get_by_role("link")).to_have_text(["blog", "shop"])
    colleague.get_by_role("link", name="shop", exact=True).click()
    colleague.get_by_role("link", name="Logs", exact=True).click()
    expect(lines(colleague)).to_contain_text(["open for business"])
    colleague.goto(f"#/object/Deployment/{namespace}/web")
    expect(colleague.get_by_role("main")).to_contain_text("DB_PASSWORD")
    assert PASSWORD not in colleague.content()
    expect_no_form(colleague, namespace)
    expect(actions(colleague).get_by_role("button")).to_have_count(0)


@pytest.mark.parametrize(
    ("setting", "obstacle"),
    [
        ("volumes: ['/srv/shop:/data']", "it mounts /srv/shop from the machine"),
        ("volumes: ['/var/run/docker.sock:/var/run/docker.sock']", "it mounts /var/run/docker.sock"),
        ("privileged: true", 'deployment "web" violates h9s.io/confined: privileged'),
        ("ports: ['981:80']", "port 981 of the nodes"),
    ],
)
def test_a_stack_that_confinement_would_break_is_left_alone(api, namespace, name, page, setting, obstacle):
    deploy(api, namespace, f"{IDLE}    {setting}\n")
    page.goto(f"#/stacks/{namespace}/shop")
    dialog = fill_form(page, name, "Edit")
    expect(dialog).to_contain_text(re.compile(f"will not be confined.*{obstacle}.*can become root"))
    expect(submit(dialog)).to_be_disabled()
    dialog.get_by_label(TRUST).check()
    take_token(dialog)
    assert CONFINED not in metadata_of(api, namespace)["labels"]
    page.goto("#/people")
    expect(person(page, name)).to_contain_text("Not confined: can become root on the machines")


def test_a_stack_that_a_proxy_routes_is_left_alone(api, namespace, name, page):
    deploy(api, namespace, IDLE + "    labels: {caddy: shop.example.test}\n", options={"routing": "proxy"})
    page.goto(f"#/stacks/{namespace}/shop")
    dialog = fill_form(page, name, "Edit")
    expect(dialog).to_contain_text(
        re.compile('will not be confined.*"shop" would get no requests from Traefik')
    )
    expect(dialog).to_contain_text('"shop" would get no requests from Caddy')


def test_a_confined_stack_keeps_its_shared_network_and_its_certificate(api, namespace, name, page):
    networks = "    networks: [backend]\nnetworks:\n  backend: {name: our_backend}\n"
    deploy(api, namespace, IDLE + networks)
    host = f"{namespace}.example.test"
    spec = {"rules": [{"host": host}], "tls": [{"hosts": [host], "secretName": "tls"}]}
    api.create(manifest("networking.k8s.io/v1", "Ingress", "web", spec=spec), namespace)
    dns = api.create(manifest("v1", "Secret", "h9s-acme-dns"), "h9s-system")
    try:
        page.goto(f"#/stacks/{namespace}/shop")
        dialog = fill_form(page, name, "Edit")
        expect(dialog).to_contain_text(re.compile(f"shared networks.*our-backend.*host names.*{host}"))
        dialog.get_by_label(TRUST).check()
        take_token(dialog)
    finally:
        api.delete(dns)
    metadata = metadata_of(api, namespace)
    assert metadata["labels"][CONFINED] == "true"
    assert metadata["annotations"] == {"h9s.io/shared-networks": "our-backend", "h9s.io/ingress-hosts": host}
    deploy(api, namespace, IDLE.replace("web:", "worker:") + networks)


def test_the_form_names_ways_to_root_that_a_confinement_leaves_open(api, namespace, name, page):
    deploy(api, namespace, f"{IDLE}    privileged: true\n")
    api.request("PATCH", f"/api/v1/namespaces/{namespace}", {"metadata": {"labels": {CONFINED: "true"}}})
    account = {"kind": "ServiceAccount", "name": "default", "namespace": namespace}
    wide = api.create(binding("ClusterRoleBinding", namespace, "cluster-admin", account))
    page.goto(f"#/stacks/{namespace}/shop")
    dialog = fill_form(page, name, "Edit")
    expect(dialog).to_contain_text(re.compile("is confined, but this breaks its rules.*privileged"))
    expect(dialog).to_contain_text("service account: Administrator of the whole cluster")
    api.delete(wide)


def test_the_form_names_what_service_accounts_get_through_groups_and_own_roles(
    api, namespace, name, page, console
):
    console.allow("status of 404.*/roles/missing")
    deploy(api, namespace)
    account = {"kind": "ServiceAccount", "name": "default", "namespace": namespace}
    for role, resource in (("relabeler", "namespaces"), ("writer", "configmaps")):
        rules = [{"apiGroups": [""], "resources": [resource], "verbs": ["patch"]}]
        api.create(manifest(f"{RBAC}/v1", "Role", role, rules=rules), namespace)
    for role in ("relabeler", "writer", "missing"):
        own = binding("RoleBinding", role, role, account)
        own["roleRef"]["kind"] = "Role"
        api.create(own, namespace)
    everybody = {"kind": "Group", "name": "system:serviceaccounts"}
    wide = api.create(binding("ClusterRoleBinding", namespace, "cluster-admin", everybody))
    try:
        page.goto(f"#/stacks/{namespace}/shop")
        ways = fill_form(page, name, "Edit").get_by_role("listitem").filter(has_text="service account")
        expect(ways).to_contain_text(["Administrator of the whole cluster", "Role relabeler"])
        expect(ways).to_have_count(2)
    finally:
        api.delete(wide)


def test_the_list_warns_of_an_administrator_of_a_confined_namespace(api, namespace, name, page):
    api.request("PATCH", f"/api/v1/namespaces/{namespace}", {"metadata": {"labels": {CONFINED: "true"}}})
    api.create_user(name, "cluster-admin", namespace)
    page.goto("#/people")
    expect(person(page, name)).to_contain_text("can become root on the machines")


def test_a_failure_names_the_access_that_is_gone_already(api, namespace, name, page, console):
    console.allow("status of 503")
    deploy(api, namespace)
    for each in ("first", "second"):
        api.create(binding("RoleBinding", each, "edit", {"kind": "User", "name": name}), namespace)
    api.create(manifest("h9s.io/v1", "User", name))
    page.route(re.compile("/rolebindings/second$"), lambda it: it.fulfill(status=503, json={"message": "no"}))
    page.goto(f"#/stacks/{namespace}/shop")
    dialog = fill_form(page, name, "View")
    expect(dialog).to_contain_text("Loses: Edit")
    submit(dialog).click()
    expect(dialog.get_by_role("alert")).to_contain_text(f"taking {name} out of the role binding first")
    assert roles_of(api, name, namespace) == ["edit"]


def test_a_person_gets_a_second_stack_and_other_rights_with_the_same_token(api, namespace, name, page):
    deploy(api, namespace)
    api.create_user(name, "view", "default")
    user = api.request("GET", f"{USERS}/{name}")
    page.goto("#/people")
    dialog = fill_form(page, name, "Edit", f"{namespace}/shop")
    expect(dialog).to_contain_text(re.compile("exists already.*Keeps: View in the namespace default"))
    dialog.get_by_label("Confine the namespace").uncheck()
    expect(dialog).to_contain_text("The namespace is not confined")
    dialog.get_by_label(TRUST).check()
    confirm(dialog)
    assert CONFINED not in metadata_of(api, namespace)["labels"]

    fill_form(page, name, "Edit", f"{namespace}/shop")
    expect(dialog.get_by_role("alert")).to_contain_text(f"{name} has this access already")
    dialog.get_by_label("Rights").select_option(label="View")
    expect(dialog).to_contain_text(f"Loses: Edit in the namespace {namespace}")
    confirm(dialog)
    assert roles_of(api, name, namespace) == ["view"]

    click(page, f"Remove access of {name}: View in the namespace default")
    confirm(dialog)
    expect(person(page, name).get_by_role("listitem")).to_have_text(
        [f"View in the namespace {namespace}Stack shop"]
    )
    assert api.get(user) == user


def test_a_new_user_inherits_nothing_from_a_revoked_one(api, namespace, name, page):
    deploy(api, namespace)
    subjects = [{"kind": "User", "name": each} for each in (name, "somebody-else")]
    api.create(binding("RoleBinding", "admins", "admin", *subjects), namespace)
    page.goto("#/people")
    dialog = fill_form(page, name, "View", f"{namespace}/shop")
    expect(dialog).to_contain_text(f"Role admin in the namespace {namespace} (admins)")
    expect(submit(dialog)).to_be_disabled()
    dialog.get_by_label("out of these bindings").check()
    take_token(dialog)
    assert roles_of(api, name, namespace) == ["view"]
    assert roles_of(api, "somebody-else", namespace) == ["admin"]


def test_a_refusal_keeps_what_was_typed_and_leaves_nothing_behind(api, namespace, name, page, console):
    console.allow("status of (422|503)")
    deploy(api, namespace)
    before = metadata_of(api, namespace)
    page.goto(f"#/stacks/{namespace}/shop")
    dialog = fill_form(page, "Zoë <b>Doe</b>", "Edit")
    expect(dialog.get_by_role("alert")).to_contain_text("A name has up to 64 letters")
    expect(submit(dialog)).to_be_disabled()

    dialog.get_by_label("Name", exact=True).fill(name)
    dialog.get_by_label(TRUST).check()
    failure = {"message": "the disk is full"}
    page.route(
        re.compile("/rolebindings$"),
        lambda route: (
            route.fulfill(status=503, json=failure) if route.request.method == "POST" else route.fallback()
        ),
    )
    submit(dialog).click()
    expect(dialog.get_by_role("alert")).to_have_text("The disk is full")
    expect(dialog.get_by_label("Name", exact=True)).to_have_value(name)
    assert api.request("GET", f"{USERS}/{name}", missing_ok=True) is None
    after = metadata_of(api, namespace)
    assert (after["labels"], after.get("annotations")) == (before["labels"], before.get("annotations"))

    deploy(api, namespace, f"{IDLE}    privileged: true\n")
    submit(dialog).click()
    expect(dialog.get_by_role("alert")).to_contain_text("Something has changed since the check")
    expect(dialog).to_contain_text("will not be confined")
    expect(dialog.get_by_label(TRUST)).not_to_be_checked()


def test_a_stack_in_a_namespace_of_the_system_is_not_handed_out(api, name, page):
    deploy(api, "kube-public")
    try:
        page.goto("#/people")
        dialog = fill_form(page, name, "View", "kube-public/shop")
        expect(dialog.get_by_role("alert")).to_contain_text("belongs to the cluster itself")
        expect(submit(dialog)).to_be_disabled()
    finally:
        page.goto("about:blank")
        removal = {"spec": {"stack": "shop", "action": "Remove"}}
        api.request("POST", "/apis/h9s.io/v1/namespaces/kube-public/stackactions", removal)


def test_a_new_token_ends_a_lost_one(api, namespace, name, page, open_page, console):
    console.allow("status of 401")
    lost = api.create_user(name, "view", namespace)
    api.request("PATCH", f"{USERS}/{name}", {"spec": {"groups": ["support"]}})
    finder = sign_in(open_page(None), lost)
    page.goto("#/people")
    dialog = page.get_by_role("dialog")
    click(page, f"New token for {name}")
    dialog.get_by_label("Revoke all earlier tokens").uncheck()
    take_token(dialog)
    finder.reload()
    expect_signed_in(finder, name)

    click(page, f"New token for {name}")
    token, address = take_token(dialog)
    expect_signed_out(finder, "has been revoked")
    expect_signed_out(sign_in(finder, lost), "only newer tokens")
    expect_signed_in(sign_in(open_page(None), token, address), name)
    assert api.request("GET", f"{USERS}/{name}")["spec"]["groups"] == ["support"]
    assert roles_of(api, name, namespace) == ["view"]


def test_the_owner_becomes_an_administrator_who_needs_no_terminal(cluster, api, name, open_page):
    page = open_page(None)
    page.goto(new_link(cluster.layout))
    page.get_by_role("link", name="People").click()
    dialog = fill_form(page, name, "Administrator")
    expect(dialog).to_contain_text("become root on the machines")
    token, address = take_token(dialog)

    owner = sign_in(open_page(None), token, address)
    owner.get_by_role("link", name="People").click()
    expect(person(owner, name)).to_contain_text("(you)Administrator of the whole cluster")
    expect(owner.get_by_role("button", name="Give access")).to_be_visible()
    expect(person(owner, name).get_by_role("button")).to_have_text(["New token"])
    click(owner, f"New token for {name}")
    renewed, _ = take_token(owner.get_by_role("dialog"))
    expect_signed_in(sign_in(open_page(None), renewed), name)

    revision = api.request("GET", "/apis/h9s.io/v1/history/latest")["revision"]
    owner.goto(f"#/people?at={revision}")
    expect(owner.get_by_role("main")).to_contain_text("only as they are now")
    expect(owner.get_by_role("button", name="Give access")).to_have_count(0)
