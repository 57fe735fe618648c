"""`howbectl user`."""

from __future__ import annotations

import asyncio
import shlex
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from h9s._pb.access_pb2 import User
from h9s.api.kinds import kind_of
from h9s.cli.commands.user.files import UserFiles
from h9s.cli.completion import complete_users
from h9s.cli.errors import format_error, naming_duration_option, print_warning
from h9s.cli.options import LIFETIME, group, no_headers_option, object_output_option, pass_session
from h9s.cli.printers.objects import print_objects, print_reports
from h9s.cli.printers.table_printer import TableOptions, TablePrinter
from h9s.cli.resources.delete import DeleteOptions, delete_objects
from h9s.cli.resources.object_arguments import ObjectArgument
from h9s.cli.resources.read import Query, read_argument
from h9s.cli.resources.write import create_objects
from h9s.cli.session import Session
from h9s.client.access.kubeconfig import CONTEXT, GATEWAY_NAME
from h9s.config import ClientConfig, is_address
from h9s.errors import AlreadyExistsError, H9sError, UsageError
from h9s.pki import make_csr
from h9s.programs.command_line import combined

if TYPE_CHECKING:
    from h9s.client.client import Client

_USER = kind_of(User)


@group("user")
def user_command() -> None:
    """Create, list and revoke users. A user is a person or a program with its own certificate.

    \b
    howbectl user create alice --group developers -n shop
    howbectl create rolebinding developers --clusterrole=edit --group=developers -n shop
    howbectl user revoke alice
    """


_file_options = combined(
    click.option(
        "--dir",
        "folder",
        type=click.Path(path_type=Path),
        metavar="FOLDER",
        help="The folder to write the files to; default: ./NAME.",
    ),
    click.option("--duration", type=LIFETIME, help="How long the certificate is valid; default: 1 year."),
    click.option(
        "--address",
        metavar="HOST:PORT",
        help="The address at which the user reaches the gateways, for the kubeconfig.",
    ),
    click.option("--overwrite", is_flag=True, help="Overwrite existing files."),
)


@user_command.command("create")
@click.argument("name")
@click.option("--group", "groups", multiple=True, metavar="GROUP", help="A group; may be repeated.")
@_file_options
@pass_session
def _create(session: Session, /, name: str, groups: tuple[str, ...], **options: Any) -> None:
    """Create a user, and write a howbectl.yaml and a kubeconfig for them.

    The private key is generated locally and stored only in these files. Use -n to set the user's default
    namespace. The user has no permissions until a role is bound to them or to one of their groups.
    """
    wanted = _WantedFiles.parse(session, name, **options)
    user = User()
    user.metadata.name = name
    user.spec.groups.extend(dict.fromkeys(groups))

    async def work(client: Client) -> float:
        addresses = await _find_addresses(client, wanted)
        try:
            (created,) = await create_objects(client, [user], session=session)
        except AlreadyExistsError as error:
            hint = f"`howbectl user issue {shlex.quote(name)}` writes new files"
            raise AlreadyExistsError(f"{error.message}; {hint}") from error
        try:
            return await _issue_files(client, wanted, addresses)
        except (Exception, asyncio.CancelledError):
            await _remove_again(client, name, created.metadata.uid)
            raise

    expiry = session.run(work)
    print_reports([(user, "created")])
    _print_files(wanted, expiry)
    if "system:masters" in groups:
        print_warning("members of system:masters can do everything, regardless of roles")
        return
    binding = (
        f"create rolebinding {shlex.quote(f'{name}-edit')} --clusterrole=edit --user={shlex.quote(name)}"
    )
    click.echo(
        f"\nPermissions come from roles that are bound to the user{' or their groups' if groups else ''}, "
        "for example:"
    )
    click.echo(f"  howbectl {binding} -n {wanted.namespace}")


@user_command.command("issue")
@click.argument("name", shell_complete=complete_users)
@_file_options
@pass_session
def _issue(session: Session, /, name: str, **options: Any) -> None:
    """Write new files, with a new key, for an existing user.

    Earlier files stay valid. If one has been compromised, revoke the user and create them again. Their role
    bindings then apply again.
    """
    wanted = _WantedFiles.parse(session, name, **options)

    async def work(client: Client) -> float:
        return await _issue_files(client, wanted, await _find_addresses(client, wanted))

    _print_files(wanted, session.run(work))


@user_command.command("list")
@no_headers_option
@object_output_option("wide", "yaml", "json", "name")
@pass_session
def _list(session: Session, no_headers: bool, output: str | None) -> None:
    """List the users and their groups."""
    found = session.run(lambda client: read_argument(client, ObjectArgument(_USER), Query("")))
    if output in (None, "wide"):
        printer = TablePrinter(TableOptions(wide=bool(output), headers=not no_headers), clock=session.clock)
        printer.show([found], empty_message="No users found; `howbectl user create NAME` creates one.")
    else:
        print_objects(found.objects, str(output), single=False)


user_command.add(_list, "ls")


@user_command.command("revoke")
@click.argument("names", nargs=-1, required=True, metavar="NAME...", shell_complete=complete_users)
@pass_session
def _revoke(session: Session, names: tuple[str, ...]) -> None:
    """Delete users, which revokes all their certificates and tokens. Role bindings are kept."""
    if "" in names:
        raise UsageError("a user's name must not be empty")
    wanted = [(ObjectArgument(_USER, name), Query("")) for name in names]
    done = session.run(lambda client: delete_objects(client, wanted, DeleteOptions()))
    print_reports([(user, "revoked") for user in done.objects])
    for error in done.missing:
        click.echo(format_error(error), err=True)
    if done.missing:
        raise click.exceptions.Exit(1)


@user_command.command("token")
@click.argument("name", shell_complete=complete_users)
@click.option("--duration", type=LIFETIME, help="How long the token is valid; default: 1 hour.")
@pass_session
def _token(session: Session, name: str, duration: int | None) -> None:
    """Print a token with which a user signs in to the web page, or calls the REST API.

    The token works until it expires or the user is revoked. This one lasts for 30 days:

    \b
    howbectl user token alice --duration 720h
    """
    with naming_duration_option():
        # Without a namespace, the name is that of a User and not of a ServiceAccount.
        answer = session.run(
            lambda client: client.access.create_token(name, "", expiration_seconds=duration or 0)
        )
    click.echo(answer.token)


@dataclass(frozen=True)
class _WantedFiles:
    """The files that are to be written for a user, as the options describe them."""

    name: str
    namespace: str
    files: UserFiles
    #: How long the certificate is valid. 0 means the cluster's default.
    seconds: int
    #: The address of the gateways. If it is empty, the cluster is asked.
    address: str

    @classmethod
    def parse(
        cls,
        session: Session,
        name: str,
        *,
        folder: Path | None,
        duration: int | None,
        address: str | None,
        overwrite: bool,
    ) -> _WantedFiles:
        """Check the options. Raises UsageError, and CommandError if files are in the way."""
        from h9s.cli.gateway_addresses import parse_address

        if not name:
            raise UsageError("a user's name must not be empty")
        files = UserFiles(folder or Path(name), overwrite)
        files.require_free()
        gateway = "" if address is None else parse_address(address)
        return cls(name, session.explicit_namespace or "default", files, duration or 0, gateway)


@dataclass(frozen=True)
class _Addresses:
    """The addresses of apiservers and gateways that go into a user's files."""

    servers: Sequence[str]
    #: The addresses of the gateways, by the name of their context in the kubeconfig.
    gateways: dict[str, str]


async def _find_addresses(client: Client, wanted: _WantedFiles) -> _Addresses:
    from h9s.cli.gateway_addresses import NoGatewayError, find_contexts, usual_contexts

    replicas = (await client.cluster_status()).replicas
    servers = [
        *(each.api_address for each in replicas if is_address(each.api_address)),
        *client.config.servers,
    ]
    try:
        gateways = (
            {CONTEXT: wanted.address} if wanted.address else await find_contexts(client, CONTEXT, local=False)
        )
    except NoGatewayError:
        gateways = usual_contexts(CONTEXT, replicas, local=False)
        print_warning("no gateway is ready: the kubeconfig uses the default gateway addresses")
    return _Addresses(list(dict.fromkeys(servers)), gateways)


async def _issue_files(client: Client, wanted: _WantedFiles, addresses: _Addresses) -> float:
    """Write the user's files, and return the time at which their certificate expires."""
    key, request = make_csr(wanted.name)
    with naming_duration_option():
        answer = await client.access.issue_certificate(
            wanted.name, request, expiration_seconds=wanted.seconds
        )
    config = ClientConfig(
        servers=tuple(addresses.servers),
        ca=answer.trusted_ca_pem,
        certificate=answer.certificate_pem,
        key=key,
        namespace=wanted.namespace,
    )
    # The gateways' certificates may not name the host of --address, so kubectl checks the name that all of
    # them have.
    wanted.files.write(config, addresses.gateways, server_name=GATEWAY_NAME if wanted.address else "")
    return answer.expires_at.seconds


async def _remove_again(client: Client, name: str, uid: str) -> None:
    """Delete a user that was just created, after its files could not be written. Warns if that fails."""
    try:
        await client.delete(User, name, uid=uid)
    except H9sError as error:
        print_warning(
            f"user {name!r} was created without files, and could not be removed: {error.message}. `howbectl "
            "user issue` writes the files, `howbectl user revoke` removes the user"
        )


def _print_files(wanted: _WantedFiles, expiry: float) -> None:
    until = datetime.fromtimestamp(expiry, UTC).strftime("%Y-%m-%d %H:%M UTC")
    click.echo(f"Files for {wanted.name}, valid until {until}. They contain the private key:")
    click.echo(f"  howbectl --config {shlex.quote(str(wanted.files.config))} auth whoami")
    click.echo(f"  kubectl --kubeconfig {shlex.quote(str(wanted.files.kubeconfig))} auth whoami")
