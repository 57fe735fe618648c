"""The Nodes service: heartbeats, one by one to the leader or as a stream to any replica, and the reports
of bad paths."""

from __future__ import annotations

from collections.abc import AsyncIterator
from dataclasses import dataclass

from h9s._pb import api_pb2, api_pb2_grpc
from h9s.apiserver.auth.authorization import authorize_heartbeat, authorize_heartbeat_report
from h9s.apiserver.nodes.heartbeat_streams import HeartbeatStreams
from h9s.apiserver.nodes.node_monitor import NodeMonitor
from h9s.apiserver.rpc.calls import Service, ServicerContext, grpc_method
from h9s.pki import Identity


@dataclass(kw_only=True, eq=False)
class NodesService(Service, api_pb2_grpc.NodesServicer):
    """Passes heartbeats to the monitor, and tells howbelets how often to send them."""

    monitor: NodeMonitor
    streams: HeartbeatStreams
    grace_period_ms: int
    interval_ms: int

    def __post_init__(self) -> None:
        self._answer = api_pb2.HeartbeatResponse(
            grace_period_ms=self.grace_period_ms, interval_ms=self.interval_ms
        )
        self._answer_to_stream = api_pb2.HeartbeatResponse(
            grace_period_ms=self.grace_period_ms, interval_ms=round(self.streams.interval * 1000)
        )

    @grpc_method
    async def Heartbeat(
        self, request: api_pb2.HeartbeatRequest, caller: Identity, _context: ServicerContext
    ) -> api_pb2.HeartbeatResponse:
        """Record one heartbeat, or the news that the node shuts down. Raises NotFoundError if there is no
        Node object yet."""
        authorize_heartbeat(caller, request.node_name)
        if request.shutting_down:
            self.monitor.shutting_down(request.node_name)
        else:
            self.monitor.heartbeat(request.node_name)
        return self._answer

    @grpc_method
    async def HeartbeatStream(  # type: ignore[override]  # grpc.aio also takes coroutines that write
        self, requests: AsyncIterator[api_pb2.HeartbeatRequest], caller: Identity, context: ServicerContext
    ) -> None:
        """Report the node as alive for as long as the stream lasts. Raises the errors of
        `HeartbeatStreams.serve`."""
        first = await anext(requests, None)
        if first is None:
            return
        authorize_heartbeat(caller, first.node_name)
        await context.write(self._answer_to_stream)
        await self.streams.serve(first.node_name, requests)

    @grpc_method
    async def ReportHeartbeats(
        self, request: api_pb2.HeartbeatReport, caller: Identity, _context: ServicerContext
    ) -> api_pb2.HeartbeatReportResponse:
        """Record the heartbeats that another replica has received. Raises NotLeaderError."""
        authorize_heartbeat_report(caller)
        return api_pb2.HeartbeatReportResponse(missing=self.monitor.report(request))

    @grpc_method
    async def ReportPaths(
        self, request: api_pb2.PathReport, caller: Identity, _context: ServicerContext
    ) -> api_pb2.PathReportResponse:
        """Record what a node measures on the paths to other nodes. Raises NotLeaderError."""
        authorize_heartbeat(caller, request.node_name)
        self.monitor.report_paths(request)
        return api_pb2.PathReportResponse()
