"""Where other people's proxies follow endpoints. Pods there wait for them before they stop.

Such a proxy does not say what it has applied. But whichever it is, it watches EndpointSlices or Endpoints.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager

from h9s.gateway.request import ApiRequest

_KINDS = ("EndpointSlice", "Endpoints")
#: The beginnings of User-Agents, in lower case, of programs that are no proxies and need not slow any pod.
_OBSERVERS = ("kubectl", "k9s", "mozilla/", "prometheus", "kube-state-metrics", "argocd-", "patroni")


class EndpointWatchers:
    """Counts the open watches of one gateway."""

    def __init__(self) -> None:
        self._counts = Counter[str]()

    @property
    def namespaces(self) -> list[str]:
        """The namespaces in which a proxy may be watching; "" stands for all."""
        return sorted(self._counts)

    @contextmanager
    def counting(self, request: ApiRequest) -> Iterator[None]:
        """Count the watch during the `with` block, if it may be a proxy's watch of endpoints. Use this for
        any watch that the apiservers have accepted."""
        agent = request.http.headers.get("User-Agent", "").lower()
        is_proxy = request.resource.built_in_kind in _KINDS and not agent.startswith(_OBSERVERS)
        own = Counter([request.namespace] if is_proxy else [])
        self._counts += own
        try:
            yield
        finally:
            self._counts -= own
