"""Looks up the addresses of sign-in services outside the cluster, and the CAs to trust for their
certificates.

HAProxy's own look-ups do not suit. Either it looks names up only while it starts, and serves nobody
meanwhile, or it uses DNS alone, without /etc/hosts. So the addresses are looked up here, and given to
HAProxy like the endpoints of a Service.
"""

from __future__ import annotations

import asyncio
import socket
import ssl
from collections.abc import Awaitable, Callable, Collection
from functools import cache
from typing import NoReturn

from h9s.concurrency.time_limit import is_set_within

#: Gives the addresses of a name. Raises OSError.
LookUp = Callable[[str], Awaitable[Collection[str]]]

_REFRESH_SECONDS = 30.0
_RETRY_SECONDS = 5.0


async def look_up(name: str) -> set[str]:
    """Return the addresses of a name, as the machine's other programs find them."""
    found = await asyncio.get_running_loop().getaddrinfo(name, None, type=socket.SOCK_STREAM)
    # HAProxy cannot parse an address with the name of an interface.
    return {str(entry[4][0]) for entry in found if "%" not in str(entry[4][0])}


@cache
def trusted_authorities() -> bytes:
    """Return the certificate authorities that the machine trusts, in PEM."""
    certificates = ssl.create_default_context().get_ca_certs(binary_form=True)
    return "".join(map(ssl.DER_cert_to_PEM_cert, certificates)).encode()


class OutsideHosts:
    """Keeps the addresses of some names current. `run` must be running."""

    def __init__(self, look_up: LookUp, *, on_change: Callable[[], None]) -> None:
        self._look_up = look_up
        self._on_change = on_change
        self._names: frozenset[str] = frozenset()
        self._has_new_names = asyncio.Event()
        #: A name keeps its addresses while the name servers fail.
        self.addresses: dict[str, tuple[str, ...]] = {}
        #: Why a name has no addresses.
        self.errors: dict[str, str] = {}

    def follow(self, names: Collection[str]) -> None:
        """Look up these names from now on, and no others."""
        if self._names != frozenset(names):
            self._names = frozenset(names)
            self._has_new_names.set()

    async def run(self) -> NoReturn:
        """Keep the addresses current, until cancelled."""
        while True:
            self._has_new_names.clear()
            self.addresses = {name: found for name, found in self.addresses.items() if name in self._names}
            self.errors = {name: error for name, error in self.errors.items() if name in self._names}
            await asyncio.gather(*map(self._refresh, self._names))
            pause = _RETRY_SECONDS if self.errors else _REFRESH_SECONDS
            await is_set_within(self._has_new_names, pause if self._names else None)

    async def _refresh(self, name: str) -> None:
        before = self.addresses.get(name), self.errors.get(name)
        try:
            self.addresses[name] = tuple(sorted(await self._look_up(name)))
            self.errors.pop(name, None)
        except OSError as error:
            if name not in self.addresses:
                self.errors[name] = error.strerror or str(error)
        if before != (self.addresses.get(name), self.errors.get(name)):
            self._on_change()
