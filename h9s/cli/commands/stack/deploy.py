"""`howbectl stack deploy|check`: the commands that read Compose files."""

from __future__ import annotations

import os
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING

import click

from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.cli.commands.stack.arguments import named_stack, waiting_options
from h9s.cli.completion import complete_files
from h9s.cli.errors import print_warning
from h9s.cli.options import command, if_revision_option, pass_session
from h9s.cli.plans import Question
from h9s.cli.printers.objects import print_reports
from h9s.cli.session import Session
from h9s.cli.stacks.waiting import wait_for_services
from h9s.errors import UsageError
from h9s.stacks.members import (
    Workload,
    service_of,
)
from h9s.syntax.control_characters import printable

if TYPE_CHECKING:
    from h9s._pb.docker_view_pb2 import StackOptions
    from h9s.client.client import Client
    from h9s.compose import Build, Conversion, Project
    from h9s.stacks.members import Stack


@command("deploy")
@click.argument("name", required=False, metavar="[STACK]")
@click.option(
    "-c",
    "--compose-file",
    "-f",
    "--file",
    "files",
    multiple=True,
    metavar="FILE",
    shell_complete=complete_files,
    help="A Compose file, or - for standard input. Later files override earlier ones. Default: compose.yaml"
    " and compose.override.yaml, or docker-compose.yml.",
)
@click.option(
    "--profile", "profiles", multiple=True, metavar="NAME", help="Also run this profile's services."
)
@click.option(
    "--env-file",
    "env_files",
    multiple=True,
    metavar="FILE",
    shell_complete=complete_files,
    help="Read the values of ${VARIABLES} from this file instead of .env.",
)
@click.option(
    "--prune", "--remove-orphans", is_flag=True, help="Remove services that are not in the Compose files."
)
@click.option(
    "--unmount-volumes", is_flag=True, help="Allow unmounting volumes that were removed from a service."
)
@click.option(
    "--build/--no-build",
    default=True,
    help="Build the images of services that have `build`. With --no-build, they run their `image` instead.",
)
@click.option("--pull", is_flag=True, help="Pull the images, and update the services that have a newer one.")
@click.option(
    "--docker-socket",
    metavar="cluster|machine",
    help=(
        "What a mounted docker.sock shows. With `cluster`, it is a read-only view of all stacks, and Traefik"
        " runs as it is; `cluster=SERVICE,...` chooses services. Default: the Docker of the service's"
        " machine."
    ),
)
@click.option(
    "--routing",
    type=click.Choice(["proxy", "ingress"]),
    help=(
        "Leave Traefik's labels to the Traefik that runs, or turn them into Ingresses. Default: proxy if one"
        " runs and the stack has no Ingresses yet."
    ),
)
@click.option(
    "--share-networks",
    metavar="NAME,...",
    multiple=True,
    help="Let other stacks join these networks as STACK_NAME.",
)
@click.option(
    "--harmless-middlewares",
    metavar="NAME,...",
    help=(
        "Traefik middlewares and TLS options that do not restrict access. Routes that use them are served"
        " as Ingresses without them."
    ),
)
@click.option(
    "--print",
    "only_print",
    is_flag=True,
    help="Print the manifests instead of deploying them. This needs no cluster.",
)
@click.option(
    "--dry-run", is_flag=True, help="Show what would change, without changing or building anything."
)
@click.option(
    "--plan", is_flag=True, help="Show what would happen, as `howbectl plan` does. Nothing is built."
)
@if_revision_option
@waiting_options
@click.option("-q", "--quiet", is_flag=True, help="Print only warnings and errors.")
@pass_session
def deploy_command(
    session: Session,
    name: str | None,
    files: tuple[str, ...],
    profiles: tuple[str, ...],
    env_files: tuple[str, ...],
    prune: bool,
    unmount_volumes: bool,
    build: bool,
    pull: bool,
    only_print: bool,
    dry_run: bool,
    plan: bool,
    if_revision: int | None,
    detach: bool,
    timeout: float,
    quiet: bool,
    question: Question | None = None,
    docker_socket: str | None = None,
    routing: str | None = None,
    share_networks: tuple[str, ...] = (),
    harmless_middlewares: str | None = None,
) -> None:
    """Create or update a stack, and wait until its services are up.

    All changes are made together, or none is. Stopped services are started.

    Without STACK, the name is the file's `name`, or that of its folder. The stack remembers --docker-socket,
    --routing, --share-networks and --harmless-middlewares until you give them again.

    A deploy can only detect that a tag points to a new image if you may create pods. With --pull or
    `pull_policy: always`, the nodes pull the image even in a dry run. Port conflicts with other namespaces
    are checked only if you may list all Services.

    A Compose file is limited to 1 MiB and 2,000 ports, and a stack to 500 services and 1.4 MiB of objects.

    The manifests of --print are meant for h9s. Kubernetes ignores their h9s.io annotations, and never starts
    the pods of a service with `depends_on`.

    \b
    howbectl stack deploy -c compose.yaml shop
    howbectl stack deploy -c compose.yaml -c production.yaml --prune shop
    howbectl stack deploy --print shop | howbectl apply -f -
    """
    from h9s import compose
    from h9s._pb.docker_view_pb2 import StackOptions
    from h9s.cli.reporter import TerminalReporter
    from h9s.cli.stacks.deployment import StackDeployment
    from h9s.stacks.deploy_plan import verb_of
    from h9s.stacks.deployed import read_externals
    from h9s.stacks.deploying.volumes import StackVolumes
    from h9s.stacks.proxies import read_surroundings

    needs_cluster = plan or if_revision or pull
    if only_print and needs_cluster:
        raise UsageError("--print asks no cluster: leave out --plan, --if-revision and --pull")
    # A Question asks for a plan instead of a deploy. `howbectl plan` passes its own for a Compose file.
    question = Question() if plan else question
    project = _read_project(name, files, profiles, env_files)
    stack = named_stack(session, project.name if name is None else name)
    builds = compose.builds(project, stack=stack.name) if build else []
    options = StackOptions(
        docker_socket=docker_socket,
        routing=routing,
        shared_networks=",".join(share_networks) if share_networks else None,
        harmless_middlewares=harmless_middlewares,
    )
    if only_print:
        _print_manifests(project, stack, builds, options, with_namespace=not session.explicit_namespace)
        return

    async def work(client: Client) -> int:
        volumes = await StackVolumes.read(client, stack, timeout=timeout, reporter=TerminalReporter(quiet))
        surroundings = await read_surroundings(client, stack, options)
        deployment = StackDeployment(
            client,
            stack,
            project,
            builds,
            prune,
            quiet,
            volumes,
            unmount_volumes,
            if_revision,
            pull,
            surroundings,
            externals=await read_externals(client, stack, project),
        )
        # The map of built images is empty, because none is built yet. This conversion of the project into
        # objects gives the warnings and the order of the services.
        conversion = deployment.conversion({})
        _print_warnings(conversion)
        volumes.warn_of_changes(conversion)
        if question is not None:
            return await question.answer(client, deployment.preview)
        claims_before = set(volumes.claims)
        done = await (deployment.check() if dry_run else deployment.run())
        if not quiet:
            # Claims that get files are created before the final plan is made. The plan sees them as existing,
            # but the user must see them as created.
            early = [(PersistentVolumeClaim, each) for each in volumes.claims.keys() - claims_before]
            reports = [
                (s.message, "created" if (type(s.message), s.message.metadata.name) in early else verb_of(s))
                for s in done.steps
            ]
            print_reports(reports, dry_run="server" if dry_run else "none")
            for note in done.ties.notes:
                click.echo(printable(note), err=True)
        if done.orphans:
            print_warning(
                f"services that the files do not have stay without --prune: {', '.join(done.orphans)}"
            )
        if not (dry_run or detach):
            await wait_for_services(
                client, stack, conversion.order, timeout=timeout, has_changed=done.has_changes, quiet=quiet
            )
            await volumes.tell_of_unnamed()
            if conversion.losses and not quiet:
                print_warning(f"the stack does less than in Docker: see the lines with {compose.LOST} above")
        return 0

    click.get_current_context().exit(session.run(work))


def _print_manifests(
    project: Project, stack: Stack, builds: Sequence[Build], options: StackOptions, *, with_namespace: bool
) -> None:
    """Print the stack's manifests for --print, and warn of everything that only a deploy would do."""
    from h9s import compose
    from h9s.api.manifests.codec import to_yaml
    from h9s.compose.files import is_empty, shown
    from h9s.stacks.host_folders import written_paths
    from h9s.stacks.proxies import assumed_surroundings
    from h9s.stacks.writing import namespace_of

    conversion = compose.convert(
        project,
        stack=stack.name,
        namespace=stack.namespace,
        deployed=compose.Deployed(surroundings=assumed_surroundings(options)),
    )
    _print_warnings(conversion)
    if filled := [each for each in conversion.folders if not is_empty(each.path)]:
        pairs = ", ".join(f"{each.claim} {shown(each.path)}" for each in filled)
        print_warning(f"--print moves no files: first run `howbectl volume push` for {pairs}")
    if paths := written_paths(conversion.objects):
        print_warning(
            f"--print ties no service to the machine that has {', '.join(paths)}: only a deploy does"
        )
    for each in builds:
        print_warning(f"--print builds nothing: service {each.service} needs the image {each.image}")
    workloads = (each for each in conversion.objects if isinstance(each, Workload))
    if gated := [service_of(each) for each in workloads if each.spec.template.spec.scheduling_gates]:
        print_warning(
            f"only h9s acts on depends_on. On Kubernetes, the pods of {', '.join(gated)} would stay"
            " Pending: remove depends_on before you print manifests for it"
        )
    namespaces = [namespace_of(stack)] if with_namespace else []
    click.echo("---\n".join(to_yaml(each) for each in (*namespaces, *conversion.objects)), nl=False)


def _print_warnings(conversion: Conversion) -> None:
    """Print the warnings of a conversion. Those about lost functions come last, where the user sees them."""
    from h9s.compose import LOST

    for note in conversion.notes:
        print_warning(note)
    for loss in conversion.losses:
        print_warning(f"{LOST}: {loss}")


@command("check")
@click.argument("folder", default=".", type=click.Path(exists=True, file_okay=False, path_type=Path))
@click.option(
    "--profile", "profiles", multiple=True, metavar="NAME", help="Also check this profile's services."
)
@click.option(
    "--env-file",
    "env_files",
    multiple=True,
    metavar="FILE",
    shell_complete=complete_files,
    help="Read the values of ${VARIABLES} for all stacks from this file instead of their .env.",
)
@click.option("--notes", is_flag=True, help="Also show harmless differences from Docker.")
@click.option(
    "-o", "--output", type=click.Choice(["text", "json", "yaml"]), default="text", help="The output format."
)
@pass_session
def check_command(
    _session: Session,
    folder: Path,
    profiles: tuple[str, ...],
    env_files: tuple[str, ...],
    notes: bool,
    output: str,
) -> None:
    """Check whether the stacks in a folder would run on h9s. This needs no cluster.

    The result for each stack is that it runs, loses a function, or is refused. The stacks are checked
    together, as one installation. The output lists the commands that deploy them, in the order in which to
    run them. Images and machines are not checked.

    A folder with a compose.yaml or docker-compose.yml is a stack. In other folders, each YAML file with
    `services` is one, unless another includes or extends it. Hidden folders and links to folders are left
    out. The limits are 1,000 stacks and 100,000 folders.

    The exit code is 0 if all stacks run, 3 if one loses a function, and 1 if one is refused.
    """
    from h9s.cli.stacks.checking import print_check
    from h9s.stacks.installation.check import check_installation
    from h9s.stacks.installation.search import find_stacks

    found, skipped = find_stacks(folder, environment=os.environ, env_files=env_files, profiles=profiles)
    click.get_current_context().exit(print_check(check_installation(found), skipped, output, notes=notes))


def _read_project(
    name: str | None, files: Sequence[str], profiles: Sequence[str], env_files: Sequence[str]
) -> Project:
    from h9s import compose

    if files.count("-") > 1:
        raise UsageError("standard input can be read only once")
    if "" in files:
        raise UsageError("-c names no file")
    return compose.read_project(
        files or compose.default_files(Path.cwd(), os.environ),
        environment=os.environ,
        env_files=env_files,
        profiles=profiles,
        name=name or "",
        stdin=sys.stdin.buffer.read() if "-" in files else b"",
    )
