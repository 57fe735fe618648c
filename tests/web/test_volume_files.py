"""The files of a volume: the tab Files, and the resource volumefiles behind it."""

from __future__ import annotations

import gzip
import json
import os
import re
import ssl
import tarfile
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing
from http.client import HTTPResponse, HTTPSConnection, IncompleteRead
from pathlib import Path

import pytest
from playwright.sync_api import CDPSession, Download, Page, expect

from cluster.slowness import scaled
from h9s.api.volumes import host_folders, storage
from h9s.config import ClientConfig
from h9s.gateway.own_api.volume_files import MAX_READS_OF_NAMESPACE
from h9s.local_cluster.manager import LocalCluster
from tests.waiting import block_until
from tests.web.locators import PHONE, REVISION, tab
from tests.web.support import (
    CONNECTION_ERRORS,
    HOSTILE,
    HOSTILE_SHOWN,
    Api,
    Document,
    check_accessibility,
    check_no_markup,
    hello_pod,
)
from tests.web.volumes import needs_root, new_claim, note_of, used_claim

pytestmark = needs_root

#: More than all the buffers between a node and a client can hold.
LARGE = 900 << 20
#: Speeds of the browser's network, in bytes a second. At the slow one, a large download outlasts its test.
SLOW, UNLIMITED = 1 << 20, -1
Get = Callable[..., HTTPResponse]


@pytest.fixture
def volume(api: Api, namespace: str) -> Path:
    """The folder of the claim `data`, in a confined namespace. A pod uses it, and it has the file `note`."""
    api.request(
        "PATCH", f"/api/v1/namespaces/{namespace}", {"metadata": {"labels": {"h9s.io/confined": "true"}}}
    )
    used_claim(api, namespace)
    return note_of(api, namespace).parent


@pytest.fixture
def editor(api: Api, namespace: str) -> str:
    return api.create_user(f"editor-{namespace}", "edit", namespace)


@pytest.fixture
def get(cluster: LocalCluster, namespace: str, editor: str) -> Iterator[Get]:
    """`get("data?path=a")`: the answer of the gateway g1 to the editor, with its body still unread."""
    tls = ssl.create_default_context(cadata=ClientConfig.load(cluster.layout.admin_config).ca.decode())
    with ExitStack() as stack:

        def get_one(address: str, token: str = editor) -> HTTPResponse:
            connection = HTTPSConnection(
                cluster.layout.gateway_address("g1"), context=tls, timeout=scaled(60)
            )
            stack.callback(connection.close)
            # With this header, closing the response closes the connection.
            headers = {"Authorization": f"Bearer {token}", "Connection": "close"}
            connection.request(
                "GET", f"/apis/h9s.io/v1/namespaces/{namespace}/volumefiles/{address}", None, headers
            )
            return stack.enter_context(closing(connection.getresponse()))

        yield get_one


def helpers(api: Api, namespace: str) -> list[Document]:
    pods = api.request("GET", f"/api/v1/namespaces/{namespace}/pods")["items"]
    return [each for each in pods if each["metadata"]["name"].startswith("transfer-")]


def sparse_file(path: Path, size: int) -> None:
    path.touch()
    os.truncate(path, size)


def set_speed(tools: CDPSession, speed: int) -> None:
    network = {"offline": False, "latency": 0, "downloadThroughput": speed, "uploadThroughput": UNLIMITED}
    tools.send("Network.enable")
    tools.send("Network.emulateNetworkConditions", network)


def refusal(response: HTTPResponse) -> str:
    return f"{response.status} {json.load(response)['message']}"


def files_of(namespace: str, claim: str = "data") -> str:
    return tab("PersistentVolumeClaim", namespace, claim, "files")


def download(page: Page, name: str) -> Download:
    with page.expect_download() as waiting:
        page.get_by_role("button", name=f"Download {name}", exact=True).click()
    return waiting.value


def test_an_editor_browses_and_downloads(open_page, api, namespace, volume, editor):
    folder = volume / os.fsdecode(b"-caf\xe9 50%")
    folder.mkdir(0o700)
    markup = b"<script>alert(1)</script>"
    for name in ("page.html", 'it\'s "🎉"\n#1+&.txt', HOSTILE.replace("/", "")):
        (folder / name).write_bytes(markup)
    (folder / "out").symlink_to("/etc")
    os.mkfifo(folder / "pipe")

    page = open_page(editor)
    page.goto(f"#/object/PersistentVolumeClaim/{namespace}/data")
    page.get_by_role("link", name="Files").click()
    expect(page.get_by_text("such as a database's, may be inconsistent")).to_be_visible()
    expect(page.get_by_role("row").filter(has_text="note")).to_contain_text(re.compile(r"6 B.*20\d\d"))
    saved = download(page, "note")
    assert (saved.suggested_filename, saved.path().read_text()) == ("note", "monday")

    page.get_by_role("link", name="-caf\ufffd 50%").click()
    table = page.get_by_role("table", name="Files")
    expect(table).to_contain_text(HOSTILE_SHOWN.replace("/", ""))
    check_no_markup(page)
    for remark in ("Link to /etc", "Socket, pipe or device"):
        expect(table.get_by_role("row").filter(has_text=remark).locator("a, button")).to_have_count(0)
        expect(table).to_contain_text(remark)
    assert download(page, "page.html").path().read_bytes() == markup
    assert download(page, 'it\'s "🎉" #1+&.txt').path().read_bytes() == markup

    saved = download(page, "folder")
    assert saved.suggested_filename.endswith(" 50%.tar.gz")
    with tarfile.open(saved.path()) as archive:
        assert set(archive.getnames()[1:]) == {
            f"{folder.name}/{name}" for name in os.listdir(folder) if name != "pipe"
        }
    expect(
        page.get_by_text("Saved, but the archive leaves out sockets, pipes and devices (1)")
    ).to_be_visible()
    check_accessibility(page)
    page.set_viewport_size(PHONE)
    check_accessibility(page)

    # The files stay readable when nothing uses the volume.
    api.request("DELETE", f"/apis/apps/v1/namespaces/{namespace}/deployments/db")
    block_until(lambda: not api.request("GET", f"/api/v1/namespaces/{namespace}/pods")["items"])
    page.get_by_role("navigation", name="Folder").get_by_role("link", name="data").click()
    assert download(page, "note").path().read_text() == "monday"
    block_until(lambda: not helpers(api, namespace))


def test_a_viewer_is_not_offered_files_and_is_refused(open_page, api, namespace, volume, get):
    viewer = api.create_user(f"viewer-{namespace}", "view", namespace)
    page = open_page(viewer)
    page.goto(files_of(namespace))
    expect(page.get_by_text("You may not read these files")).to_be_visible()
    page.get_by_role("link", name="Summary").click()
    expect(page.get_by_role("link", name="Files")).to_have_count(0)
    for address in ("data", "data?path=note&download=true"):
        assert refusal(get(address, viewer)).startswith("403 reading the files of a volume needs")


def test_a_claim_without_a_volume_says_so_and_gets_none(page, api, namespace, get):
    claim = api.create(new_claim("data"), namespace)
    page.goto(files_of(namespace))
    expect(page.get_by_text("This claim has no volume yet")).to_be_visible()
    assert refusal(get("data")) == "400 claim data has no volume yet, so it has no files"
    assert storage.SELECTED_NODE not in api.get(claim)["metadata"].get("annotations", {})
    page.goto(f"{files_of(namespace)}?at={page.evaluate(REVISION)}")
    expect(page.get_by_text("Files have no history")).to_be_visible()


def test_a_large_folder_is_searched_and_a_large_download_is_refused(page, namespace, volume, console):
    console.allow("status of 413")
    for number in range(2100):
        (volume / f"photo-{number:04}").touch()
    sparse_file(volume / "big", 2**30 + 1)
    page.goto(files_of(namespace))
    expect(page.get_by_text("Only the first 2,000 of 2,102 entries are listed")).to_be_visible()
    for name in ("big", "folder"):
        page.get_by_role("button", name=f"Download {name}", exact=True).click()
        expect(page.get_by_role("alert")).to_contain_text(
            re.compile(f"at most 1 GiB.*howbectl volume pull -n {namespace} data")
        )
        page.get_by_role("button", name="Dismiss").click()
        expect(page.get_by_role("alert")).to_have_count(0)
    page.get_by_label("Filter by name").fill("2099")
    page.get_by_role("button", name="Search the whole folder").click()
    assert download(page, "photo-2099").path().read_bytes() == b""


def test_the_page_saves_no_download_that_has_broken_off(page, api, namespace, volume, console):
    console.allow(CONNECTION_ERRORS)
    console.allow("ERR_CONTENT_LENGTH_MISMATCH")
    saved: list[Download] = []
    page.on("download", lambda each: saved.append(each))
    sparse_file(volume / "big", LARGE)
    page.goto(files_of(namespace))
    expect(page.get_by_role("table", name="Files")).to_be_visible()
    tools = page.context.new_cdp_session(page)
    set_speed(tools, SLOW)
    page.get_by_role("button", name="Download big").click()
    expect(page.get_by_text("Downloading:")).to_be_visible()
    os.truncate(volume / "big", 0)
    set_speed(tools, UNLIMITED)
    expect(page.get_by_role("alert")).to_contain_text("The download broke off, so nothing was saved.")
    page.get_by_role("button", name="Dismiss").click()

    # A proxy may end a broken answer as if it were whole.
    page.route(re.compile("download=true"), lambda it: it.fulfill(body=gzip.compress(os.urandom(9000))[:-8]))
    page.get_by_role("button", name="Download folder").click()
    expect(page.get_by_role("alert")).to_contain_text(re.compile("data.tar.gz.*broke off"))
    assert not saved


def test_a_cancelled_download_and_a_closed_tab_leave_no_pod(page, api, namespace, volume):
    sparse_file(volume / "big", LARGE)
    page.goto(files_of(namespace))
    expect(page.get_by_role("table", name="Files")).to_be_visible()
    set_speed(page.context.new_cdp_session(page), SLOW)
    for end in (page.get_by_role("button", name="Cancel").click, page.close):
        page.get_by_role("button", name="Download big").click()
        expect(page.get_by_text(re.compile("Downloading: .* of 900 MiB"))).to_be_visible()
        assert helpers(api, namespace)
        end()
        block_until(lambda: not helpers(api, namespace))


def test_the_api_sends_attachments_and_stays_in_the_volume(api, namespace, volume, get):
    (volume / os.fsdecode(b'a"\r\n\xff.html')).write_text("<h1>")
    (volume / "up").symlink_to("..")
    os.mkfifo(volume / "pipe")
    entry = json.load(get("data"))["entries"][0]
    response = get(f"data?download=true&path={entry['path']}")
    assert response.read() == b"<h1>"
    assert response.headers["Content-Type"] == "application/octet-stream"
    assert response.headers["Content-Disposition"] == "attachment; filename*=UTF-8''a%22%0D%0A%EF%BF%BD.html"
    assert response.headers["X-Content-Type-Options"] == "nosniff"
    for address, expected in {
        "data?path=..": "400 a path must not contain `..`",
        "data?path=up&download=true": "400 'up' is a link to '..', and links are not followed",
        "data?path=pipe&download=true": "400 'pipe' is a socket, a pipe or a device",
        "data?path=note": "400 'note' is not a folder",
        "data?path=noet": "404 the volume has no 'noet'",
        "data?path=note&download=true&maxBytes=5": "413 'note' has more than 5 bytes",
        "data?download=true&maxBytes=-1": "400 the parameter maxBytes must not be negative",
        f"data?path={'a' * 4097}": "400 the parameter path must have at most 4096 bytes",
        "dtaa": '404 PersistentVolumeClaim "dtaa"',
    }.items():
        assert refusal(get(address)).startswith(expected)
    assert not helpers(api, namespace)


def test_downloads_are_streamed_bounded_and_never_end_as_if_complete(api, namespace, volume, get):
    sparse_file(volume / "big", 1 << 40)
    running = [get("data?path=big&download=true") for _ in range(MAX_READS_OF_NAMESPACE)]
    assert [each.read(10) for each in running] == [bytes(10)] * MAX_READS_OF_NAMESPACE
    assert len(helpers(api, namespace)) == MAX_READS_OF_NAMESPACE
    assert refusal(get("data")).startswith("429 4 downloads or listings of this namespace are running")
    for each in running:
        each.close()
    block_until(lambda: not helpers(api, namespace))

    archive = get("data?download=true")
    assert archive.status == 200
    [helper] = helpers(api, namespace)
    api.delete({"apiVersion": "v1", "kind": "Pod", **helper})
    with pytest.raises((IncompleteRead, ConnectionError, ssl.SSLError)):
        archive.read()


def test_the_node_deletes_the_pod_of_a_gateway_that_was_killed(api, namespace, volume, get, faults):
    sparse_file(volume / "big", 1 << 40)
    assert get("data?path=big&download=true").read(10) == bytes(10)
    assert helpers(api, namespace)
    faults.kill_gateway("g1")
    faults.repair()
    block_until(lambda: not helpers(api, namespace))


def test_a_host_folder_can_be_read(api, namespace, get, tmp_path):
    (tmp_path / "note").write_text("tuesday")
    user = hello_pod("user", {"volumeMounts": [{"name": "folder", "mountPath": "/mnt"}]})
    user["spec"] |= {"nodeName": "n1", "volumes": [{"name": "folder", "hostPath": {"path": str(tmp_path)}}]}
    user["metadata"]["namespace"] = namespace
    api.create(user)
    claim = new_claim(host_folders.claim_name(str(tmp_path)), storageClassName="")
    claim["metadata"]["annotations"] = {host_folders.FOLDER: str(tmp_path), storage.SELECTED_NODE: "n1"}
    claim = api.create(claim, namespace)
    block_until(lambda: api.get(claim)["status"]["phase"] == "Bound")
    assert get(f"{claim['metadata']['name']}?path=note&download=true").read() == b"tuesday"


def test_a_node_that_is_down_gives_a_message(page, api, namespace, volume, faults, console):
    console.allow("status of 400")
    [pod] = api.request("GET", f"/api/v1/namespaces/{namespace}/pods")["items"]
    node = f"/api/v1/nodes/{pod['spec']['nodeName']}"

    def is_ready() -> bool:
        conditions = api.request("GET", node)["status"]["conditions"]
        return any((each["type"], each["status"]) == ("Ready", "True") for each in conditions)

    faults.freeze(pod["spec"]["nodeName"])
    page.goto(files_of(namespace))
    expect(page.get_by_text("The files of claim data cannot be read now")).to_be_visible()
    assert not helpers(api, namespace)
    block_until(lambda: not is_ready())
    page.get_by_role("button", name="Try again").click()
    expect(page.get_by_text("the node that has its volume is down")).to_be_visible()
    faults.repair()
    block_until(is_ready)
    page.get_by_role("button", name="Try again").click()
    expect(page.get_by_role("table", name="Files")).to_contain_text("note")
