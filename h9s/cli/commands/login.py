"""`howbectl login`."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from typing import IO, TYPE_CHECKING

import click

from h9s.cli.options import command, pass_session
from h9s.cli.session import Session
from h9s.errors import CommandError, UsageError
from h9s.syntax.control_characters import printable

if TYPE_CHECKING:
    from h9s.config import ClientConfig


@command("login")
@click.argument("address", required=False, metavar="[HOST:PORT]")
@click.option(
    "--ca",
    type=click.File("rb"),
    metavar="FILE",
    help="The cluster's ca.crt. Not needed if this machine already trusts HOST.",
)
@click.option("--device", is_flag=True, help="Sign in with a code, in a browser on another machine.")
@click.option("--no-browser", is_flag=True, help="Print the sign-in URL instead of opening a browser.")
@click.option(
    "--port",
    type=click.IntRange(1, 65535),
    help="The local port that the browser is redirected to; default 8000, then 18000.",
)
@pass_session
def login_command(
    session: Session,
    address: str | None,
    ca: IO[bytes] | None,
    device: bool,
    no_browser: bool,
    port: int | None,
) -> None:
    """Sign in with the cluster's OpenID Connect provider.

    The first time, give the address of a gateway, which is the same as that of the web page. The command then
    writes the configuration file.

    \b
    howbectl login cluster.example.com:7404 --ca ca.crt
    howbectl login --device
    """
    from h9s.api.access.oidc import BEARER_NAME
    from h9s.cli.gateway_addresses import is_host_and_port
    from h9s.cli.login import flows
    from h9s.cli.login.gateways import Gateways
    from h9s.cli.login.tokens import TokenFile
    from h9s.pki import make_csr

    if session.impersonates:
        raise UsageError("--as cannot be used here: you can only sign in as yourself")
    if device and (port or no_browser):
        raise UsageError("--device cannot be used with --port or --no-browser")
    before = _present_config(session)
    # `login` lists the gateways that an earlier sign-in has saved.
    addresses, trusted = before.login, before.ca
    if address is not None:
        address = address.removeprefix("https://").partition("/")[0]
        if not is_host_and_port(address):
            raise UsageError(f"{address!r} is not of the form HOST:PORT")
        if address not in addresses:
            # The saved CA is trusted only for the gateways that were saved with it.
            trusted = b""
        addresses = (address,)
    elif not addresses:
        raise UsageError(
            "specify a gateway of the cluster, such as `howbectl login cluster.example.com:7404`"
        )
    gateways = Gateways(addresses, ca.read() if ca else trusted)
    # The apiservers require a client certificate, so the gateway signs one with the sign-in. It gives no
    # rights: only the ID token that is sent with it counts.
    key, request = make_csr(BEARER_NAME)
    fields = {"certificateSigningRequest": request.decode()}
    if device:
        answer = flows.with_device_code(gateways, clock=session.clock, **fields)
    else:
        answer = flows.with_browser(gateways, [port] if port else flows.PORTS, opens=not no_browser, **fields)
    # When signing in to the same cluster again, keep the addresses that an earlier --server has added.
    kept = before.servers if addresses[0] in before.login else ()
    servers = session.server.split(",") if session.server else [*kept, *answer["servers"]]
    config = replace(
        before,
        servers=tuple(dict.fromkeys(servers)),
        ca=answer["ca"].encode(),
        certificate=answer["certificate"].encode(),
        key=key,
        namespace=session.explicit_namespace or before.namespace,
        login=tuple(dict.fromkeys((addresses[0], *answer.get("gateways", ())))),
    )
    assert config.path is not None
    config.save(config.path)
    TokenFile(config, clock=session.clock).save(answer)
    user = session.run(lambda client: client.access.identify())
    click.echo(printable(f"Signed in as {user.username}, in the groups {', '.join(user.groups)}"))


def _present_config(session: Session) -> ClientConfig:
    """Return the configuration that the sign-in is added to, or an empty one if its file does not exist."""
    from h9s.cli.contexts import load_config
    from h9s.config import ClientConfig

    path: Path = session.named_config()
    if not path.exists():
        return ClientConfig(servers=(), ca=b"", certificate=b"", key=b"", path=path)
    config = ClientConfig.load(load_config(path, session.context).path or path)
    # A configuration that no sign-in has written gets its rights from its certificate, which would be
    # overwritten.
    if not config.login:
        raise CommandError(
            f"{config.path} has a certificate that would be lost: specify a new file with --config"
        )
    return config
