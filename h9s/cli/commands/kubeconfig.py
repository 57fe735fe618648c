"""`howbectl kubeconfig`."""

from __future__ import annotations

import click

from h9s.cli.options import command, gateway_options, pass_session
from h9s.cli.session import Session
from h9s.errors import UsageError


@command("kubeconfig")
@gateway_options
@click.option("--name", default="h9s", show_default=True, help="The name of the context.")
@pass_session
def kubeconfig_command(session: Session, local: bool, address: str | None, name: str) -> None:
    """Print a kubeconfig for kubectl, Helm and other Kubernetes clients.

    The kubeconfig points to the cluster's virtual address. If the cluster has none, it has one context for
    each server. It contains the certificate and private key of the current configuration. After `howbectl
    login`, it contains no secrets and points to the gateway that you signed in to; kubectl then gets its
    tokens from howbectl.

    \b
    (umask 077; howbectl kubeconfig > h9s.yaml)
    """
    from dataclasses import replace

    from h9s.cli.gateway_addresses import find_contexts, parse_address
    from h9s.client.access.kubeconfig import GATEWAY_NAME, kubeconfig_text

    if local and address is not None:
        raise UsageError("--local and --address cannot be used together")
    if session.impersonates:
        raise UsageError(
            "this prints your own key, even with --as; `howbectl user issue` creates a user's files"
        )
    if not name.strip():
        raise UsageError("--name is empty")
    config = replace(session.config, namespace=session.namespace)
    if not config.certificate:
        raise UsageError("the current configuration has no certificate, and gateways require one")
    # `login` has the gateways of `howbectl login`. --server has cleared the path.
    if config.login and config.path is None:
        raise UsageError("--server is for apiservers; use --address for a gateway")
    if config.login and not local:
        address = address or config.login[0]
    if address is None:
        text = kubeconfig_text(config, session.run(lambda client: find_contexts(client, name, local=local)))
    else:
        # The gateways' certificates may not name this host, so kubectl checks the name that all of them have.
        text = kubeconfig_text(config, {name: parse_address(address)}, server_name=GATEWAY_NAME)
    click.echo(text, nl=False)
