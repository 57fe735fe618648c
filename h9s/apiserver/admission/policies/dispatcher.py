"""Runs the policies that match a request, once for each binding and parameter object.

A policy has no effect until a binding names it. The binding may also name parameter objects, such as
ConfigMaps, which the policy's expressions read as `params`. `version_to_show` decides whether a policy and
its binding match a request: it returns the API version in which the policy sees the object, or None.
"""

from __future__ import annotations

from collections.abc import AsyncIterator
from typing import Any, NamedTuple

import orjson

from h9s._pb import admission_policies_pb2 as pb
from h9s.api.details import Details, Fault
from h9s.api.kinds import Kind
from h9s.api.stacks.rehearsals import original_of
from h9s.apiserver.admission.dynamic.matching import AdmissionRules
from h9s.apiserver.admission.dynamic.reinvocation import Invocations
from h9s.apiserver.admission.dynamic.request import AdmissionRequest
from h9s.apiserver.admission.dynamic.reviews import Reviews
from h9s.apiserver.admission.policies import jobs
from h9s.apiserver.admission.policies.bindings import Binding, BoundPolicies, Policy, version_to_show
from h9s.apiserver.admission.policies.evaluation import Evaluator, Review
from h9s.apiserver.admission.policies.exchange import Failure, Outcome
from h9s.apiserver.admission.policies.params import find_params, kind_of_params
from h9s.apiserver.auth.attributes import Attributes, forbidden
from h9s.apiserver.definitions import Definitions
from h9s.apiserver.secret_encryption import SecretEncryption
from h9s.errors import AdmissionError, FieldError, InvalidError, TooLargeError
from h9s.store.protocol import Store

FAILURES_ANNOTATION = "validation.policy.admission.k8s.io/validation_failure"
_MAX_AUDITED_FAILURES = 50
_CODES = {"Unauthorized": 401, "Forbidden": 403, "RequestEntityTooLarge": 413, "Invalid": 422}


class _Params(NamedTuple):
    """The name and the JSON of one parameter object. The defaults stand for a policy without parameters."""

    name: str = ""
    json: bytes = b"null"


class Policies:
    """Admits requests by the policies in this replica's store."""

    def __init__(
        self,
        *,
        store: Store,
        evaluator: Evaluator,
        definitions: Definitions,
        reviews: Reviews,
        encryption: SecretEncryption,
    ) -> None:
        self._store = store
        self._reviews = reviews
        self._encryption = encryption
        self._evaluator = evaluator
        self._definitions = definitions
        self._mutating = BoundPolicies(pb.MutatingAdmissionPolicy, pb.MutatingAdmissionPolicyBinding)
        self._validating = BoundPolicies(pb.ValidatingAdmissionPolicy, pb.ValidatingAdmissionPolicyBinding)

    def is_configured(self) -> bool:
        """Return whether any policy has a binding."""
        view = self._store.view()
        return bool(self._mutating.at(view) or self._validating.at(view))

    def matches(self, kind: Kind, operation: str, subresource: str) -> tuple[bool, bool]:
        """Return whether a mutating policy, and whether a validating one, may match such a request."""
        view = self._store.view()
        return (
            bool(self._mutating.candidates(view, kind, operation, subresource)),
            bool(self._validating.candidates(view, kind, operation, subresource)),
        )

    def rules(self) -> AdmissionRules:
        """Return the rules that `matches` goes by now."""
        view = self._store.view()
        mutating = self._mutating.at(view)
        validating = self._validating.at(view)
        return AdmissionRules(
            mutating=tuple(policy.spec.match_constraints.resource_rules for policy, _ in mutating),
            validating=tuple(policy.spec.match_constraints.resource_rules for policy, _ in validating),
        )

    async def mutate(self, request: AdmissionRequest, invocations: Invocations) -> AdmissionRequest:
        """Return the request with the mutated object. Raises AdmissionError."""
        if request.object is None:
            return request
        for policy, binding in self._mutating.candidates(
            self._store.view(), request.kind, request.operation, request.subresource
        ):
            if version := version_to_show(policy, binding, request):
                async for params in self._params(policy, binding, request):
                    key = f"policy/{policy.metadata.name}/{binding.metadata.name}/{params.name}"
                    if invocations.is_due(key, request):
                        request = await self._mutated(request, policy, binding, version, params)
                        invocations.record(
                            key, request, reinvoke=policy.spec.reinvocation_policy == "IfNeeded"
                        )
        return request

    async def validate(self, request: AdmissionRequest) -> list[str]:
        """Run the validating policies, add to the request's audit annotations, and return the warnings.
        Raises AdmissionError."""
        findings = _Findings(request)
        try:
            for policy, binding in self._validating.candidates(
                self._store.view(), request.kind, request.operation, request.subresource
            ):
                if not findings.may_grow(policy, binding):
                    continue
                if version := version_to_show(policy, binding, request):
                    async for params in self._params(policy, binding, request):
                        review = await self._review(request, version, params)
                        spec = policy.spec.SerializeToString()
                        outcome = await self._evaluator.run(jobs.validate, review, spec, queue=_queue(policy))
                        findings.add(policy, binding, outcome)
                        if not findings.may_grow(policy, binding):
                            break
        finally:
            findings.annotate()
        if findings.refusal:
            raise findings.refusal
        return findings.warnings

    async def _mutated(
        self,
        request: AdmissionRequest,
        policy: pb.MutatingAdmissionPolicy,
        binding: Binding,
        version: str,
        params: _Params,
    ) -> AdmissionRequest:
        spec, kind = policy.spec.SerializeToString(), request.kind
        merges = any(mutation.patch_type == "ApplyConfiguration" for mutation in policy.spec.mutations)
        schemas = kind.definition.SerializeToString() if merges and kind.definition else b""
        for position in range(len(policy.spec.mutations)):
            review = await self._review(request, version, params)
            outcome = await self._evaluator.run(
                jobs.mutate, review, spec, position, schemas, queue=_queue(policy)
            )
            for failure in outcome.failures:
                _fail(policy, binding, request, failure.message)
            if not outcome.matches:
                break
            if outcome.document:
                try:
                    request = await self._reviews.with_document(request, version, outcome.document)
                except (InvalidError, TooLargeError) as error:
                    _fail(
                        policy,
                        binding,
                        request,
                        f"mutation {position} produces an invalid object: {error.message}",
                    )
        return request

    async def _params(
        self, policy: Policy, binding: Binding, request: AdmissionRequest
    ) -> AsyncIterator[_Params]:
        """Yield each parameter object that the policy runs with. Without parameters it runs once. If they
        cannot be found, the policy's failurePolicy decides between a refusal and no further run."""
        if not policy.spec.HasField("param_kind") or not binding.spec.HasField("param_ref"):
            yield _Params()
            return
        view, wanted = self._encryption.view(self._store.view()), policy.spec.param_kind
        try:
            kind = kind_of_params(wanted, self._definitions.custom_kinds())
            if kind is None:
                raise InvalidError(f"the cluster has no paramKind {wanted.kind} in {wanted.api_version}")
            for obj in await find_params(view, kind, binding.spec.param_ref, original_of(request.namespace)):
                yield _Params(
                    obj.metadata.name, await self._reviews.object_json(kind, obj, wanted.api_version)
                )
        except (InvalidError, AdmissionError) as error:
            _fail(policy, binding, request, f"failed to configure binding: {error.message}")

    async def _review(self, request: AdmissionRequest, version: str, params: _Params) -> Review:
        return Review(
            request=await self._reviews.request_json(request, version),
            caller=request.caller,
            namespace=self._reviews.namespace_json(request),
            params=params.json,
        )


class _Findings:
    """What the validating policies have said about a request so far."""

    def __init__(self, request: AdmissionRequest) -> None:
        self.refusal: AdmissionError | None = None
        self.warnings: list[str] = []
        self._request = request
        #: The failures of bindings with the action Audit.
        self._audited: list[dict[str, Any]] = []
        #: The distinct values of each audit annotation, in their order.
        self._annotations: dict[str, dict[str, None]] = {}

    def may_grow(
        self, policy: pb.ValidatingAdmissionPolicy, binding: pb.ValidatingAdmissionPolicyBinding
    ) -> bool:
        """Return whether this policy can add to the findings. Once the request is refused, that is true only
        if the policy or its binding writes to the audit log."""
        return (
            not self.refusal
            or "Audit" in binding.spec.validation_actions
            or bool(policy.spec.audit_annotations)
        )

    def add(
        self,
        policy: pb.ValidatingAdmissionPolicy,
        binding: pb.ValidatingAdmissionPolicyBinding,
        outcome: Outcome,
    ) -> None:
        actions = binding.spec.validation_actions
        for key, value in outcome.audit_annotations:
            self._annotations.setdefault(f"{policy.metadata.name}/{key}", {})[value] = None
        for failure in outcome.failures:
            if failure.is_error and policy.spec.failure_policy == "Ignore":
                continue
            if "Deny" in actions and not self.refusal:
                self.refusal = _refusal(policy, binding, self._request, failure)
            if "Warn" in actions:
                self.warnings.append(f"Validation failed for {_names(policy, binding)}: {failure.message}")
            if "Audit" in actions and len(self._audited) < _MAX_AUDITED_FAILURES:
                self._audited.append(
                    {
                        "message": failure.message,
                        "policy": policy.metadata.name,
                        "binding": binding.metadata.name,
                        "expressionIndex": failure.position,
                        "validationActions": list(actions),
                    }
                )

    def annotate(self) -> None:
        self._request.annotations.update(
            {key: ", ".join(values) for key, values in self._annotations.items()}
        )
        if self._audited:
            self._request.annotations[FAILURES_ANNOTATION] = orjson.dumps(self._audited).decode()


def _queue(policy: Policy) -> str:
    return f"{policy.DESCRIPTOR.name}/{policy.metadata.name}"


def _names(policy: Policy, binding: Binding) -> str:
    return f"{policy.DESCRIPTOR.name} '{policy.metadata.name}' with binding '{binding.metadata.name}'"


def _fail(policy: Policy, binding: Binding, request: AdmissionRequest, message: str) -> None:
    """Refuse the request because of an error, unless the policy says to ignore errors."""
    if policy.spec.failure_policy != "Ignore":
        raise _refusal(policy, binding, request, Failure(message))


def _refusal(policy: Policy, binding: Binding, request: AdmissionRequest, failure: Failure) -> AdmissionError:
    cause = f"{_names(policy, binding)} denied request: {failure.message}"
    reason = failure.reason or "Invalid"
    error = AdmissionError(
        forbidden(Attributes.of_kind("", request.kind, name=request.name), cause),
        code=_CODES[reason],
        status_reason=reason,
        field_errors=[FieldError("", cause)],
    )
    return Details(Fault.NOT_ADMITTED, type(policy).__name__, policy.metadata.name).attach_to(error)
