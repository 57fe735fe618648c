"""`h9s up`: a cluster of several processes on this machine."""

from __future__ import annotations

import asyncio
import shutil
from pathlib import Path
from typing import Any

import click

from h9s.config import ClientConfig
from h9s.errors import UsageError
from h9s.ingress.acme.settings import acme_options
from h9s.ingress.settings import class_option, request_options
from h9s.local_cluster.bring_up import bring_up
from h9s.local_cluster.layout import Layout, context_name, default_state_dir
from h9s.local_cluster.settings import DEFAULT_WORKERS, RUNTIMES, RequestedSettings
from h9s.local_cluster.summary import up_summary
from h9s.machine_parts.kubeconfigs.user_context import UserContext
from h9s.machine_parts.layout import DEFAULT_BASE_PORT
from h9s.programs.progress import Progress


@click.command("up")
@click.option(
    "--workers", type=int, help=f"The number of workers.  [default: unchanged, initially {DEFAULT_WORKERS}]"
)
@click.option("--runtime", type=click.Choice(RUNTIMES), help="The container runtime.  [default: auto]")
@click.option(
    "--base-port",
    type=int,
    help=f"The first port of the range that h9s uses.  [default: unchanged, initially {DEFAULT_BASE_PORT}]",
)
@click.option("--no-example", is_flag=True, help="Do not create the example Deployment `hello`.")
@click.option(
    "--ingress/--no-ingress",
    default=None,
    help="Whether to run howbe-ingress, which requires HAProxy.  [default: unchanged, initially no]",
)
@class_option
@request_options
@acme_options
@click.option(
    "--device",
    "devices",
    multiple=True,
    metavar="NAME=PATH",
    help="Offer devices as h9s.io/NAME, such as serial=/dev/ttyUSB*. Repeatable.  [default: unchanged]",
)
@click.option(
    "--kubeconfig/--no-kubeconfig",
    default=None,
    help="Whether to add a context to $KUBECONFIG or ~/.kube/config.  [default: unchanged, initially yes]",
)
@click.option(
    "--state-dir",
    type=click.Path(path_type=Path, file_okay=False),
    default=default_state_dir,
    show_default="~/.h9s",
    help="The directory that holds all files of the cluster.",
)
def command(no_example: bool, kubeconfig: bool | None, state_dir: Path, **options: Any) -> None:
    """Start or resume a local cluster on this machine, with a control plane, workers and an example
    application.

    If the cluster is already running, only missing processes are started. The runtime auto uses Docker if a
    Docker Engine responds, and plain processes otherwise.

    When h9s adds its context to your `~/.kube/config`, the rest of the file is kept, and a damaged or
    read-only file is left alone. If the name is taken, the context is `h9s-2`; with `h9s up --state-dir
    ~/shop`, it is `h9s-shop`. Removing the current context leaves no context selected, so that no command
    reaches another cluster by mistake.
    """
    if options["acme_ca_file"]:
        options["acme_ca_file"] = str(Path(options["acme_ca_file"]).expanduser().absolute())
    # The options are named like the fields of RequestedSettings. A repeatable option that is not given is ().
    given = {name: value for name, value in options.items() if value != ()}
    requested = RequestedSettings(**given, gateways=True)
    state_dir = state_dir.expanduser().resolve()
    click.echo(f"h9s in {state_dir}")
    try:
        running = asyncio.run(bring_up(state_dir, requested, example=not no_example, progress=Progress()))
    except KeyboardInterrupt:
        click.echo("processes that were started keep running; `h9s down` stops them", err=True)
        raise
    has_context = _add_context(running.cluster.layout, kubeconfig)
    howbectl = shutil.which("howbectl")
    click.echo(
        up_summary(
            running,
            is_default=state_dir == default_state_dir().resolve(),
            on_path=howbectl is not None and Path(howbectl).resolve().parent == running.cluster.programs,
            has_context=has_context,
        )
    )


def _add_context(layout: Layout, is_wanted: bool | None) -> bool:
    """Add the cluster's context to the user's kubeconfig if that is wanted, and return whether the kubeconfig
    leads to the cluster now. The cluster runs in any case."""
    context = UserContext(layout.state_dir)
    is_added = False
    try:
        if context.choose(is_wanted):
            admin = ClientConfig.load(layout.admin_config)
            with Progress().step("kubeconfig") as step:
                step.result = context.add(
                    admin, layout.local_api_address, name=context_name(layout.state_dir)
                )
            is_added = True
            # Earlier starts may have added the context to other files too.
            context.refresh(admin, layout.local_api_address)
    except UsageError as error:
        click.echo(f"warning: a kubeconfig was not changed: {error.message}", err=True)
    return is_added
