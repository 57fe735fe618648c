"""What a deploy asks and checks about proxies, and about the right to read the cluster's docker.sock.

That socket is called the *view*. A stack reads it with a *grant*: a ServiceAccount and a ClusterRoleBinding.
The stack's *record* is the ConfigMap with its remembered options and its Traefik.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING

from h9s._pb.cluster_pb2 import ResourceAccess
from h9s._pb.config_pb2 import ConfigMap, ServiceAccount
from h9s._pb.core_pb2 import Node
from h9s._pb.docker_view_pb2 import FindProxiesResponse, StackOptions, StackProxy, StackRecord
from h9s._pb.networking_pb2 import Ingress
from h9s._pb.rbac_pb2 import ClusterRoleBinding
from h9s.api.kinds import ApiObject
from h9s.api.managed_fields.steps import Action, Step
from h9s.api.stacks import docker_view
from h9s.api.stacks.stack_labels import STACK_LABEL
from h9s.client.cluster.releases import require_supported_server, require_upgraded_servers
from h9s.compose.conversion.traefik.proxy import Proxy
from h9s.errors import ForbiddenError, RefusedError
from h9s.stacks.members import (
    WORKLOAD_KINDS,
    Stack,
    Workload,
    advising_own_namespace,
    list_labelled,
    stack_of,
)

if TYPE_CHECKING:
    from h9s.client.client import Client

WHO_GRANTS = (
    "; only somebody who may read the whole cluster's docker.sock and bind ClusterRoles can give it to a"
    " stack"
)
_NO_ROUTES = (
    "stacks that leave their labels to this Traefik have no routes until it runs again, or you deploy them"
    " with --routing ingress"
)
_HOW_TO_REDEPLOY = (
    "run `howbectl stack redeploy NAME...` or `howbectl stack redeploy --all`; a stack that has no stored"
    " files yet needs `howbectl stack deploy`"
)
#: The apiserver trusts the protections of a user who may do this.
_CHANGE_ALL_INGRESSES = ResourceAccess(verb="patch", group="networking.k8s.io", resource="ingresses")


async def read_surroundings(client: Client, stack: Stack, given: StackOptions) -> FindProxiesResponse:
    """Return what the conversion has to know, with the given options on top of the remembered ones.

    Raises ForbiddenError, and RefusedError if the server is too old or a remembered option lacks its right.
    """
    await require_supported_server(client)
    if given.copied_files:
        # An older server would forget the option, and the next deploy would mount the node's file again.
        await require_upgraded_servers(client, "--copy-files")
    if given.preferred_node:
        await require_upgraded_servers(client, "--prefer-node")
        # Whoever may not read nodes has to spell the name right.
        with suppress(ForbiddenError):
            await client.get(Node, given.preferred_node)
    with advising_own_namespace(client, stack):
        surroundings = await client.find_proxies(stack.namespace, stack.name)
    surroundings.options.MergeFrom(given)
    if not given.docker_socket:
        _require_remembered_grant(surroundings)
    return surroundings


def _require_remembered_grant(surroundings: FindProxiesResponse) -> None:
    """Raise RefusedError if the remembered options ask for the view, but the stack has lost its grant.

    Editors can write what is remembered, so that alone must not make an administrator's deploy grant a right.
    """
    if not _asks_for_view(surroundings.options) or surroundings.granted:
        return
    if surroundings.confined:
        # Nobody can grant the view to a confined namespace, and the conversion says so.
        return
    raise RefusedError(
        "the stack may not read the cluster's docker.sock any more: --docker-socket"
        f" {surroundings.options.docker_socket} grants that again, and --docker-socket machine gives it up"
    )


def _asks_for_view(options: StackOptions) -> bool:
    return options.docker_socket.startswith("cluster")


def assumed_surroundings(given: StackOptions) -> FindProxiesResponse:
    """Return what a conversion assumes without a cluster. `--routing proxy` stands for a running Traefik with
    its default settings."""
    surroundings = FindProxiesResponse(options=given)
    if given.routing == "proxy":
        surroundings.proxies.append(Proxy().running())
    return surroundings


def record_of(stack: Stack, objects: Iterable[ApiObject | None]) -> StackRecord:
    """Return the stack's record among these objects, or an empty one."""
    name = docker_view.record_name(stack.name)
    for each in objects:
        if isinstance(each, ConfigMap) and each.metadata.name == name:
            return docker_view.from_text(StackRecord, each.data.get(docker_view.RECORD_KEY, ""))
    return StackRecord()


async def ended_grant(
    client: Client, stack: Stack, before: Sequence[ApiObject], after: Sequence[ApiObject]
) -> list[ApiObject]:
    """Return the ServiceAccount and the binding to delete, if the stack stops reading the view.

    `before` and `after` are the stack's objects before and after the change.
    """
    had_view = _asks_for_view(record_of(stack, before).options)
    has_view = _asks_for_view(record_of(stack, after).options)
    if has_view or not had_view:
        return []
    account, _ = await client.look_up(ServiceAccount, docker_view.account_name(stack.name), stack.namespace)
    binding = None
    # The right ends with the account, so a user who may not read the binding can leave it.
    with suppress(ForbiddenError):
        name = docker_view.binding_name(stack.namespace, stack.name)
        binding, _ = await client.look_up(ClusterRoleBinding, name)
    return [each for each in (account, binding) if each is not None and stack_of(each) == stack.name]


async def effects_on_others(client: Client, stack: Stack, steps: Sequence[Step]) -> list[str]:
    """Return warnings about what these steps do to other stacks, by changing this stack's Traefik."""
    before = record_of(stack, (step.before for step in steps)).proxy
    after = record_of(stack, (step.message for step in steps if step.action is not Action.PRUNE)).proxy
    warnings = []
    if before.runs and not after.runs:
        warnings.append(_NO_ROUTES)
    starts_running = after.runs and not before.runs
    if not starts_running and before.guards == after.guards:
        return warnings

    others = await _names_of_others(client, stack, with_any_labels=starts_running)
    if not others:
        return warnings
    if starts_running:
        effect = "Traefik does not see the labels of these stacks until you deploy them with --routing proxy"
    elif after.guards:
        effect = (
            "what now guards Traefik's entry points does not hold for these stacks until you deploy them"
            " again"
        )
    else:
        effect = "these stacks lose the protection of Traefik's entry points at their next deploy"
    warnings.append(f"{effect}: {others}")
    if _gains_protection(before, after):
        warnings.append(await _fate_of_unprotected_routes(client))
    return warnings


def _gains_protection(before: StackProxy, after: StackProxy) -> bool:
    return any(guard not in before.guards for guard in after.guards)


async def _fate_of_unprotected_routes(client: Client) -> str:
    """Return a warning that says whether h9s closes the routes that lack a new protection, and what to do."""
    review = await client.review_self([_CHANGE_ALL_INGRESSES])
    if any(review.denials):
        fate = "stay open, because you may not change the Ingresses of all namespaces"
    else:
        fate = "answer 403 from now on"
    return f"their routes that lack the new protection {fate}. To protect them, {_HOW_TO_REDEPLOY}"


async def _names_of_others(client: Client, stack: Stack, *, with_any_labels: bool) -> str:
    """Return the other stacks that do not leave their labels to a Traefik, as a list for a message.

    These are the stacks with Ingresses. `with_any_labels` adds those that have only other labels of Traefik,
    such as those of a middleware.
    """
    kinds: list[type[ApiObject]] = [Ingress]
    if with_any_labels:
        kinds += [ConfigMap, *WORKLOAD_KINDS]
    try:
        objects = await list_labelled(client, kinds, "", STACK_LABEL)
    except ForbiddenError:
        return "any with Ingresses, which you may not list"
    with_labels, handed_over = set(), set()
    for each in filter(stack_of, objects):
        owner = Stack(stack_of(each), each.metadata.namespace)
        record = record_of(owner, [each])
        if record.options.routing == "proxy" or record.proxy.runs:
            handed_over.add(owner)
        elif isinstance(each, Ingress) or (isinstance(each, Workload) and _has_traefik_labels(each)):
            with_labels.add(owner)
    others = with_labels - handed_over - {stack}
    return ", ".join(sorted(each.arguments for each in others))


def _has_traefik_labels(workload: Workload) -> bool:
    """Return whether the workload's service has a label of Traefik. It may have become an annotation."""
    for metadata in (workload.metadata, workload.spec.template.metadata):
        if any(map(docker_view.is_for_traefik, (*metadata.labels, *metadata.annotations))):
            return True
    return False
