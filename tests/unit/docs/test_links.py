"""The manual keeps its size, and pages and source files name only pages, headings and modules that exist."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[3]
PAGES = [*ROOT.glob("*.md"), *ROOT.glob("docs/**/*.md"), *ROOT.glob("cluster/**/*.md")]
MODULES = [
    f"/{path.relative_to(ROOT)}"
    for folder in ("benchmarks", "cluster", "docs", "h9s", "tests", "tools")
    for path in (ROOT / folder).rglob("*.py")
]

_CODE_BLOCK = re.compile(r"^```.*?^```", re.MULTILINE | re.DOTALL)
_HEADING = re.compile(r"^#+ +(.+)$", re.MULTILINE)
_LINK = re.compile(r"\]\((?!https?:)([^)#\s]*)(?:#([^)\s]+))?\)")
_MODULE = re.compile(r"`([\w.-]+/[\w./-]+\.py)`")
_MENTION = re.compile(r"\b(docs/[\w/-]+\.md)(?:#([\w-]+))?")
_SOURCE_FOLDERS = ("benchmarks", "cluster", "h9s", "proto", "scripts", "tests", "tools")
_SOURCE_SUFFIXES = {"", ".py", ".proto", ".sh", ".js", ".html", ".lua", ".yaml", ".txt", ".toml", ".ini"}


def text_of(page: Path) -> str:
    return _CODE_BLOCK.sub("", page.read_text())


def anchors(page: Path) -> set[str]:
    """As GitHub derives them from headings."""
    titles = (re.sub(r"[^\w\- ]", "", title.lower()) for title in _HEADING.findall(text_of(page)))
    return {title.replace(" ", "-") for title in titles}


@pytest.mark.parametrize("page", PAGES, ids=lambda page: str(page.relative_to(ROOT)))
def test_a_page_names_only_what_exists(page: Path):
    text = text_of(page)
    missing = [
        name for name in _MODULE.findall(text) if not any(path.endswith(f"/{name}") for path in MODULES)
    ]
    for path, anchor in _LINK.findall(text):
        target = page.parent / path if path else page
        if not target.exists() or (anchor and anchor not in anchors(target)):
            missing.append(f"{path}#{anchor}")
    assert missing == []


def test_source_files_name_only_pages_and_headings_that_exist():
    paths = [*ROOT.iterdir(), *(path for folder in _SOURCE_FOLDERS for path in (ROOT / folder).rglob("*"))]
    missing = [
        f"{path.relative_to(ROOT)}: {page}#{anchor}"
        for path in paths
        if path.suffix in _SOURCE_SUFFIXES and not path.name.startswith(".") and path.is_file()
        for page, anchor in _MENTION.findall(path.read_text(errors="replace"))
        if not (ROOT / page).exists() or (anchor and anchor not in anchors(ROOT / page))
    ]
    assert missing == []


def test_the_written_manual_has_at_most_14_pages():
    written = [page for page in ROOT.glob("docs/**/*.md") if page.parent != ROOT / "docs/reference"]
    assert len(written) <= 14, [page.name for page in written]
