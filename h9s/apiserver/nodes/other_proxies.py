"""How long a withdrawn pod keeps running for proxies that do not report, such as Traefik. Pure: times are
seconds of one monotonic clock."""

from __future__ import annotations

from collections.abc import Iterable

#: Traefik notices a change after up to 2 s. Unless it has a default certificate, it then generates an RSA key
#: before the change takes effect, and it may still be busy with the key for the previous change.
LAG_SECONDS = 4.0
#: How long a proxy is remembered after its watch. That covers the gap between two watches, and a move to
#: another gateway.
_MEMORY_SECONDS = 5.0


class OtherProxies:
    """The namespaces in which gateways have lately had a watch of endpoints; "" stands for all."""

    def __init__(self) -> None:
        self._until: dict[str, float] = {}

    def note(self, namespaces: Iterable[str], *, now: float) -> None:
        """Record that a gateway watches the endpoints of these namespaces now."""
        self._until = {name: until for name, until in self._until.items() if now < until}
        self._until |= dict.fromkeys(namespaces, now + _MEMORY_SECONDS)

    def lag(self, namespace: str, *, now: float) -> float:
        """Return for how many seconds such proxies may still send traffic to a withdrawn pod of this
        namespace."""
        is_watched = any(now < self._until.get(name, now) for name in (namespace, ""))
        return LAG_SECONDS if is_watched else 0.0
