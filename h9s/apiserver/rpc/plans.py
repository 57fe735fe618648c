"""The Plans service."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import cache

from h9s._pb import api_pb2, plans_pb2_grpc
from h9s._pb.cluster_pb2 import ClusterStatusResponse
from h9s._pb.plans_pb2 import PlanFinding, PlanRequest, PlanResponse
from h9s.api.kinds import KINDS
from h9s.apiserver.auth.attributes import Attributes
from h9s.apiserver.auth.authentication import author_of
from h9s.apiserver.auth.authorization import forbidden
from h9s.apiserver.auth.user_info import USER_ROLES
from h9s.apiserver.commit.object_metadata import NAMESPACE, NODE, POD
from h9s.apiserver.commit.operands import operand_of
from h9s.apiserver.errors import not_leader
from h9s.apiserver.plan_job import COPIED_KINDS, Snapshot, copied, make_plan
from h9s.apiserver.rpc.calls import Service, ServicerContext, grpc_method
from h9s.errors import InvalidError, OverloadedError, TooLargeError
from h9s.pki import Identity
from h9s.presentation.plans import NOTICE, sentence
from h9s.programs.worker_processes import WorkerLimitError, Workers
from h9s.store.protocol import View

MAX_OPERATIONS = 10_000
MAX_NODES = 200
#: The processor time that a worker may spend on a plan.
_SECONDS = 40.0
#: If the loss of more nodes than this is tried, two processes share the work.
_NODES_OF_ONE_PROCESS = 12
#: How many plans may be in progress. Each holds a copy of the cluster while it waits for a worker.
_MAX_AT_ONCE = 8
_MAX_OF_ONE_USER = 4
#: How many stuck objects, which make no progress with or without the planned change, get a note of their own.
_MOST_STUCK = 5
_CATCH_UP_SECONDS = 0.5
_HIDDEN = "objects that you may not list are affected"
_Op = api_pb2.Operation
_VERBS = (_Op.CREATE, _Op.UPDATE, _Op.DELETE, _Op.EVICT)
_KINDS = {(kind.group, kind.kind): kind for kind in KINDS}


@dataclass(kw_only=True, eq=False)
class PlansService(Service, plans_pb2_grpc.PlansServicer):
    """Predicts what changes and the loss of machines would cause. A plan sees the whole cluster, but its
    caller learns only of objects that it may list."""

    #: Plans have workers of their own, because admission must not wait for a plan.
    workers: Workers
    #: The author of each plan that is being made.
    _under_way: list[str] = field(default_factory=list)

    @grpc_method
    async def Plan(self, request: PlanRequest, caller: Identity, context: ServicerContext) -> PlanResponse:
        """Return a plan. One for the loss of machines needs the permission to list nodes. Only the leader
        serves this, because it knows who follows."""
        has_losses = request.any_node or bool(request.without_nodes)
        if has_losses:
            await self.authorize(caller, Attributes.of_kind("list", NODE, ""), context)
        if not (leadership := self.store.leadership()).ready:
            raise not_leader(leadership)
        view = await self.current_view(context)
        asked = await self._relevant(request, caller)
        response = PlanResponse(revision=view.revision)
        if not (asked.operations or has_losses):
            return response
        node_count = len(view.group(f"{NODE.key_prefix}/")) if request.any_node else 0
        if node_count > MAX_NODES:
            raise TooLargeError(f"{node_count} nodes are too many to try each; the limit is {MAX_NODES}")
        author = author_of(caller)
        if len(self._under_way) >= _MAX_AT_ONCE or self._under_way.count(author) >= _MAX_OF_ONE_USER:
            raise OverloadedError(f"{len(self._under_way)} plans are already in progress")
        self._under_way.append(author)
        try:
            first, *others = await self._make(asked, view, caller, node_count)
        except WorkerLimitError as error:
            raise TooLargeError(f"the plan was {error.message}") from error
        finally:
            self._under_way.remove(author)
        response.MergeFrom(first)
        for other in others:
            response.losses.extend(other.losses)
            response.notes.extend([each for each in other.notes if each not in response.notes])
        await self._hide_from(caller, response)
        return response

    async def _make(
        self, request: PlanRequest, view: View, caller: Identity, node_count: int
    ) -> list[PlanResponse]:
        """Return the answers of the worker processes among which the losses of the nodes are divided."""
        stored = []
        for part in copied(view):
            stored += part
            await asyncio.sleep(0)
        shows_nodes = all(
            self.authorizer.allows(caller, Attributes.of_kind("list", of, "")) for of in (NODE, POD)
        )
        status = (await confirmed_status(self.store.status)).SerializeToString()
        snapshot = Snapshot(stored, view.revision, status, self.clock.wall(), shows_nodes=shows_nodes)
        shares = (
            [slice(node_count // 2), slice(node_count // 2, None)]
            if node_count > _NODES_OF_ONE_PROCESS
            else [slice(None)]
        )
        asked = request.SerializeToString()
        author = author_of(caller)
        jobs = (
            self.workers.run(make_plan, snapshot, asked, share, seconds=_SECONDS, queue=f"{index} {author}")
            for index, share in enumerate(shares)
        )
        return list(map(PlanResponse.FromString, await asyncio.gather(*jobs)))

    async def _relevant(self, request: PlanRequest, caller: Identity) -> PlanRequest:
        """Return the request without operations on objects that the plan's copy of the cluster does not have.
        Raises ForbiddenError, InvalidError."""
        if len(request.operations) > MAX_OPERATIONS or len(request.without_nodes) > MAX_NODES:
            raise TooLargeError(f"a plan takes at most {MAX_OPERATIONS:,} operations and {MAX_NODES} nodes")
        if request.any_node and request.without_nodes:
            raise InvalidError("specify machines, or ask for any one, but not both")
        if request.operations and caller.role not in USER_ROLES:
            raise forbidden(caller, "plan changes")
        asked = PlanRequest(any_node=request.any_node, without_nodes=request.without_nodes)
        for operation in request.operations:
            if operation.verb not in _VERBS or operation.subresource:
                raise InvalidError("a plan can only create, update, delete and evict whole objects")
            kind, namespace, name = operand_of(operation)
            if kind is NAMESPACE and operation.verb == _Op.DELETE:
                raise InvalidError("a plan cannot delete a namespace: delete its workloads instead")
            if kind in COPIED_KINDS:
                self.authorizer.authorize_operation(caller, operation, kind, namespace, name)
                asked.operations.append(operation)
            await asyncio.sleep(0)
        return asked

    async def _hide_from(self, caller: Identity, response: PlanResponse) -> None:
        """Remove from the response, in place, the objects that the caller may not list. A finding without a
        name says that there are some."""

        @cache
        def may_list(group: str, kind_name: str, namespace: str) -> bool:
            # A finding about an object can also name its pods, and one about an Ingress its Services.
            kinds = {_KINDS.get((group, kind_name), POD)}
            if namespace:
                kinds.add(POD)
            if kind_name == "Ingress":
                kinds.add(_KINDS["", "Service"])
            return all(
                self.authorizer.allows(caller, Attributes.of_kind("list", kind, namespace)) for kind in kinds
            )

        stuck = [
            it for it in response.stuck if may_list(it.object.group, it.object.kind, it.object.namespace)
        ]
        del response.stuck[:]
        response.stuck.extend(stuck)
        response.notes.extend(f"In this plan, {sentence(each)}." for each in stuck[:_MOST_STUCK])
        if len(stuck) > _MOST_STUCK:
            response.notes.append(f"In total, {len(stuck)} objects stay as they are: see `howbectl why`.")
        # Empty outcomes are skipped, because changing the unset field `change` would set it.
        for outcome in filter(lambda each: each.ByteSize(), (response.change, *response.losses)):
            pods = [each for each in outcome.pods if may_list("", "Pod", each.workload.namespace)]
            hidden = {each.fate for each in outcome.pods if not may_list("", "Pod", each.workload.namespace)}
            findings = []
            has_hidden_finding = False
            for each in outcome.findings:
                if not each.object.name or may_list(
                    each.object.group, each.object.kind, each.object.namespace
                ):
                    findings.append(each)
                elif (unnamed := PlanFinding(severity=each.severity, message=_HIDDEN)) not in findings:
                    findings.append(unnamed)
                    has_hidden_finding = True
            if hidden and not has_hidden_finding:
                findings.append(PlanFinding(severity=NOTICE, message=_HIDDEN))
            del outcome.pods[:], outcome.findings[:]
            outcome.pods.extend(pods)
            outcome.findings.extend(findings)
            await asyncio.sleep(0)


async def confirmed_status(read: Callable[[], ClusterStatusResponse]) -> ClusterStatusResponse:
    """Return the leader's status, with each replica that lags in two readings marked as not connected.

    The connection alone says too little, because a frozen replica keeps it. So does one reading, because a
    healthy replica may lag for a moment."""
    status = read()
    if behind := _behind(status):
        await asyncio.sleep(_CATCH_UP_SECONDS)
        behind &= _behind(read())
    for replica in status.replicas:
        replica.connected &= replica.id not in behind
    return status


def _behind(status: ClusterStatusResponse) -> set[str]:
    return {each.id for each in status.replicas if each.connected and each.lag_entries and not each.caught_up}
