"""How a newcomer finds things: the cause of a crash, a stack, the right page, and the manual."""

from __future__ import annotations

import json
import re
from urllib.parse import quote

import pytest
from playwright.sync_api import expect

from tests.waiting import block_until
from tests.web.locators import row
from tests.web.support import HOSTILE, HOSTILE_SHOWN, check_accessibility, check_no_markup, manifest

PHONE = {"viewport": {"width": 390, "height": 844}, "color_scheme": "dark"}
IDLE = {"image": "h9s-hello:1", "deploy": {"replicas": 0}}


def deploy(api, namespace, name, **services):
    spec = {"text": json.dumps({"name": name, "services": services}), "namespace": namespace}
    api.request("POST", "/apis/h9s.io/v1/submissions", {"spec": spec})


def crashing(words, **keys):
    script = 'seq 20; printf "\\033[31m%s\\n" "$$0"; exit 3'
    return {"image": "h9s-hello:1", "entrypoint": ["sh", "-c", script, words], "restart": "always", **keys}


def last_lines(scope):
    return scope.get_by_role("group", name="Last lines of the log")


def search(page, words):
    page.keyboard.press("Control+k")
    page.get_by_role("combobox", name="Search").fill(words)
    return page.get_by_role("listbox", name="Results").get_by_role("option")


def test_each_broken_service_is_one_problem(api, namespace, page):
    deploy(api, namespace, "shop", **{name: crashing(f"{name} fails", expose=[80]) for name in "abcd"})
    for name, port in (("front", {"number": 80}), ("typo", {"name": "htp"})):
        spec = {"defaultBackend": {"service": {"name": "a", "port": port}}}
        api.create(manifest("networking.k8s.io/v1", "Ingress", name, spec=spec), namespace)
    api.create(
        manifest("v1", "Service", "lone", spec={"selector": {"a": "b"}, "ports": [{"port": 1}]}), namespace
    )

    page.goto(f"#/?namespace={namespace}")
    problems = page.get_by_role("list", name="Problems").get_by_role("listitem")
    expect(problems.filter(has_text="aDeployment")).to_contain_text("Also affected: Service a, Ingress front")
    # The four services, the Ingress with the wrong port, and the Service that selects nothing.
    expect(page.get_by_text(f"6 objects need attention in {namespace}.")).to_be_visible()
    expect(problems.filter(has_text="typoIngress")).to_contain_text("Port missing")
    expect(problems.filter(has_text="loneService")).to_contain_text("No endpoints")
    for name in "abcd":
        expect(last_lines(problems.filter(has_text=f"{name}Deployment"))).to_have_text(
            f"17 18 19 20 {name} fails"
        )
    check_accessibility(page)


def test_a_crash_comes_with_its_last_lines_for_those_who_may_read_logs(api, namespace, open_page):
    deploy(api, namespace, "shop", web=crashing(HOSTILE))
    page = open_page(api.create_user(f"viewer-{namespace}", "view", namespace), **PHONE)
    places = [f"#/stacks/{namespace}/shop", f"#/object/Deployment/{namespace}/web"]
    for place in places:
        page.goto(place)
        expect(last_lines(page)).to_have_text(f"12 13 14 15 16 17 18 19 20 {HOSTILE_SHOWN}")
        check_no_markup(page)
        check_accessibility(page)
    (pod,) = api.request("GET", f"/api/v1/namespaces/{namespace}/pods")["items"]
    page.goto(f"#/object/Pod/{namespace}/{pod['metadata']['name']}")
    expect(page.get_by_role("heading", level=1)).to_have_text(pod["metadata"]["name"])
    expect(last_lines(page)).to_contain_text(HOSTILE_SHOWN)

    resources = ["pods", "deployments", "replicasets"]
    rules = [{"apiGroups": ["", "apps"], "resources": resources, "verbs": ["get", "list", "watch"]}]
    role = api.create(manifest("rbac.authorization.k8s.io/v1", "ClusterRole", namespace, rules=rules))
    blind = open_page(api.create_user(f"blind-{namespace}", namespace, namespace))
    blind.goto(places[1])
    expect(blind.locator(".object-cause")).to_contain_text("with code 3")
    selector = quote("kind=deployment,name=web,lastLines=true")
    path = f"/apis/h9s.io/v1/namespaces/{namespace}/diagnoses?fieldSelector={selector}"
    ask = "path => import('./core/api.js').then(({ request }) => request(path))"
    block_until(
        lambda: blind.evaluate(ask, path)["items"][0].get("lastLines") == ["(you may not read its log)"]
    )
    expect(last_lines(blind)).to_have_count(0)
    blind.close()
    api.delete(role)


def test_a_cause_and_the_tag_of_an_image_are_readable_on_a_laptop(api, namespace, open_page, token):
    image = "localhost:24991/a-team/a-rather-long-folder/shop:2.14.1"
    deploy(api, namespace, "shop", web=crashing("no"), worker=IDLE | {"image": image})
    page = open_page(token, viewport={"width": 1280, "height": 800})
    page.goto(f"#/stacks/{namespace}/shop")
    cause = row(page, "web").locator(".list-cause")
    expect(cause).to_contain_text("code 3")
    assert cause.evaluate("element => element.offsetWidth") > 250
    expect(row(page, "worker").get_by_text("shop:2.14.1")).to_be_in_viewport(ratio=1)


def test_the_search_finds_a_stack_before_its_parts(api, namespace, open_page):
    deploy(api, namespace, "bakery", bakery=IDLE, db=IDLE)
    page = open_page(api.create_user(f"viewer-{namespace}", "view", namespace))
    page.goto("#/")
    expect(page.locator("#connection")).to_have_text("Live")
    results = search(page, "bakery")
    expect(results.first).to_have_text(f"bakeryStack · {namespace}")
    expect(results.filter(has_text="Stack ·")).to_have_count(1)
    page.keyboard.press("Enter")
    expect(page).to_have_url(re.compile(f"#/stacks/{namespace}/bakery$"))


@pytest.mark.parametrize(
    ("words", "title"), [("git", "Stacks"), ("Domain", "Services"), (" host name", "Stacks")]
)
def test_the_search_finds_a_page_by_what_is_done_there(page, words, title):
    page.goto("#/")
    expect(page.locator("#connection")).to_have_text("Live")
    expect(search(page, words).filter(has_text=f"{title}Page")).to_be_visible()


def test_the_manual_opens_from_the_menu_and_from_the_search(page):
    page.goto("#/")
    with page.context.expect_page() as opened:
        page.get_by_role("link", name="Manual").click()
    manual = opened.value
    contents = manual.get_by_role("navigation", name="Contents")
    contents.get_by_text("Reference", exact=True).click()
    contents.get_by_text("Stacks in detail", exact=True).click()
    contents.locator("[href$='reference/compose.md']").click()
    expect(contents.locator("[aria-current]")).to_have_text(
        manual.get_by_role("heading", level=1).inner_text()
    )
    check_accessibility(manual)

    expect(search(page, "docs").first).to_contain_text("Manual")
    with page.context.expect_page() as opened:
        page.keyboard.press("Enter")
    expect(opened.value).to_have_title("h9s · h9s manual")


def test_the_manual_fits_a_phone_and_needs_no_sign_in(open_page):
    page = open_page(None, **PHONE)
    page.goto("manual/web/stacks.md")
    check_accessibility(page)
    page.get_by_role("main").locator("[href='../stacks/deploy.md']").first.click()
    expect(page).to_have_url(re.compile("/ui/manual/stacks/deploy.md$"))
    expect(page.get_by_role("heading", level=1)).to_be_visible()


def test_a_command_in_a_message_is_shown_as_code_on_the_page_for_compose_files(page, namespace):
    page.goto(f"#/stacks?namespace={namespace}")
    page.get_by_role("link", name="Deploy a Compose file").click()
    expect(page.get_by_role("heading", level=1)).to_have_text("Deploy a Compose file")
    page.goto("#/run?mode=compose")
    page.get_by_role("textbox", name="YAML").fill("services: {web: {image: a}}")
    problems = page.get_by_role("list", name="Problems")
    expect(problems.locator("code")).to_have_text("name: shop")
    expect(problems).not_to_contain_text("`")
