"""Sign-in links for the tests of the web page. All functions block."""

from __future__ import annotations

from playwright.sync_api import Page, expect

from h9s import pki
from h9s.api.access.sessions import sign_in_link
from h9s.local_cluster.bring_up import open_client
from h9s.local_cluster.layout import Layout
from tests.integration.apiserver.users import client_with
from tests.kubernetes.faults import run_blocking


def new_link(layout: Layout, *, user: str = "", address: str = "") -> str:
    """A link of the administrator, or of a User that exists."""

    async def new_code() -> str:
        async with open_client(layout) as admin:
            if not user:
                return (await admin.sessions.create_link()).code
            key, request = pki.make_csr(user)
            issued = await admin.access.issue_certificate(user, request)
            async with client_with(admin, pki.Credential(issued.certificate_pem, key)) as own:
                return (await own.sessions.create_link()).code

    return sign_in_link(address or layout.local_api_address, run_blocking(new_code()))


def expect_signed_in(page: Page, user: str) -> None:
    expect(page.locator("#connection")).to_have_text("Live")
    expect(page.get_by_role("navigation", name="Pages").get_by_text(user, exact=True)).to_be_visible()


def expect_signed_out(page: Page, reason: str = "") -> None:
    expect(page.get_by_role("heading", name="Sign in to h9s")).to_be_visible()
    expect(page.get_by_role("main")).to_contain_text(reason)
    assert page.evaluate("localStorage.getItem('h9s.token')") is None
