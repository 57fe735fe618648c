"""Calls the admission webhooks that match a request."""

from __future__ import annotations

import asyncio
import logging
import random
from typing import NamedTuple, TypeAlias

from h9s._pb import webhooks_pb2
from h9s.api.kinds import Kind
from h9s.apiserver.admission.dynamic.matching import (
    AdmissionRules,
    matching_version,
    may_match,
    selectors_match,
)
from h9s.apiserver.admission.dynamic.reinvocation import Invocations
from h9s.apiserver.admission.dynamic.request import AdmissionRequest
from h9s.apiserver.admission.dynamic.responses import Response, read_response
from h9s.apiserver.admission.dynamic.reviews import Reviews
from h9s.apiserver.admission.policies.evaluation import ConditionError, Evaluator, Review
from h9s.apiserver.stored_objects import DecodedObjects
from h9s.apiserver.turn_budget import TurnBudget
from h9s.apiserver.webhooks.client import WebhookClient
from h9s.apiserver.webhooks.envelope import CallError, Envelope, internal_error
from h9s.apiserver.webhooks.json_work import JsonWork
from h9s.apiserver.webhooks.metrics import observed
from h9s.errors import AdmissionError, InvalidError, TooLargeError
from h9s.programs.worker_processes import WorkerLimitError, Workers
from h9s.store.protocol import Store, View

logger = logging.getLogger(__name__)

#: Each call of a webhook copies the request's JSON into an AdmissionReview. This many bytes are copied in one
#: turn of the event loop.
_COPIED_BYTES = 1024 * 1024

_Settings: TypeAlias = webhooks_pb2.MutatingWebhook | webhooks_pb2.ValidatingWebhook
_Configuration: TypeAlias = (
    webhooks_pb2.MutatingWebhookConfiguration | webhooks_pb2.ValidatingWebhookConfiguration
)


class _Webhook(NamedTuple):
    """One stored webhook, with the key that names it among all configurations."""

    #: `mutating/CONFIGURATION/NAME`.
    key: str
    settings: _Settings

    @property
    def type(self) -> str:
        return self.key.partition("/")[0]


class _Configured:
    """The stored webhooks of one type, in the order of their configurations' names."""

    def __init__(self, cls: type[_Configuration], webhook_type: str) -> None:
        self._configurations = DecodedObjects[_Configuration](cls)
        self._type = webhook_type
        #: The configurations that `_webhooks` was made from.
        self._source: object = None
        self._webhooks: list[_Webhook] = []
        #: The cache of `candidates`, by kind, operation and subresource.
        self._candidates: dict[tuple[Kind, str, str], list[_Webhook]] = {}

    def all(self, view: View) -> list[_Webhook]:
        configurations = self._configurations.at(view)
        if configurations is not self._source:
            self._source, self._candidates = configurations, {}
            self._webhooks = [
                _Webhook(f"{self._type}/{configuration.metadata.name}/{settings.name}", settings)
                for configuration in configurations
                for settings in configuration.webhooks
            ]
        return self._webhooks

    def candidates(self, view: View, kind: Kind, operation: str, subresource: str) -> list[_Webhook]:
        """Return the webhooks that have a rule for such requests."""
        webhooks = self.all(view)
        key = (kind, operation, subresource)
        found = self._candidates.get(key)
        if found is None:
            found = [each for each in webhooks if may_match(each.settings.rules, *key)]
            # A custom kind is not cached, because its versions change with its definition.
            if not kind.is_custom:
                self._candidates[key] = found
        return found


class Webhooks:
    """Admits requests by the webhooks in this replica's store. Methods raise AdmissionError."""

    def __init__(
        self,
        store: Store,
        *,
        client: WebhookClient,
        reviews: Reviews,
        evaluator: Evaluator,
        workers: Workers,
        rng: random.Random,
    ) -> None:
        self._store = store
        self._client = client
        self._reviews = reviews
        self._evaluator = evaluator
        self._work = JsonWork(workers)
        self._copies = TurnBudget(_COPIED_BYTES)
        self._rng = rng
        self._mutating = _Configured(webhooks_pb2.MutatingWebhookConfiguration, "mutating")
        self._validating = _Configured(webhooks_pb2.ValidatingWebhookConfiguration, "validating")
        #: The keys of the webhooks whose last call has failed, so that only the first failure is logged.
        self._failing: set[str] = set()

    def is_configured(self) -> bool:
        """Return whether there is any webhook."""
        view = self._store.view()
        return bool(self._mutating.all(view) or self._validating.all(view))

    def matches(self, kind: Kind, operation: str, subresource: str) -> tuple[bool, bool]:
        """Return whether a mutating webhook, and whether a validating one, may match such a request."""
        asked = self._store.view(), kind, operation, subresource
        return bool(self._mutating.candidates(*asked)), bool(self._validating.candidates(*asked))

    def rules(self) -> AdmissionRules:
        """Return the rules that `matches` goes by now."""
        view = self._store.view()
        return AdmissionRules(
            mutating=tuple(each.settings.rules for each in self._mutating.all(view)),
            validating=tuple(each.settings.rules for each in self._validating.all(view)),
        )

    async def mutate(
        self, request: AdmissionRequest, invocations: Invocations
    ) -> tuple[AdmissionRequest, list[str]]:
        """Make one pass over the mutating webhooks. Return the request with their changes, and their
        warnings."""
        warnings: list[str] = []
        for webhook in self._candidates(self._mutating, request):
            if not invocations.is_due(webhook.key, request):
                continue
            version = _matching_version(webhook.settings, request)
            if version is None or (response := await self._ask(webhook, request, version)) is None:
                continue
            warnings += response.warnings
            if response.patch:
                request = await self._patched(webhook, request, version, response.patch)
            assert isinstance(webhook.settings, webhooks_pb2.MutatingWebhook)
            invocations.record(
                webhook.key, request, reinvoke=webhook.settings.reinvocation_policy == "IfNeeded"
            )
        return request, warnings

    async def validate(self, request: AdmissionRequest) -> list[str]:
        """Ask all validating webhooks at the same time, and return their warnings. If several refuse, raise
        the refusal of the first webhook."""
        matching = [
            (webhook, version)
            for webhook in self._candidates(self._validating, request)
            if (version := _matching_version(webhook.settings, request))
        ]
        # Render the request once for each version now. Otherwise each of the concurrent calls would render
        # it.
        for version in {version for _, version in matching}:
            await self._reviews.request_json(request, version)
        calls = (self._ask(webhook, request, version) for webhook, version in matching)
        warnings: list[str] = []
        for outcome in await asyncio.gather(*calls, return_exceptions=True):
            if isinstance(outcome, BaseException):
                raise outcome
            warnings += outcome.warnings if outcome else ()
        return warnings

    def _candidates(self, configured: _Configured, request: AdmissionRequest) -> list[_Webhook]:
        return configured.candidates(self._store.view(), request.kind, request.operation, request.subresource)

    async def _ask(self, webhook: _Webhook, request: AdmissionRequest, version: str) -> Response | None:
        """Return the response that allows the request, or None if the matchConditions do not select the
        request. A failure that the failurePolicy ignores gives an empty response. Raises AdmissionError."""
        settings = webhook.settings
        request_json = await self._reviews.request_json(request, version)
        try:
            if settings.match_conditions and not await self._conditions_match(webhook, request, request_json):
                return None
            response = await self._call(webhook, request_json)
        except (CallError, ConditionError) as error:
            self._fail(webhook, request, error)
            return Response()
        self._failing.discard(webhook.key)
        request.annotations.update(response.audit_annotations)
        if response.denial is not None:
            raise response.denial
        return response

    async def _conditions_match(
        self, webhook: _Webhook, request: AdmissionRequest, request_json: bytes
    ) -> bool:
        review = Review(request=request_json, caller=request.caller)
        return await self._evaluator.conditions_match(
            webhook.settings.match_conditions, review, queue=webhook.key
        )

    async def _call(self, webhook: _Webhook, request_json: bytes) -> Response:
        settings, name = webhook.settings, webhook.settings.name
        envelope = Envelope.new(
            "admission.k8s.io", "AdmissionReview", settings.admission_review_versions, self._rng
        )
        # Each webhook gets a copy, and the validating ones are all called at once.
        await self._copies.take(len(request_json))
        with observed(name, webhook.type):
            answer = await self._client.post(
                webhook.key,
                settings.client_config,
                envelope.wrap(request_json),
                seconds=settings.timeout_seconds,
            )
            arguments = name, webhook.type == "mutating", envelope, answer
            try:
                return await self._work.run(webhook.key, len(answer), read_response, *arguments)
            except WorkerLimitError as error:
                raise CallError(f"reading its answer was {error.message}") from error

    def _fail(self, webhook: _Webhook, request: AdmissionRequest, error: CallError | ConditionError) -> None:
        """Apply the webhook's failurePolicy to a call that has failed."""
        name, is_ignored = webhook.settings.name, webhook.settings.failure_policy == "Ignore"
        is_call = isinstance(error, CallError)
        action = "calling" if is_call else "to evaluate the matchConditions of"
        cause = f'failed {action} webhook "{name}": {error}'
        if webhook.key not in self._failing:
            self._failing.add(webhook.key)
            logger.warning("%s a request: %r", "admitting" if is_ignored else "refusing", cause)
        if is_ignored:
            request.annotations[f"failed-open.{webhook.type}.webhook.admission.k8s.io/{name}"] = str(error)
        elif is_call:
            raise internal_error(cause) from error
        else:
            message = f'{request.kind.resource} "{request.name}" is forbidden: {cause}'
            raise AdmissionError(message, code=403, status_reason="Forbidden") from error

    async def _patched(
        self, webhook: _Webhook, request: AdmissionRequest, version: str, patch: bytes
    ) -> AdmissionRequest:
        """Return the request after the webhook's patch. As in Kubernetes, a patch that does not fit fails the
        request whatever the failurePolicy says."""
        try:
            return await self._reviews.with_patch(request, version, patch)
        except (InvalidError, TooLargeError) as error:
            raise internal_error(
                f'the patch of admission webhook "{webhook.settings.name}" cannot be applied: {error.message}'
            ) from error


def _matching_version(settings: _Settings, request: AdmissionRequest) -> str | None:
    if not selectors_match(settings.namespace_selector, settings.object_selector, request):
        return None
    return matching_version(settings.rules, request, equivalent=settings.match_policy != "Exact")
