"""Which mutating webhooks and policies run a second time."""

from __future__ import annotations

from collections.abc import Hashable

from h9s.api.kinds import ApiObject
from h9s.apiserver.admission.dynamic.request import AdmissionRequest


class Invocations:
    """The mutations of one request. In the first pass all are due. In the second, those are due that have
    run, have asked for it, and whose result was changed afterwards."""

    def __init__(self) -> None:
        self._is_second_pass = False
        self._results: dict[Hashable, ApiObject | None] = {}

    def is_due(self, key: Hashable, request: AdmissionRequest) -> bool:
        """Return whether the mutation has to run in this pass. `key` names a webhook, or a policy with its
        binding."""
        return not self._is_second_pass or self._results.get(key, request.object) is not request.object

    def record(self, key: Hashable, request: AdmissionRequest, *, reinvoke: bool) -> None:
        """Record that a mutation has run, and has left this request."""
        if reinvoke:
            self._results[key] = request.object

    def start_second_pass(self, request: AdmissionRequest) -> bool:
        """Begin the second pass, and return whether any mutation is due in it."""
        self._is_second_pass = True
        return any(self.is_due(key, request) for key in self._results)
