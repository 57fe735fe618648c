"""The gateways of a local cluster, as an administrator's program reaches them."""

from __future__ import annotations

import ssl
from pathlib import Path

import aiohttp

from h9s.config import ClientConfig
from h9s.local_cluster.layout import GATEWAYS, Layout
from tests.waiting import TIMEOUT_SECONDS


def gateway_urls(layout: Layout) -> list[str]:
    """The address of each gateway."""
    return [f"https://{layout.gateway_address(name)}" for name in GATEWAYS]


def admin_session(layout: Layout, folder: Path) -> aiohttp.ClientSession:
    """A session with the administrator's certificate, of which it leaves a copy in `folder`."""
    config = ClientConfig.load(layout.admin_config)
    credential = folder / "admin.pem"
    credential.write_bytes(config.certificate + config.key)
    context = ssl.create_default_context(cadata=config.ca.decode())
    context.load_cert_chain(credential)
    return aiohttp.ClientSession(
        connector=aiohttp.TCPConnector(ssl=context), timeout=aiohttp.ClientTimeout(sock_read=TIMEOUT_SECONDS)
    )
