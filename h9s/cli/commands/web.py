"""`howbectl web`."""

from __future__ import annotations

from typing import TYPE_CHECKING

import click

from h9s.cli.options import command, gateway_options, pass_session
from h9s.cli.session import Session
from h9s.errors import UsageError

if TYPE_CHECKING:
    from h9s.client.client import Client


@command("web")
@gateway_options
@click.option(
    "--set-name",
    metavar="HOST",
    help="Set the DNS name of the web page instead of printing a link. With ACME, the name also gets a "
    "certificate.",
)
@pass_session
def web_command(session: Session, local: bool, address: str | None, set_name: str | None) -> None:
    """Print a link that signs you in to the cluster's web page.

    The link works once, within 15 minutes. Whoever opens it has your permissions for 12 hours. The link uses
    the page's DNS name if that has a certificate. Otherwise it uses the cluster's virtual address or, without
    one, a gateway that is ready.
    """
    from h9s.api.access.sessions import LINK_NOTE, page_url, sign_in_link
    from h9s.cli import page_name
    from h9s.cli.gateway_addresses import find_contexts, parse_address

    if set_name is not None:
        if local or address is not None:
            raise UsageError("--set-name prints no link, so it cannot be used with --local or --address")
        click.echo(session.run(lambda client: page_name.set_name(client, set_name)))
        return
    if local and address is not None:
        raise UsageError("--local and --address cannot be used together")
    if session.impersonates:
        raise UsageError(
            "a link signs you in as yourself, not as the user given with --as; use `howbectl user token` to "
            "create their token"
        )
    given = None if address is None else parse_address(address)
    if session.config.login:
        # This user has signed in with `howbectl login`, and `login` has the addresses of gateways. Sign-in
        # links are only for users with a certificate. Others get the plain address, where the page sends them
        # to the OpenID Connect provider.
        click.echo(page_url(given or session.config.login[0]))
        return

    async def make_link(client: Client) -> tuple[str, str]:
        # The first context has the address of a gateway that answers. Its name is not needed.
        chosen = given or next(iter((await find_contexts(client, "", local=local)).values()))
        chosen, note = await page_name.named_address(client, chosen, is_fixed=local or given is not None)
        return sign_in_link(chosen, (await client.sessions.create_link()).code), note

    link, note = session.run(make_link)
    click.echo(link)
    click.echo(f"{LINK_NOTE}\n{note}".rstrip(), err=True)
