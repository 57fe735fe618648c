"""What a machine does when the cluster says that another one has its name, and how it becomes a new one.

The refusal is kept on the disk. Otherwise a clone with old data would take over when its original reboots.

A machine *claims* its name by sending it with its address in every call. The servers refuse the call while
that name answers at another address.
"""

from __future__ import annotations

import logging
import os
import socket
import sys
from collections.abc import Callable

from h9s._pb import machine_pb2
from h9s.api.machines.machine_names import OWN, Claimant
from h9s.apiserver.data.replica_repair import timestamp
from h9s.apiserver.rpc.join_token_file import load_tokens
from h9s.clock import Clock, SystemClock, system_random
from h9s.config import ClientConfig
from h9s.diagnosis.verdict import Verdict, fault
from h9s.errors import RefusedError, UsageError, usage_error_from_os
from h9s.files.durable import replace_file, sync_paths, write_private
from h9s.machine import systemd
from h9s.machine.configuration_file import save_options
from h9s.machine.identity import SERVER, MachineIdentity, Role, require_valid_name
from h9s.machine.joining.tokens import read_token, require_token
from h9s.machine.own_address import address_file
from h9s.machine.pace import slowness
from h9s.machine.server_calls import (
    ANSWER_SECONDS,
    ask_servers,
    client_configs,
    load_client_config,
    open_client,
)
from h9s.machine.supervisor.state import load_supervisor
from h9s.machine_parts.layout import HOWBELET, PROXY, Layout
from h9s.machine_parts.settings import load_settings
from h9s.network.local_address import is_local
from h9s.programs.runner import run_to_end
from h9s.raft.transport.connections import split_address
from h9s.syntax.addresses import format_address

logger = logging.getLogger(__name__)


def claim_name(
    name: str, address: str, layout: Layout, *, on_refusal: Callable[[], None] = lambda: None
) -> None:
    """Make the clients of this process and of its forks tell the servers which machine they run on.

    The servers refuse the name if another machine has it. The first refusal is written to the disk, and
    `on_refusal` is called.
    """

    def note(message: str) -> None:
        if layout.name_refusal.exists():
            return
        try:
            # The file's existence is what counts, and an empty file can be created even on a full disk.
            layout.name_refusal.touch()
            replace_file(layout.name_refusal, f"{message}\n".encode())
        except OSError as error:
            logger.error("%s, which cannot be noted: %s", message, error)
        on_refusal()

    # A replica that was taken over may be listed under another address than its machine's, and pass for its
    # own clone.
    if not layout.takeover_record.exists() or load_settings(layout.configuration).worker:
        # All clients of this process read `OWN`, and forked processes inherit it.
        OWN.claimant, OWN.on_refusal = Claimant(name, address, f"{system_random().getrandbits(64):x}"), note


async def is_clone(identity: MachineIdentity, layout: Layout, *, clock: Clock) -> bool:
    """Return whether the cluster refuses this machine's name. The servers are asked, because h9s may not
    have run here since the disk was copied. Unless they refuse it, this process goes on claiming the name."""
    own = address_file(layout).load()
    address = own.ip if own is not None and is_local(own.ip) else ""
    # If the saved address is no longer this machine's, the claim has the address "unknown". A machine on
    # which h9s runs would then pass for its own clone, so it does not ask: its daemons claim the name anyway.
    can_tell = address or (own is not None and load_supervisor(layout.supervisor_state) is None)
    try:
        if can_tell and (config := load_client_config(client_configs(layout))):
            claim_name(identity.node_name, address or "unknown", layout)
            async with open_client(config, clock=clock, name="h9s") as client:
                await ask_servers(client, timeout=ANSWER_SECONDS * slowness())
    except UsageError as error:
        logger.warning("cannot ask whether this machine is a clone: %s", error.message)
    if is_refused := layout.name_refusal.exists():
        # Stop claiming the name, or the servers would refuse every further call. The caller still has to read
        # what the cluster knows of this machine's copies of volumes.
        OWN.claimant = None
    return is_refused


def refusal(layout: Layout, identity: MachineIdentity | None) -> Verdict | None:
    """Return the finding for a machine whose name was refused; None for any other."""
    if identity is None or not layout.name_refusal.exists():
        return None
    # Suggest the host name as the new name. If that is the refused name, add the last part of the address.
    name = socket.gethostname().lower().partition(".")[0]
    own = address_file(layout).load()
    if name == identity.node_name.partition(".")[0]:
        name += f"-{own.ip.replace(':', '.').rpartition('.')[2] if own else 2}"
    is_server = identity.role == SERVER
    command = f"h9s {'server' if is_server else 'agent'} --install --as-new-machine --node-name {name}"
    hint = (
        "for a worker, use agent instead of server" if is_server else "it may ask for the workers' join token"
    )
    cause = layout.name_refusal.read_text("utf-8").strip() or f"another machine is {identity.node_name}"
    return fault(
        f"this machine is a clone, so nothing runs here: {cause}",
        f"to make it a new machine, run `{command}`; {hint}\nto keep this one instead, power off the other "
        f"one, and run `rm {layout.name_refusal} && systemctl restart h9s`",
    )


def require_own_name(layout: Layout) -> None:
    """Raise RefusedError with the `refusal`, if there is one."""
    if refused := refusal(layout, MachineIdentity.load(layout.identity)):
        raise RefusedError(str(refused))


def remove_pods(node_name: str, layout: Layout) -> None:
    """End the pods, detach the copies and undo the network, without the cluster. Raises H9sError."""
    proxy = ["h9s.proxy.__main__", "--client-config", str(layout.client_config(PROXY))]
    howbelet = ["h9s.kubelet.__main__", "--node-name", node_name, "--remove-pods"]
    for program in (proxy, howbelet):
        run_to_end([sys.executable, "-m", *program, "--cleanup"])


def become_new(role: Role, options: machine_pb2.MachineConfiguration, layout: Layout) -> str:
    """Set a clone's data aside, and add to the options how it joins the same cluster. Return a sentence about
    that. It may be repeated after an interruption. Raises H9sError."""
    identity = MachineIdentity.load(layout.identity)
    settings = load_settings(layout.configuration, options)
    if identity is None and settings.join:
        return "this machine is already new"
    if identity is None or not layout.name_refusal.exists():
        raise UsageError(
            "--as-new-machine is only for a clone that its cluster has rejected: see `h9s doctor`"
        )
    if settings.node_name == identity.node_name:
        raise UsageError(
            f"another machine is already named {identity.node_name}: choose a new name with --node-name"
        )
    require_valid_name(settings.node_name)
    if layout.client_config(HOWBELET).exists():
        _save_way_to_join(role, options, layout)
        if systemd.is_installed():
            systemd.systemctl("stop", systemd.SERVICE)
        if load_supervisor(layout.supervisor_state) is not None:
            raise UsageError("h9s is still running on this machine: stop it, and run this command again")
        if identity.role != SERVER or load_settings(layout.configuration).worker:
            remove_pods(identity.node_name, layout)
    folder = layout.set_aside / timestamp(SystemClock())
    # The order allows a repeat after an interruption. Without the howbelet's folder, the steps above are
    # skipped, and with the identity and the refusal, the machine still counts as a clone.
    first = [layout.data(HOWBELET)]
    last = [layout.identity, layout.name_refusal]
    others = set(layout.state.iterdir()) - {layout.set_aside, layout.docker_note, *first, *last}
    with usage_error_from_os(f"cannot move the content of {layout.state} aside"):
        folder.mkdir(parents=True, mode=0o700)
        layout.admin_config.unlink(missing_ok=True)
        for path in filter(os.path.lexists, (*first, *sorted(others), *last)):
            path.rename(folder / path.name)
        sync_paths(folder, layout.set_aside, layout.state)
    return f"this machine's data from {identity.node_name} is kept in {folder}"


def _save_way_to_join(role: Role, options: machine_pb2.MachineConfiguration, layout: Layout) -> None:
    """Save the servers and the token with which a clone joins its cluster again. This comes first, because
    without them the next start of a server would found a cluster."""
    settings = load_settings(layout.configuration, options)
    if not options.join:
        own = address_file(layout).load()
        servers = [
            split_address(each)[0] for each in ClientConfig.load(layout.client_config(HOWBELET)).servers
        ]
        hosts = [each for each in servers if not is_local(each)]
        if not hosts and own and own.former:
            # This is a clone of the cluster's only server. The original has the clone's former address.
            hosts = [own.former]
        if not hosts:
            raise UsageError("specify a server of the cluster with --join ADDRESS")
        options.join.extend(format_address(each, settings.ports.join) for each in hosts)
    if layout.join_tokens.exists() and not options.token_file:
        token = load_tokens(layout.join_tokens).of(role)
    else:
        token = read_token(settings.token_file, prompt="Join token")
    require_token(token)
    with usage_error_from_os(f"cannot write {layout.token}"):
        write_private(layout.token, f"{token}\n".encode())
    options.token_file = str(layout.token)
    save_options(layout.configuration, options)
