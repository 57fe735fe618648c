"""`howbectl auth`."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from datetime import UTC, datetime

import click

from h9s._pb.access_pb2 import RequestInfo
from h9s.api.kubernetes.documents import user_document
from h9s.api.rules.rbac import VERBS
from h9s.cli.describe.rbac import RULE_HEADER, rule_rows
from h9s.cli.errors import print_warning
from h9s.cli.options import all_namespaces_option, group, output_option, pass_session
from h9s.cli.printers.objects import print_document
from h9s.cli.printers.tables import align
from h9s.cli.resources.permissions import URL_VERBS, find_resource
from h9s.cli.session import Session
from h9s.client.access.kubeconfig import EXEC_VERSION
from h9s.errors import InvalidError, UsageError
from h9s.syntax.control_characters import printable


@group("auth")
def auth_command() -> None:
    """Show who you are and what you are allowed to do. Use --as and --as-group to check another user."""


@auth_command.command("can-i")
@click.argument("arguments", nargs=-1, metavar="VERB KIND[/NAME] | VERB KIND NAME | VERB /URL")
@click.option("--subresource", default="", metavar="NAME", help="A subresource, such as log, exec or scale.")
@all_namespaces_option
@click.option("-q", "--quiet", is_flag=True, help="Print nothing, and only set the exit code.")
@click.option(
    "--list", "show_all", is_flag=True, help="List everything that you are allowed to do in the namespace."
)
@click.option("--no-headers", is_flag=True, help="With --list, do not print headers.")
@pass_session
def _can_i(
    session: Session,
    arguments: tuple[str, ...],
    subresource: str,
    all_namespaces: bool,
    quiet: bool,
    show_all: bool,
    no_headers: bool,
) -> None:
    """Check whether an action is allowed. Prints yes (exit code 0) or no (exit code 1).

    \b
    howbectl auth can-i create deployments -n shop
    howbectl auth can-i get secret/db --as alice
    howbectl auth can-i get pods --subresource=log
    howbectl auth can-i '*' '*' -A
    howbectl auth can-i --list
    """
    if show_all:
        if arguments or subresource or all_namespaces or quiet:
            raise UsageError("--list cannot be used with arguments, --subresource, -A or -q")
        _print_rules(session, headers=not no_headers)
        return
    if no_headers:
        raise UsageError("--no-headers can be used only with --list")
    warnings: list[str] = []
    access = _parse_access(session, arguments, subresource, warnings, everywhere=all_namespaces)
    answer = session.run(lambda client: client.access.review_access(access))
    if not quiet:
        for warning in warnings:
            print_warning(warning)
        click.echo("yes" if answer.allowed else "no")
        if answer.reason and not answer.allowed:
            click.echo(printable(answer.reason), err=True)
    if not answer.allowed:
        raise click.exceptions.Exit(1)


def _parse_access(
    session: Session, arguments: Sequence[str], subresource: str, warnings: list[str], *, everywhere: bool
) -> RequestInfo:
    """Return the request that the arguments describe, and append any doubts about it to `warnings`. With
    `everywhere`, the request is for all namespaces. Raises UsageError."""
    if len(arguments) not in (2, 3) or not all(arguments):
        raise UsageError("specify a verb and a kind, such as `auth can-i list pods`, or use --list")
    verb, subject, *rest = arguments
    if subject.startswith("/"):
        if rest or subresource:
            raise UsageError("a URL has neither a name nor a subresource")
        if verb not in URL_VERBS:
            warnings.append(f"{verb!r} is not a valid verb for URLs; valid verbs are {', '.join(URL_VERBS)}")
        return RequestInfo(verb=verb, path=subject)
    text, _, name = subject.partition("/")
    if name and rest:
        raise UsageError(f"{subject!r} already includes a name; use --subresource for a subresource")
    if name in ("log", "exec", "attach", "portforward", "proxy", "scale", "status", "eviction", "token"):
        warnings.append(
            f"this asks about an object named {name!r}; use --subresource={name} for a subresource"
        )
    if verb not in VERBS:
        warnings.append(f"{verb!r} is not a known verb")
    try:
        api_group, resource, namespaced = find_resource(
            text, session.kinds, impersonated=verb == "impersonate"
        )
    except InvalidError as error:
        # Roles can name any resource, such as those of an APIService.
        warnings.append(error.message)
        resource, _, api_group = text.partition(".")
        namespaced = True
    # The name follows the resource after a slash, or is the optional third argument.
    name = name or "".join(rest)
    return RequestInfo(
        verb=verb,
        api_group=api_group,
        resource=resource,
        subresource=subresource,
        namespace=_namespace(session, resource, name, namespaced=namespaced and not everywhere),
        name=name,
    )


def _namespace(session: Session, resource: str, name: str, *, namespaced: bool) -> str:
    if namespaced:
        return session.namespace
    # The apiserver authorizes a request for a Namespace object as a request inside that namespace.
    return name if resource == "namespaces" else ""


def _print_rules(session: Session, *, headers: bool) -> None:
    answer = session.run(lambda client: client.access.review_rules(session.namespace))
    if answer.incomplete:
        print_warning("you may have more permissions than these rules show")
    click.echo(align([*([RULE_HEADER] if headers else []), *rule_rows(answer.rules, merge=True)]), nl=False)


@auth_command.command("whoami")
@output_option("yaml", "json")
@pass_session
def _whoami(session: Session, output: str | None) -> None:
    """Print your name and your groups, as the cluster sees them."""
    user = session.run(lambda client: client.access.identify())
    if output:
        review = {
            "apiVersion": "authentication.k8s.io/v1",
            "kind": "SelfSubjectReview",
            "status": {"userInfo": user_document(user)},
        }
        print_document(review, output)
        return
    rows = [
        ["ATTRIBUTE", "VALUE"],
        ["Username", user.username],
        *([["UID", user.uid]] if user.uid else []),
        ["Groups", _listed(user.groups)],
        *([f"Extra: {extra.key}", _listed(extra.values)] for extra in user.extra),
    ]
    click.echo(align(rows), nl=False)


@auth_command.command("token")
@output_option("exec-credential")
@pass_session
def _token(session: Session, output: str | None) -> None:
    """Print a valid ID token for the user of `howbectl login`. kubectl calls this with -o exec-credential."""
    if session.impersonates:
        raise UsageError("this prints your own token, even with --as")
    tokens = session.require_tokens().current()
    if not output:
        click.echo(tokens.id_token)
        return
    expires = datetime.fromtimestamp(tokens.refresh_at, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
    status = {"token": tokens.id_token, "expirationTimestamp": expires}
    print_document({"apiVersion": EXEC_VERSION, "kind": "ExecCredential", "status": status}, "json")


def _listed(values: Iterable[str]) -> str:
    return f"[{' '.join(values)}]"
