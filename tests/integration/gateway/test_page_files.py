"""The files below /ui/, for clients without credentials."""

from __future__ import annotations

import pytest
from yarl import URL

from h9s.gateway.server import Server
from h9s.gateway.status import StatusError, status_response
from h9s.gateway.web import vendor
from h9s.gateway.web.files import STATIC, Files
from tests.integration.apiserver.serving import CLOCK
from tests.integration.gateway.serving import gateway_config, running


@pytest.fixture
async def browser(gateway):
    async with gateway.https(None) as made:
        yield made


@pytest.fixture
async def own_files(tmp_path):
    """A client of a server for the files in `tmp_path / "static"`."""
    (tmp_path / "static").mkdir()
    files = Files(tmp_path / "static")

    async def handle(http, _user):
        try:
            return await files.serve(http, http.rel_url.raw_path.removeprefix("/ui/"))
        except StatusError as error:
            return status_response(error)

    async with running(Server(handle, gateway_config(), clock=CLOCK)) as server, server.https(None) as made:
        yield made


async def test_every_file_of_the_page_is_served(browser):
    paths = {str(path.relative_to(STATIC)): path for path in STATIC.rglob("*") if path.is_file()}
    for name, path in (paths | {name: vendor.locate(name) for name in vendor.FILES}).items():
        answer = await browser.get(f"/ui/{name}")
        assert (answer.status, answer.body) == (200, path.read_bytes()), name
        assert answer.headers["X-Content-Type-Options"] == "nosniff"


async def test_the_manual_is_served_with_the_policy_of_the_page(browser):
    policy = (await browser.get("/ui/")).headers["Content-Security-Policy"]
    for path in ("/ui/manual/", "/ui/manual/stacks/deploy.md"):
        answer = await browser.get(path)
        assert (answer.status, answer.headers["Content-Type"]) == (200, "text/html; charset=utf-8")
        assert answer.headers["Content-Security-Policy"] == policy
    for path in ("typo.md", "stacks", "site.css", "vendor/xterm.js", "%2e%2e/README.md", "..%2fREADME.md"):
        assert (await browser.get(f"/ui/manual/{path}")).status == 404, path


async def test_the_page_may_load_only_its_own_files(browser):
    headers = (await browser.get("/ui/")).headers
    assert headers["Content-Type"] == "text/html; charset=utf-8"
    assert headers["Referrer-Policy"] == "no-referrer"
    assert set(headers["Content-Security-Policy"].split("; ")) >= {
        "default-src 'none'",
        "script-src 'self'",
        "style-src 'self'",
        "frame-ancestors 'none'",
        "require-trusted-types-for 'script'",
    }


async def test_the_terminal_emulator_runs_in_a_sandbox(browser):
    policy = (await browser.get("/ui/terminal/frame.html")).headers["Content-Security-Policy"]
    assert set(policy.split("; ")) >= {
        "sandbox allow-scripts",
        "default-src 'none'",
        "frame-ancestors 'self'",
    }


async def test_only_browsers_are_sent_to_the_page(browser):
    for path in ("/", "/ui"):
        answer = await browser.get(path, headers={"Accept": "text/html,*/*"}, allow_redirects=False)
        assert (answer.status, answer.headers["Location"]) == (302, "/ui/")
    assert [(await browser.get(path)).status for path in ("/", "/uix")] == [401, 401]


async def test_a_file_is_sent_again_only_after_a_change(own_files, tmp_path):
    file = tmp_path / "static/a.js"
    file.write_text("one")
    first = await own_files.get("/ui/a.js")
    assert (first.body, first.headers["Content-Encoding"]) == (b"one", "gzip")
    assert first.headers["Content-Type"] == "text/javascript; charset=utf-8"
    plain = await own_files.get("/ui/a.js", headers={"Accept-Encoding": "identity"})
    assert (plain.body, plain.headers.get("Content-Encoding")) == (b"one", None)
    known = {"If-None-Match": first.headers["ETag"]}
    assert (await own_files.get("/ui/a.js", headers=known)).status == 304
    file.write_text("changed")
    assert (await own_files.get("/ui/a.js", headers=known)).body == b"changed"
    assert (await own_files.post("/ui/a.js")).status == 405
    file.unlink()
    assert (await own_files.get("/ui/a.js")).status == 404


async def test_nothing_else_is_served(own_files, tmp_path):
    for name in ("outside.js", "static/.hidden.js", "static/a.py", "static/a.js"):
        (tmp_path / name).touch()
    (tmp_path / "static/folder.js").mkdir()
    outside = ("../outside.js", "%2e%2e/outside.js", "..%2foutside.js", f"{tmp_path}/outside.js")
    for name in (*outside, ".hidden.js", "a.py", "folder.js", "a.js/b.js", "a%00.js", "a" * 300 + ".js"):
        assert (await own_files.get(URL(f"/ui/{name}", encoded=True))).status == 404, name
