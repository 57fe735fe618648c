"""Runs admission policies and webhooks in Kubernetes' order, for the requests that they may see."""

from __future__ import annotations

import random
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any

from h9s._pb import coordination_pb2, core_pb2, services_pb2
from h9s.api.kinds import ADMISSION_GROUP, ApiObject, Kind, kind_of
from h9s.api.objects import object_key
from h9s.api.stacks.rehearsals import original_of
from h9s.apiserver.admission.dynamic.matching import AdmissionRules, may_match
from h9s.apiserver.admission.dynamic.reinvocation import Invocations
from h9s.apiserver.admission.dynamic.request import CONNECT, AdmissionRequest
from h9s.apiserver.admission.dynamic.reviews import Reviews
from h9s.apiserver.admission.dynamic.webhooks import Webhooks
from h9s.apiserver.admission.policies.dispatcher import Policies
from h9s.apiserver.admission.policies.evaluation import Evaluator
from h9s.apiserver.auth.authorizer import Authorizer
from h9s.apiserver.secret_encryption import SecretEncryption
from h9s.apiserver.webhooks.client import WebhookClient
from h9s.apiserver.webhooks.conversion import Converter
from h9s.pki import ROLE_ADMIN, ROLE_COMPONENT, ROLE_NODE, ROLE_USER, Identity
from h9s.programs.worker_processes import Workers
from h9s.store.protocol import Store

_NAMESPACE = kind_of(core_pb2.Namespace)
_POD = kind_of(core_pb2.Pod)
_SERVICE = kind_of(services_pb2.Service)


class DynamicAdmission:
    """Admits requests by the configured policies and webhooks. A denial, and a failure that counts, raise
    AdmissionError."""

    def __init__(
        self,
        store: Store,
        *,
        client: WebhookClient,
        converter: Converter,
        workers: Workers,
        authorizer: Authorizer,
        encryption: SecretEncryption,
        rng: random.Random,
    ) -> None:
        self._store = store
        reviews = Reviews(converter=converter, workers=workers)
        evaluator = Evaluator(workers=workers, authorizer=authorizer)
        self._policies = Policies(
            store=store,
            evaluator=evaluator,
            definitions=authorizer.definitions,
            reviews=reviews,
            encryption=encryption,
        )
        self._webhooks = Webhooks(
            store, client=client, reviews=reviews, evaluator=evaluator, workers=workers, rng=rng
        )

    def is_configured(self) -> bool:
        """Return whether there is any webhook or bound policy. This takes constant time."""
        return self._webhooks.is_configured() or self._policies.is_configured()

    def matches(self, kind: Kind, operation: str, subresource: str, caller: Identity) -> tuple[bool, bool]:
        """Return whether such a request needs `mutate`, and whether it needs `validate`."""
        if _is_exempt(kind, caller):
            return False, False
        by_webhooks = self._webhooks.matches(kind, operation, subresource)
        by_policies = self._policies.matches(kind, operation, subresource)
        return by_webhooks[0] or by_policies[0], by_webhooks[1] or by_policies[1]

    def snapshot(self) -> AdmissionSnapshot:
        """Return what is configured now, for another thread."""
        return AdmissionSnapshot(self, (self._webhooks.rules(), self._policies.rules()))

    async def mutate(self, request: AdmissionRequest) -> tuple[ApiObject | None, list[str]]:
        """Return the mutated object, and the warnings. The object is the request's own if nothing has changed
        it. Otherwise it is a new one, which is not validated yet."""
        if _is_exempt(request.kind, request.caller):
            return request.object, []
        invocations = Invocations()
        request, warnings = await self._mutate_once(self._with_namespace(request), invocations)
        if invocations.start_second_pass(request):
            request, more = await self._mutate_once(request, invocations)
            warnings += more
        return request.object, list(dict.fromkeys(warnings))

    async def validate(self, request: AdmissionRequest) -> list[str]:
        """Ask the validating policies and then the validating webhooks, and return their warnings."""
        if _is_exempt(request.kind, request.caller):
            return []
        request = self._with_namespace(request)
        warnings = await self._policies.validate(request)
        return list(dict.fromkeys(warnings + await self._webhooks.validate(request)))

    async def connect(
        self,
        caller: Identity,
        namespace: str,
        pod: str,
        subresource: str,
        options: Mapping[str, Any],
        *,
        dry_run: bool = False,
    ) -> None:
        """Admit an `exec`, `attach` or `portforward`. `options` has the fields of Kubernetes' PodExecOptions
        and so on."""
        # A gateway serves the subresource `proxy` with a port-forward. Webhooks and policies see the proxy
        # request that the client has made.
        kind, name, rest_request = _POD, pod, caller.request
        if rest_request is not None and rest_request.subresource == "proxy" and subresource == "portforward":
            kind = _SERVICE if rest_request.resource == _SERVICE.plural else _POD
            subresource, options = "proxy", {}
            # The path has `[scheme:]name[:port]`.
            parts = rest_request.name.split(":")
            name = parts[1] if len(parts) > 2 else parts[0]
        if not any(self.matches(kind, CONNECT, subresource, caller)):
            return
        request = AdmissionRequest(
            kind=kind,
            operation=CONNECT,
            subresource=subresource,
            namespace=namespace,
            name=name,
            caller=caller,
            dry_run=dry_run,
            options={field: value for field, value in options.items() if value},
        )
        await self.mutate(request)
        await self.validate(request)

    async def _mutate_once(
        self, request: AdmissionRequest, invocations: Invocations
    ) -> tuple[AdmissionRequest, list[str]]:
        return await self._webhooks.mutate(await self._policies.mutate(request, invocations), invocations)

    def _with_namespace(self, request: AdmissionRequest) -> AdmissionRequest:
        if request.namespace_object is not None or not request.kind.namespaced:
            return request
        found = self._store.view().get(object_key(_NAMESPACE, "", original_of(request.namespace)))
        return replace(request, namespace_object=found and core_pb2.Namespace.FromString(found.value))


class AdmissionSnapshot:
    """Answers a thread's questions as `DynamicAdmission` did when this was made."""

    def __init__(self, admission: DynamicAdmission, rules: Sequence[AdmissionRules]) -> None:
        self._mutating = [each for source in rules for each in source.mutating]
        self._validating = [each for source in rules for each in source.validating]
        # The thread that builds a transaction never calls these two methods. It only notes which calls are
        # needed, and the event loop makes them afterwards.
        self.mutate, self.validate = admission.mutate, admission.validate

    def snapshot(self) -> AdmissionSnapshot:
        """Return this snapshot itself, since it does not change."""
        return self

    def is_configured(self) -> bool:
        """Return whether there is any webhook or bound policy."""
        return bool(self._mutating or self._validating)

    def matches(self, kind: Kind, operation: str, subresource: str, caller: Identity) -> tuple[bool, bool]:
        """Return whether such a request needs `mutate`, and whether it needs `validate`."""
        if _is_exempt(kind, caller):
            return False, False
        return (
            any(may_match(rules, kind, operation, subresource) for rules in self._mutating),
            any(may_match(rules, kind, operation, subresource) for rules in self._validating),
        )


def _is_exempt(kind: Kind, caller: Identity) -> bool:
    """Return whether the request skips webhooks and policies.

    Some requests must work even if webhooks or policies are broken: those that remove webhooks and policies
    or manage the cluster and its users, the apiservers' own writes, and the writes of the Leases that keep
    components and virtual addresses active.
    """
    if kind.group == ADMISSION_GROUP or kind.is_own:
        return True
    if caller.role in (ROLE_COMPONENT, ROLE_NODE):
        return kind.message is coordination_pb2.Lease
    return caller.role not in (ROLE_USER, ROLE_ADMIN)
