"""Finds users who are not administrators, but can in effect become root on the nodes, or act as any user.

A *subject* is a user, a group or a service account, written as "User alice". The *editors* of a namespace are
the subjects who may run pods in it. An editor gets root on the nodes if nothing confines those pods (see
`_Way`), or by running a pod as a service account that gets root. A subject who may approve client
certificates can act as any user.
"""

from __future__ import annotations

import itertools
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from h9s._pb import core_pb2, rbac_pb2
from h9s.api.access.certificate_requests import CLIENT_SIGNER
from h9s.api.access.confinement import CONFINED
from h9s.api.workloads.pods import is_terminal
from h9s.apiserver.admission.security.policy import BASELINE, PRIVILEGED, Standard, policy_of
from h9s.apiserver.admission.security.standards import violations
from h9s.apiserver.auth.attributes import ANY, Attributes
from h9s.apiserver.auth.rules import Grants, Rule
from h9s.apiserver.auth.user_info import MASTERS
from h9s.client import Client
from h9s.diagnosis.verdict import Verdict, warning

_WORKLOADS = {
    "": ("pods", "replicationcontrollers"),
    "apps": ("daemonsets", "deployments", "replicasets", "statefulsets"),
    "batch": ("cronjobs", "jobs"),
}
#: Each of these permissions lets a subject run a container of its choice.
_RUNNING = [
    Attributes(verb, group, resource)
    for group, resources in _WORKLOADS.items()
    for resource, verb in itertools.product(resources, ("create", "update", "patch"))
] + [Attributes(verb, "", "pods", "ephemeralcontainers") for verb in ("update", "patch")]
_GROUP = "certificates.k8s.io"
# To approve a client certificate, a subject needs one of `_APPROVALS` and one of `_SIGNERS`.
_APPROVALS = [Attributes(it, _GROUP, "certificatesigningrequests", "approval") for it in ("update", "patch")]
_SIGNERS = [Attributes("approve", _GROUP, "signers", name=it) for it in (CLIENT_SIGNER, "kubernetes.io/*")]
_MAX_NAMED = 10
#: The pods of every namespace can act as these subjects.
_ALL_ACCOUNTS = {"Group system:serviceaccounts", "Group system:authenticated"}


class _Way(NamedTuple):
    """A way in which the editors of a namespace get to the nodes."""

    how: str
    remedy: str


_OPEN = _Way("can run privileged pods", f"`kubectl label namespace NAME {CONFINED}=true`")
_RELABEL = _Way("can remove the limits on pods", "bind `edit` or `admin`, which cannot change namespaces")
_OLD_PODS = _Way("can exec into pods that violate the baseline level", "delete these pods")
_PROCESSES = _Way("can run pods on nodes with the runtime `process`", "use Docker on all nodes")
_ACCOUNT = _Way(
    "can act as a service account with such permissions", "move that account to another namespace"
)


@dataclass(frozen=True)
class Access:
    """The objects that decide who may do what, and where. `pods` are those of the namespaces that enforce a
    Pod Security level stricter than `privileged`."""

    namespaces: Sequence[core_pb2.Namespace]
    roles: Sequence[rbac_pb2.Role | rbac_pb2.ClusterRole]
    bindings: Sequence[rbac_pb2.RoleBinding | rbac_pb2.ClusterRoleBinding]
    pods: Sequence[core_pb2.Pod] = ()


async def read_access(client: Client) -> Access:
    """Read the namespaces, roles, bindings and pods that the check needs. Raises H9sError."""
    namespaces = (await client.list(core_pb2.Namespace)).items
    pods: list[core_pb2.Pod] = []
    for each in namespaces:
        if policy_of(each.metadata).enforce.level != PRIVILEGED:
            pods += (await client.list(core_pb2.Pod, each.metadata.name)).items
    roles = (await client.list(rbac_pb2.Role)).items, (await client.list(rbac_pb2.ClusterRole)).items
    local = (await client.list(rbac_pb2.RoleBinding)).items
    everywhere = (await client.list(rbac_pb2.ClusterRoleBinding)).items
    return Access(namespaces, [*roles[0], *roles[1]], [*local, *everywhere], pods)


def editor_findings(access: Access, nodes: Sequence[core_pb2.Node]) -> Iterator[Verdict]:
    """Yield a warning for each set of subjects that get to the nodes in the same way, and for each subject
    that can act as any user."""
    grants = _grants(access)
    # `where` is "" for a grant in all namespaces. Administrators may do everything there.
    admins = {
        who for (who, where), each in grants.items() if not where and each.allows(Attributes(ANY, ANY, ANY))
    }
    admins.add(f"Group {MASTERS}")
    ways = _direct_ways(access, nodes, grants, admins)
    yield from _findings(_with_ways_through_accounts(ways, admins))
    for (who, where), granted in sorted(grants.items(), key=lambda item: item[0]):
        if not where and who not in admins and _may_approve(granted):
            what = (
                f"effectively able to act as any user: {_shown(who)}, who can approve "
                "CertificateSigningRequests"
            )
            yield warning(what, "grant the verb `approve` on `signers` only to administrators")


def _direct_ways(
    access: Access, nodes: Sequence[core_pb2.Node], grants: Mapping[tuple[str, str], Grants], admins: set[str]
) -> dict[tuple[str, str], _Way | None]:
    """Return, for each editor and its namespace, how its own pods get it to the nodes, or None if they do
    not."""
    levels = {each.metadata.name: policy_of(each.metadata).enforce.level for each in access.namespaces}
    unsafe = {
        pod.metadata.namespace
        for pod in access.pods
        if not is_terminal(pod) and violations(Standard(BASELINE), pod.metadata.annotations, pod.spec)
    }
    has_processes = any(
        one.status.node_info.container_runtime_version.startswith("process://") for one in nodes
    )

    ways: dict[tuple[str, str], _Way | None] = {}
    for (who, where), granted in grants.items():
        if who in admins or not _allows_any(granted, _RUNNING):
            continue
        # A grant applies in its own namespace, if that exists, or in all of them.
        namespaces = levels.keys() & {where} if where else levels.keys()
        for name in namespaces:
            relabels = (Attributes(verb, "", "namespaces", name=name) for verb in ("update", "patch"))
            possible = (
                (_OPEN, levels[name] == PRIVILEGED),
                (_RELABEL, any(map(granted.allows, relabels))),
                (_OLD_PODS, name in unsafe),
                (_PROCESSES, has_processes),
            )
            # A subject may have two grants for a namespace: a local one, and one for all namespaces. The
            # first way that is found stays.
            ways[who, name] = ways.get((who, name)) or next((way for way, holds in possible if holds), None)
    return ways


def _with_ways_through_accounts(
    direct_ways: Mapping[tuple[str, str], _Way | None], admins: set[str]
) -> dict[tuple[str, str], _Way | None]:
    """Add the editors who can run a pod as a service account that gets to the nodes. Such an editor may
    itself be a service account, so this repeats until it finds no more."""
    ways = dict(direct_ways)
    while True:
        reaching_nodes = set(admins)
        for (who, _), way in ways.items():
            if way is not None:
                reaching_nodes.add(who)
        with_root_account = {_account_namespace(who) for who in reaching_nodes}
        if reaching_nodes & _ALL_ACCOUNTS:
            with_root_account = {name for _, name in ways}
        further = [
            (who, name) for (who, name), way in ways.items() if way is None and name in with_root_account
        ]
        if not further:
            return ways
        ways |= dict.fromkeys(further, _ACCOUNT)


def _allows_any(granted: Grants, actions: Sequence[Attributes]) -> bool:
    """Return whether one of the actions is allowed on at least one object."""
    # None stands for all names, so only the empty set means that nothing is allowed.
    return any(granted.allowed_names(each) != frozenset() for each in actions)


def _may_approve(granted: Grants) -> bool:
    return _allows_any(granted, _APPROVALS) and any(map(granted.allows, _SIGNERS))


def _shown(who: str) -> str:
    return who if who.isprintable() else repr(who)


def _grants(access: Access) -> dict[tuple[str, str], Grants]:
    """Return the grants by subject and namespace. The namespace "" stands for grants in all namespaces."""
    roles = {(each.metadata.namespace, each.metadata.name): each for each in access.roles}
    rules = defaultdict[tuple[str, str], list[Rule]](list)
    for binding in access.bindings:
        where, reference = binding.metadata.namespace, binding.role_ref
        role = roles.get((where if reference.kind == "Role" else "", reference.name))
        for subject in binding.subjects:
            home = f"{subject.namespace or where}/" if subject.kind == "ServiceAccount" else ""
            rules[f"{subject.kind} {home}{subject.name}", where] += map(Rule.of, role.rules if role else ())
    return {key: Grants(each) for key, each in rules.items()}


def _account_namespace(who: str) -> str:
    """Return the namespace whose pods can act as this subject; "" if there is none."""
    for prefix in ("ServiceAccount ", "User system:serviceaccount:", "Group system:serviceaccounts:"):
        if who.startswith(prefix):
            return who.removeprefix(prefix).replace(":", "/").partition("/")[0]
    return ""


def _findings(ways: Mapping[tuple[str, str], _Way | None]) -> Iterator[Verdict]:
    """Yield one warning for all subjects that have the same way in the same namespaces."""
    places = defaultdict[tuple[str, _Way], list[str]](list)
    for (who, name), way in sorted(ways.items(), key=lambda item: item[0]):
        if way is not None:
            places[who, way].append(name)
    alike = defaultdict[tuple[_Way, str], list[str]](list)
    for (who, way), names in places.items():
        alike[way, _format_namespaces(names)].append(_shown(who))
    for (way, where), subjects in alike.items():
        what = f"effectively root on the nodes: {', '.join(subjects)}, who {way.how} in {where}"
        yield warning(what, way.remedy)


def _format_namespaces(names: Sequence[str]) -> str:
    more = f" and {len(names) - _MAX_NAMED} more" if len(names) > _MAX_NAMED else ""
    noun = "namespaces" if len(names) > 1 else "namespace"
    return f"the {noun} {', '.join(names[:_MAX_NAMED])}{more}"
