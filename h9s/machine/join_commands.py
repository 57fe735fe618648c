"""The commands with which other machines join this server's cluster."""

from __future__ import annotations

from shlex import quote

from h9s.apiserver.rpc.join_token_file import load_tokens
from h9s.errors import UsageError
from h9s.machine.identity import WORKER, MachineIdentity
from h9s.machine.joining.addresses import find_address
from h9s.machine.layout import DEFAULT_BASE_PORT, Layout
from h9s.machine.settings import MachineSettings


def introduction(
    identity: MachineIdentity, settings: MachineSettings, layout: Layout, *, shows_tokens: bool
) -> str:
    """Return what a new machine is, and on a server, how others join and people sign in."""
    what = f"{identity.node_name} is a {identity.role} of cluster {identity.cluster_id}"
    if identity.role == WORKER:
        return what
    web_page = "`howbectl web` prints a link that signs you in to the web page"
    if not shows_tokens:
        return f"{what}. `h9s join-command` prints how other machines join\n{web_page}"
    return f"{what}. On other machines, as root:\n{join_commands(settings, layout)}\n{web_page}"


def join_commands(settings: MachineSettings, layout: Layout) -> str:
    """Return a text with the command for servers and the one for workers. Raises UsageError."""
    if not layout.join_tokens.exists():
        raise UsageError("only servers know the tokens: run this command on one of them")
    tokens = load_tokens(layout.join_tokens)
    host = find_address(settings)
    ports = settings.ports
    where = host if ports.base == DEFAULT_BASE_PORT else f"{host}:{ports.join} --base-port {ports.base}"
    virtual = f" --vip {settings.vip}" if settings.vip else ""
    # In this form the token is neither in the list of processes nor in a file.
    return "\n".join(
        f"  echo {quote(token)} | h9s {command} --install --join {where} --token-file -{options}"
        for command, token, options in (("server", tokens.server, virtual), ("agent", tokens.worker, ""))
        if token
    )
