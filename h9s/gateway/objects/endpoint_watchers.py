"""Finds the namespaces in which third-party proxies follow endpoints.

A pod in such a namespace waits before it stops, so that those proxies can take it out of service first.
Unlike h9s's own proxies, they do not report which changes they have applied. But they can be recognized,
because each of them watches EndpointSlices or Endpoints.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager

from h9s.gateway.request import ApiRequest

_KINDS = ("EndpointSlice", "Endpoints")
#: The User-Agent prefixes, in lower case, of programs that are not proxies. No pod needs to wait for them.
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
        if not is_proxy:
            yield
            return
        # Subtracting a Counter also removes the namespaces whose count reaches zero.
        own = Counter([request.namespace])
        self._counts += own
        try:
            yield
        finally:
            self._counts -= own
