"""`howbectl sync add|ls|now|pause|resume|set|rm`.

These commands only write the Sync object. A server does the run, and the commands wait for its result in the
status. `add` first creates the sync with `plan_only`, shows the plan, and then activates or deletes it.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable, Mapping
from functools import partial
from typing import TYPE_CHECKING, Any

import click

from h9s._pb.meta_pb2 import ObjectMeta
from h9s._pb.sync_pb2 import Sync, SyncSpec, SyncStatus
from h9s.api.stacks import syncs
from h9s.cli.commands.sync import access, views
from h9s.cli.errors import confirm, print_warning
from h9s.cli.interruptions import if_interrupted
from h9s.cli.options import DURATION, group, output_option, pass_session, timeout_option
from h9s.cli.printers.objects import print_document
from h9s.cli.resources.read import watch_object
from h9s.cli.resources.waiting import first, waiting_for, warn_of_silence
from h9s.cli.session import Session
from h9s.concurrency.tasks import cancel_and_wait
from h9s.diagnosis.verdict import listed
from h9s.errors import CommandError, UsageError
from h9s.programs.command_line import combined
from h9s.stacks.sync_setup import accounts, writes
from h9s.syntax.control_characters import printable

if TYPE_CHECKING:
    from h9s.client.client import Client

_timeout = timeout_option(900.0, "How long to wait for the run; default 15m, 0 means no limit.")
_OPTION_ERRORS = {
    "spec.intervalSeconds": "--interval must be between 10s and 24h",
    "spec.timeoutSeconds": "--git-timeout must be between 1s and 15m",
}
_settings = combined(
    click.option("--branch", help="The branch to deploy. Default: the repository's default branch."),
    click.option(
        "--path", help="Deploy only what is in this folder of the repository, including subfolders."
    ),
    access.key_options,
    click.option(
        "--prune/--no-prune",
        default=None,
        help="Delete objects that a commit removes, except claims and namespaces. Default: no.",
    ),
    click.option(
        "--interval",
        "interval_seconds",
        type=DURATION,
        metavar="DURATION",
        help="How often to poll the repository, from 10s to 24h. Default: 1m.",
    ),
    click.option(
        "--git-timeout",
        "timeout_seconds",
        type=DURATION,
        metavar="DURATION",
        help="How long a fetch may take, up to 15m. Default: 1m.",
    ),
    _timeout,
)


@group("sync")
def sync_command() -> None:
    """Deploy stacks and manifests from a Git repository.

    Each folder with a Compose file is deployed as a stack, and other folders with manifests are applied. Set
    their options in the file .h9s.yaml in the repository.
    """


@sync_command.command("add")
@click.argument("name")
@click.argument("url")
@click.option(
    "--service-account",
    metavar="[NAMESPACE:]NAME",
    help="The service account whose permissions the sync deploys with.",
)
@click.option(
    "--create-service-account",
    "creates",
    is_flag=True,
    help="Create a service account with full permissions in the namespace given with -n, or in the whole "
    "cluster without -n.",
)
@_settings
@click.option("--plan", is_flag=True, help="Only show the plan. The exit code is 1 if a folder fails.")
@click.option("-y", "--yes", is_flag=True, help="Do not ask for confirmation after showing the plan.")
@pass_session
def _add(
    session: Session,
    /,
    name: str,
    service_account: str | None,
    creates: bool,
    plan: bool,
    yes: bool,
    timeout: float,
    **options: Any,
) -> None:
    """Show what a repository would deploy, ask for confirmation, and keep the cluster in sync with it.

    Workloads that are already running are adopted without a restart. With -n, objects that do not specify a
    namespace go into that namespace. Without --known-hosts, the host key comes from your ~/.ssh/known_hosts.

    \b
    howbectl sync add home git@git.example.org:team/stacks.git --key-file deploy-key --create-service-account
    """
    if service_account and creates:
        raise UsageError("specify --service-account or --create-service-account, not both")
    sync = Sync(
        metadata=ObjectMeta(name=name),
        spec=SyncSpec(namespace=session.explicit_namespace or "", plan_only=True),
    )
    account = service_account or accounts.own_account(sync)
    sync.spec.service_account = account if ":" in account else f"{session.namespace}:{account}"
    given = access.read_keys(options)
    _configure(sync, options)
    keys = access.complete_keys(sync.spec.url, given, {})
    click.echo(accounts.powers(sync, is_created=not service_account))
    has_account = service_account or creates
    # --yes alone does not agree to a new account with these powers.
    if not has_account and (yes or not confirm("Create this account?")):
        raise UsageError(
            "a sync needs an account: add --create-service-account, or specify one with --service-account"
        )

    async def create(client: Client) -> Sync:
        earlier, _ = await client.look_up(Sync, name)
        if earlier is not None and not earlier.spec.plan_only:
            raise CommandError(f"sync {name} already exists: use `howbectl sync set` to change it")
        return await writes.create(client, sync, keys, with_account=not service_account)

    with asyncio.Runner() as runner:
        created = session.run(create, runner)
        agrees = False
        try:
            status = session.run(partial(_await_run, created, timeout), runner).status
            if status.error:
                raise CommandError(f"{status.error}. The sync was not added")
            fails = _print_plan(sync, status)
            agrees = not plan and (yes or confirm("Follow this repository?"))
        finally:
            if not agrees:
                session.run(lambda client: writes.discard_plan(client, created), runner)
        click.echo("" if agrees else "The sync was not added.")
        if agrees:
            activate = partial(writes.activate_plan, created)
            session.run(
                partial(_run_after, name, activate, timeout, done="added", with_warnings=False), runner
            )
        elif plan and fails:
            click.get_current_context().exit(1)


def _print_plan(sync: Sync, status: SyncStatus) -> bool:
    """Print the plan of a new sync, and return whether a folder fails in it."""
    click.echo(f"\nThe plan for commit {syncs.short(status.commit)}:")
    views.print_folders(status.folders)
    for warning in views.general_warnings(Sync(metadata=sync.metadata, status=status)):
        print_warning(warning)
    fails = any(each.state == syncs.FAILED for each in status.folders)
    if fails:
        click.echo(
            "A folder that depends on another one can fail in the plan, and succeed after that one "
            "is deployed."
        )
    return fails


@sync_command.command("ls")
@click.argument("name", required=False)
@output_option("json", "yaml")
@pass_session
def _list(session: Session, name: str | None, output: str | None) -> None:
    """List each folder with its commit, its state and the reason for it. With NAME, also print warnings."""

    async def work(client: Client) -> list[dict[str, Any]]:
        found = [await client.get(Sync, name)] if name else (await client.list(Sync)).items
        return [await views.describe(client, each) for each in found]

    described = session.run(work)
    if output:
        print_document(described, output)
        return
    for index, each in enumerate(described):
        click.echo(nl=bool(index))
        views.print_sync(each, with_warnings=bool(name))
    if not described:
        click.echo("No syncs found. Use `howbectl sync add` to add one.")


@sync_command.command("now")
@click.argument("name")
@click.option(
    "--redeploy",
    multiple=True,
    metavar="FOLDER",
    help="Deploy this folder even if no commit has changed it.",
)
@click.option(
    "--confirm-prune",
    is_flag=True,
    help="Resume pruning after the repository was empty or its history was rewritten.",
)
@click.option("-d", "--detach", is_flag=True, help="Do not wait for the result.")
@_timeout
@pass_session
def _now(
    session: Session, name: str, redeploy: tuple[str, ...], confirm_prune: bool, detach: bool, timeout: float
) -> None:
    """Fetch the repository now, deploy what has changed, and retry failed folders.

    It waits until the objects are written, not until their pods are ready. The exit code is 1 if the
    repository or a folder has failed.
    """
    edit = partial(writes.request_run, redeploy=redeploy, confirm_prune=confirm_prune)
    if detach:
        session.run(lambda client: writes.change(client, name, edit))
    else:
        session.run(partial(_run_after, name, edit, timeout))


@sync_command.command("pause")
@click.argument("name")
@pass_session
def _pause(session: Session, name: str) -> None:
    """Stop polling and deploying. What was deployed keeps running."""
    session.run(lambda client: writes.change(client, name, writes.pause))
    click.echo(f"sync {name} paused")


@sync_command.command("resume")
@click.argument("name")
@_timeout
@pass_session
def _resume(session: Session, name: str, timeout: float) -> None:
    """Deploy the latest commit and resume polling, even in a restored cluster whose volumes are still
    missing."""
    session.run(partial(_run_after, name, writes.activate, timeout, done="resumed"))


@sync_command.command("set")
@click.argument("name")
@click.option(
    "--url",
    help="The new URL of the repository. If the host changes, you must give the token or host key again.",
)
@_settings
@pass_session
def _set(session: Session, /, name: str, timeout: float, **options: Any) -> None:
    """Change the settings or keys of a sync, and run it. Options that you leave out keep their values."""
    keys = access.read_keys(options)
    if not keys and all(each is None for each in options.values()):
        raise UsageError("specify at least one setting or key: `howbectl sync set --help` lists them")
    session.run(
        partial(_run_after, name, partial(_configure, options=options), timeout, keys=keys, done="changed")
    )


@sync_command.command("rm")
@click.argument("name")
@pass_session
def _remove(session: Session, name: str) -> None:
    """Remove a sync, its keys, and the account that was created for it. Everything it deployed keeps
    running."""
    session.run(lambda client: writes.remove(client, name))
    click.echo(f"sync {name} removed; what it has deployed keeps running")


def _whole_seconds(seconds: float) -> int:
    """Round a duration up for the API. The API would read 0 as the default, so 0 becomes -1, which fails
    validation."""
    if seconds == 0:
        return -1
    return min(math.ceil(seconds), 2**30)


def _configure(sync: Sync, options: Mapping[str, Any]) -> None:
    """Set the given options in the sync's spec, and validate it. Raises UsageError."""
    for field, value in options.items():
        if value is not None:
            setattr(sync.spec, field, _whole_seconds(value) if field.endswith("_seconds") else value)
    if problems := writes.default_and_validate(sync):
        raise UsageError("; ".join(_OPTION_ERRORS.get(it.path, str(it).partition(".")[2]) for it in problems))


async def _run_after(
    name: str,
    edit: Callable[[Sync], None],
    timeout: float,
    client: Client,
    *,
    keys: Mapping[str, bytes] | None = None,
    done: str = "",
    with_warnings: bool = True,
) -> None:
    """Change the sync, wait for the run that follows, and print the folders that it has changed. Raises
    CommandError if the run or a folder fails.

    `done` is the verb to print after the change. Without `with_warnings`, only new warnings are printed.
    """
    before = await writes.change(client, name, edit, keys, merge_keys=access.complete_keys)
    if done:
        click.echo(f"sync {name} {done}")
    if syncs.is_paused(before):
        return
    with if_interrupted(f"the run goes on: see `howbectl sync ls {name}`"):
        after = await _await_run(before, timeout, client)
    status = after.status
    old_folders = {each.path: each for each in before.status.folders}
    if status.error:
        raise CommandError(status.error)
    failed = [each.path for each in status.folders if each.state == syncs.FAILED]
    to_print = []
    for each in status.folders:
        old = old_folders.get(each.path)
        is_unchanged = old is not None and (each == old or old.state == each.state == syncs.SKIPPED)
        if not is_unchanged or each.path in (*failed, *before.spec.request.redeploy):
            each.warnings[:] = [
                it for it in each.warnings if with_warnings or old is None or it not in old.warnings
            ]
            to_print.append(each)
    views.print_folders(to_print)
    for what in syncs.newly_pruned(before.status, status):
        click.echo(printable(f"{what} was pruned"))
    for warning in views.general_warnings(after):
        print_warning(warning)
    if failed:
        raise CommandError(
            f"sync {name} is at commit {syncs.short(status.commit)}, except for {listed(failed)}"
        )
    click.echo(f"sync {name} is at commit {syncs.short(status.commit)}")


async def _await_run(sync: Sync, timeout: float, client: Client) -> Sync:
    """Wait until a run for this generation of the spec has ended, and return the sync. Raises CommandError
    after the timeout, and if the sync is paused or removed."""
    name, generation = sync.metadata.name, sync.metadata.generation
    silence_warning = asyncio.create_task(warn_of_silence(client, syncs.LEASE))
    try:
        async with waiting_for(lambda: f"howbe-backups on a server to run sync {name}", timeout):
            latest = await first(
                watch_object(client, Sync, name, ""),
                lambda it: it is None or it.spec.paused or it.status.observed_generation >= generation,
            )
    finally:
        await cancel_and_wait(silence_warning)
    if latest is None or latest.spec.paused:
        raise CommandError(f"sync {name} was {'paused' if latest else 'removed'} meanwhile")
    return latest
