"""Finds the parts of the web page, and uses its actions and dialogs."""

from __future__ import annotations

from typing import Any

from playwright.sync_api import Locator, Page, expect

PHONE: Any = {"width": 360, "height": 740}
REVISION = "import('./cluster/state.js').then(({ cluster }) => cluster.revision)"


def actions(page: Page) -> Locator:
    return page.get_by_role("group", name="Actions")


def act(page: Page, name: str, *, in_menu: bool = False) -> Locator:
    """Choose an action. Returns the dialog that it may open."""
    if in_menu:
        actions(page).get_by_role("button", name="More").click()
    actions(page).get_by_role("button", name=name, exact=True).click()
    return page.get_by_role("dialog")


def confirm(dialog: Locator) -> None:
    dialog.locator("[type=submit]").click()
    expect(dialog).to_have_count(0)


def tab(kind: str, namespace: str, name: str, path: str) -> str:
    return f"#/object/{kind}/{namespace}/{name}/{path}"


def lines(page: Page) -> Locator:
    return page.get_by_role("log").locator(".log-text")


def section(page, title):
    return page.locator("section.card", has=page.get_by_role("heading", name=title, exact=True))


def submit(dialog):
    return dialog.locator("[type=submit]")


def row(page: Page, name: str) -> Locator:
    link = page.get_by_role("link", name=name, exact=True)
    return page.get_by_role("row").filter(has=page.locator("td:first-child").filter(has=link))
