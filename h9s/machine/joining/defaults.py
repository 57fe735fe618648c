"""Gives a machine that joins or is restored the cluster's defaults, as far as they fit it.

They are saved in its config.yaml, and are its own settings from then on.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from dataclasses import replace

import click

from h9s._pb.cluster_settings_pb2 import MachineDefaults
from h9s._pb.machine_pb2 import MachineConfiguration
from h9s.api.machines.machine_defaults import FIELDS, as_options, only
from h9s.client.client import Client
from h9s.client.cluster.cluster_settings import read_cluster_settings
from h9s.diagnosis.verdict import Verdict
from h9s.errors import UsageError, usage_error_from_os
from h9s.files.durable import replace_file
from h9s.machine.checks.preflight import ingress_findings, vip_error
from h9s.machine.configuration_file import save_options
from h9s.machine.identity import SERVER, Role
from h9s.machine.joining.addresses import find_address
from h9s.machine.pace import slowness
from h9s.machine_parts.layout import Layout
from h9s.machine_parts.settings import MachineSettings

#: How long the first server of a new cluster may take to store its defaults after its apiserver answers.
_FOUNDING_SECONDS = 30.0
_INTERVAL_SECONDS = 0.25


async def await_defaults(client: Client) -> MachineDefaults:
    """Return the cluster's defaults. If it has none, this prints a warning and returns empty ones."""
    deadline = client.clock.monotonic() + _FOUNDING_SECONDS * slowness()
    while not (stored := await read_cluster_settings(client)).spec.HasField("machine_defaults"):
        if client.clock.monotonic() > deadline:
            warn(
                "the cluster has no defaults for new machines until all servers run `h9s server`. This "
                "machine has only the --vip, --ingress and --acme options that you specified"
            )
            break
        await asyncio.sleep(_INTERVAL_SECONDS)
    return stored.spec.machine_defaults


def wanted_defaults(defaults: MachineDefaults, settings: MachineSettings, role: Role) -> MachineDefaults:
    """Return the defaults that apply to this machine, and that its own settings leave open."""
    # `given` are the settings that the user has chosen, and `cluster_defaults` turns inheriting on or off.
    names = set(FIELDS) - settings.given if settings.cluster_defaults else set()
    runs_ingress = settings.ingress
    if role == SERVER:
        runs_ingress = settings.worker and (defaults.ingress if "ingress" in names else settings.ingress)
    else:
        # Only servers inherit these two.
        names -= {"vip", "ingress"}
    if not runs_ingress:
        # All other defaults are about the ingress.
        names &= {"vip"}
    if settings.acme.ca_file or settings.acme.server not in ("", defaults.acme_server):
        # This machine has its own CA file, or uses another ACME server than the cluster's.
        names -= {"acme_ca"}
    return only(defaults, names)


def take_defaults(
    defaults: MachineDefaults,
    settings: MachineSettings,
    layout: Layout,
    *,
    role: Role,
    rivals: Sequence[Verdict] = (),
) -> MachineDefaults:
    """Save the defaults that fit this machine and return them. Print what it takes and what it leaves out.

    `rivals` are findings about a stack's proxy that already uses the Ingress' ports. The call blocks, and
    must not run in an event loop's thread.
    """
    taken = wanted_defaults(defaults, settings, role)
    if taken.vip and (problem := _vip_problem(replace(settings, vip=taken.vip))):
        warn(f"skipped --vip {taken.vip}: {problem}")
        taken.vip = ""
    if taken.ingress and (findings := [*rivals, *ingress_findings(layout)]):
        # The Ingress' other options are still saved, so that the command in the warning is enough later.
        warn(
            f"skipped --ingress: {'; '.join(each.cause for each in findings)}. When that is fixed, run "
            "`h9s server --install --ingress`"
        )
        taken.ingress = False
    if options := as_options(taken, ca_file=str(layout.acme_ca)):
        try:
            _save(taken, layout)
        except UsageError as error:
            warn(f"skipped {as_options(taken)}: {error.message}")
            return MachineDefaults()
        click.echo(f"{layout.configuration}: inherited the cluster's {options}")
    has_ingress = settings.worker and (settings.ingress or taken.ingress)
    if taken.vip and defaults.ingress and not has_ingress and not rivals:
        warn(f"Ingresses do not respond at {taken.vip} while this server holds that address")
    return taken


def warn(text: str) -> None:
    """Print a warning for the person who sets up this machine."""
    click.echo(f"warning: {text}", err=True)


def _vip_problem(settings: MachineSettings) -> str:
    if settings.external_address:
        return "this server has an --external-address"
    return vip_error(settings, find_address(replace(settings, vip="")))


def _save(taken: MachineDefaults, layout: Layout) -> None:
    values = {field.name: value for field, value in taken.ListFields()}
    if certificates := values.pop("acme_ca", ""):
        with usage_error_from_os(f"cannot write {layout.acme_ca}"):
            layout.etc.mkdir(parents=True, exist_ok=True)
            replace_file(layout.acme_ca, certificates.encode(), mode=0o644)
        values["acme_ca_file"] = layout.acme_ca.name
    save_options(layout.configuration, MachineConfiguration(**values))
