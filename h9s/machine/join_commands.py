"""The commands with which other machines join this server's cluster."""

from __future__ import annotations

import asyncio
from shlex import quote

from h9s.api.machines.machine_defaults import as_options
from h9s.api.network.cluster_network import WIREGUARD
from h9s.apiserver.rpc.join_token_file import load_tokens
from h9s.apiserver.settings import Settings
from h9s.client.cluster.cluster_settings import read_cluster_settings
from h9s.client.retry import RetryPolicy
from h9s.clock import SystemClock
from h9s.config import ClientConfig
from h9s.errors import H9sError, UsageError
from h9s.machine.identity import WORKER, MachineIdentity
from h9s.machine.joining.addresses import find_address
from h9s.machine.own_settings import shared_settings
from h9s.machine.server_calls import open_client
from h9s.machine_parts.layout import DEFAULT_BASE_PORT, Layout, Ports
from h9s.machine_parts.settings import MachineSettings
from h9s.network import wireguard

_ANSWER_SECONDS = 5.0
_ENCRYPTED = (
    "this machine's address is public, so WireGuard encrypts pod traffic between machines (UDP port "
    f"{wireguard.PORT})"
)


def introduction(
    identity: MachineIdentity, settings: MachineSettings, layout: Layout, *, shows_tokens: bool
) -> str:
    """Return the text that tells a new machine's role and cluster.

    On a server, it also says how other machines join and how people sign in.
    """
    what = f"{identity.node_name} is a {identity.role} of cluster {identity.cluster_id}"
    if identity.role == WORKER:
        return what
    web_page = "`howbectl web` prints a link that signs you in to the web page"
    # The user has chosen no transport, so say why the cluster got WireGuard.
    if not settings.network.transport and _first_transport(layout) == WIREGUARD:
        what = f"{_ENCRYPTED}\n{what}"
    if not shows_tokens:
        return f"{what}. `h9s join-command` prints the commands to join other machines\n{web_page}"
    # The first server of a cluster does not run yet, so it cannot be asked. Its options are about to become
    # the cluster's defaults for new servers.
    has_defaults = _is_only_server(layout) or asyncio.run(cluster_has_defaults(layout))
    commands = join_commands(settings, layout, has_defaults=has_defaults)
    return f"{what}. On other machines, as root:\n{commands}\n{web_page}"


def _is_only_server(layout: Layout) -> bool:
    path = layout.apiserver_config
    return path.exists() and len(Settings.load(path).replicas) == 1


async def cluster_has_defaults(layout: Layout) -> bool:
    """Return whether the cluster answers, and gives new servers their options."""
    try:
        config = ClientConfig.load(layout.admin_config)
        retry = RetryPolicy(deadline=_ANSWER_SECONDS)
        async with open_client(config, clock=SystemClock(), name="h9s", retry=retry) as admin:
            return (await read_cluster_settings(admin)).spec.HasField("machine_defaults")
    except H9sError:
        return False


def _first_transport(layout: Layout) -> str:
    path = layout.apiserver_config
    return Settings.load(path).network.spec.transport if path.exists() else ""


def join_commands(settings: MachineSettings, layout: Layout, *, has_defaults: bool) -> str:
    """Return a text with the command for servers and the one for workers. Raises UsageError.

    `has_defaults` says that the cluster gives new servers their options. If it does not, the command for
    servers repeats this server's options.
    """
    if not layout.join_tokens.exists():
        raise UsageError("only servers know the tokens: run this command on one of them")
    tokens = load_tokens(layout.join_tokens)
    host = find_address(settings)
    own = "" if has_defaults else as_options(shared_settings(settings), ca_file=settings.acme.ca_file)
    lines = [
        f"{_command(command, token, host, settings.ports)} {options}".rstrip()
        for command, token, options in (("server", tokens.server, own), ("agent", tokens.worker, ""))
        if token
    ]
    if settings.external_address and tokens.worker:
        lines.append(
            "  # A worker outside this network. Add --join with the external address of each other server:"
        )
        lines.append(_command("agent", tokens.worker, settings.external_address, settings.ports))
    return "\n".join(lines)


def _command(command: str, token: str, host: str, ports: Ports) -> str:
    where = host if ports.base == DEFAULT_BASE_PORT else f"{host}:{ports.join} --base-port {ports.base}"
    # In this form the token is neither in the list of processes nor in a file.
    return f"  echo {quote(token)} | h9s {command} --install --join {where} --token-file -"
