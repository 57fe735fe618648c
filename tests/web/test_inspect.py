"""The tabs Logs, Terminal and Usage."""

from __future__ import annotations

import re
import time
from pathlib import Path
from typing import Any

from playwright.sync_api import Page, expect

from tests.web.locators import lines, tab
from tests.web.support import (
    HOSTILE,
    HOSTILE_SHOWN,
    Api,
    check_accessibility,
    check_no_markup,
    deployment,
    hello_pod,
)

#: Keeps the page's WebSockets, so that a test can break them.
KEEP_SOCKETS = """
    window.sockets = [];
    window.WebSocket = class extends WebSocket {
      constructor(...args) { super(...args); sockets.push(this); }
    };
"""
WAIT = ["/bin/sleep", "1000"]


def test_the_logs_of_a_workload_are_merged_resumed_searched_and_downloaded(
    page: Page, api: Api, namespace: str, tmp_path: Path
) -> None:
    """With more pods than a browser has ordinary connections."""
    script = f'printf "\\033[1;31m%s\\033[0m\\n" "$1"; exec tail -n +1 -F {tmp_path}/more 2>/dev/null'
    more = tmp_path / "more"
    more.touch()
    web = api.create(deployment("web", replicas=6, command=["sh", "-c", script, "-", HOSTILE]), namespace)
    page.add_init_script(KEEP_SOCKETS)
    page.goto(tab("Deployment", namespace, "web", "logs"))
    expect(lines(page)).to_have_text([HOSTILE_SHOWN] * 6)
    check_no_markup(page)

    page.evaluate("sockets.forEach((socket) => socket.close(4000))")
    more.write_text("second (.*)\n")
    expect(lines(page)).to_have_text([HOSTILE_SHOWN] * 6 + ["second (.*)"] * 6)
    api.patch(web, {"spec": {"replicas": 7}})
    expect(lines(page)).to_have_text(
        [HOSTILE_SHOWN] * 6 + ["second (.*)"] * 6 + [HOSTILE_SHOWN, "second (.*)"]
    )

    page.get_by_label("Search the log").fill("D (.*")
    expect(lines(page).locator("mark")).to_have_text(["d (.*"] * 7)
    expect(page.get_by_text("7 of 14 lines")).to_be_visible()
    check_accessibility(page)
    with page.expect_download() as download:
        page.get_by_role("button", name="Download").click()
    saved = download.value.path().read_text()
    assert (download.value.suggested_filename, saved.count("==> web-"), saved.count(HOSTILE)) == (
        "web.log",
        7,
        7,
    )
    page.get_by_label("Pod", exact=True).select_option(index=1)
    expect(page.get_by_text("1 of 2 lines")).to_be_visible()


def test_a_long_log_keeps_its_last_lines_and_a_restart_its_previous_run(
    page: Page, api: Api, namespace: str, tmp_path: Path
) -> None:
    wait = f"until [ -e {tmp_path}/go ]; do sleep 0.05; done"
    chatty = f"echo ready; {wait}; seq 15000; head -c 100000 /dev/zero | tr '\\0' x; echo; exec sleep 1000"
    flaky = f"mkdir {tmp_path}/ran 2>/dev/null && printf first && exit 1; echo second; exec sleep 1000"
    containers = {"command": ["sh", "-c", chatty]}, {"name": "flaky", "command": ["sh", "-c", flaky]}
    api.create(hello_pod("web", *containers), namespace)
    page.goto(tab("Pod", namespace, "web", "logs?container=main"))
    expect(lines(page)).to_have_text(["ready"])
    (tmp_path / "go").touch()
    expect(lines(page).last).to_contain_text("KiB more in the download")
    expect(page.get_by_text("10,000 lines")).to_be_visible()
    assert lines(page).count() <= 300

    follow = page.get_by_role("button", name="Follow")
    page.get_by_role("log").press("Home")
    expect(follow).to_have_attribute("aria-pressed", "false")
    expect(lines(page).first).to_have_text("5002")
    lines(page).last.scroll_into_view_if_needed()
    expect(lines(page).filter(has_text="5400")).to_be_attached()
    follow.click()
    expect(page.get_by_text("KiB more in the download")).to_be_in_viewport()

    page.get_by_label("Container").select_option("flaky")
    expect(lines(page).last).to_have_text("second")
    page.get_by_role("button", name="Previous run").click()
    expect(lines(page)).to_have_text(["first"])


def test_lines_survive_any_cut_and_any_escape_sequence(page: Page) -> None:
    page.goto("#/")
    found = page.evaluate(r"""async () => {
      const { LineSplitter, Position, plain } = await import("./logs/lines.js");
      const log = ["1Z é", "25Z b", "25Z b", "25Z c", "3Z d"].map((line) => `2030-01-01T00:00:00.${line}\n`);
      const position = new Position();
      const read = (sent) => {
        const splitter = new LineSplitter();
        position.rewind();
        const bytes = [...new TextEncoder().encode(sent.join(""))];
        const lines = bytes.flatMap((byte) => splitter.split(Uint8Array.of(byte)));
        return lines.filter((line) => position.accepts(line)).map((line) => line.text).join("");
      };
      const raw = ["\x1b]0;title\x07a\x1b(B\x1b[38;5;1mb\x1b[", "10%\r100%\r", "a\0\tb\x7f"];
      return [read(log.slice(0, 3)), read(log.slice(0, 2)), read(log), read(log), ...raw.map(plain)];
    }""")
    assert found == ["ébb", "", "cd", "", "ab", "100%", "a\tb"]


def test_a_terminal_runs_commands_follows_its_size_and_lets_the_keyboard_go(
    page: Page, api: Api, namespace: str
) -> None:
    bare = {"name": "bare", "command": WAIT, "env": [{"name": "PATH", "value": "/nowhere"}]}
    api.create(
        hello_pod("web", {"command": WAIT, "env": [{"name": "TEXT", "value": HOSTILE}]}, bare), namespace
    )
    page.goto(tab("Pod", namespace, "web", "terminal?container=main"))
    frame = page.frame_locator("iframe")
    screen, keys = frame.locator(".xterm-rows"), frame.get_by_label("Terminal input")
    expect(page.get_by_text("Connected", exact=True)).to_be_visible()
    expect(keys).to_be_focused()

    check_output_is_shown_as_text_in_an_isolated_frame(page, frame, screen, keys)
    check_the_terminal_follows_the_windows_size(page, screen, keys)
    check_the_keyboard_reaches_a_new_shell_after_the_exit(page, keys)
    check_an_image_without_a_shell_is_explained(page)
    check_the_healthiest_pod_is_preferred(page)


def check_output_is_shown_as_text_in_an_isolated_frame(page: Page, frame, screen, keys):
    type_command(page, keys, 'echo "$TEXT" $((6 * 7))')
    expect(screen).to_contain_text(re.compile('<b id="injected">.* 42'))
    expect(frame.locator("#injected, img")).to_have_count(0)
    assert page.frames[1].evaluate("origin") == "null"


def check_the_terminal_follows_the_windows_size(page: Page, screen, keys):
    type_command(
        page, keys, "until [ $(stty size | cut -d' ' -f2) -lt 60 ]; do sleep 0.05; done; echo narrow$?"
    )
    page.set_viewport_size({"width": 360, "height": 800})
    expect(screen).to_contain_text("narrow0")


def check_the_keyboard_reaches_a_new_shell_after_the_exit(page: Page, keys):
    type_command(page, keys, "exit 3")
    expect(page.get_by_text("Ended with code 3")).to_be_visible()
    keys.press("Shift+Tab")
    expect(page.get_by_role("button", name="New shell")).to_be_focused()
    page.keyboard.press("Enter")
    expect(page.get_by_text("Connected", exact=True)).to_be_visible()


def check_an_image_without_a_shell_is_explained(page: Page):
    page.get_by_label("Container").select_option("bare")
    expect(page.get_by_text("This container's image has no shell")).to_be_visible()
    check_accessibility(page)


def check_the_healthiest_pod_is_preferred(page: Page):
    choices = page.evaluate("""async () => {
      const { preferredPod } = await import("./cluster/containers.js");
      const pod = (name, ready, metadata) =>
        ({ metadata: { name, ...metadata }, status: { conditions: [{ type: "Ready", ...ready }] } });
      const pods = [
        pod("terminating", { status: "True" }, { deletionTimestamp: "2020-01-01T00:00:00Z" }),
        pod("lost", { status: "False", reason: "NodeNotReady" }),
        pod("unready", { status: "False" }),
        pod("ready", { status: "True" }),
      ];
      const cases = [[4], [3], [1], [4, "unready"], [4, "lost"]];
      return cases.map(([length, last]) => preferredPod(pods.slice(0, length), last).metadata.name);
    }""")
    assert choices == ["ready", "unready", "terminating", "unready", "ready"]


def type_command(page, keys, command: str) -> None:
    keys.focus()
    page.keyboard.insert_text(command)
    page.keyboard.press("Enter")


def test_a_viewer_sees_a_pods_usage_but_gets_no_terminal(open_page: Any, api: Api, namespace: str) -> None:
    resources = {"requests": {"cpu": "10m", "memory": "8Mi"}, "limits": {"memory": "64Mi"}}
    api.create(hello_pod("web", {"command": WAIT, "resources": resources}), namespace)
    page = open_page(api.create_user(f"viewer-{namespace}", "view", namespace))
    page.goto(tab("Pod", namespace, "web", "terminal"))
    expect(page.get_by_text("You may not open a terminal here")).to_be_visible()
    page.get_by_role("link", name="Usage").click()
    expect(page.get_by_role("link", name="Terminal")).to_have_count(0)
    memory = page.get_by_role("slider", name="Memory usage")
    expect(memory).to_have_attribute("aria-valuetext", re.compile(r"Used [1-9][\d.,]* [KM]iB"))
    expect(page.get_by_role("figure").last).to_contain_text("Request 8 MiB · Limit 64 MiB")
    expect(page.get_by_role("figure").first).not_to_contain_text("Limit")


def test_plots_have_gaps_totals_and_a_readout_for_the_keyboard(page: Page, api: Api) -> None:
    """A test cannot wait for an hour of points, so the workload's are given."""
    page.goto(tab("Node", "-", "n1", "usage"))
    expect(page.get_by_role("slider", name="CPU usage")).to_have_attribute(
        "aria-valuetext", re.compile("Used")
    )
    expect(page.get_by_role("figure").last).to_contain_text("Allocatable")

    pods = api.request("GET", "/api/v1/namespaces/default/pods")["items"]
    names = [each["metadata"]["name"] for each in pods if each["metadata"]["name"].startswith("hello-")]
    now = int(time.time()) // 15 * 15
    series = {
        "name": "main",
        "times": [now - ago for ago in (3000, 2985, 30, 15, 0)],
        "cpuMillis": [10, 20, 30, 40, 50],
        "memoryBytes": [2**20] * 5,
    }
    items = [
        {"metadata": {"name": name}, "intervalSeconds": 15, "containers": [series]} for name in names[:2]
    ]
    headers = {"Warning": '299 - "no usage from node n9: the node is not ready"'}
    page.route("**/podusages?*", lambda route: route.fulfill(json={"items": items}, headers=headers))
    page.goto(tab("Deployment", "default", "hello", "usage"))
    expect(page.get_by_text("No usage from node n9: the node is not ready.")).to_be_visible()
    expect(page.get_by_role("button", name="1 hour")).to_have_attribute("aria-pressed", "true")
    cpu = page.get_by_role("slider", name="CPU usage")
    expect(cpu.locator(".chart-line")).to_have_count(2)
    expect(cpu.locator(".chart-line").first).to_have_attribute("d", re.compile(r"^(M[^M]+){2}$"))
    page.get_by_role("button", name="Total").click()
    expect(cpu).to_have_attribute("aria-valuetext", re.compile("Used 100m$"))
    for key, value in (("ArrowLeft", "80m"), ("Home", "20m"), ("ArrowRight", "40m")):
        cpu.press(key)
        expect(cpu).to_have_attribute("aria-valuetext", re.compile(f"Used {value}$"))
    check_accessibility(page)
