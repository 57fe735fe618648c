"""Gets the administrator's access to a cluster from its servers, and tries it from this computer."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

import yaml

from h9s.client.retry import RetryPolicy
from h9s.clock import Clock
from h9s.config import ClientConfig, parse_config
from h9s.errors import H9sError
from h9s.machine.server_calls import open_client
from h9s.machine.setup.ssh import Connection
from h9s.machine.setup.steps import read_facts
from h9s.machine.setup.this_computer import Access
from h9s.machine_parts.layout import Layout

#: Root may have a configuration of another cluster in its home directory.
_HOWBECTL = f"howbectl --config {Layout().admin_config}"
_ANSWER_SECONDS = 10.0


async def fetch_access(servers: Sequence[Connection]) -> Access:
    """Return the access of the first of these servers, with the addresses that any of them knows. A server's
    own file names a new server only after some seconds. Raises CommandError, UsageError."""
    first = servers[0]
    configs = [await _admin_config(server) for server in servers]
    addresses = dict.fromkeys(address for config in configs for address in config.servers)
    kubeconfig = await first.output(f"{_HOWBECTL} kubeconfig", what=f"{first.destination} has no kubeconfig")
    return Access(
        cluster_id=(await read_facts(first)).cluster_id,
        config=replace(configs[0], servers=tuple(addresses), contexts={}, current_context=""),
        gateway=yaml.safe_load(kubeconfig)["clusters"][0]["cluster"]["server"].removeprefix("https://"),
        servers=tuple(server.destination for server in servers),
    )


async def _admin_config(server: Connection) -> ClientConfig:
    source = f"{server.destination}:{Layout().admin_config}"
    text = await server.output(f"cat {Layout().admin_config}", what=f"cannot read {source}")
    return parse_config(yaml.safe_load(text), source)


async def sign_in_link(server: Connection) -> str:
    """Return the link to the web page, with its explanation. Raises CommandError."""
    return await server.output(f"{_HOWBECTL} web", what=f"{server.destination} has no link to the web page")


async def why_unreachable(config: ClientConfig, *, clock: Clock) -> str:
    """Return why this computer cannot use the cluster, or "" if it can."""
    retry = RetryPolicy(deadline=_ANSWER_SECONDS)
    try:
        async with open_client(config, clock=clock, name="h9s", retry=retry) as client:
            await client.cluster_status()
    except H9sError as error:
        return error.message
    return ""
