from playwright.sync_api import expect

from tests.web.support import check_accessibility


def test_the_search_leads_to_an_object_by_keyboard(page):
    page.goto("#/")
    expect(page.locator("#connection")).to_have_text("Live")
    page.keyboard.press("Control+k")
    page.get_by_role("combobox", name="Search").fill("hello")
    expect(page.get_by_role("option", selected=True).last).to_contain_text("Deployment · default")
    check_accessibility(page)
    page.keyboard.press("Enter")
    expect(page).to_have_title("hello · h9s")
    expect(page.get_by_role("main")).to_be_focused()
