"""`howbectl oidc`: the cluster's OpenID Connect provider."""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from typing import IO, TYPE_CHECKING, Any

import click

from h9s._pb.config_pb2 import Secret
from h9s.api.access.oidc import NAMESPACE, SECRET_NAME
from h9s.cli.errors import print_warning
from h9s.cli.options import group, pass_session
from h9s.cli.printers.tables import align
from h9s.cli.session import Session
from h9s.cli.setting_options import setting_option
from h9s.client import operations
from h9s.errors import CommandError, InvalidError, RefusedError, UsageError
from h9s.settings.table import Oidc
from h9s.syntax.control_characters import printable

if TYPE_CHECKING:
    from h9s._pb.access_pb2 import TryProviderResponse
    from h9s.client.client import Client

_NONE = "the cluster has no OpenID Connect provider: use `howbectl oidc set` to add one"
# With `keeps`, an option that is left out is None, so the stored value stays.
_option = partial(setting_option, Oidc, keeps=True)
_file = partial(_option, type=click.File("rb"), metavar="FILE")


@group("oidc")
def oidc_command() -> None:
    """Let users sign in to the web page and `howbectl login` with your OpenID Connect provider."""


@oidc_command.command("set")
@_option("issuer", metavar="URL")
@_option("clientId", metavar="ID")
@_file("clientSecret", "--client-secret-file", "client_secret")
@_file("ca")
@_option("usernameClaim", metavar="CLAIM")
@_option("usernamePrefix", metavar="WORD:")
@_option("groupsClaim", metavar="CLAIM")
@_option("groupsPrefix", metavar="WORD:")
@_option("scopes", metavar="SCOPE,...")
@pass_session
def _set(session: Session, /, **options: str | IO[bytes] | None) -> None:
    """Test the provider, then set or change it. A change signs its users out of the web page.

    Use - as a FILE to read from standard input.

    \b
    howbectl oidc set --issuer https://id.example.com --client-id h9s --client-secret-file secret.txt
    """
    changes: dict[str, Any] = {
        name: value if isinstance(value, str) else value.read().decode(errors="replace").strip()
        for name, value in options.items()
        if value is not None
    }
    if "scopes" in changes:
        changes["scopes"] = tuple(changes["scopes"].replace(",", " ").split())

    async def write(client: Client) -> tuple[Oidc, TryProviderResponse]:
        old, _ = await client.look_up(Secret, SECRET_NAME, NAMESPACE)
        before = _setting_in(old) if old else Oidc()
        if changes.get("issuer", before.issuer) != before.issuer:
            # The issuer changes. Drop the old client secret and CA, so that the secret is never sent to
            # another provider.
            before = replace(before, client_secret="", ca="")
        setting = replace(before, **changes)
        if not (setting.issuer and setting.client_id):
            raise UsageError("specify --issuer and --client-id")
        try:
            tried = await client.sessions.try_provider(setting.data())
        except (InvalidError, RefusedError) as error:
            raise CommandError(f"{error.message}. Nothing was changed") from error
        if old is None or dict(old.data) != setting.data():
            # Recreate the Secret instead of updating it. Its new uid ends the sessions that the old setting
            # admitted.
            create = operations.create(setting.as_object())
            await client.commit([operations.delete(old), create] if old else [create])
        return setting, tried

    setting, tried = session.run(write)
    _print_setting(setting)
    _print_trial(tried)
    click.echo("The provider must allow these redirects: https://GATEWAY/ui/ and http://localhost:8000")


@oidc_command.command("show")
@pass_session
def _show(session: Session) -> None:
    """Show the provider and test it. Fails if it does not respond."""
    secret, _ = session.run(lambda client: client.look_up(Secret, SECRET_NAME, NAMESPACE))
    if secret is None:
        raise CommandError(_NONE)
    _print_setting(_setting_in(secret))
    _print_trial(session.run(lambda client: client.sessions.try_provider(secret.data)))


@oidc_command.command("rm")
@pass_session
def _remove(session: Session) -> None:
    """Remove the provider. Its tokens and sessions stop working immediately. Role bindings are kept."""
    secret, _ = session.run(lambda client: client.look_up(Secret, SECRET_NAME, NAMESPACE))
    if secret is None:
        raise CommandError(_NONE)
    session.run(lambda client: client.commit([operations.delete(secret)]))
    click.echo("OpenID Connect provider removed")


def _setting_in(secret: Secret) -> Oidc:
    try:
        return Oidc.from_data(secret.data)
    except InvalidError as error:
        message = f"the Secret {SECRET_NAME} is invalid: {error.message}. Run `howbectl oidc rm` to remove it"
        raise CommandError(message) from error


def _print_setting(setting: Oidc) -> None:
    rows = [
        ("Issuer:", setting.issuer + (" (with its own CA)" if setting.ca else "")),
        ("Client:", setting.client_id + (" (with a secret)" if setting.client_secret else "")),
        ("Names:", f"{setting.username_prefix}<{setting.username_claim}>"),
        ("Groups:", f"{setting.groups_prefix}<{setting.groups_claim}>" if setting.groups_claim else "none"),
    ]
    click.echo(align(rows), nl=False)


def _print_trial(tried: TryProviderResponse) -> None:
    click.echo(printable(f"The provider is reachable. Sign-ins request the scopes {' '.join(tried.scopes)}"))
    for warning in tried.warnings:
        print_warning(warning)
