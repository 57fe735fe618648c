"""Which mutating webhooks and policies run a second time."""

from __future__ import annotations

from collections.abc import Hashable

from h9s.api.kinds import ApiObject
from h9s.apiserver.admission.dynamic.request import AdmissionRequest


class Invocations:
    """Tracks which mutating webhooks and policies have to run for one request.

    In the first pass, all of them run. One runs again in the second pass if its reinvocationPolicy is
    IfNeeded, and another mutation has changed the object since it ran.
    """

    def __init__(self) -> None:
        self._is_second_pass = False
        #: The object after each mutation that may run again. Every change makes a new Python object, so
        #: comparing with `is` tells whether the object was changed since.
        self._results: dict[Hashable, ApiObject | None] = {}

    def is_due(self, key: Hashable, request: AdmissionRequest) -> bool:
        """Return whether the mutation has to run in this pass. `key` names a webhook, or a policy with its
        binding."""
        return not self._is_second_pass or self._results.get(key, request.object) is not request.object

    def record(self, key: Hashable, request: AdmissionRequest, *, reinvoke: bool) -> None:
        """Record that a mutation has run. `request` is its result, and `reinvoke` says whether it may run
        again."""
        if reinvoke:
            self._results[key] = request.object

    def start_second_pass(self, request: AdmissionRequest) -> bool:
        """Begin the second pass, and return whether any mutation is due in it."""
        self._is_second_pass = True
        return any(self.is_due(key, request) for key in self._results)
