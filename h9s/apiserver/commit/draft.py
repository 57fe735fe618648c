"""A transaction while it is built, and the steps that several verbs share. Pure."""

from __future__ import annotations

from functools import partial
from typing import cast

from h9s._pb import api_pb2
from h9s._pb.admission_policies_pb2 import ValidatingAdmissionPolicy
from h9s._pb.certificates_pb2 import CertificateSigningRequest
from h9s._pb.extensions_pb2 import CustomResourceDefinition
from h9s._pb.networking_pb2 import Ingress
from h9s._pb.services_pb2 import Service
from h9s._pb.snapshots_pb2 import ClaimRestore
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api import defaults
from h9s.api.advice import advice_for
from h9s.api.custom_resources import definitions
from h9s.api.custom_resources.custom_kinds import CustomKinds
from h9s.api.kinds import ADMISSION_GROUP, RBAC_GROUP, ApiObject, Kind, kind_of
from h9s.api.kubernetes.kubernetes_json import MAX_PARTS
from h9s.api.manifests.unsupported_fields import IgnoredField
from h9s.api.objects import encode
from h9s.api.rules.check import RecentError
from h9s.apiserver import errors
from h9s.apiserver.admission import (
    certificate_requests,
    host_folders,
    pools,
    published_services,
    sole_writers,
)
from h9s.apiserver.admission.chain import Admission
from h9s.apiserver.admission.custom_resources import CustomResources
from h9s.apiserver.admission.ingress_warnings import closed_warning, ingress_warnings, service_warning
from h9s.apiserver.admission.kind_steps import KindSteps
from h9s.apiserver.admission.replicated_volumes import claim_warning, move_warning
from h9s.apiserver.admission.role_warnings import role_warnings
from h9s.apiserver.commit import ignored_fields
from h9s.apiserver.commit.context import Context
from h9s.apiserver.commit.extensions import (
    AdmissionCalls,
    Extensions,
    require_valid_expressions,
    type_checking,
)
from h9s.apiserver.commit.object_metadata import generated_name, new_uid
from h9s.apiserver.commit.read_write_set import ReadWriteSet, TrackedKey
from h9s.apiserver.commit.weights import count_parts
from h9s.errors import FieldError, InvalidError, TooLargeError
from h9s.pki import ROLE_COMPONENT, ROLE_NODE, ROLE_REPLICA, ROLE_USER
from h9s.store.protocol import View
from h9s.syntax.caches import cached_property

_BUILT_IN_STEPS = KindSteps()
_OWN_ROLES = (ROLE_COMPONENT, ROLE_NODE, ROLE_REPLICA)


class Draft:
    """What the operations of one Commit have read and written so far.

    Each attempt to turn the Commit into a transaction is called a *build*. In the methods, `index` is the
    position of an operation in the Commit.
    """

    def __init__(self, view: View, context: Context) -> None:
        self._view = view
        self.context = context
        self.keys = ReadWriteSet(view)
        self.admission = Admission(
            self.keys,
            custom_kinds=partial(_custom_kinds, context.extensions, view),
            now=context.now,
            rng=context.rng,
        )
        #: The kind and key of each operation's object, in the order of the operations.
        self.results: list[tuple[Kind, TrackedKey]] = []
        self.warnings: list[api_pb2.Warning] = []
        #: The roles and bindings that are written, by the index of their operation.
        self.granting: dict[int, ApiObject] = {}
        #: The Ingresses that are written, by the index of their operation. Each comes with its old version,
        #: whose warnings are not repeated.
        self.ingresses: dict[int, tuple[Ingress, Ingress | None]] = {}
        #: Whether custom kinds were looked up, which reads the store without going through `keys`.
        self._has_read_definitions = False
        #: Asks the webhooks and policies. It is None if none is configured.
        self.dynamic: AdmissionCalls | None = None
        if context.extensions is not None and context.extensions.admission.is_configured():
            self.dynamic = AdmissionCalls(
                context.extensions.admission,
                keys=self.keys,
                calls=context.calls,
                caller=context.caller,
                dry_run=context.dry_run,
                warnings=self.warnings,
            )

    @property
    def depends_on_state(self) -> bool:
        """Whether the outcome so far could be different with another state of the store. That is always so
        for a user, whose permissions are stored."""
        context = self.context
        is_read = bool(self.keys) or self._has_read_definitions
        return is_read or context.calls is not None or context.caller.role == ROLE_USER

    @cached_property
    def custom(self) -> CustomResources:
        """The custom kinds and their objects. Only transactions that need them pay for this."""
        context = self.context
        if context.extensions is None:
            raise InvalidError("this apiserver has no custom resources")
        self._has_read_definitions = True
        return CustomResources(
            _custom_kinds(context.extensions, self._view),
            extensions=context.extensions,
            keys=self.keys,
            calls=context.calls,
            strict=context.strict,
            warnings=self.warnings,
        )

    def kind_of(self, sent: ApiObject, index: int) -> Kind:
        """Return the kind of an object. A custom kind comes with its definition. Raises InvalidError."""
        kind = kind_of(sent)
        return self.custom.kind(kind.group, kind.kind, index) if kind.is_custom else kind

    def steps(self, kind: Kind) -> KindSteps:
        """Return the steps of a write that depend on whether the kind is built in or custom."""
        return self.custom if kind.is_custom else _BUILT_IN_STEPS

    def generate_name(self, base: str, index: int, attempt: int) -> str:
        """Return a name that begins with `base`, and is the same in every build of this Commit."""
        return generated_name(base, seed=self.context.seed, operation=index, attempt=attempt)

    def authorize_change(
        self,
        index: int,
        operation: api_pb2.Operation,
        kind: Kind,
        new: ApiObject | None,
        old: ApiObject | None,
    ) -> None:
        """Raise ForbiddenError unless the caller may change the object in this way."""

        def read(kind: Kind, namespace: str, name: str) -> ApiObject | None:
            return self.keys.read_object(kind, namespace, name, index).decode(kind)

        self.context.authorizer.authorize_change(self.context.caller, operation, kind, new, old, read=read)

    def set_defaults(self, new: ApiObject) -> None:
        """Set defaults, and the status of a definition, in place."""
        defaults.set_defaults(new)
        if isinstance(new, CustomResourceDefinition):
            definitions.set_status(new, self.context.now)

    @property
    def _is_own_program(self) -> bool:
        caller = self.context.caller
        return caller.role in _OWN_ROLES or caller.is_machine_controller

    def require_few_parts(self, operation: api_pb2.Operation, sent: ApiObject, old: ApiObject | None) -> None:
        """Raise TooLargeError if the object has too many parts, such as containers, before defaults and
        validation spend time on each.

        Older objects may exceed the limit. So it does not apply to h9s' own programs, and an update may have
        as many parts as the stored object.
        """
        # A part takes at least two bytes, so an object of at most 2 * MAX_PARTS bytes is within the limit.
        if len(operation.object.value) > 2 * MAX_PARTS and not self._is_own_program:
            allowed = max(MAX_PARTS, 0 if old is None else count_parts(old))
            if count_parts(sent, enough=allowed) > allowed:
                raise TooLargeError(f"an object may have {MAX_PARTS} objects in it at most")

    def require_valid(self, kind: Kind, new: ApiObject, problems: list[FieldError]) -> None:
        """Raise InvalidError if there are `problems`.

        A RecentError comes from a rule that released versions did not have. It is ignored for h9s' own
        programs, because they make their objects from stored ones or from backups, which may be older than
        the rule.
        """
        if problems and self._is_own_program:
            problems = [each for each in problems if not isinstance(each, RecentError)]
        if problems:
            raise errors.invalid(kind, new.metadata.name, problems)

    def check_extension(
        self, kind: Kind, new: ApiObject, old: ApiObject | None, index: int, *, status_only: bool = False
    ) -> None:
        """Make the checks that may need a worker process: schemas and expressions. A policy gets its status,
        in place. Raises InvalidError."""
        self.steps(kind).check_object(kind, new, old, status_only=status_only)
        if isinstance(new, CustomResourceDefinition):
            self.custom.check_definition(new, cast("CustomResourceDefinition | None", old), index)
        elif kind.group == ADMISSION_GROUP and not status_only and self.context.extensions is not None:
            extensions, calls = self.context.extensions, self.context.calls
            require_valid_expressions(new, workers=extensions.workers, calls=calls)
            if isinstance(new, ValidatingAdmissionPolicy):
                custom = _custom_kinds(extensions, self._view)
                checked = type_checking(new, custom, workers=extensions.workers, calls=calls)
                new.status.type_checking.CopyFrom(checked)
                new.status.observed_generation = new.metadata.generation
                if isinstance(old, ValidatingAdmissionPolicy) and new.spec != old.spec:
                    # An update's generation is counted later.
                    new.status.observed_generation += 1

    def stored_form(self, kind: Kind, new: ApiObject) -> bytes:
        """Return the bytes to store for a valid object."""
        if isinstance(new, CustomResourceDefinition):
            self.custom.add_definition(new)
        return encode(self.steps(kind).to_store(kind, new))

    def report_ignored_fields(self, kind: Kind, new: ApiObject, old: ApiObject | None, index: int) -> None:
        """Warn the caller about fields without effect, and write an event for those who look at the object
        later. Raises InvalidError if the request is strict."""
        if kind.group == RBAC_GROUP:
            self.granting[index] = new
        # Only new fields are reported, but a strict request is also refused for those that `old` had.
        known = None if self.context.strict else old
        if isinstance(new, Ingress):
            self.ingresses[index] = new, cast("Ingress | None", known)
        elif isinstance(new, CertificateSigningRequest) and old is None:
            self._report(kind, new, certificate_requests.without_effect(new), index)
        else:
            why = ""
            if isinstance(new, PersistentVolumeClaim) and old is None:
                why = claim_warning(new, self.keys)
            elif isinstance(new, ClaimRestore) and old is None:
                why = move_warning(new, self.keys)
            why = why or host_folders.warning(new, old, self.keys)
            if why:
                self.warnings.append(api_pb2.Warning(operation=index, message=why))
        if why := pools.check_choice(new, old, self.keys, self.context.cluster_level):
            self.warnings.append(api_pb2.Warning(operation=index, message=why))
        if isinstance(new, Service) and (why := service_warning(new, cast("Service | None", old), self.keys)):
            self.warnings.append(api_pb2.Warning(operation=index, message=why))
        unmet = self.admission.unmet_priority(new, known, index)
        self._report(kind, new, [*ignored_fields.found_in(new, known), *unmet], index)
        # These warnings have no path, because clients take a warning with a path for a field without effect.
        self.warnings += (api_pb2.Warning(operation=index, message=each) for each in advice_for(new, old))
        notes = (
            *published_services.warnings(new, old, self.keys),
            *sole_writers.warnings(new, old, self.keys),
        )
        self.warnings += (api_pb2.Warning(operation=index, message=each) for each in notes)

    def report_unserved(self, index: int) -> None:
        """Warn the caller, as `report_ignored_fields` does, if the Ingress of an operation gets no requests.
        Call this after the last operation, which may be its IngressClass."""
        new, old = self.ingresses[index]
        self._report(kind_of(new), new, ingress_warnings(new, old, self.keys), index)
        if why := closed_warning(new, old, self.keys):
            self.warnings.append(api_pb2.Warning(operation=index, message=why))

    def _report(self, kind: Kind, new: ApiObject, found: list[IgnoredField], index: int) -> None:
        if not found:
            return
        if self.context.strict:
            raise errors.invalid(kind, new.metadata.name, ignored_fields.field_errors(found))
        self.warnings += ignored_fields.warnings(found, index)
        name = self.generate_name(ignored_fields.event_prefix(new), index, 0)
        event = ignored_fields.event(
            new, found, name=name, uid=new_uid(self.context.rng), now=self.context.now
        )
        key = self.keys.read_object(kind_of(event), event.metadata.namespace, name, index)
        if key.value is None:
            key.value = encode(event)
            self.admission.charge_quota(None, event, index, enforce=False)

    def report_slips(self, index: int) -> None:
        """Warn the caller about the parts of an operation's role or binding that grant nothing. Call this
        after the last operation. Raises InvalidError if the request is strict."""
        obj = self.granting[index]
        found = role_warnings(obj, self.keys)
        if found and self.context.strict:
            error = errors.invalid(kind_of(obj), obj.metadata.name, found)
            error.operation = index
            raise error
        self.warnings += (
            api_pb2.Warning(operation=index, path=each.path, message=each.message) for each in found
        )


def _custom_kinds(extensions: Extensions | None, view: View) -> CustomKinds:
    return CustomKinds() if extensions is None else extensions.definitions.custom_kinds(view)
