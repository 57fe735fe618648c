"""Adds a route for service addresses, for hosts without a default route.

Netfilter redirects packets to a service, but only if the host has a route for them, and with the source
address of that route. No packet ever uses the route itself.
"""

from __future__ import annotations

import errno

from pyroute2 import IPRoute
from pyroute2.netlink.exceptions import NetlinkError

from h9s.network.local_address import is_local

#: The protocol number that marks these routes.
PROTOCOL = 105
_DEVICE = "lo"


def ensure_route(service_range: str, source: str) -> None:
    """Add or replace the route. The call blocks. Raises OSError.

    `source` is the host's address, which is used if it is local.
    """
    with IPRoute() as route:
        (index,) = route.link_lookup(ifname=_DEVICE)
        wanted = {"prefsrc": source} if source and is_local(source) else {}
        try:
            route.route("replace", dst=service_range, oif=index, proto=PROTOCOL, scope="link", **wanted)
        except NetlinkError as error:
            raise OSError(error.code, f"route to {service_range}: {error}") from error


def remove_route(service_range: str) -> None:
    """Remove the route, if it is there. The call blocks shortly. Raises OSError."""
    with IPRoute() as route:
        try:
            route.route("del", dst=service_range, proto=PROTOCOL, scope="link")
        except NetlinkError as error:
            if error.code != errno.ESRCH:
                raise OSError(error.code, f"route to {service_range}: {error}") from error
