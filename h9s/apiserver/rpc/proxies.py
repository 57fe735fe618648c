"""The Proxies service: proxies report which EndpointSlices they have applied, and howbelets wait for that."""

from __future__ import annotations

from collections.abc import AsyncIterator
from dataclasses import dataclass

from h9s._pb import network_pb2, network_pb2_grpc
from h9s.apiserver import metrics
from h9s.apiserver.auth.authorization import authorize_proxies
from h9s.apiserver.nodes.proxy_monitor import ProxyMonitor
from h9s.apiserver.rpc.calls import Service, ServicerContext, grpc_method
from h9s.concurrency.time_limit import time_limit
from h9s.errors import InvalidError, TimeoutExpiredError
from h9s.pki import Identity


@dataclass(kw_only=True, eq=False)
class ProxiesService(Service, network_pb2_grpc.ProxiesServicer):
    """Passes calls to the `ProxyMonitor`. Only the leader serves them."""

    monitor: ProxyMonitor

    @grpc_method
    async def Report(
        self, requests: AsyncIterator[network_pb2.ProxyReport], caller: Identity, _context: ServicerContext
    ) -> network_pb2.ProxyReportResponse:
        """Record the reports of one proxy. Raises NotLeaderError, also in the middle of the stream."""
        authorize_proxies(caller)
        self.monitor.require_leader()
        async for report in requests:
            if not report.name:
                raise InvalidError("a report needs the name of the proxy")
            self.monitor.report(
                report.name, report.applied_revision, report.fault, ignores_policies=report.ignores_policies
            )
        return network_pb2.ProxyReportResponse()

    @grpc_method
    async def AwaitWithdrawal(
        self, request: network_pb2.AwaitWithdrawalRequest, caller: Identity, context: ServicerContext
    ) -> network_pb2.AwaitWithdrawalResponse:
        """Return when no proxy sends traffic to the pod any more. Raises TimeoutExpiredError."""
        authorize_proxies(caller)
        if not request.uid:
            raise InvalidError("the uid of a pod is missing")
        with metrics.WITHDRAWAL_SECONDS.time():
            try:
                async with time_limit(self.timeout(context)):
                    revision = await self.monitor.wait_until_withdrawn(request.uid)
            except TimeoutError:
                pod = f"{request.namespace}/{request.pod}"
                raise TimeoutExpiredError(f"proxies may still send traffic to pod {pod}") from None
        lag = self.monitor.lag_of_other_proxies(request.namespace)
        return network_pb2.AwaitWithdrawalResponse(revision=revision, lag_ms=round(lag * 1000))
