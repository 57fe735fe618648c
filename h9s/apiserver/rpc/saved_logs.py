"""The SavedLogs service: the logs of removed containers, as the howbelets keep them.

No server records which node has which log, so a search asks all nodes.
"""

from __future__ import annotations

import asyncio
from dataclasses import dataclass
from functools import partial

import grpc.aio

from h9s._pb import core_pb2, saved_logs_pb2_grpc
from h9s._pb.saved_logs_pb2 import (
    FindSavedLogsRequest,
    FindSavedLogsResponse,
    ReadSavedLogRequest,
    ReadSavedLogResponse,
)
from h9s.api.kinds import kind_of
from h9s.api.labels import Selector
from h9s.api.nodes.node_addresses import address_of
from h9s.api.objects import collection_prefix, object_key
from h9s.api.workloads import saved_logs
from h9s.apiserver.commit.object_metadata import NODE
from h9s.apiserver.errors import not_found
from h9s.apiserver.nodes.howbelet_channels import HowbeletChannels
from h9s.apiserver.rpc.calls import Service, ServicerContext, grpc_method
from h9s.apiserver.stored_objects import require
from h9s.client.connection.grpc_errors import howbelet_error
from h9s.errors import InvalidError, RefusedError, UnavailableError
from h9s.pki import Identity
from h9s.store.protocol import View

#: How long a howbelet may take.
_TIMEOUT_SECONDS = 4.0
_NAMESPACE = kind_of(core_pb2.Namespace)


@dataclass(kw_only=True, eq=False)
class SavedLogsService(Service, saved_logs_pb2_grpc.SavedLogsServicer):
    """Reads saved logs from the howbelets. Whoever may read the logs of a namespace's pods may read these
    too."""

    channels: HowbeletChannels

    @grpc_method
    async def FindSavedLogs(
        self, request: FindSavedLogsRequest, caller: Identity, context: ServicerContext
    ) -> FindSavedLogsResponse:
        """Return the logs that match, on all nodes that answer. The answer names the other nodes."""
        view = await self._admit(request, caller, context)
        # This only raises InvalidError for a bad selector, before any node is asked.
        Selector.parse(request.label_selector)
        nodes = [core_pb2.Node.FromString(found.value) for found in view.scan(collection_prefix(NODE))]
        timeout = min(_TIMEOUT_SECONDS, self.timeout(context))

        async def ask(node: core_pb2.Node) -> FindSavedLogsResponse:
            answer = await self.channels.ask(
                node, lambda to: saved_logs_pb2_grpc.SavedLogsStub(to).FindSavedLogs(request, timeout=timeout)
            )
            return (
                FindSavedLogsResponse(missing={node.metadata.name: answer})
                if isinstance(answer, str)
                else answer
            )

        answers = await asyncio.gather(*map(ask, nodes))
        logs = [log for answer in answers for log in answer.logs]
        response = saved_logs.newest(logs, omitted=sum(answer.omitted for answer in answers))
        for answer in answers:
            response.missing.update(answer.missing)
        return response

    @grpc_method
    async def ReadSavedLog(
        self, request: ReadSavedLogRequest, caller: Identity, context: ServicerContext
    ) -> ReadSavedLogResponse:
        """Return the lines of one log. Raises NotFoundError, and RefusedError if the node does not answer:
        callers would take UnavailableError for a problem of this replica."""
        node = require(await self._admit(request, caller, context), core_pb2.Node, "", request.node_name)
        try:
            address = address_of(node)
            howbelet = saved_logs_pb2_grpc.SavedLogsStub(self.channels.to(node))
            try:
                return await howbelet.ReadSavedLog(request, timeout=self.timeout(context))
            except grpc.aio.AioRpcError as error:
                raise howbelet_error(error, node, address) from error
        except UnavailableError as error:
            raise RefusedError(error.message) from error

    async def _admit(
        self, request: FindSavedLogsRequest | ReadSavedLogRequest, caller: Identity, context: ServicerContext
    ) -> View:
        """Check the permission, and return the current state. Also note in the request when its namespace was
        created, so that howbelets can tell it from an earlier namespace of that name."""
        decide = partial(self.authorizer.authorize_pod_access, caller, "log", request.namespace, request.pod)
        await self.authorizer.confirmed(caller, decide, timeout=self.timeout(context))
        if not request.namespace:
            raise InvalidError("saved logs are read in one namespace at a time")
        view = await self.current_view(context)
        found = view.get(object_key(_NAMESPACE, "", request.namespace))
        if found is None:
            raise not_found(_NAMESPACE, "", request.namespace)
        request.created.time.CopyFrom(core_pb2.Namespace.FromString(found.value).metadata.creation_timestamp)
        request.created.revision = found.create_revision
        return view
