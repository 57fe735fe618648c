"""The page owns a stack: its editor, its host names, its history and its rollbacks."""

from __future__ import annotations

import json
import re
from typing import Any

from playwright.sync_api import Page, Route, expect

from h9s.api.stacks.syncs import ORIGIN
from tests.web.locators import PHONE, confirm, section, submit
from tests.web.stack_editor import IDLE, PASSWORD, RUNNING, click, deploy, editor, review
from tests.web.support import HOSTILE, Api, check_accessibility, check_no_markup


def stored(api: Api, namespace: str, name: str = "shop") -> dict[str, Any]:
    path = f"/apis/h9s.io/v1/namespaces/{namespace}/stacks/{name}?fieldSelector=content=latest"
    content: dict[str, Any] = api.request("GET", path)["status"]["content"]
    return content


def upload(page: Page, label: str, name: str, content: bytes) -> None:
    file: Any = {"name": name, "mimeType": "application/octet-stream", "buffer": content}
    page.locator(f"input[aria-label='{label}']").set_input_files(file)


def test_a_pasted_file_gets_a_name_variables_and_further_files(api, namespace, page):
    text = f"{IDLE}    volumes: ['./img/logo.png:/logo.png:ro']\n# {HOSTILE}\n"
    page.goto(f"#/run?mode=yaml&namespace={namespace}")
    editor(page).fill(text)
    page.get_by_label("Stack name").fill("shop")
    expect(section(page, "Variables")).to_contain_text("It has no default")
    upload(page, "Load .env", "production.env", f"DB_PASSWORD='{PASSWORD}'\nOTHER=a\n".encode())
    expect(page.get_by_label("DB_PASSWORD", exact=True)).to_have_value(PASSWORD)
    upload(page, "Add files", "logo.png", b"\0\xff")
    click(page, "logo.png")
    page.get_by_label("Path").fill("img/logo.png")
    click(page, "compose.yaml")
    expect(section(page, "Check")).to_contain_text("web-files")
    check_accessibility(page)

    dialog = review(page)
    expect(dialog).not_to_contain_text(PASSWORD)
    click(dialog, "Show values")
    expect(dialog).to_contain_text(PASSWORD)
    check_no_markup(page)
    confirm(dialog)
    expect(page.get_by_role("table", name="Services")).to_contain_text("h9s-hello:1")
    content = stored(api, namespace)
    assert [each.get("text") or each["data"] for each in content["files"]] == [text, "AP8="]
    assert content["variables"] == [{"name": "DB_PASSWORD", "value": PASSWORD}]


def test_stored_variables_are_shown_before_the_first_check(api, namespace, page):
    deploy(api, namespace)
    page.route("**/submissions?*", lambda _: None)
    page.goto(f"#/stacks/{namespace}/shop/files")
    expect(page.get_by_label("DB_PASSWORD", exact=True)).to_have_value(PASSWORD)
    expect(section(page, "Variables")).to_contain_text("Looking for variables")


def test_the_banner_of_a_failed_revision_offers_the_rollback(api, namespace, page):
    deploy(api, namespace, RUNNING)
    page.goto(f"#/stacks/{namespace}/shop")
    expect(page.locator(".object-title .status")).to_have_text("Up")
    deploy(api, namespace, RUNNING.replace("[sleep, '3600']", "[sh, -c, 'exit 3']\n    restart: always"))
    click(page, "Roll back")
    expect(page.get_by_role("dialog")).to_contain_text("back to revision 1")


def test_a_chosen_folder_fills_a_writable_mount_once(api, namespace, page, tmp_path):
    (tmp_path / "data").mkdir()
    (tmp_path / "data/greeting").write_text("hello from a folder\n")
    web = {"image": "h9s-hello:1", "deploy": {"replicas": 0}, "volumes": ["./data:/data"]}
    (tmp_path / "docker-compose.yml").write_text(json.dumps({"name": "shop", "services": {"web": web}}))
    page.goto(f"#/run?mode=compose&namespace={namespace}")
    page.locator("input[aria-label='Add a folder']").set_input_files(tmp_path)
    confirm(review(page))
    assert stored(api, namespace)["inVolumes"] == ["data"]

    (tmp_path / "data/greeting").write_text("changed\n")
    page.goto(f"#/run?mode=compose&namespace={namespace}")
    page.locator("input[aria-label='Add a folder']").set_input_files(tmp_path)
    page.get_by_label("Replace it").check()
    expect(review(page)).to_contain_text("has changed since the volume")


def test_the_option_to_start_empty_is_sent_only_when_it_is_checked(api, namespace, page):
    deploy(api, namespace)
    page.goto(f"#/stacks/{namespace}/shop/files")
    expect(page.get_by_label("DB_PASSWORD", exact=True)).to_have_value(PASSWORD)
    with page.expect_request("**/submissions?*") as check:
        editor(page).fill(f"{IDLE}# A change.\n")
    assert "startEmpty" not in check.value.post_data_json["spec"]["stack"]

    page.get_by_text("Options", exact=True).click()
    page.get_by_label("Start without the data that Docker has").check()
    dialog = review(page)
    with page.expect_request("**/submissions?*") as submission:
        confirm(dialog)
    assert submission.value.post_data_json["spec"]["stack"]["startEmpty"] is True
    assert stored(api, namespace)["files"][0]["text"].endswith("# A change.\n")


def test_the_page_does_not_copy_a_file_of_the_machine_of_the_gateway(api, namespace, page, tmp_path):
    file = tmp_path / "app.conf"
    file.write_text("private")
    deploy(api, namespace)
    page.goto(f"#/stacks/{namespace}/shop/files")
    expect(editor(page)).to_have_value(IDLE)
    editor(page).fill(f"{IDLE}    volumes: ['{file}:/app.conf:ro']\n")
    page.get_by_text("Options", exact=True).click()
    page.get_by_label("Copied files").fill(str(file))
    expect(section(page, "Check")).to_contain_text(f"--copy-files {file}: the file {file} does not exist")
    expect(page.get_by_role("button", name="Review and deploy")).to_be_disabled()


def test_an_uploaded_compose_file_replaces_only_the_file_of_its_name(api, namespace, page, tmp_path):
    texts = {"base.yml": IDLE, "docker-compose.yml": "services: {web: {user: '1'}}\n"}
    files = [{"path": path, "text": text} for path, text in texts.items()]
    deploy(api, namespace, "", files=files, composeFiles=list(texts))
    page.goto(f"#/stacks/{namespace}/shop/files")
    texts["docker-compose.yml"] = "services: {web: {user: '2'}}\n"
    upload(page, "Add files", "docker-compose.yml", texts["docker-compose.yml"].encode())
    confirm(review(page))
    assert {each["path"]: each["text"] for each in stored(api, namespace)["files"]} == texts

    # A folder often has a further Compose file that the stack does not use.
    texts["base.yml"] = IDLE.replace(":-1", ":-2")
    for path, text in (texts | {"compose.yaml": "services: {other: {image: other}}"}).items():
        (tmp_path / path).write_text(text)
    page.goto(f"#/stacks/{namespace}/shop/files")
    # The page may not know the new revision yet, and would not deploy files that were added to the old one.
    page.reload()
    page.locator("input[aria-label='Add a folder']").set_input_files(tmp_path)
    confirm(review(page))
    assert {each["path"]: each["text"] for each in stored(api, namespace)["files"]} == texts


def test_nothing_is_reviewed_while_chosen_files_are_being_read(api, namespace, page):
    deploy(api, namespace)
    page.goto(f"#/stacks/{namespace}/shop/files")
    button = page.get_by_role("button", name="Review and deploy")
    expect(button).to_be_enabled()
    slow_disk = """() => {
        const read = Blob.prototype.arrayBuffer;
        const disk = new Promise((resolve) => (window.finishReading = resolve));
        Blob.prototype.arrayBuffer = async function () { await disk; return read.call(this); };
    }"""
    page.evaluate(slow_disk)
    upload(page, "Add files", "compose.override.yaml", b"services: {web: {user: '1'}}")
    expect(button).to_be_disabled()
    page.evaluate("finishReading()")
    expect(review(page)).to_contain_text("compose.override.yaml")


def test_the_history_takes_back_a_change_by_hand_and_names_who_did_that(api, namespace, page):
    deploy(api, namespace)
    path = f"/api/v1/namespaces/{namespace}/configmaps/shop-stack-history"
    history = json.loads(api.request("GET", path)["data"]["history-v1.json"])
    history["revisions"][0] |= {"outcome": "Up", "git": {"sync": "home", "commit": "3f9c2d1a7b"}}
    api.request("PATCH", path, {"data": {"history-v1.json": json.dumps(history)}})
    web = f"/apis/apps/v1/namespaces/{namespace}/deployments/web"
    api.request("PATCH", web, {"spec": {"minReadySeconds": 7}})

    page.goto(f"#/stacks/{namespace}/shop/history")
    click(page, "Roll back to revision 1")
    confirm(page.get_by_role("dialog"))
    assert "minReadySeconds" not in api.request("GET", web)["spec"]
    page.goto(f"#/stacks/{namespace}/shop/history")
    rows = page.get_by_role("table", name="Revisions").locator("tbody tr")
    expect(rows).to_contain_text(["adaCommit 3f9c2d1", "3f9c2d1Sync home"])


def test_the_name_of_another_stack_is_taken_only_when_asked(api, namespace, page):
    deploy(api, namespace)
    page.goto(f"#/run?mode=compose&namespace={namespace}")
    editor(page).fill("name: shop\nservices: {web: {image: other, deploy: {replicas: 0}}}")
    expect(section(page, "Check")).to_contain_text("There is already a stack shop")
    expect(page.get_by_role("button", name="Review and deploy")).to_be_disabled()
    page.get_by_label("Replace it").check()
    # The consent does not outlast a change of the name.
    page.get_by_label("Stack name").fill("other")
    expect(page.get_by_label("Replace it")).to_have_count(0)
    page.get_by_label("Stack name").fill("shop")
    page.get_by_label("Replace it").check()
    confirm(review(page))
    assert stored(api, namespace)["revision"] == 2


def test_an_edit_and_its_rollback_show_their_diff_and_plan_first(api, namespace, page):
    deploy(api, namespace, RUNNING)
    page.goto(f"#/stacks/{namespace}/shop/files")
    expect(page.locator(".object-title .status")).to_have_text("Up")
    expect(editor(page)).to_have_value(RUNNING)
    editor(page).fill(RUNNING.replace("image:", "imag:"))
    expect(section(page, "Check")).to_contain_text("Error in compose.yaml on line 4")
    editor(page).fill(RUNNING.replace("3600", "7200"))
    page.get_by_label("DB_PASSWORD", exact=True).fill("another")
    dialog = review(page)
    expect(dialog.get_by_role("region", name="Files").locator("ins")).to_contain_text("7200")
    expect(dialog.get_by_role("region", name="Variables")).to_contain_text("DB_PASSWORD changed")
    expect(dialog.get_by_role("region", name="Pods")).to_contain_text(re.compile("1 pod stops.*1 pod starts"))
    check_accessibility(page)
    confirm(dialog)

    page.get_by_role("navigation", name="Parts").get_by_role("link", name="History").click()
    rows = page.get_by_role("table", name="Revisions").locator("tbody tr")
    expect(rows).to_contain_text([re.compile(r"2 Current.*ada.*variables: DB_PASSWORD"), "added web"])
    click(page, "Roll back to revision 1")
    expect(dialog.get_by_role("region", name="Files").locator("del")).to_contain_text("7200")
    confirm(dialog)
    expect(rows.first).to_contain_text("Rolled back to revision 1")
    check_accessibility(page)
    page.get_by_role("link", name="Files", exact=True).click()
    expect(editor(page)).to_have_value(RUNNING)
    expect(page.get_by_label("DB_PASSWORD", exact=True)).to_have_value(PASSWORD)
    page.set_viewport_size(PHONE)
    check_accessibility(page)


def test_an_edit_does_not_overwrite_a_deploy_that_came_between(api, namespace, page):
    deploy(api, namespace)
    page.goto(f"#/stacks/{namespace}/shop/files")
    page.get_by_label("TAG", exact=True).fill("2")
    deploy(api, namespace, f"{IDLE}# Theirs.\n")
    click(page, "Put my changes on top of revision 2")
    confirm(review(page))
    content = stored(api, namespace)
    assert content["files"][0]["text"].endswith("# Theirs.\n")
    assert {"name": "TAG", "value": "2"} in content["variables"]


def test_a_service_gets_a_host_name_in_one_step(api, namespace, page):
    deploy(api, namespace)
    page.goto(f"#/stacks/{namespace}/shop")
    click(page, "Set a host name")
    dialog = page.get_by_role("dialog")
    dialog.get_by_label("Host name").fill("*.example.test")
    expect(dialog.get_by_role("alert")).to_contain_text("wildcard")
    expect(submit(dialog)).to_be_disabled()
    dialog.get_by_label("Host name").fill("shop.example.test")
    dialog.get_by_label("Port").fill("8080")
    expect(dialog.locator("ins")).to_contain_text("x-h9s-host: shop.example.test:8080")
    dialog.get_by_label("Host name").fill("http://shop.example.test")
    expect(dialog.locator("ins")).to_contain_text("x-h9s-host: http://shop.example.test:8080")
    check_accessibility(page)
    confirm(dialog)
    expect(page.get_by_role("list", name="Published")).to_contain_text("shop.example.test")
    link = page.get_by_role("list", name="Published").get_by_role("link")
    expect(link).to_have_attribute("href", re.compile(r"^http://shop\.example\.test"))


def test_the_summary_shows_causes_tags_warnings_and_changes_by_hand(api, namespace, page):
    image = "registry.example.test/a-long-organization/and-a-long-project/server:2027.01.5-alpine"
    crashing = {"image": "h9s-hello:1", "entrypoint": ["sh", "-c", "exit 3"], "restart": "always"}
    idle = {"image": image, "deploy": {"replicas": 0}, "user": "1$UNSET"}
    deploy(api, namespace, json.dumps({"services": {"web": crashing, "worker": idle}}))
    path = f"/apis/apps/v1/namespaces/{namespace}/deployments/worker"
    api.request("PATCH", path, {"spec": {"minReadySeconds": 7}})
    page.set_viewport_size({"width": 1280, "height": 900})
    page.goto(f"#/stacks/{namespace}/shop")
    main, table = page.get_by_role("main"), page.get_by_role("table", name="Services")
    expect(main).to_contain_text("deployment.apps/worker was changed")
    expect(section(page, "Warnings of revision 1")).to_contain_text("UNSET")
    expect(table.locator(".list-cause")).to_contain_text("3")
    assert table.locator(".list-cause").evaluate("it => it.clientWidth") > 300
    tag = table.locator(".stacks-image > span", has_text="server:2027.01.5-alpine")
    assert tag.evaluate("it => it.scrollWidth <= it.clientWidth && it.clientHeight < 30")
    check_accessibility(page)
    click(page, "Redeploy")
    confirm(page.get_by_role("dialog"))
    expect(main).not_to_contain_text("no longer as revision")


def test_a_stack_without_stored_files_takes_pasted_ones(api, namespace, page):
    deploy(api, namespace)
    api.request("DELETE", f"/api/v1/namespaces/{namespace}/configmaps/shop-stack-history")
    page.goto(f"#/stacks/{namespace}/shop/history")
    page.get_by_role("link", name="Go to its files").click()
    expect(page.get_by_role("main")).to_contain_text("It gets them with its next deploy")
    editor(page).fill(IDLE)
    page.get_by_label("DB_PASSWORD", exact=True).fill(PASSWORD)
    confirm(review(page))
    assert stored(api, namespace)["files"][0]["text"] == IDLE


def test_a_stack_from_git_names_its_commit_and_is_only_rolled_back(api, namespace, open_page):
    deploy(api, namespace)
    deploy(api, namespace, IDLE.replace(":-1", ":-2"))
    path = f"/apis/apps/v1/namespaces/{namespace}/deployments/web"
    api.request("PATCH", path, {"metadata": {"annotations": {ORIGIN: "home@3f9c2d1a7b"}}})
    page = open_page(api.create_user(f"editor-{namespace}", "edit", namespace))
    page.goto(f"#/stacks/{namespace}/shop/files")
    expect(page.get_by_role("main")).to_contain_text(
        re.compile("from commit 3f9c2d1a7b.*Our shop", re.DOTALL)
    )
    expect(editor(page)).to_have_count(0)
    check_accessibility(page)
    page.goto(f"#/stacks/{namespace}/shop/history")
    click(page, "Roll back to revision 1")
    expect(page.get_by_role("dialog")).to_contain_text("leaves it alone until a commit changes it")
    confirm(page.get_by_role("dialog"))
    assert stored(api, namespace)["files"][0]["text"] == IDLE


def test_a_viewer_gets_the_history_and_nowhere_a_value(api, namespace, open_page, console):
    console.allow("status of 403")
    deploy(api, namespace, RUNNING)
    deploy(api, namespace, RUNNING, variables={"DB_PASSWORD": f"{PASSWORD}-2"})
    page = open_page(api.create_user(f"viewer-{namespace}", "view", namespace))
    main = page.get_by_role("main")
    secret = api.request("GET", f"/api/v1/namespaces/{namespace}/secrets")["items"][-1]["metadata"]["name"]
    for address, landmark in (
        (f"stacks/{namespace}/shop/files", "stored in Secrets, which your role may not read"),
        (f"stacks/{namespace}/shop/history", "variables: DB_PASSWORD"),
        (f"object/Deployment/{namespace}/web", "DB_PASSWORD"),
        (f"object/Deployment/{namespace}/web/yaml", "secretKeyRef"),
        (f"object/Deployment/{namespace}/web/history", "secretKeyRef"),
        (f"object/ConfigMap/{namespace}/shop-stack-history/yaml", "contentSecrets"),
        (f"object/Secret/{namespace}/{secret}/yaml", "You may not"),
        (f"history?namespace={namespace}", "web"),
    ):
        page.goto(f"#/{address}")
        expect(main).to_contain_text(landmark)
        expect(page.locator(".skeleton")).to_have_count(0)
        assert PASSWORD not in page.content(), address
        expect(main.get_by_role("button", name=re.compile("Roll back|deploy"))).to_have_count(0)


def test_the_page_works_with_a_gateway_of_the_previous_release(api, namespace, page, console):
    console.allow("status of 422")

    def refuse_stack(route: Route) -> None:
        spec = json.loads(route.request.post_data or "")["spec"]
        if "stack" in spec:
            causes = [{"field": "spec.stack", "message": "unknown field"}]
            route.fulfill(status=422, json={"message": "invalid", "details": {"causes": causes}})
        else:
            # That release does not know the parameter `progress`.
            path = route.request.url[route.request.url.index("/apis") :].removesuffix("?progress=true")
            answer = api.request("POST", path, {"spec": spec})
            del answer["status"]["stack"]
            route.fulfill(status=201, json=answer)

    def without_history(route: Route) -> None:
        answer = api.request("GET", f"/apis/h9s.io/v1/namespaces/{namespace}/stacks")
        for item in answer["items"]:
            item["status"] = {
                key: item["status"][key] for key in ("diagnosis", "services", "links", "volumes")
            }
        route.fulfill(json=answer)

    page.route("**/submissions*", refuse_stack)
    page.route("**/h9s.io/v1/namespaces/*/stacks*", without_history)
    page.goto(f"#/run?mode=compose&namespace={namespace}")
    editor(page).fill(f"name: shop\n{IDLE}")
    expect(page.get_by_role("main")).to_contain_text("This gateway runs an earlier release")
    confirm(review(page))
    expect(page.get_by_role("table", name="Services")).to_contain_text("web")
    expect(page.get_by_role("navigation", name="Parts").get_by_role("link")).to_have_text(["Summary", "Logs"])
