"""The Metrics service: the usage of all nodes and pods, as their howbelets measure it."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass
from functools import partial

from h9s._pb import api_pb2, api_pb2_grpc, core_pb2
from h9s._pb.api_pb2_grpc import MetricsStub
from h9s.api.objects import collection_prefix, object_key
from h9s.apiserver.auth.attributes import METRICS_GROUP, Attributes
from h9s.apiserver.auth.authorization import authorize_pod_access
from h9s.apiserver.commit.object_metadata import NODE
from h9s.apiserver.errors import not_found
from h9s.apiserver.nodes.howbelet_channels import HowbeletChannels
from h9s.apiserver.rpc.calls import Service, ServicerContext, grpc_method
from h9s.pki import ROLE_USER, Identity

#: How long a howbelet may take; its first measurement takes a second.
_TIMEOUT_SECONDS = 4.0


@dataclass(kw_only=True, eq=False)
class MetricsService(Service, api_pb2_grpc.MetricsServicer):
    """Asks all howbelets at once for what they measure. One that does not answer does not hold up the
    others."""

    channels: HowbeletChannels

    @grpc_method
    async def Usage(
        self, request: api_pb2.UsageRequest, caller: Identity, context: ServicerContext
    ) -> api_pb2.UsageResponse:
        """Return what nodes and pods use. Raises NotFoundError for a node that does not exist.

        A user gets the pods, the nodes or both, as its permissions allow.
        """
        decide = partial(self._authorize, caller, request)
        sees_pods, sees_nodes = await self.authorizer.confirmed(caller, decide, timeout=self.timeout(context))
        self.store.require_current()
        nodes = [
            core_pb2.Node.FromString(found.value) for found in self.store.view().scan(collection_prefix(NODE))
        ]
        if request.node_name:
            nodes = [node for node in nodes if node.metadata.name == request.node_name]
            if not nodes and sees_nodes:
                raise not_found(NODE, "", request.node_name)
        timeout = min(_TIMEOUT_SECONDS, self.timeout(context))
        answers = await asyncio.gather(
            *(
                self.channels.ask(node, lambda to: MetricsStub(to).Usage(request, timeout=timeout))
                for node in nodes
            )
        )
        response = api_pb2.UsageResponse()
        # For a node that has not answered, `ask` returns the reason as a string.
        for node, answer in zip(nodes, answers, strict=True):
            if isinstance(answer, str):
                response.missing[node.metadata.name] = answer
            else:
                response.MergeFrom(answer)
        if not sees_pods:
            response.ClearField("pods")
        if not sees_nodes:
            response.ClearField("nodes")
        return response

    def _authorize(self, caller: Identity, request: api_pb2.UsageRequest) -> tuple[bool, bool]:
        """Return whether the caller may see pods, and whether it may see nodes. Raises ForbiddenError if it
        may see neither."""
        if caller.role != ROLE_USER:
            authorize_pod_access(caller, "measure")
            return True, True
        pods = Attributes("list", METRICS_GROUP, "pods", namespace=request.namespace)
        nodes = Attributes(
            "get" if request.node_name else "list", METRICS_GROUP, "nodes", name=request.node_name
        )
        sees_pods, sees_nodes = (self.authorizer.allows_call(caller, each) for each in (pods, nodes))
        if not sees_pods and not sees_nodes:
            # This always raises the ForbiddenError.
            self.authorizer.authorize(caller, nodes if request.node_name else pods)
        return sees_pods, sees_nodes

    @grpc_method
    async def UsageHistory(
        self, request: api_pb2.UsageHistoryRequest, caller: Identity, context: ServicerContext
    ) -> api_pb2.UsageHistoryResponse:
        """Return what one node, or pods on it, have used in the last hour."""
        decide = partial(self._authorize_history, caller, request)
        await self.authorizer.confirmed(caller, decide, timeout=self.timeout(context))
        self.store.require_current()
        found = self.store.view().get(object_key(NODE, "", request.node_name))
        if found is None:
            return api_pb2.UsageHistoryResponse(missing="the node does not exist")
        timeout = min(_TIMEOUT_SECONDS, self.timeout(context))
        node = core_pb2.Node.FromString(found.value)
        answer = await self.channels.ask(
            node, lambda to: MetricsStub(to).UsageHistory(request, timeout=timeout)
        )
        return api_pb2.UsageHistoryResponse(missing=answer) if isinstance(answer, str) else answer

    def _authorize_history(self, caller: Identity, request: api_pb2.UsageHistoryRequest) -> None:
        if caller.role != ROLE_USER:
            authorize_pod_access(caller, "measure")
        elif request.pod_uids:
            self.authorizer.authorize(
                caller, Attributes("list", METRICS_GROUP, "pods", namespace=request.namespace)
            )
        else:
            self.authorizer.authorize(
                caller, Attributes("get", METRICS_GROUP, "nodes", name=request.node_name)
            )
