"""The lists of objects, the page of an object, and the causes that they name."""

from __future__ import annotations

import base64
import re

from playwright.sync_api import Locator, Page, expect

from tests.web.locators import PHONE, REVISION, row
from tests.web.support import (
    HOSTILE,
    HOSTILE_SHOWN,
    check_accessibility,
    check_no_markup,
    deployment,
    manifest,
)

SLEEP = ["sleep", "600"]


def names(page: Page) -> Locator:
    return page.locator("tbody td:first-child > a")


def test_lists_name_the_cause_of_each_problem_and_filter_by_it(page, api, namespace):
    create_objects_with_problems(api, namespace)
    no_node = check_workloads_show_their_causes_with_problems_first(page, namespace)
    check_the_list_is_sorted_and_filtered(page)
    check_the_other_views_name_the_causes(page, namespace, no_node)
    check_a_past_revision_shows_the_cause_of_that_time(page, api, namespace)


def create_objects_with_problems(api, namespace):
    job_pod = {"containers": [{"name": "main", "image": "h9s-hello:1", "command": ["sh", "-c", "exit 4"]}]}
    job = {"backoffLimit": 0, "template": {"spec": {**job_pod, "restartPolicy": "Never"}}}
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}}
    for each in (
        deployment("calm", command=SLEEP),
        deployment("crash", command=["sh", "-c", "exit 3"]),
        deployment("huge", replicas=2, resources={"requests": {"cpu": "9999"}}),
        deployment("unknown", image="nothing:1"),
        deployment("unset", command=SLEEP, envFrom=[{"configMapRef": {"name": "settings"}}]),
        manifest("batch/v1", "Job", "migrate", spec=job),
        manifest("v1", "PersistentVolumeClaim", "data", spec={**claim, "storageClassName": "ssd"}),
        manifest("v1", "Service", "huge", spec={"selector": {"app": "huge"}, "ports": [{"port": 80}]}),
    ):
        api.create(each, namespace)


def check_workloads_show_their_causes_with_problems_first(page, namespace):
    page.goto(f"#/workloads?namespace={namespace}")
    no_node = "pods find no node: both nodes have too little free cpu."
    for name, cause in {
        "crash": "container main exits with code 3.",
        "huge": f"Both {no_node}",
        "unknown": "Its pod cannot start: the process runtime has no program for the image nothing:1.",
        "unset": "Its pod cannot start: the ConfigMap “settings” does not exist.",
        "calm": "Ready",
    }.items():
        expect(row(page, name)).to_contain_text(cause)
    expect(names(page)).to_have_text(["crash", "huge", "unknown", "unset", "calm"])
    check_accessibility(page)
    return no_node


def check_the_list_is_sorted_and_filtered(page):
    page.get_by_role("button", name="Name", exact=True).click()
    expect(names(page).first).to_have_text("calm")
    page.get_by_role("searchbox").fill("configmap")
    expect(names(page)).to_have_text(["unset"])
    page.get_by_role("button", name="Healthy 0", exact=True).click()
    page.get_by_role("button", name="Clear the filter").click()
    expect(names(page)).to_have_count(5)


def check_the_other_views_name_the_causes(page, namespace, no_node):
    page.goto(f"#/pods?namespace={namespace}&q=app%3Dhuge")
    expect(page.get_by_text("No node can run it: both nodes have too little free cpu.")).to_have_count(2)
    page.set_viewport_size(PHONE)
    check_accessibility(page)
    page.goto(f"#/jobs?namespace={namespace}")
    expect(row(page, "migrate")).to_contain_text("1 failed attempt: container main exited with code 4.")
    page.goto(f"#/storage?namespace={namespace}")
    expect(row(page, "data")).to_contain_text("The StorageClass “ssd” does not exist.")
    page.goto(f"#/events?namespace={namespace}&state=warning&q=huge")
    expect(page.get_by_role("row").nth(1)).to_contain_text("FailedScheduling")
    page.goto(f"#/object/Service/{namespace}/huge")
    expect(page.get_by_text(f"Nothing responds, because both {no_node}")).to_be_visible()
    expect(page.get_by_text("Next step: Lower the pod's cpu request from 9999 to")).to_be_visible()


def check_a_past_revision_shows_the_cause_of_that_time(page, api, namespace):
    before = page.evaluate(REVISION)
    api.request("DELETE", f"/apis/apps/v1/namespaces/{namespace}/deployments/huge")
    expect(page.get_by_text("because no pod has the label app=huge.")).to_be_visible()
    page.goto(f"{page.url}?at={before}")
    expect(page.get_by_text("Next step: Lower the pod's cpu request")).to_be_visible()
    page.get_by_text("Evidence").click()
    expect(page.get_by_text(re.compile(r"^n2: cpu \w+ short"))).to_be_visible()
    check_accessibility(page)


def test_a_workload_shows_its_rollout_its_tree_and_its_end(page, api, namespace):
    api.create(manifest("v1", "ResourceQuota", "small", spec={"hard": {"pods": "2"}}), namespace)
    web = api.create(deployment("web", replicas=2, command=SLEEP), namespace)
    page.goto(f"#/object/Deployment/{namespace}/web")
    tree = page.get_by_role("list", name="Tree")
    expect(tree.get_by_text("Running")).to_have_count(2)

    api.patch(web, {"spec": {"template": {"metadata": {"annotations": {"note": HOSTILE}}}}})
    expect(page.get_by_text("cannot be created: the quota “small” allows only pods=2.")).to_be_visible()
    expect(page.locator(".summary-figures div")).to_have_text(
        ["Wanted2", "Ready2", "New version0", "Old version2"]
    )
    expect(tree.get_by_text("version 2")).to_be_visible()
    check_accessibility(page)
    page.get_by_role("link", name="Workloads").click()
    expect(row(page, "web").filter(has_text=namespace)).to_contain_text("0 new, 2 old")
    page.go_back()

    tree.get_by_role("link", name=re.compile(r"^web-\w+-\w+$")).first.click()
    expect(tree.locator("[aria-current]")).to_contain_text("Pod web-")
    api.delete(web)
    expect(page.get_by_text("This Pod has been deleted")).to_be_visible()
    page.get_by_role("link", name="Show its history").click()
    expect(page.get_by_role("main").get_by_role("link", name="History", exact=True)).to_have_attribute(
        "aria-current", "page"
    )


def test_values_stay_text_and_those_of_a_secret_wait_for_a_click(page, api, namespace):
    notes = {"annotations": {"note": HOSTILE}}
    settings = api.create(
        manifest("v1", "ConfigMap", "settings", data={"motto": HOSTILE}, metadata=notes), namespace
    )
    data = {"password": base64.b64encode(HOSTILE.encode()).decode(), "key": "//4A"}
    api.create(manifest("v1", "Secret", "login", data=data), namespace)
    api.create(deployment("user", replicas=0, envFrom=[{"secretRef": {"name": "login"}}]), namespace)
    about = {"kind": "ConfigMap", "namespace": namespace, "name": "settings"}
    api.create(manifest("v1", "Event", "odd", involvedObject=about, reason="Odd", message=HOSTILE), namespace)
    asked: list[str] = []
    page.on("request", lambda request: asked.append(request.url))

    page.goto(f"#/object/ConfigMap/{namespace}/settings")
    expect(page.get_by_text(HOSTILE_SHOWN)).to_have_count(3)
    check_no_markup(page)
    before = page.evaluate(REVISION)
    api.patch(settings, {"data": {"motto": "calm"}})
    expect(page.get_by_label("Value of motto")).to_have_text("calm")
    page.goto(f"#/object/ConfigMap/{namespace}/settings?at={before}")
    expect(page.get_by_label("Value of motto")).to_have_text(HOSTILE_SHOWN)

    page.goto(f"#/configuration?namespace={namespace}&state=used")
    expect(names(page)).to_have_text(["login"])
    expect(row(page, "login").get_by_role("link", name="user")).to_be_visible()
    names(page).click()
    expect(page.get_by_role("heading", name="password")).to_be_visible()
    assert not [url for url in asked if "/secrets" in url]
    page.get_by_role("button", name="Show values").click()
    expect(page.get_by_label("Value of password")).to_have_text(HOSTILE_SHOWN)
    expect(page.get_by_text("3 B of binary data")).to_be_visible()
    check_no_markup(page)
    check_accessibility(page)
    page.get_by_role("button", name="Hide values").click()
    expect(page.get_by_text(HOSTILE_SHOWN)).to_have_count(0)


def test_a_custom_resource_has_a_page_also_in_the_past(page, api, namespace, console):
    # It has the name of a built-in kind.
    group = f"{namespace}.example.com"
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    spec = {
        "group": group,
        "scope": "Namespaced",
        "names": {"kind": "Job", "plural": "jobs"},
        "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}],
    }
    definition = api.create(
        manifest("apiextensions.k8s.io/v1", "CustomResourceDefinition", f"jobs.{group}", spec=spec)
    )
    try:
        page.goto(f"#/resources?q={group}")
        names(page).click()
        expect(page.get_by_text("No jobs")).to_be_visible()
        path = f"/apis/{group}/v1/namespaces/{namespace}/jobs"
        odd = {"toString": 1, "type": "script"}
        ready = {"type": "Ready", "status": "False", "message": "the oven is cold"}
        status = {"conditions": [None, ready, {"type": "Odd", "status": odd, "lastTransitionTime": odd}]}
        recipe = {"steps": [{"say": HOSTILE}], "containers": [None], "nodeName": odd}
        api.request("POST", path, manifest(f"{group}/v1", "Job", "bake", spec=recipe, status=status))
        page.reload()
        page.get_by_role("searchbox").fill("bak")
        row(page, "bake").get_by_role("link").click()
        expect(page.get_by_text("The oven is cold.")).to_be_visible()
        expect(page.get_by_text(HOSTILE_SHOWN)).to_be_visible()
        expect(page.get_by_text('"type":"script"')).to_be_visible()
        expect(page.get_by_role("link", name="Logs")).to_have_count(0)
        check_no_markup(page)

        revision = int(api.request("GET", f"{path}/bake")["metadata"]["resourceVersion"][:-8])
        api.request("DELETE", f"{path}/bake")
        expect(page.get_by_text("This Job has been deleted")).to_be_visible()
        page.goto(f"{page.url}?at={revision}")
        expect(page.get_by_text("The oven is cold.")).to_be_visible()

        # As a gateway from before diagnoses answers.
        console.allow("status of 404")
        page.route(re.compile(r"/diagnoses\?"), lambda route: route.fulfill(status=404))
        page.reload()
        expect(page.get_by_text(HOSTILE_SHOWN)).to_be_visible()
    finally:
        page.goto("about:blank")
        api.delete(definition)


def test_a_name_may_have_the_signs_of_a_selector(page, api, namespace):
    name, group = "cn=ops,o=shop", "rbac.authorization.k8s.io"
    api.create(manifest(f"{group}/v1", "Role", name), namespace)
    page.goto(f"#/resources?resource=roles.{group}&namespace={namespace}")
    page.get_by_role("link", name=name).click()
    expect(page.get_by_text("It allows nothing")).to_be_visible()
    page.get_by_role("link", name="YAML").click()
    expect(page.locator(".yaml-view")).to_contain_text(f"name: {name}")


def test_a_viewer_is_told_what_is_empty_and_what_is_forbidden(open_page, api, namespace):
    page = open_page(api.create_user(namespace, "view", namespace), viewport=PHONE, color_scheme="dark")
    page.goto(f"#/jobs?namespace={namespace}")
    expect(page.get_by_text(f"No jobs in {namespace}")).to_be_visible()
    page.goto("#/configuration")
    expect(page.get_by_text("You may not see: Secrets.")).to_be_visible()
    check_accessibility(page)
    page.goto(f"#/object/Secret/{namespace}/any")
    expect(page.get_by_text("You may not list secrets.")).to_be_visible()
    page.goto("#/object/ClusterRole.rbac.authorization.k8s.io/-/view")
    expect(page.get_by_text("You may not list clusterroles")).to_be_visible()
    page.goto("#/object/Deployment/default/hello")
    expect(page.get_by_text("You may not list deployments.apps.")).to_be_visible()
    page.goto("#/pods?namespace=default")
    expect(page.get_by_text("You may not see pods")).to_be_visible()
    page.goto("#/?namespace=default")
    expect(page.get_by_text("You may not see what runs in default.")).to_be_visible()
    page.goto("#/run")
    expect(page.get_by_text("You may not run workloads")).to_be_visible()
    expect(page.get_by_role("link", name="Run", exact=True)).to_have_count(0)
    page.goto("#/object/Nonsense/-/any")
    expect(page.get_by_text("The cluster has no such kind")).to_be_visible()
