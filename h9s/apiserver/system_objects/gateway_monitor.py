"""Tracks which gateways serve. They keep announcing themselves to the leader, which stores them as endpoints
and writes only when those change."""

from __future__ import annotations

from h9s._pb import services_pb2
from h9s.api.cluster.gateways import API_NAMESPACE, SLICE_PREFIX, ApiEndpoint, gateways_in
from h9s.api.kinds import kind_of
from h9s.api.objects import collection_prefix
from h9s.apiserver.errors import require_leading
from h9s.store.protocol import Store

#: After so many checks without an announcement, a gateway is not ready. Checks are a second apart. They are
#: counted instead of time, so that a leader that was stalled blames nobody.
CHECKS_UNTIL_UNREADY = 5
#: After so many, the gateway is removed from the endpoints.
CHECKS_UNTIL_FORGOTTEN = 3600

_SLICES = collection_prefix(kind_of(services_pb2.EndpointSlice), API_NAMESPACE) + SLICE_PREFIX


class GatewayMonitor:
    """Tracks which gateways announce themselves. A new leader continues with the endpoints that are
    stored."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._term: int | None = None
        #: By IP address and port: the number of checks since the last announcement.
        self._silent_checks: dict[tuple[str, int], int] = {}

    def announce(self, address: str, port: int, *, stopping: bool = False) -> None:
        """Record that a gateway serves at this IP address and port, or stops. Raises NotLeaderError."""
        require_leading(self._store.leadership())
        self._follow_term()
        if stopping:
            self._silent_checks.pop((address, port), None)
        else:
            self._silent_checks[address, port] = 0

    def check(self) -> list[ApiEndpoint]:
        """Count one check, and return the gateways. Call this only on the leader."""
        self._follow_term()
        self._silent_checks = {
            gateway: checks + 1
            for gateway, checks in self._silent_checks.items()
            if checks < CHECKS_UNTIL_FORGOTTEN
        }
        return sorted(
            ApiEndpoint(*gateway, checks < CHECKS_UNTIL_UNREADY)
            for gateway, checks in self._silent_checks.items()
        )

    def _follow_term(self) -> None:
        """If the Raft term has changed, replace the counts with what the stored endpoints say."""
        term = self._store.leadership().term
        if term != self._term:
            self._term = term
            slices = (
                services_pb2.EndpointSlice.FromString(each.value) for each in self._store.view().scan(_SLICES)
            )
            self._silent_checks = {
                (each.address, each.port): 0 if each.ready else CHECKS_UNTIL_UNREADY
                for each in gateways_in(slices)
            }
