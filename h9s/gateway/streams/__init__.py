"""The subresources that reach into pods and nodes: log, exec, attach, portforward and proxy.

All of them use the apiservers' Pods service. So the apiservers authorize them, and the gateway itself
connects to no pod and no node.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from aiohttp import web

from h9s.gateway.request import ApiRequest
from h9s.gateway.streams import logs, port_forward, remote_command
from h9s.gateway.streams.proxy import forwarding, nodes

#: By plural and subresource.
HANDLERS: dict[tuple[str, str], Callable[[ApiRequest], Awaitable[web.StreamResponse]]] = {
    ("pods", "log"): logs.serve,
    ("pods", "exec"): remote_command.serve,
    ("pods", "attach"): remote_command.serve,
    ("pods", "portforward"): port_forward.serve,
    ("pods", "proxy"): forwarding.serve,
    ("services", "proxy"): forwarding.serve,
    ("nodes", "proxy"): nodes.serve,
}
