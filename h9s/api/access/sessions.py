"""The lifetimes, URLs and notes of sign-in links, for the components that make, redeem and print them."""

from __future__ import annotations

#: Lifetimes, in seconds. Both begin when the link is made.
LINK_SECONDS = 15 * 60
SESSION_SECONDS = 12 * 3600
#: Where gateways serve the web page.
PAGE_PATH = "/ui/"
#: Printed with a link.
LINK_NOTE = f"the link works once, within {LINK_SECONDS // 60} minutes; `howbectl web` prints another"
CA_NOTE = "your browser will warn that it does not know the cluster's own certificate authority"


def page_url(address: str) -> str:
    """Return the URL of the web page of the gateway at "host:port"."""
    return f"https://{address}{PAGE_PATH}"


def sign_in_link(address: str, code: str) -> str:
    """Return the link that signs a user in with a code.

    The code is in the fragment, which browsers do not send, so no proxy logs it.
    """
    return f"{page_url(address)}#/sign-in/{code}"
