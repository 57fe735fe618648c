"""Turns the Markdown of the manual into HTML pages with a menu.

HTML in the Markdown is shown as text, and the pages have neither inline styles nor inline scripts. So they
fit the web page's Content Security Policy.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Sequence
from html import escape
from pathlib import Path
from typing import Any, NamedTuple

import yaml
from markdown_it import MarkdownIt
from markdown_it.token import Token

from h9s import manual_files
from h9s.api.access.sessions import PAGE_PATH

_FRAME = """<!doctype html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>{title} · h9s manual</title>
<link rel="icon" href="{ui}icon.svg">
<link rel="stylesheet" href="{ui}styles/base.css">
<link rel="stylesheet" href="{ui}styles/manual.css">
<script type="module" src="{ui}shell/manual.js"></script>
</head>
<body>
<header>
<a class="strong" href="{base}">h9s manual</a>
<a class="link manual-to-contents" href="#manual-contents">Contents</a>
<a class="link" href="{ui}">Open the web page</a>
</header>
<main>
{body}</main>
<nav id="manual-contents" aria-label="Contents">{menu}</nav>
</body>
</html>
"""
_COMMENT = re.compile(r"<!--.*?-->", re.DOTALL)


class Entry(NamedTuple):
    """An entry of the menu: a page with its `path`, or a section with its `entries`."""

    title: str
    path: str = ""
    entries: Sequence[Entry] = ()

    def leads_to(self, path: str) -> bool:
        """Return whether this is that page, or a section that has it."""
        return self.path == path or any(each.leads_to(path) for each in self.entries)


def read_contents(root: Path) -> list[Entry]:
    """Return the menu of the manual in this folder. Raises OSError."""
    # This loader reads the file's Python tags as plain data.
    settings = yaml.load((root / manual_files.CONTENTS).read_text(encoding="utf-8"), yaml.BaseLoader)
    return [_entry(each, root / manual_files.PAGES) for each in settings["nav"]]


def _entry(item: Any, pages: Path) -> Entry:
    """Read an item of MkDocs' `nav`: a path, `TITLE: PATH`, or `TITLE: [ITEM, ...]`."""
    if isinstance(item, str):
        return Entry(_title_of((pages / item).read_text(encoding="utf-8")), item)
    ((title, content),) = item.items()
    if isinstance(content, str):
        return Entry(title, content)
    return Entry(title, entries=[_entry(each, pages) for each in content])


def _title_of(text: str) -> str:
    heading = re.search(r"^# (.+)", text, re.MULTILINE)
    return heading[1].replace("`", "") if heading else "Untitled"


def page(path: str, text: str, contents: Sequence[Entry], *, base: str) -> str:
    """Return the document for the page at `path`. `base` is the address of the manual."""
    menu = _menu(contents, path, base)
    return _FRAME.format(title=escape(_title_of(text)), body=_body(text), menu=menu, base=base, ui=PAGE_PATH)


def _menu(entries: Sequence[Entry], current: str, base: str) -> str:
    """Return a list in which only the sections that have the current page are open."""
    items = []
    for entry in entries:
        title, is_current = escape(entry.title), entry.leads_to(current)
        if entry.path:
            mark = ' aria-current="page"' if is_current else ""
            items.append(f'<li><a href="{escape(base + entry.path)}"{mark}>{title}</a></li>')
        else:
            mark = " open" if is_current else ""
            inner = _menu(entry.entries, current, base)
            items.append(f"<li><details{mark}><summary>{title}</summary>{inner}</details></li>")
    return f"<ul>{''.join(items)}</ul>"


def _body(text: str) -> str:
    markdown = MarkdownIt("commonmark").enable("table")
    markdown.add_render_rule("html_block", _as_text)
    markdown.add_render_rule("html_inline", _as_text)
    # A wheel has no pictures.
    markdown.add_render_rule("image", lambda *_: "")
    # What scrolls sideways must be within reach of the keyboard.
    markdown.add_render_rule("table_open", lambda *_: '<table tabindex="0">\n')
    markdown.add_render_rule("fence", _as_code)
    markdown.add_render_rule("code_block", _as_code)
    tokens = markdown.parse(text)
    _add_anchors(tokens)
    for token in tokens:
        # This is the alignment of a table's column.
        token.attrs.pop("style", None)
    return str(markdown.renderer.render(tokens, markdown.options, {}))


def _as_text(_renderer: Any, tokens: Sequence[Token], index: int, *_: Any) -> str:
    """Show HTML as it is written, except for comments."""
    return escape(_COMMENT.sub("", tokens[index].content))


def _as_code(_renderer: Any, tokens: Sequence[Token], index: int, *_: Any) -> str:
    return f'<pre tabindex="0"><code>{escape(tokens[index].content)}</code></pre>\n'


def _add_anchors(tokens: Sequence[Token]) -> None:
    """Give each heading the anchor that it has on a Git host."""
    seen = Counter[str]()
    for index, token in enumerate(tokens):
        if token.type == "heading_open":
            words = "".join(part.content for part in tokens[index + 1].children or ())
            anchor = re.sub(r"[^\w\- ]", "", words.lower()).replace(" ", "-")
            token.attrs["id"] = f"{anchor}-{seen[anchor]}" if seen[anchor] else anchor
            seen[anchor] += 1
