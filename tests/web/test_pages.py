"""What holds for every page: it is accessible, fits a phone, and has a past."""

import pytest
from playwright.sync_api import Page, expect

from tests.web.support import check_accessibility

TABS = ("", "events", "logs", "terminal", "usage", "yaml", "history")
OTHERS = ("#/run", "#/object/Node/-/n1", *(f"#/object/Deployment/default/hello/{tab}" for tab in TABS))
#: The visible cells of tables that show no label. The name of an object is the heading of its row.
UNLABELLED = """[...document.querySelectorAll(".table td:not(.list-name:first-child)")]
    .filter(cell => cell.checkVisibility() && !/^"[^"]/.test(getComputedStyle(cell, "::before").content))
    .map(cell => cell.outerHTML)"""


def addresses(page: Page) -> list[str]:
    page.goto("#/")
    links = page.locator("#navigation li a")
    expect(links.first).to_be_attached()
    found: list[str] = links.evaluate_all("links => links.map(link => link.hash)")
    assert len(found) > 10
    return [*found, *OTHERS]


def visit(page: Page, address: str) -> None:
    page.goto(address)
    page.evaluate("new Promise(requestAnimationFrame)")
    expect(page.get_by_role("main")).to_have_attribute("aria-busy", "false")
    expect(page.locator(".skeleton")).to_have_count(0)
    expect(page.get_by_role("heading", level=1)).to_have_count(1)
    expect(page.get_by_text("This could not be loaded")).to_have_count(0)


@pytest.mark.parametrize(("width", "theme"), [(360, "dark"), (1280, "light")])
def test_every_page_is_accessible_and_fits_its_window(open_page, token, width, theme):
    page = open_page(token, viewport={"width": width, "height": 800}, color_scheme=theme)
    for address in addresses(page):
        visit(page, address)
        check_accessibility(page)
        if width < 400:
            assert page.evaluate(UNLABELLED) == [], address


def test_every_page_shows_an_earlier_revision(page, api):
    revision = api.request("GET", "/apis/h9s.io/v1/history/latest")["revision"]
    for address in addresses(page):
        visit(page, f"{address}?at={revision}")
        expect(page.locator("#connection")).to_have_text("Past")
        expect(page.get_by_role("button", name="Scale")).to_have_count(0)
