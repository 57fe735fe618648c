"""`h9s server`: founds a cluster, or adds this machine to the servers of one."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Any

import click

from h9s.api.backups.backups import url_problem
from h9s.api.network.cluster_network import TRANSPORTS
from h9s.machine.backups.from_target import TargetBackup
from h9s.machine.identity import SERVER
from h9s.machine.options import configuration_of, shared_options
from h9s.machine.start import start
from h9s.machine_parts.settings import STATE_METRICS, STORAGE_CLASSES
from h9s.restic.credentials import ask_for_missing, credential_options, read_files
from h9s.restic.process import require_program


@click.command()
@shared_options
@click.option(
    "--agent-token-file",
    metavar="FILE",
    help="The file with the worker join token for a new cluster. Default: a random token.",
)
@click.option(
    "--worker/--no-worker", default=None, help="Whether this server also runs pods.  [default: yes]"
)
@click.option(
    "--vip", metavar="ADDRESS", help="A virtual IP address that is always assigned to one healthy server."
)
@click.option(
    "--transport",
    type=click.Choice(TRANSPORTS),
    help="How a new cluster carries pod traffic between machines.  [default: direct, or wireguard if the "
    "address is public]",
)
@click.option(
    "--trusted-network",
    "trusted_networks",
    multiple=True,
    metavar="CIDR",
    help="A network that is allowed to route to the pods and cluster IPs of a new cluster. Repeatable.",
)
@click.option(
    "--default-storage",
    type=click.Choice(STORAGE_CLASSES),
    help="The cluster's default storage class, for new claims that do not specify one.  [default: unchanged, "
    "initially local-path]",
)
@click.option(
    "--state-metrics",
    type=click.Choice(STATE_METRICS),
    help="Who can read the object state metrics (kube_*) on the controller manager's metrics port.  "
    "[default: local]",
)
@click.option(
    "--kubeconfig/--no-kubeconfig",
    default=None,
    help="Whether to add a context to $KUBECONFIG or ~/.kube/config.  [default: unchanged, initially yes]",
)
@click.option(
    "--restore",
    metavar="URL|FILE",
    help="Create a new cluster from a backup target, including all volumes, or from the state snapshot FILE. "
    "A state snapshot requires the old cluster's server join token.",
)
@click.option(
    "--backup", metavar="NAME", help="The backup to restore from the target.  [default: the newest]"
)
@click.option(
    "--wait-for-nodes",
    type=click.IntRange(1, 10_000),
    metavar="N",
    help="Restore the volumes once this many nodes are ready.  [default: as many as the backup had]",
)
@credential_options
@click.option(
    "--adopt",
    type=click.Path(path_type=Path, exists=True),
    metavar="PATH",
    help="Adopt the server that is already running here with this apiserver.yaml, or the whole local cluster "
    "in this state directory.",
)
def command(
    install: bool, kubeconfig: bool | None, restore: str | None, adopt: Path | None, **options: Any
) -> None:
    """Run a server: an apiserver, a gateway, a scheduler and a controller manager. A server also runs pods.

    Without --join, the first start creates a cluster and prints the join commands for other machines. Options
    are saved in /etc/h9s/config.yaml, so you do not need to repeat them.
    """
    if restore is not None and options["join"]:
        raise click.UsageError(
            "--restore creates a cluster and --join joins one, so they cannot be used together"
        )
    if adopt is not None and (restore is not None or options["join"]):
        raise click.UsageError(
            "--adopt continues an existing cluster, so it cannot be used with --join or --restore"
        )
    backup = _backup_of(restore, options)
    as_new_machine = options.pop("as_new_machine")
    start(
        SERVER,
        configuration_of(options),
        install=install,
        as_new_machine=as_new_machine,
        backup=backup,
        adopt=adopt,
        kubeconfig=kubeconfig,
    )


def _backup_of(restore: str | None, options: dict[str, Any]) -> Path | TargetBackup | None:
    """Return the state snapshot or the backup that --restore names, and remove the options for a target from
    `options`."""
    keys = read_files(options)
    name = options.pop("backup")
    nodes = options.pop("wait_for_nodes")
    # A file is a state snapshot. A folder or a URL is a backup target.
    if restore is None or (os.path.exists(restore) and not os.path.isdir(restore)):
        if keys or name or nodes:
            raise click.UsageError(
                "--backup, --wait-for-nodes and a target's keys are only for --restore URL"
            )
        return None if restore is None else Path(restore)
    if os.path.isdir(restore):
        restore = os.path.abspath(restore)
    elif ":" not in restore.partition("/")[0]:
        raise click.UsageError(f"--restore: {restore!r} does not exist")
    if problem := url_problem(restore):
        raise click.UsageError(f"the URL of --restore {problem}")
    # Reading a target takes restic.
    require_program()
    ask_for_missing(restore, keys, is_new=False)
    return TargetBackup(restore, keys, name or "", nodes)
