"""Writes the objects of a stack: reads what is there, plans, and commits."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from typing import TYPE_CHECKING

from h9s._pb import api_pb2
from h9s._pb.apps_pb2 import ReplicaSet
from h9s._pb.core_pb2 import Namespace, Node, Pod
from h9s._pb.networking_pb2 import Ingress
from h9s._pb.rbac_pb2 import ClusterRoleBinding
from h9s._pb.services_pb2 import Service
from h9s.api.ingress import ingress_classes
from h9s.api.kinds import ApiObject
from h9s.api.managed_fields.steps import Action, Step
from h9s.api.objects import object_name
from h9s.api.stacks.stack_labels import STACK_LABEL, is_proxy, keeps_client_address
from h9s.client.objects.updates import read_merge_write
from h9s.concurrency.bounded import gather_bounded
from h9s.errors import ForbiddenError, RefusedError
from h9s.stacks import data, proxies
from h9s.stacks.deploy_plan import DeployPlan, Present, plan_deploy, pods_in_use, with_entry_points
from h9s.stacks.host_folders import HostFolders
from h9s.stacks.members import Stack, Workload, advising_own_namespace, read_members, service_of
from h9s.stacks.networks import unshared_networks
from h9s.stacks.new_images import with_new_images
from h9s.stacks.ports import claims, host_port_conflict, ingress_conflict, port_conflict

if TYPE_CHECKING:
    from h9s.client.client import Client


def namespace_of(stack: Stack) -> Namespace:
    """Return the namespace that a deploy creates if it is missing."""
    namespace = Namespace()
    namespace.metadata.name = stack.namespace
    namespace.metadata.labels[STACK_LABEL] = stack.name
    return namespace


async def _at_once(plan: Callable[[], DeployPlan]) -> DeployPlan:
    return plan()


@dataclass(frozen=True)
class StackWriter:
    """Every deploy goes through it. `inactive` and `prune`: see `plan_deploy`."""

    client: Client
    stack: Stack
    #: Commits operations, as a dry run if told so, and returns the objects as they are stored.
    commit: Callable[[Sequence[api_pb2.Operation], bool], Awaitable[list[ApiObject]]]
    warn: Callable[[str], None]
    inactive: Collection[str]
    prune: bool = False
    #: Services may lose volumes.
    unmounts: bool = False
    #: The caller takes care of `data.unkept_pods`.
    carries: bool = False
    #: The registries are asked what the tags mean now.
    pull: bool = False
    #: Calls a pure function that can take a second. A server lets another process do that.
    compute: Callable[[Callable[[], DeployPlan]], Awaitable[DeployPlan]] = _at_once

    async def warn_of_risks(self, objects: Sequence[ApiObject]) -> None:
        """Name the mounts that may hide data."""
        # Who may not read the members gets the refusal of `write`, which has more to say.
        with suppress(ForbiddenError):
            for doubt in data.maybe_hidden(await read_members(self.client, self.stack), objects):
                self.warn(doubt)

    async def write(
        self,
        objects: Sequence[ApiObject],
        *,
        dry_run: bool,
        check: Callable[[Sequence[Step]], Awaitable[None]] | None = None,
        entry_points: Mapping[str, str] | None = None,
    ) -> DeployPlan:
        """Plan and commit; again if an object has changed in between, as a status often does.
        `objects` are those of the conversion; a missing namespace is created with them. `check` may
        refuse the steps before each attempt. `entry_points` are those of the conversion."""
        objects, doubts, changes = await with_new_images(self.client, self.stack, objects, pull=self.pull)
        # Each deploy begins with a dry run, so it says both once.
        for warning in changes if dry_run else doubts:
            self.warn(warning)
        manifests = [namespace_of(self.stack), *objects]

        async def commit(planned: DeployPlan) -> tuple[DeployPlan, list[ApiObject]]:
            if check is not None:
                await check(planned.steps)
            steps = [with_entry_points(each, entry_points or {}) for each in planned.steps]
            planned = replace(planned, steps=steps)
            return planned, await self.commit(planned.operations(), dry_run)

        planned, stored = await read_merge_write(self.client, lambda: self._plan(manifests), commit)
        if dry_run:
            for doubt in planned.ties.warnings:
                self.warn(doubt)
            await self._check_ports(planned, stored)
            await self._check_web_ports(planned, stored)
            await self._check_ingresses(objects)
            for loss in await unshared_networks(self.client, self.stack, objects):
                self.warn(loss)
            for effect in await proxies.effects_on_others(self.client, self.stack, planned.steps):
                self.warn(effect)
        return replace(planned, stored=stored)

    async def _plan(self, manifests: Sequence[ApiObject]) -> DeployPlan:
        with advising_own_namespace(self.client, self.stack):
            named = await gather_bounded(self._look_up(manifest) for manifest in manifests)
            members = await read_members(self.client, self.stack)
        in_use = await self.pods_in_use(members)
        if not self.unmounts:
            data.require_data_kept(members, manifests)
            if not self.carries and data.unkept_pods(members, manifests, in_use):
                raise RefusedError(
                    "its pods may have unnamed volumes, which only `howbectl stack deploy` carries over"
                )
        staying = self.inactive if self.prune else set(map(service_of, members))
        folders = HostFolders(self.stack, manifests, members, in_use, staying)
        ties = await folders.tie(self.client, may_lose=self.unmounts)
        plan = partial(
            plan_deploy,
            self.stack,
            folders.manifests,
            Present(named, members, in_use),
            inactive=self.inactive,
            prune=self.prune,
            now=self.client.clock.wall(),
        )
        planned = await self.compute(plan)
        # Admission must know the claims when it sees the workloads.
        steps = sorted([*ties.steps, *planned.steps], key=lambda it: not isinstance(it.message, Namespace))
        ended = await proxies.ended_grant(self.client, self.stack, members, manifests)
        steps += (Step(Action.PRUNE, each, before=each) for each in ended)
        return replace(planned, steps=steps, ties=ties)

    async def _look_up(self, wanted: ApiObject) -> ApiObject | None:
        try:
            return (await self.client.look_up(type(wanted), wanted.metadata.name, wanted.metadata.namespace))[
                0
            ]
        except ForbiddenError as error:
            if isinstance(wanted, ClusterRoleBinding):
                error.message += proxies.WHO_GRANTS
            if isinstance(wanted, Namespace):  # whoever may not read it cannot create it either
                return wanted
            raise

    async def pods_in_use(self, members: Sequence[ApiObject]) -> list[Pod]:
        """Return all pods of the namespace, and those that the stack's workloads would start."""
        namespace = self.stack.namespace
        replica_sets = await self.client.list(ReplicaSet, namespace, label_selector=self.stack.selector)
        return [*(await self.client.list(Pod, namespace)).items, *pods_in_use(members, replica_sets.items)]

    async def _check_ports(self, planned: DeployPlan, stored: Sequence[ApiObject]) -> None:
        """Raise RefusedError if a port that the deploy publishes anew is taken."""
        wanted = planned.written_services(stored)
        if not any(map(claims, wanted)):
            return
        try:
            services = (await self.client.list(Service)).items
        except ForbiddenError:
            services = (await self.client.list(Service, self.stack.namespace)).items
            ports = ", ".join(claim for service in wanted for claim in claims(service))
            self.warn(f"you may not list other namespaces; if a Service there has {ports}, it keeps it")
        touched = planned.touched()
        others = [
            each
            for each in services
            if each.metadata.namespace != self.stack.namespace or object_name(each) not in touched
        ]
        if conflict := port_conflict(wanted, others):
            orphans = f"; --prune removes {', '.join(planned.orphans)}" if planned.orphans else ""
            raise RefusedError(conflict + orphans)

    async def _check_web_ports(self, planned: DeployPlan, stored: Sequence[ApiObject]) -> None:
        """Raise RefusedError if a proxy would publish a port of howbe-ingress. Other services get a warning:
        they still answer at nodes without it."""
        wanted = [each for each in planned.written_services(stored) if claims(each)]
        written = (it.message for it in planned.steps if it.action in (Action.CREATE, Action.UPDATE))
        traefiks = [it for it in written if isinstance(it, Workload) and is_proxy(it.metadata)]
        if not (wanted or traefiks):
            return
        # `_check_ports` warns whoever cannot see the whole cluster.
        with suppress(ForbiddenError):
            nodes = (await self.client.list(Node)).items
            for workload in traefiks:
                if conflict := host_port_conflict(workload, nodes):
                    raise RefusedError(conflict)
            for service in wanted:
                if (conflict := ingress_conflict(service, nodes)) and keeps_client_address(service):
                    raise RefusedError(conflict)
                if conflict:
                    self.warn(conflict)

    async def _check_ingresses(self, objects: Sequence[ApiObject]) -> None:
        """Warn if nothing would serve them."""
        if not any(isinstance(each, Ingress) for each in objects):
            return
        advice = "its hosts answer only where `h9s server`, `h9s agent` or `h9s up` runs with --ingress"
        try:
            nodes = (await self.client.list(Node)).items
        except ForbiddenError:
            served = (await self.client.list(Ingress, self.stack.namespace)).items
            if not any(each.status.load_balancer.ingress for each in served):
                self.warn(f"you may not see whether a machine serves the stack's Ingresses: {advice}")
            return
        if not any(map(ingress_classes.serves, nodes)):
            self.warn(f"no machine serves the stack's Ingresses: {advice}")
