"""Running and editing in the web page: the form, manifests with their checks, and an object's YAML."""

from __future__ import annotations

import base64
import codecs
import json
import random
import re
from pathlib import Path

import yaml
from playwright.sync_api import Locator, Page, expect

from h9s.api.manifests import yaml_text
from tests.web.support import HOSTILE, check_accessibility, check_no_markup, deployment

TRAPS = [
    *(
        "no",
        "No",
        "y",
        "on",
        "~",
        "null",
        "",
        " ",
        "true",
        "<<",
        "=",
        "-",
        "--",
        "---",
        "...",
        "- a",
        "? a",
        "-.inf",
    ),
    *(
        "0x10",
        "0o7",
        "0b1",
        "010",
        "1e3",
        "1E+3",
        "1_000",
        "1.",
        ".5",
        "12:30",
        "1:2:3.5",
        "2024-05-01",
        "1.2.3",
    ),
    *(
        "2024-05-01T10:00:00Z",
        "2024-5-1 10:00:00",
        "10.0.0.1",
        "256Mi",
        "--port=80",
        "a: b",
        "a:",
        "a #b",
        "#",
    ),
    *(
        "*a",
        "&a",
        "!a",
        "%a",
        "@a",
        "`a",
        "|",
        ">",
        "'",
        '"',
        "\\",
        "{a}",
        "[a]",
        "a, b",
        "__proto__",
        "k" * 1100,
    ),
    *("a\nb", "a\n", "a\n\n", "\na", " a\nb", "a\n b\n", "a\n\n\tb", "a\n ", "a\r\nb", "a\n---\nb", "a\n# b"),
    *(
        "\0",
        "\x1b[0m",
        "\x7f",
        "\x85",
        "\xa0",
        "\u2028",
        "\ufeff",
        "\uffff",
        "\u202e\n",
        "😀",
        "\U000e0041",
        HOSTILE,
    ),
]


def button(page: Page, name: str) -> Locator:
    return page.get_by_role("main").get_by_role("button", name=name, exact=True)


def editor(page: Page) -> Locator:
    return page.get_by_role("textbox", name="YAML")


def listed(page: Page, name: str) -> Locator:
    return page.get_by_role("list", name=name).get_by_role("listitem")


def asks_before_unloading(page: Page) -> bool:
    return not page.evaluate("dispatchEvent(new Event('beforeunload', {cancelable: true}))")


def config_map(name: str, **data: str):
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}, "data": data}


def test_written_yaml_reads_back_to_the_same_values(page):
    rng = random.Random(1)
    pieces = [each for each in TRAPS if len(each) < 20] + list("01eE_:.-+ \n\tax")
    strings = TRAPS + ["".join(rng.choices(pieces, k=rng.randint(2, 4))) for _ in range(1000)]
    others: list[object] = [0, -1, 1.5, 1e21, 1e-7, True, None, {}, [], [[1, [2]], {"a": [{"b": {}}]}]]
    value = {"others": others, "strings": [{each: each, "list": [each]} for each in strings]}
    page.goto("#/run")
    write = "async (json) => (await import('./core/yaml.js')).toYaml(JSON.parse(json))"
    text = page.evaluate(write, json.dumps(value))
    assert yaml.safe_load(text) == value
    assert list(yaml_text.documents(text)) == [value]
    assert not re.search("[\u202e\x1b\ufeff]", text)
    plain = {"image": "nginx:1.27", "args": ["--port=80", "256Mi"], "file": "a\nb\n"}
    expected = "image: nginx:1.27\nargs:\n  - --port=80\n  - 256Mi\nfile: |\n  a\n  b\n"
    assert page.evaluate(write, json.dumps(plain)) == expected


def test_the_form_runs_an_image_and_never_overwrites_a_workload(page, api, namespace):
    taken = api.create(deployment("h9s-hello", replicas=0), namespace)
    page.goto(f"#/run?namespace={namespace}")
    main = page.get_by_role("main")
    button(page, "Run").click()
    expect(main.get_by_label("Image")).to_have_accessible_description("Name an image.")
    expect(main.get_by_label("Image")).to_be_focused()
    page.keyboard.type("h9s-hello:1\n")
    expect(main.get_by_label("Name", exact=True)).to_have_accessible_description(
        'Deployment "h9s-hello" exists already'
    )
    assert api.get(taken)["spec"] == taken["spec"]

    for label, value in (("Name", "web"), ("Replicas", "2"), ("Port", "80800"), ("Memory", "64")):
        main.get_by_label(label, exact=True).fill(value)
    button(page, "Add a variable").click()
    expect(main.get_by_label("Name of variable 1")).to_be_focused()
    page.keyboard.type("GREETING")
    main.get_by_label("Value of variable 1").fill(HOSTILE)
    expect(main.get_by_label("Port", exact=True)).to_have_accessible_description(re.compile("65535"))
    expect(page.locator(".yaml-view")).to_contain_text("memory: 64Mi")
    check_no_markup(page)
    check_accessibility(page)
    button(page, "Edit as YAML").click()
    expect(editor(page)).to_have_value(re.compile("containerPort: 80800"))
    button(page, "Form").click()
    main.get_by_label("Port", exact=True).fill("8080")
    button(page, "Run").click()

    expect(page.get_by_role("heading", level=1)).to_have_text("web")
    spec = api.request("GET", f"/apis/apps/v1/namespaces/{namespace}/deployments/web")["spec"]
    (container,) = spec["template"]["spec"]["containers"]
    assert (spec["replicas"], container["env"]) == (2, [{"name": "GREETING", "value": HOSTILE}])
    assert container["resources"]["limits"] == {"memory": "64Mi"}
    service = api.request("GET", f"/api/v1/namespaces/{namespace}/services/web")["spec"]
    assert (service["selector"], service["ports"][0]["targetPort"]) == ({"app": "web"}, 8080)


def test_yaml_is_checked_as_it_is_typed_and_a_conflict_needs_consent(page, api, namespace, console):
    theirs = api.create(config_map("theirs", text="first"), namespace)
    page.goto(f"#/run?mode=yaml&namespace={namespace}")
    editor(page).press_sequentially("apiVersion: v1\nkind: ConfigMap\nmetadata:\nname: new\nlabls: {}")
    expect(listed(page, "Problems")).to_have_text([re.compile("did you mean 'labels'.*line 5")])
    expect(page.locator(".yaml-lines .marked")).to_contain_text("labls")
    expect(button(page, "Apply")).to_be_disabled()
    page.keyboard.press("Tab")
    page.keyboard.press("Enter")
    expect(editor(page)).to_be_focused()
    assert editor(page).evaluate("it => it.value.slice(it.selectionStart)") == "labls: {}"

    editor(page).fill(yaml.safe_dump_all([config_map("new"), config_map("theirs", text=HOSTILE)]))
    expect(listed(page, "Problems")).to_have_text([re.compile("Another value was set by.*line 9.*data.text")])
    expect(listed(page, "Objects")).to_have_text(
        [re.compile("Will be created"), re.compile("first.*onerror")]
    )
    check_no_markup(page)
    check_accessibility(page)
    editor(page).press("Control+Enter")
    expect(page.get_by_role("alert")).to_contain_text("Only the button overwrites")
    assert api.get(theirs)["data"] == {"text": "first"}
    console.allow("a dialog opened: $")
    with page.expect_event("dialog") as asked:
        page.evaluate("setTimeout(() => location.reload())")
    assert asked.value.type == "beforeunload"
    api.patch(theirs, {"data": {"text": "second"}})
    button(page, "Overwrite and apply").click()
    expect(page.get_by_role("alert")).to_contain_text("The cluster has changed since the check")
    assert api.get(theirs)["data"] == {"text": "second"}
    button(page, "Overwrite and apply").click()
    expect(listed(page, "Objects").get_by_role("link")).to_have_text(["new", "theirs"])
    assert api.get(theirs)["data"] == {"text": HOSTILE}
    assert not asks_before_unloading(page)


def test_files_give_the_clean_text_or_name_the_cause(page, namespace, tmp_path: Path):
    clean = yaml.safe_dump(config_map("a", text="grüß"), allow_unicode=True)
    windows = clean.replace("\n", "\r\n")
    page.goto(f"#/run?mode=yaml&namespace={namespace}")

    def choose(*contents: bytes) -> None:
        paths = [tmp_path / f"{index}.yaml" for index in range(len(contents))]
        for path, content in zip(paths, contents, strict=True):
            path.write_bytes(content)
        page.locator("input[type=file]").set_input_files(paths)

    big_endian = codecs.BOM_UTF16_BE + windows.encode("utf-16-be")
    for content in (*map(windows.encode, ("utf-8-sig", "utf-16", "utf-16-le")), big_endian):
        editor(page).fill("earlier")
        choose(content)
        expect(editor(page)).to_have_value(clean)
    button(page, "Bring it back").click()
    for content, cause in (
        (clean.encode("latin-1"), "0.yaml is not UTF-8 text"),
        (clean.encode("utf-32"), "0.yaml is UTF-32 text"),
        (b"PK\3\4\0\0", "0.yaml is not a text file"),
        (b"", "0.yaml is empty"),
        (b"#" * (1024 * 1024 + 1), "0.yaml is larger than 1 MiB"),
    ):
        choose(content)
        expect(page.get_by_role("alert")).to_contain_text(cause)
    expect(editor(page)).to_have_value("earlier")
    choose(clean.encode(), json.dumps(config_map("b"), indent="\t").encode())
    expect(listed(page, "Objects")).to_have_text([re.compile("ConfigMap a"), re.compile("ConfigMap b")])

    make = "(text) => { const it = new DataTransfer(); it.items.add(new File([text], 'a.yaml')); return it; }"
    dropped = page.evaluate_handle(make, clean.replace("  name", "\tname"))
    editor(page).dispatch_event("drop", {"dataTransfer": dropped})
    expect(listed(page, "Problems")).to_have_text([re.compile("not with tabs.*line 6")])


def test_an_edit_keeps_changes_of_others_and_the_past_has_the_old_text(page, api, namespace):
    web = api.create(deployment("web"), namespace)
    revision = api.request("GET", "/apis/h9s.io/v1/history/latest")["revision"]
    page.goto(f"#/object/Deployment/{namespace}/web/yaml")
    view = page.locator(".yaml-view")
    expect(view).to_contain_text("readyReplicas: 1")
    expect(view).not_to_contain_text("managedFields")
    button(page, "Edit").click()
    before = editor(page).input_value()
    assert not asks_before_unloading(page)
    api.patch(web, {"metadata": {"annotations": {"note": HOSTILE}}, "spec": {"replicas": 0}})

    editor(page).fill(before.replace("replicas: 1", "replicas: 3"))
    expect(listed(page, "Problems")).to_have_text([re.compile("Somebody else has changed it.*spec.replicas")])
    expect(button(page, "Overwrite and save")).to_be_visible()
    editor(page).press("Control+Enter")
    expect(page.get_by_role("alert")).to_contain_text("Only the button overwrites")
    assert asks_before_unloading(page)
    editor(page).fill(before.replace("h9s-hello:1", "h9s-hello:2"))
    editor(page).press("Control+Enter")
    expect(view).to_contain_text("image: h9s-hello:2")
    now = api.get(web)
    assert (now["spec"]["replicas"], now["metadata"]["annotations"]["note"]) == (0, HOSTILE)
    check_no_markup(page)

    page.goto(f"#/object/Deployment/{namespace}/web/yaml?at={revision}")
    expect(view).to_contain_text("image: h9s-hello:1")
    expect(page.get_by_role("main").get_by_role("button", name=re.compile("Edit|Scale"))).to_have_count(0)


def test_the_values_of_a_secret_show_only_when_asked_for(open_page, token, api, namespace):
    value = base64.b64encode(b"swordfish").decode()
    metadata = {"name": "key", "annotations": {"kubectl.kubernetes.io/last-applied-configuration": value}}
    api.create(
        {"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "data": {"word": value}}, namespace
    )
    page = open_page(token, permissions=["clipboard-read", "clipboard-write"])
    page.goto(f"#/object/Secret/{namespace}/key/yaml")
    button(page, "Copy").click()
    expect(page.get_by_text("Copied, without the values")).to_be_visible()
    assert yaml.safe_load(page.evaluate("navigator.clipboard.readText()"))["data"] == {"word": "(hidden)"}
    assert value not in page.content()
    button(page, "Show values").click()
    expect(page.locator(".yaml-view")).to_contain_text(f"word: {value}")
    with page.expect_download() as download:
        button(page, "Download").click()
    assert download.value.suggested_filename == "secret-key.yaml"
    assert yaml.safe_load(download.value.path().read_text())["data"] == {"word": value}


def test_a_compose_file_is_deployed_and_listed_as_a_stack(page, namespace):
    page.goto(f"#/run?mode=yaml&namespace={namespace}")
    editor(page).fill("name: poll\nservices: {web: {image: h9s-hello, deploy: {replicas: 0}}}")
    expect(listed(page, "Objects")).to_have_text([re.compile("Will be created")] * 2)
    button(page, "Review and deploy").click()
    expect(page.get_by_role("dialog")).to_contain_text("Will be createdService web and Deployment web")
    page.get_by_role("dialog").get_by_role("button", name="Deploy").click()
    expect(page.get_by_role("heading", name="poll", exact=True)).to_be_visible()
    page.goto(f"#/workloads?namespace={namespace}")
    page.get_by_role("table", name="Workloads").get_by_role("link", name="poll").click()
    expect(page.get_by_role("table", name="Services").get_by_role("link")).to_have_text(["web"])
    page.goto(f"#/services?namespace={namespace}")
    expect(page.get_by_role("main")).to_contain_text(f"web.{namespace}")
    expect(page.get_by_role("main")).not_to_contain_text("65535")
