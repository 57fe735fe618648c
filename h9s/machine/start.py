"""Starts `h9s server` and `h9s agent`: in the foreground, or as a systemd service."""

from __future__ import annotations

import asyncio
import os
import sys
from pathlib import Path

import click

from h9s._pb import machine_pb2
from h9s.clock import SystemClock
from h9s.concurrency.time_limit import time_limit
from h9s.diagnosis.verdict import Verdict
from h9s.errors import H9sError, UsageError
from h9s.files.durable import write_private
from h9s.machine import clones, default_storage, environment, systemd
from h9s.machine.backups.from_target import TargetBackup
from h9s.machine.checks.engine import ask_engine, engine_address, without_live_restore
from h9s.machine.checks.finding import refuse
from h9s.machine.checks.preflight import ingress_findings, uses_engine
from h9s.machine.configuration_file import save_options
from h9s.machine.docker_settings import DAEMON_JSON, enable_live_restore, may_enable
from h9s.machine.firewall.commands import open_firewalls
from h9s.machine.identity import SERVER, WORKER, MachineIdentity, Role
from h9s.machine.ingress_ports import proxy_findings
from h9s.machine.join_commands import introduction
from h9s.machine.joining.tokens import JoinTokens
from h9s.machine.pace import await_on_this_machine, slowness
from h9s.machine.readiness import await_gateway, await_ready
from h9s.machine.server_calls import client_configs, find_leader, load_client_config, open_client
from h9s.machine.service import StartRequest, run
from h9s.machine.supervisor.state import load_supervisor
from h9s.machine.takeover.replacement import await_replacement
from h9s.machine.takeover.takeover import Takeover, add_options, find_takeover
from h9s.machine_parts.kubeconfigs.user_context import UserContext
from h9s.machine_parts.layout import Layout
from h9s.machine_parts.settings import MachineSettings, load_settings

#: How long `--install` waits for a server to answer. After that, it leaves the waiting to the service.
_ANSWER_SECONDS = 60.0
_COMMANDS: dict[Role, str] = {SERVER: "server", WORKER: "agent"}


def start(
    role: Role,
    options: machine_pb2.MachineConfiguration,
    *,
    install: bool,
    as_new_machine: bool = False,
    backup: Path | TargetBackup | None = None,
    adopt: Path | None = None,
    kubeconfig: bool | None = None,
) -> None:
    """Run this machine as a server or a worker, or let systemd do so. `adopt` is the value of `--adopt`: what
    a new machine takes over. Raises H9sError."""
    if os.geteuid() != 0:
        raise UsageError("this command requires root; `h9s up` runs a local cluster without root")
    layout = Layout()
    if as_new_machine:
        if backup is not None or adopt is not None:
            raise UsageError(
                "--as-new-machine joins the same cluster again, so it cannot be used with --restore or "
                "--adopt"
            )
        environment.load(layout.environment, changes=environment.inherited())
        click.echo(clones.become_new(role, options, layout))
    elif install:
        clones.require_own_name(layout)
    takeover = None
    if adopt is not None and layout.identity.exists():
        click.echo("This machine already belongs to a cluster, so there is nothing to adopt")
    elif adopt is not None:
        takeover = find_takeover(adopt, role=role)
        add_options(options, takeover.options(), file=layout.configuration)
    settings = load_settings(layout.configuration, options)
    if role == SERVER and settings.vip and settings.external_address:
        raise UsageError("a node can have only one external address: choose --vip or --external-address")
    chooses_storage = role == SERVER and _chooses_storage(options, settings, layout, install=install)
    if chooses_storage:
        default_storage.require_possible(settings)
    if settings.token_file == "-":
        # Standard input cannot be read again.
        options.ClearField("token_file")
    request = StartRequest(role, options, settings, layout, backup, takeover, kubeconfig)
    if takeover is not None:
        _explain_takeover(takeover, settings)
    if install:
        _install(request, chooses_storage=chooses_storage)
    else:
        if backup is not None or adopt is not None or as_new_machine:
            # The supervisor starts itself again after an upgrade, and must not restore or take over again
            # then.
            sys.argv = [sys.argv[0], _COMMANDS[role]]
        # The choice of --kubeconfig is saved too, so the restart after an upgrade need not repeat it.
        sys.argv = [word for word in sys.argv if word not in ("--kubeconfig", "--no-kubeconfig")]
        # Show the tokens only on a terminal. A service's output goes to a log, which more people may read.
        run(
            request,
            on_set_up=lambda identity: _introduce(request, identity, shows_tokens=sys.stdout.isatty()),
        )


def _introduce(request: StartRequest, identity: MachineIdentity, *, shows_tokens: bool) -> None:
    click.echo(introduction(identity, request.current_settings(), request.layout, shows_tokens=shows_tokens))


def _chooses_storage(
    options: machine_pb2.MachineConfiguration, settings: MachineSettings, layout: Layout, *, install: bool
) -> bool:
    """Return whether a person chooses the default storage class with this start.

    Only then is the start refused if the machine cannot store such volumes. An ordinary start of the service
    is not, because a kernel without the DRBD module must not cost the cluster a server.
    """
    is_given = bool(options.default_storage)
    # The setting is pending if it has a value that has not been applied to the cluster yet.
    if default_storage.is_pending(settings.default_storage, layout):
        return is_given or install or not layout.identity.exists()
    return is_given and install


def _install(request: StartRequest, *, chooses_storage: bool) -> None:
    """Set up the machine, let systemd run it, and wait until it is ready."""
    settings, layout = request.settings, request.layout
    identity = request.load_identity()
    is_new = identity is None
    variables = environment.inherited()
    environment.load(layout.environment, changes=variables)

    if identity is not None:
        _require_possible_change(request, identity)
        # Other changes wait until the user restarts h9s. New addresses are applied at once, since the machine
        # has probably lost contact with its cluster.
        restarts = request.redirect() and systemd.is_installed()
    else:
        restarts = False
        identity = _set_up_or_postpone(request)
        if identity is not None:
            settings = request.current_settings()
            _introduce(request, identity, shows_tokens=True)

    if chooses_storage and request.options.default_storage:
        # Save this option first, so that it does not count among the changes that need a restart.
        chosen = machine_pb2.MachineConfiguration(default_storage=settings.default_storage)
        save_options(layout.configuration, chosen)
    changed = _save_options_and_variables(request, variables)
    if identity is not None and (note := request.add_context(is_new=is_new)):
        click.echo(note)
    if uses_engine(settings, request.role):
        _set_live_restore(layout)
    if not (is_new or restarts):
        for path in changed:
            click.echo(f"{path} has changed: run `systemctl restart h9s` to apply it")
    # If h9s still runs with the old settings, do not wait for its node: the change may be what repairs it.
    is_outdated = bool(changed) and not restarts and load_supervisor(layout.supervisor_state) is not None

    systemd.install(program=Path(sys.argv[0]).absolute(), command=_COMMANDS[request.role])
    if restarts:
        _restart(layout)
    if identity is None:
        click.echo(f"no server responds yet at {', '.join(settings.join)}: the service keeps trying")
        return

    if request.takeover is not None:
        asyncio.run(await_replacement(identity, layout))
    _await_ready_and_open_firewalls(identity, settings, layout, awaits_node=not is_outdated)
    if chooses_storage:
        asyncio.run(default_storage.apply_now(settings.default_storage, layout))
        click.echo(f"new claims get the class {settings.default_storage}")
    if is_new and identity.role == SERVER:
        asyncio.run(await_gateway(settings, layout))
    if not is_outdated:
        click.echo(f"{identity.node_name} is ready")


def _require_possible_change(request: StartRequest, identity: MachineIdentity) -> None:
    """Raise H9sError if a machine that is already in a cluster cannot take the new options."""
    if request.options.ingress:
        refuse(
            ingress_findings(request.layout) or asyncio.run(_rival_proxy_findings(request.layout)),
            role=request.role,
        )
    if request.options.node_name not in ("", identity.node_name):
        raise UsageError(f"this machine has joined as {identity.node_name}, and a node cannot be renamed")


def _set_up_or_postpone(request: StartRequest) -> MachineIdentity | None:
    """Set up a new machine, and return its identity. If no server answers, save the token so that the service
    can keep trying, and return None."""
    layout = request.layout
    tokens = request.prepare()
    if systemd.is_installed():
        # The service may be waiting for a server, and would then set up this machine at the same time.
        systemd.systemctl("stop", systemd.SERVICE)
    identity = asyncio.run(_set_up_soon(request, tokens))
    if identity is None:
        layout.etc.mkdir(parents=True, exist_ok=True)
        write_private(layout.token, f"{tokens.server or tokens.worker}\n".encode())
        request.options.token_file = layout.token.name
        if request.role == SERVER:
            UserContext(layout.etc).postpone(request.kubeconfig)
    return identity


def _save_options_and_variables(request: StartRequest, variables: dict[str, str]) -> list[Path]:
    """Save the options and the environment variables for the service. Return the files that have changed."""
    layout = request.layout
    changed = [layout.configuration] if request.save_options() else []
    if environment.save(layout.environment, variables):
        changed.append(layout.environment)
        click.echo(f"{layout.environment}: the service gets {', '.join(sorted(variables))} as they are here")
    return changed


def _await_ready_and_open_firewalls(
    identity: MachineIdentity, settings: MachineSettings, layout: Layout, *, awaits_node: bool
) -> None:
    try:
        for warning in asyncio.run(await_ready(identity, settings, layout, awaits_node=awaits_node)):
            click.echo(f"warning: {warning}", err=True)
    except H9sError:
        # A firewall that h9s may not change is a likely cause, so tell the user what it must allow.
        try:
            _open_firewalls(identity, settings, layout)
        except (H9sError, OSError) as error:
            click.echo(f"warning: the firewall was not checked: {error}", err=True)
        raise
    _open_firewalls(identity, settings, layout)


async def _rival_proxy_findings(layout: Layout) -> list[Verdict]:
    """Return a fault if a stack's proxy already uses the Ingress' ports. If no leader answers, this check is
    skipped, because howbe-ingress repeats it later."""
    if (config := load_client_config(client_configs(layout))) is None:
        return []
    async with open_client(config, clock=SystemClock(), name="h9s") as client:
        return await proxy_findings(client, layout) if await find_leader(client, config.servers) else []


def _restart(layout: Layout) -> None:
    """Restart the service, and wait until it has adapted the machine's files."""
    click.echo("restarting h9s with the new addresses; pods keep running")
    systemd.systemctl("restart", systemd.SERVICE)

    async def missing() -> str:
        return "" if load_supervisor(layout.supervisor_state) else "its components; `h9s doctor` shows why"

    asyncio.run(await_on_this_machine(missing, what="h9s to start"))


def _open_firewalls(identity: MachineIdentity, settings: MachineSettings, layout: Layout) -> None:
    for line in asyncio.run(open_firewalls(identity, settings, layout)):
        click.echo(line)


def _set_live_restore(layout: Layout) -> None:
    """Let pods survive a restart of Docker, or say why they will not."""
    engine = asyncio.run(ask_engine(engine_address(), clock=SystemClock()))
    if may_enable(engine) and enable_live_restore(note=layout.docker_note):
        click.echo(f"{DAEMON_JSON}: added live-restore, so that pods survive a restart of Docker")
    elif engine.error:
        click.echo(f"warning: live-restore was not checked: {engine.error}. Run this command again", err=True)
    elif not engine.live_restore:
        click.echo(f"warning: {without_live_restore(engine)}", err=True)


async def _set_up_soon(request: StartRequest, tokens: JoinTokens) -> MachineIdentity | None:
    """Set up the machine and return its identity, or None if no server answers."""
    # A restore and a takeover get no timeout: they wait for no server, and their time depends on the data.
    waits = request.backup is None and request.takeover is None
    seconds = _ANSWER_SECONDS * slowness() if waits else None
    try:
        async with time_limit(seconds):
            return await request.set_up(tokens)
    except TimeoutError:
        return None


def _explain_takeover(takeover: Takeover, settings: MachineSettings) -> None:
    """Say what the takeover will change. If a person is at the terminal, let them stop it."""
    click.echo("What changes:")
    for line in takeover.describe(settings):
        click.echo(f"- {line}")
    if sys.stdin.isatty():
        click.confirm("Continue?", default=True, abort=True)
