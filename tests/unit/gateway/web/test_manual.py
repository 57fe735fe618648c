"""The manual as the gateway renders it."""

from __future__ import annotations

import posixpath
import re
import subprocess
import sys
from html import unescape

import pytest

from h9s import manual_files
from h9s.gateway.web.manual_pages import Entry, page, read_contents
from tests.conftest import ROOT


def body(text: str) -> str:
    return page("a.md", text, [], base="/").partition("<main>\n")[2].partition("</main>")[0]


def test_every_link_of_the_manual_leads_to_a_page_and_a_heading():
    contents, folder = read_contents(ROOT), ROOT / "docs"
    texts = {str(path.relative_to(folder)): path.read_text() for path in folder.rglob("*.md")}
    bodies = {name: body(text) for name, text in texts.items()}
    broken = []
    for name, html in bodies.items():
        assert any(each.leads_to(name) for each in contents), name
        for address in re.findall(r'<a href="(?!https?:|mailto:)([^"]*)"', html):
            path, _, anchor = unescape(address).partition("#")
            target = posixpath.normpath(posixpath.join(posixpath.dirname(name), path)) if path else name
            if target not in bodies or (anchor and f' id="{anchor}"' not in bodies[target]):
                broken.append((name, address))
    assert not broken


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("<script>alert(1)</script>", "&lt;script&gt;alert(1)&lt;/script&gt;"),
        ("a <b onclick=x> c", "<p>a &lt;b onclick=x&gt; c</p>"),
        ("[a](javascript:alert(1))", "<p>[a](javascript:alert(1))</p>"),
        ("<!-- generated -->\n\ntext<!-- too -->", "<p>text</p>"),
        ("![A picture](a.png)", "<p></p>"),
        ("```sh title\na <b>\n```", '<pre tabindex="0"><code>a &lt;b&gt;\n</code></pre>'),
        (
            "## A `--b`\n## A `--b`",
            '<h2 id="a---b">A <code>--b</code></h2>\n<h2 id="a---b-1">A <code>--b</code></h2>',
        ),
    ],
)
def test_markdown_becomes_plain_html(text, expected):
    assert body(text).strip() == expected


def test_a_table_has_no_inline_style():
    assert "<th>a</th>" in body("| a |\n|--:|\n| 1 |")


def test_the_menu_is_open_at_the_current_page(tmp_path):
    (tmp_path / "docs").mkdir()
    (tmp_path / "docs" / "b.md").write_text("# The `b` & c\n")
    (tmp_path / "mkdocs.yml").write_text("nav: [Start: [First: a.md], More: [Deep: [b.md]]]")
    contents = read_contents(tmp_path)
    assert contents[1] == Entry("More", entries=[Entry("Deep", entries=[Entry("The b & c", "b.md")])])
    html = page("b.md", "# B", contents, base="/m/")
    assert re.findall(r"<details open><summary>(\w+)", html) == ["More", "Deep"]
    assert '<a href="/m/b.md" aria-current="page">The b &amp; c</a>' in html


def test_a_copy_of_the_package_finds_its_own_manual_and_no_stale_page(tmp_path):
    (tmp_path / "manual/docs").mkdir(parents=True)
    (tmp_path / "manual/docs" / "removed.md").touch()
    manual_files.copy(ROOT / "h9s", tmp_path)
    assert manual_files.files_of(tmp_path).keys() == manual_files.files_of(ROOT / "h9s").keys()
    assert read_contents(manual_files.root_of(tmp_path)) == read_contents(ROOT)


def test_a_gateway_starts_without_loading_the_library():
    program = "import sys, h9s.gateway.router; print('markdown_it' in sys.modules)"
    assert subprocess.check_output([sys.executable, "-c", program], cwd=ROOT, text=True) == "False\n"
