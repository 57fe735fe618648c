"""`howbectl stack deploy|check`: the commands that read Compose files."""

from __future__ import annotations

import os
import shlex
import sys
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING

import click

from h9s.cli.commands.stack.arguments import named_stack, waiting_options
from h9s.cli.completion import complete_files
from h9s.cli.errors import print_warning
from h9s.cli.options import command, if_revision_option, pass_session
from h9s.cli.plans import Question
from h9s.cli.session import Session
from h9s.errors import InvalidError, UsageError
from h9s.stacks.members import (
    Workload,
    namespace_of,
    service_of,
)
from h9s.syntax.control_characters import printable

if TYPE_CHECKING:
    from h9s._pb.docker_view_pb2 import StackOptions
    from h9s.client.client import Client
    from h9s.compose import Build, Project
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
    "--keep-variables",
    is_flag=True,
    help="Give variables that are not set the values that they have in the stack's last revision.",
)
@click.option(
    "--prune", "--remove-orphans", is_flag=True, help="Remove services that are not in the Compose files."
)
@click.option(
    "--unmount-volumes", is_flag=True, help="Allow unmounting volumes that were removed from a service."
)
@click.option(
    "--start-empty",
    is_flag=True,
    help="Create new volumes empty, even if a node's Docker has the project's volumes with data.",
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
    "--copy-files",
    metavar="PATH,...",
    multiple=True,
    help=(
        "Copy these files, which services mount by their absolute paths, from this machine into the stack."
        " They then tie no service to a machine. A writable file becomes a volume."
    ),
)
@click.option(
    "--prefer-node",
    metavar="NODE",
    help=(
        "Run the services that use their machine's network, ports or files on this node, unless it is down."
        " An empty name turns that off."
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
@click.option(
    "--rehearse",
    is_flag=True,
    help="First start the new revision on copies of the data. Deploy only if it comes up.",
)
@click.option("--rehearse-only", is_flag=True, help="Rehearse as with --rehearse, and change nothing.")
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
    copy_files: tuple[str, ...] = (),
    prefer_node: str | None = None,
    keep_variables: bool = False,
    rehearse: bool = False,
    rehearse_only: bool = False,
    start_empty: bool = False,
) -> None:
    """Create or update a stack, and wait until its services are up.

    All changes are made together, or none is. Stopped services are started. The stack stores its files
    and variables as a new revision: see `howbectl stack history`.

    Without STACK, the name is the file's `name`, or that of its folder. The stack remembers --docker-socket,
    --routing, --share-networks, --harmless-middlewares, --copy-files and --prefer-node until you give them
    again.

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
    from h9s.cli.stacks.deploying import Output, run_deploy
    from h9s.stacks.deploying.request import DeployRequest

    if only_print and (plan or if_revision or pull):
        raise UsageError("--print asks no cluster: leave out --plan, --if-revision and --pull")
    if only_print and keep_variables:
        raise UsageError("--print asks no cluster: leave out --keep-variables")
    if (rehearse or rehearse_only) and (only_print or plan or dry_run):
        raise UsageError("a rehearsal starts pods: leave out --print, --plan and --dry-run")
    require_stack_name(name)
    read = project_reader(name, files, profiles, env_files)
    project = _read_with_stored_variables(session, read, name) if keep_variables else read({})
    stack = named_stack(session, project.name if name is None else name)
    builds = compose.builds(project, stack=stack.name) if build else []
    options = StackOptions(
        docker_socket=docker_socket,
        routing=routing,
        shared_networks=",".join(share_networks) if share_networks else None,
        harmless_middlewares=harmless_middlewares,
        copied_files=",".join(copy_files) if copy_files else None,
        preferred_node=prefer_node,
    )
    if only_print:
        _print_manifests(project, stack, builds, options, with_namespace=not session.explicit_namespace)
        return
    request = DeployRequest(
        stack,
        project,
        options=options,
        builds=builds,
        dry_run=dry_run,
        prune=prune,
        unmount_volumes=unmount_volumes,
        start_empty=start_empty,
        pull=pull,
        rehearse=rehearse,
        rehearse_only=rehearse_only,
        if_store_revision=if_revision,
        folder=printable(Path(project.directory).name.encode(errors="replace").decode()),
    )
    # A Question asks for a plan instead of a deploy. `howbectl plan` passes its own for a Compose file.
    output = Output(quiet, detach, timeout, Question() if plan else question)
    click.get_current_context().exit(session.run(lambda client: run_deploy(client, request, output)))


def require_stack_name(name: str | None) -> None:
    """Raise UsageError if the argument STACK is the name of a Compose file."""
    if name is not None and (name.lower().endswith((".yaml", ".yml")) or "/" in name):
        raise UsageError(
            f"{name} looks like a file, and not like the name of a stack: use -c {shlex.quote(name)}"
        )


def name_in_files(read: Callable[[Mapping[str, str]], Project], *, keep_variables: bool) -> str:
    """Return the stack's name if no argument gives it. Raises InvalidError."""
    try:
        return read({}).name
    except InvalidError as error:
        if keep_variables:
            error.message += (
                "\nIf the cause is a missing variable, give the stack's name as an argument, so that"
                " --keep-variables can find the stored values."
            )
        raise


def _read_with_stored_variables(
    session: Session, read: Callable[[Mapping[str, str]], Project], name: str | None
) -> Project:
    """Read the project for --keep-variables, with the last revision's values for variables that are not
    set."""
    from h9s._pb.stack_history_pb2 import RevisionContent
    from h9s.stacks.history.storage import read_content, read_history

    stack = named_stack(session, name or name_in_files(read, keep_variables=True))

    async def last_content(client: Client) -> RevisionContent:
        history = await read_history(client, stack)
        if history.latest is None:
            print_warning(f"--keep-variables has no effect: stack {stack.name} has no stored variables yet")
            return RevisionContent()
        return await read_content(client, stack, history.latest)

    content = session.run(last_content)
    kept = {key: each.value.decode(errors="surrogateescape") for key, each in content.variables.items()}
    project = read(kept)
    # These would override the `.env` of an included project, so they count only where that is missing.
    included = {
        key: value.decode(errors="surrogateescape")
        for key, value in content.included_variables.items()
        if key in project.missed
    }
    return read(included | kept) if included else project


def _print_manifests(
    project: Project, stack: Stack, builds: Sequence[Build], options: StackOptions, *, with_namespace: bool
) -> None:
    """Print the stack's manifests for --print, and warn of everything that only a deploy would do."""
    from h9s import compose
    from h9s.api.manifests.codec import to_yaml
    from h9s.cli.reporter import TerminalReporter
    from h9s.compose.files import is_empty, shown
    from h9s.stacks.deploying.converting import convert_stack
    from h9s.stacks.deploying.deploy import warn_of_conversion
    from h9s.stacks.host_folders import written_paths
    from h9s.stacks.proxies import assumed_surroundings

    conversion = convert_stack(
        stack, project, compose.Deployed(surroundings=assumed_surroundings(options))
    ).conversion
    warn_of_conversion(conversion, TerminalReporter())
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
    """Check whether the stacks in a folder would run on h9s, and survive a machine. This needs no cluster.

    The result for each stack is that it runs, loses a function, or is refused. The stacks are checked
    together, as one installation. The output lists the commands that deploy them, in the order in which to
    run them. Of stacks with the same name, all but one get another. Images and machines are not checked.

    The check also says whether each stack survives the loss of its machine, survives after the commands
    that it lists, or is tied to one machine, and by what. That includes the stacks that it needs, such as
    its proxy. It assumes a cluster with `--default-storage replicated`.

    A folder with a compose.yaml or docker-compose.yml is a stack. In other folders, each YAML file with
    `services` is one, unless another includes or extends it. Hidden folders and links to folders are left
    out. The limits are 1,000 stacks and 100,000 folders.

    The exit code is 0 if all stacks run, 3 if one loses a function, and 1 if one is refused. Survival does
    not change it.
    """
    from h9s.cli.stacks.checking import print_check
    from h9s.stacks.installation.check import check_installation
    from h9s.stacks.installation.search import find_stacks

    found, skipped = find_stacks(folder, environment=os.environ, env_files=env_files, profiles=profiles)
    click.get_current_context().exit(print_check(check_installation(found), skipped, output, notes=notes))


def project_reader(
    name: str | None, files: Sequence[str], profiles: Sequence[str], env_files: Sequence[str]
) -> Callable[[Mapping[str, str]], Project]:
    """Return a function that reads the project that these options name. It takes the values for variables
    that are not set. It can be called again, even if the project comes from standard input."""
    from h9s import compose

    if files.count("-") > 1:
        raise UsageError("standard input can be read only once")
    if "" in files:
        raise UsageError("-c names no file")
    stdin = sys.stdin.buffer.read() if "-" in files else b""

    def read(kept: Mapping[str, str]) -> Project:
        return compose.read_project(
            files or compose.default_files(Path.cwd(), os.environ),
            environment=os.environ,
            env_files=env_files,
            profiles=profiles,
            name=name or "",
            stdin=stdin,
            kept=kept,
        )

    return read
