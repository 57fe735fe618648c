"""The tab Logs shows what nodes have saved of removed containers, also in the past."""

from __future__ import annotations

from playwright.sync_api import expect

from tests.waiting import block_until
from tests.web.locators import lines, tab
from tests.web.support import (
    HOSTILE,
    HOSTILE_SHOWN,
    check_accessibility,
    check_no_markup,
    deployment,
    hello_pod,
)


def says(text):
    return ["sh", "-c", 'echo "$1"; exec sleep 1000', "-", text]


def test_a_replaced_pod_s_log_is_there_on_request_and_in_the_past(page, api, namespace):
    def pods():
        return [
            each["metadata"]["name"]
            for each in api.request("GET", f"/api/v1/namespaces/{namespace}/pods")["items"]
        ]

    web = api.create(deployment("web", command=says(HOSTILE)), namespace)
    page.goto(tab("Deployment", namespace, "web", "logs"))
    expect(lines(page)).to_have_text([HOSTILE_SHOWN])
    (old,), revision = pods(), api.request("GET", "/apis/h9s.io/v1/history/latest")["revision"]
    api.patch(web, {"spec": deployment("web", command=says("new"))["spec"]})
    block_until(lambda: old not in pods())
    page.reload()
    expect(lines(page)).to_have_text(["new"])

    page.get_by_role("button", name="Removed containers").click()
    expect(lines(page)).to_have_text([HOSTILE_SHOWN, "new"])
    expect(page.get_by_text("logs of 1 removed container")).to_be_visible()
    check_no_markup(page)
    check_accessibility(page)
    with page.expect_download() as download:
        page.get_by_role("button", name="Download").click()
    assert HOSTILE in download.value.path().read_text()

    page.goto(tab("Deployment", namespace, "web", f"logs?at={revision}"))
    expect(page.get_by_text("the pods of that time")).to_be_visible()
    expect(lines(page)).to_have_text([HOSTILE_SHOWN])
    page.goto(tab("Pod", namespace, old, "logs"))
    expect(page.get_by_text("Not found")).to_be_visible()
    expect(lines(page)).to_have_text([HOSTILE_SHOWN])


def test_lines_are_not_repeated_when_the_last_pod_goes(page, api, namespace):
    command = ["sh", "-c", "trap 'echo bye; exit' TERM; echo hello; sleep 1000 & wait"]
    web = api.create(deployment("web", command=command), namespace)
    page.goto(tab("Deployment", namespace, "web", "logs"))
    expect(lines(page)).to_have_text(["hello"])
    api.patch(web, {"spec": {"replicas": 0}})
    expect(page.get_by_text("logs of 1 removed container")).to_be_visible()
    expect(lines(page)).to_have_text(["hello", "bye"])


def test_saved_logs_need_the_rights_of_their_namespace(open_page, api, namespace):
    made = api.create(hello_pod("web", {"command": says("secret")}), namespace)
    block_until(lambda: api.get(made)["status"].get("phase") == "Running")
    api.delete(made)
    block_until(lambda: api.get(made) is None)
    (saved,) = api.request("GET", f"/apis/h9s.io/v1/namespaces/{namespace}/savedlogs")["items"]

    member = open_page(api.create_user(f"member-{namespace}", "view", namespace))
    member.goto(tab("Pod", namespace, "web", "logs"))
    expect(lines(member)).to_have_text(["secret"])

    token = api.create_user(f"neighbor-{namespace}", "view", "default")
    requests = open_page(None).request

    def status(where, name=""):
        path = f"/apis/h9s.io/v1/namespaces/{where}/savedlogs{name}"
        return requests.get(path, headers={"Authorization": f"Bearer {token}"}).status

    name = f"/{saved['metadata']['name']}"
    assert [status(namespace), status(namespace, name), status("default", name)] == [403, 403, 404]
