"""`howbectl create role`, `clusterrole`, `rolebinding` and `clusterrolebinding`."""

from __future__ import annotations

from collections.abc import Sequence

import click

from h9s._pb import rbac_pb2
from h9s.api.kinds import RBAC_GROUP, ApiObject, is_custom_group
from h9s.api.rules.rbac import VERBS
from h9s.cli.commands.create.common import creates
from h9s.cli.errors import print_warning
from h9s.cli.options import command
from h9s.cli.resources.labels import parse_labels
from h9s.cli.resources.permissions import URL_VERBS, Resource, find_resource
from h9s.cli.session import Session
from h9s.errors import InvalidError, UsageError
from h9s.programs.command_line import combined
from h9s.syntax.suggestions import suggestion

_rule_options = combined(
    click.option(
        "--verb",
        "verbs",
        multiple=True,
        metavar="VERB,...",
        help="The verbs to allow, such as get,list,watch.",
    ),
    click.option(
        "--resource",
        "resources",
        multiple=True,
        metavar="KIND[.GROUP][/SUBRESOURCE],...",
        help="The resources that the rule applies to.",
    ),
    click.option(
        "--resource-name",
        "names",
        multiple=True,
        metavar="NAME",
        help="Limit the rule to the object with this name; may be repeated.",
    ),
)


@command("role")
@click.argument("name")
@_rule_options
@creates
def role_command(
    session: Session, verbs: tuple[str, ...], resources: tuple[str, ...], names: tuple[str, ...], dry_run: str
) -> ApiObject:
    """Create a Role, which defines permissions in one namespace.

    \b
    howbectl create role reader --verb=get,list,watch --resource=pods,pods/log
    """
    if not resources:
        raise UsageError("specify the resources with --resource")
    wanted = _parse_verbs(verbs)
    role = rbac_pb2.Role(rules=_resource_rules(session, wanted, resources, names))
    _warn_of_verbs(wanted, dry_run)
    return role


@command("clusterrole")
@click.argument("name")
@_rule_options
@click.option(
    "--non-resource-url",
    "urls",
    multiple=True,
    metavar="/PATH,...",
    help="Non-resource URLs to allow, such as /metrics or /logs/*.",
)
@click.option(
    "--aggregation-rule",
    "aggregated",
    default="",
    metavar="KEY=VALUE,...",
    help="Combine the rules of all ClusterRoles that have these labels.",
)
@creates
def cluster_role_command(
    session: Session,
    verbs: tuple[str, ...],
    resources: tuple[str, ...],
    names: tuple[str, ...],
    urls: tuple[str, ...],
    aggregated: str,
    dry_run: str,
) -> ApiObject:
    """Create a ClusterRole, which defines permissions for the cluster, or for a namespace it is bound in.

    \b
    howbectl create clusterrole node-reader --verb=get,list --resource=nodes
    howbectl create clusterrole monitoring --aggregation-rule=example.com/monitoring=true
    """
    role = rbac_pb2.ClusterRole()
    if aggregated:
        if verbs or resources or names or urls:
            raise UsageError("--aggregation-rule cannot be used with verbs, resources, names or URLs")
        role.aggregation_rule.cluster_role_selectors.add(match_labels=parse_labels(aggregated.split(",")))
    elif not resources and (names or not urls):
        # Only a role that has URLs and no --resource-name can do without resources.
        raise UsageError(
            "specify the resources with --resource, or use --non-resource-url or --aggregation-rule"
        )
    else:
        wanted = _parse_verbs(verbs)
        role.rules.extend(_resource_rules(session, wanted, resources, names))
        if resources:
            _warn_of_verbs(wanted, dry_run)
        if urls:
            role.rules.append(_url_rule(wanted, _split(urls)))
    return role


def _split(texts: Sequence[str]) -> list[str]:
    """Return the comma-separated values of a repeated option, each once. Raises UsageError for an empty
    one."""
    parts = [part.strip() for text in texts for part in text.split(",")]
    if "" in parts:
        raise UsageError(f"{','.join(texts)!r}: a value is missing")
    return list(dict.fromkeys(parts))


def _parse_verbs(texts: Sequence[str]) -> list[str]:
    verbs = _split(texts)
    if not verbs:
        raise UsageError("specify the allowed verbs with --verb, such as --verb=get,list")
    return ["*"] if "*" in verbs else verbs


def _warn_of_verbs(verbs: Sequence[str], dry_run: str) -> None:
    """Warn of unknown verbs in a dry run on the client. In all other cases the cluster warns of them."""
    if dry_run != "client":
        return
    for verb in verbs:
        if verb not in VERBS:
            print_warning(f"{verb!r} is not a known verb{suggestion(verb, VERBS)}")


def _resource_rules(
    session: Session, verbs: Sequence[str], resources: Sequence[str], names: Sequence[str]
) -> list[rbac_pb2.PolicyRule]:
    """Return one rule for each API group."""
    by_group: dict[str, list[str]] = {}
    for text in _split(resources):
        kind, slash, subresource = text.partition("/")
        if slash and not subresource:
            raise UsageError(f"--resource={text}: the subresource is missing")
        try:
            found = find_resource(kind, session.kinds, impersonated="impersonate" in verbs)
        except InvalidError:
            plural, _, group = kind.partition(".")
            if not plural or not is_custom_group(group):
                raise
            # An unknown kind is only a warning: an APIService may serve it, or its definition may come later.
            print_warning(f"the cluster has no definition of {kind}")
            found = Resource(group, plural, True)
        by_group.setdefault(found.group, []).append(found.plural + slash + subresource)
    return [
        rbac_pb2.PolicyRule(
            verbs=verbs, api_groups=[group], resources=plurals, resource_names=dict.fromkeys(names)
        )
        for group, plurals in sorted(by_group.items())
    ]


def _url_rule(verbs: Sequence[str], urls: Sequence[str]) -> rbac_pb2.PolicyRule:
    for verb in verbs:
        if verb not in URL_VERBS:
            raise UsageError(f"{verb!r} is not a valid verb for URLs; valid verbs are {', '.join(URL_VERBS)}")
    for url in urls:
        if url != "*" and (not url.startswith("/") or "*" in url[:-1]):
            raise UsageError(
                f"--non-resource-url={url}: a path must begin with /, and can have * only at the end"
            )
    return rbac_pb2.PolicyRule(verbs=verbs, non_resource_urls=urls)


_subject_options = combined(
    click.option("--user", "users", multiple=True, metavar="USER", help="A user; may be repeated."),
    click.option("--group", "groups", multiple=True, metavar="GROUP", help="A group; may be repeated."),
    click.option(
        "--serviceaccount",
        "accounts",
        multiple=True,
        metavar="NAMESPACE:NAME",
        help="A ServiceAccount; may be repeated.",
    ),
)


@command("rolebinding")
@click.argument("name")
@click.option("--role", default="", metavar="NAME", help="A Role in the namespace.")
@click.option("--clusterrole", default="", metavar="NAME", help="A ClusterRole, such as view, edit or admin.")
@_subject_options
@creates
def role_binding_command(
    role: str, clusterrole: str, users: tuple[str, ...], groups: tuple[str, ...], accounts: tuple[str, ...]
) -> ApiObject:
    """Create a RoleBinding, which grants a role to users, groups and ServiceAccounts in one namespace.

    \b
    howbectl create rolebinding alice-edit --clusterrole=edit --user=alice -n shop
    """
    if bool(role) == bool(clusterrole):
        raise UsageError("specify the role with either --role or --clusterrole")
    reference = rbac_pb2.RoleRef(
        api_group=RBAC_GROUP, kind="Role" if role else "ClusterRole", name=role or clusterrole
    )
    return rbac_pb2.RoleBinding(role_ref=reference, subjects=_subjects(users, groups, accounts))


@command("clusterrolebinding")
@click.argument("name")
@click.option(
    "--clusterrole", required=True, metavar="NAME", help="A ClusterRole, such as view or cluster-admin."
)
@_subject_options
@creates
def cluster_role_binding_command(
    clusterrole: str, users: tuple[str, ...], groups: tuple[str, ...], accounts: tuple[str, ...]
) -> ApiObject:
    """Create a ClusterRoleBinding, which grants a role to users, groups and ServiceAccounts cluster-wide.

    \b
    howbectl create clusterrolebinding support --clusterrole=view --group=support
    """
    reference = rbac_pb2.RoleRef(api_group=RBAC_GROUP, kind="ClusterRole", name=clusterrole)
    return rbac_pb2.ClusterRoleBinding(role_ref=reference, subjects=_subjects(users, groups, accounts))


def _subjects(users: Sequence[str], groups: Sequence[str], accounts: Sequence[str]) -> list[rbac_pb2.Subject]:
    subjects = [
        rbac_pb2.Subject(api_group=RBAC_GROUP, kind=kind, name=name)
        for kind, names in (("User", users), ("Group", groups))
        for name in dict.fromkeys(names)
    ]
    for account in dict.fromkeys(accounts):
        namespace, _, name = account.partition(":")
        if not namespace or not name or ":" in name:
            raise UsageError(f"--serviceaccount={account}: write NAMESPACE:NAME")
        subjects.append(rbac_pb2.Subject(kind="ServiceAccount", namespace=namespace, name=name))
    return subjects
