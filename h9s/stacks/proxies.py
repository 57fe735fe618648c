"""What a deploy asks and checks about proxies, and about the right to read the cluster's docker.sock."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING

from h9s._pb.config_pb2 import ConfigMap, ServiceAccount
from h9s._pb.docker_view_pb2 import FindProxiesResponse, StackOptions, StackRecord
from h9s._pb.networking_pb2 import Ingress
from h9s._pb.rbac_pb2 import ClusterRoleBinding
from h9s.api.kinds import ApiObject
from h9s.api.managed_fields.steps import Action, Step
from h9s.api.stacks import docker_view
from h9s.api.stacks.stack_labels import STACK_LABEL
from h9s.client.cluster.releases import require_supported_server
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


async def read_surroundings(client: Client, stack: Stack, given: StackOptions) -> FindProxiesResponse:
    """Return what the conversion has to know, with the given options on top of the remembered ones.

    Raises ForbiddenError, and RefusedError if the server is too old or a remembered option lacks its right.
    """
    await require_supported_server(client)
    with advising_own_namespace(client, stack):
        found = await client.find_proxies(stack.namespace, stack.name)
    found.options.MergeFrom(given)
    # Editors can write what is remembered, so that alone must not make an administrator's deploy grant a
    # right.
    is_remembered = found.options.docker_socket.startswith("cluster") and not given.docker_socket
    # Nobody can grant it to a confined namespace, and the conversion says so.
    if is_remembered and not (found.granted or found.confined):
        raise RefusedError(
            "the stack may not read the cluster's docker.sock any more: --docker-socket"
            f" {found.options.docker_socket} grants that again, and --docker-socket machine gives it up"
        )
    return found


def assumed_surroundings(given: StackOptions) -> FindProxiesResponse:
    """Return the same without a cluster: `--routing proxy` stands for a Traefik with its default settings."""
    return FindProxiesResponse(options=given, proxies=[Proxy().running()] if given.routing == "proxy" else [])


def record_of(stack: Stack, objects: Iterable[ApiObject | None]) -> StackRecord:
    """Return the stack's record among these objects, or an empty one."""
    name = docker_view.record_name(stack.name)
    found = next(
        (it for it in objects if isinstance(it, ConfigMap) and it.metadata.name == name), ConfigMap()
    )
    return docker_view.from_text(StackRecord, found.data.get(docker_view.RECORD_KEY, ""))


async def ended_grant(
    client: Client, stack: Stack, before: Sequence[ApiObject], after: Sequence[ApiObject]
) -> list[ApiObject]:
    """Return the ServiceAccount and the binding to delete, if the stack stops reading the view. The right
    ends with the account, so whoever may not read the binding leaves it."""
    had, has = (
        record_of(stack, each).options.docker_socket.startswith("cluster") for each in (before, after)
    )
    found: list[ApiObject | None] = []
    if had and not has:
        found.append(
            (await client.look_up(ServiceAccount, docker_view.account_name(stack.name), stack.namespace))[0]
        )
        with suppress(ForbiddenError):
            name = docker_view.binding_name(stack.namespace, stack.name)
            found.append((await client.look_up(ClusterRoleBinding, name))[0])
    return [each for each in found if each is not None and stack_of(each) == stack.name]


async def effects_on_others(client: Client, stack: Stack, steps: Sequence[Step]) -> list[str]:
    """Return warnings about the stacks that do not follow a change of this stack's proxy by themselves."""
    before = record_of(stack, (step.before for step in steps)).proxy
    after = record_of(stack, (step.message for step in steps if step.action is not Action.PRUNE)).proxy
    found = []
    if before.runs and not after.runs:
        found.append(
            "stacks that leave their labels to this Traefik have no routes until it runs again, or you"
            " deploy them with --routing ingress"
        )
    if before == after:
        return found
    starts = after.runs and not before.runs
    try:
        names = ", ".join(
            sorted(each.arguments for each in await _not_handed_over(client, all_labels=starts) - {stack})
        )
    except ForbiddenError:
        names = "any with Ingresses, which you may not list"
    if names and starts:
        found.append(
            "Traefik does not see the labels of these stacks until you deploy them with --routing proxy:"
            f" {names}"
        )
    elif names and before.guards and not after.guards:
        found.append(
            f"these stacks lose the protection of Traefik's entry points at their next deploy: {names}"
        )
    elif names and before.guards != after.guards:
        found.append(
            "what now guards Traefik's entry points does not hold for these stacks until you deploy them"
            f" again: {names}"
        )
    return found


async def _not_handed_over(client: Client, *, all_labels: bool) -> set[Stack]:
    """Return the stacks with Ingresses. `all_labels`: also those with other labels, such as a
    middleware's."""
    kinds: tuple[type[ApiObject], ...] = (Ingress, ConfigMap, *WORKLOAD_KINDS) if all_labels else (Ingress,)
    found, handed_over = set(), set()
    for each in filter(stack_of, await list_labelled(client, kinds, "", STACK_LABEL)):
        stack = Stack(stack_of(each), each.metadata.namespace)
        record = record_of(stack, [each])
        parts = (each.metadata, each.spec.template.metadata) if isinstance(each, Workload) else ()
        if record.options.routing == "proxy" or record.proxy.runs:
            handed_over.add(stack)
        elif isinstance(each, Ingress) or any(
            docker_view.is_for_traefik(key) for it in parts for key in (*it.labels, *it.annotations)
        ):
            found.add(stack)
    return found - handed_over
