"""Parses manifests, and checks them before anything is sent."""

from __future__ import annotations

import copy
import operator
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any, Protocol

from h9s._pb.extensions_pb2 import CustomResourceDefinition
from h9s.api.kinds import ApiObject, Kind, is_custom_group, kind_of
from h9s.api.manifests.codec import UnknownKind, load, to_dict, with_explicit_zeros
from h9s.api.stacks.syncs import SOPS_MARK
from h9s.client.objects.discovery import Discovery
from h9s.client.reporter import Reporter
from h9s.errors import CommandError, InvalidError

_REVIEW_GROUPS = ("authentication.k8s.io", "authorization.k8s.io")
#: Questions that gateways answer. They are never stored.
_REVIEWS = (
    *("TokenReview", "SelfSubjectReview", "SelfSubjectRulesReview"),
    *("SubjectAccessReview", "SelfSubjectAccessReview", "LocalSubjectAccessReview"),
)
#: Calls a pure function and returns its result. Large files make these functions slow, so a caller can choose
#: to run them elsewhere.
Compute = Callable[[Callable[[], Any]], Any]


class ComposeFileError(CommandError):
    """These `sources` are Compose files, not manifests. `path` is how a command line names the first one, if
    that differs."""

    def __init__(self, sources: Sequence[str], path: str = "") -> None:
        command = f"howbectl stack deploy -c {path or sources[0]}"
        super().__init__(f"{sources[0]} is a Compose file: run it with `{command}`")
        self.sources = tuple(sources)


class UnknownKindsError(CommandError):
    """The manifests have objects of kinds that the cluster does not have, and that could be skipped."""


class Destination(Protocol):
    """The cluster and the namespace that manifests are meant for."""

    @property
    def kinds(self) -> Discovery:
        """The kinds of the cluster."""

    @property
    def namespace(self) -> str:
        """The namespace of objects that name none. It is read only if there is such an object."""

    @property
    def explicit_namespace(self) -> str | None:
        """The only namespace that objects may name, or None if they may name any."""


@dataclass(frozen=True)
class Manifest:
    """One object and the file that it is from.

    The object is here twice: as a protobuf `message`, and as a dict in `document`. `apply` needs the dict,
    because the message looks the same whether the manifest has `paused: false` or does not mention the field.
    """

    message: ApiObject
    source: str
    document: dict[str, Any]
    #: Warnings about values that were not read as they are written.
    warnings: tuple[str, ...] = ()
    #: The kind of a custom object, with its definition.
    custom_kind: Kind | None = None

    @property
    def kind(self) -> Kind:
        """The kind of the object, in the version of the manifest."""
        return self.custom_kind or kind_of(self.message)


def parse_manifests(
    files: Sequence[tuple[str, str]],
    destination: Destination,
    reporter: Reporter,
    *,
    skip_unknown: bool = False,
    strict: bool = False,
    offline: bool = False,
    compute: Compute = operator.call,
) -> list[Manifest]:
    """Return the objects of all files, in order, with their namespaces set. `files` has the name and the
    text of each. A file need not have any object.

    Raises CommandError or InvalidError with the name of the file: if it cannot be parsed, if an object is
    given twice or is in the wrong namespace; if `strict`, also instead of a warning. With `skip_unknown`,
    objects of unknown kinds are left out with a warning. With `offline`, the cluster need not answer.
    """
    # Imported here because it loads YAML, which most commands never need.
    from h9s.api.manifests.pasted_text import is_compose_file

    if composed := [source for source, text in files if is_compose_file(text)]:
        raise ComposeFileError(composed)
    manifests, unknown = compute(partial(_load, files, ()))
    # The first pass knows only built-in kinds. If custom kinds occur, find their definitions and parse again.
    if any(is_custom_group(_group(each)) for each in unknown):
        if offline:
            destination.kinds.try_cluster()
        if custom := _find_custom_kinds(unknown, manifests, destination.kinds, compute, skip=skip_unknown):
            manifests, unknown = compute(partial(_load, files, custom))
    if unknown:
        _report_unknown(unknown, reporter, skip=skip_unknown)
    for manifest in manifests:
        _set_namespace(manifest, destination)
    _reject_duplicates(manifests)
    warnings = [warning for manifest in manifests for warning in manifest.warnings]
    if strict and warnings:
        raise CommandError("\n".join(warnings))
    for warning in warnings:
        reporter.warn(warning)
    return list(manifests)


def _report_unknown(unknown: Sequence[UnknownKind], reporter: Reporter, *, skip: bool) -> None:
    """Warn of unknown kinds, each once. Raises CommandError unless they are to be skipped."""
    kinds = ", ".join(dict.fromkeys(each.title for each in unknown))
    reviews = [each for each in unknown if _group(each) in _REVIEW_GROUPS and each.kind in _REVIEWS]
    if reviews and not skip:
        raise CommandError(
            f"{reviews[0].place}howbectl cannot send a {reviews[0].kind}, which only the Kubernetes API"
            " answers: send it with `kubectl create -o yaml -f FILE`"
        )
    if not skip:
        raise UnknownKindsError(f"{unknown[0].place}h9s has no kind {kinds}")
    objects = "1 object" if len(unknown) == 1 else f"{len(unknown)} objects"
    reporter.warn(f"skipped {objects} of kinds that h9s does not have: {kinds}")


def _load(
    files: Sequence[tuple[str, str]], custom: Sequence[Kind]
) -> tuple[list[Manifest], list[UnknownKind]]:
    manifests: list[Manifest] = []
    unknown: list[UnknownKind] = []
    by_name = {(kind.api_version, kind.kind): kind for kind in custom}
    for source, text in files:
        try:
            loaded = load(text, source=source, unknown=unknown, custom=custom)
        except InvalidError as error:
            if SOPS_MARK in text and any(each.path.endswith("sops") for each in error.field_errors):
                raise CommandError(
                    f"{source} is encrypted with sops: decrypt it first, or deploy it with `howbectl sync`"
                ) from error
            raise
        for each in loaded:
            document = with_explicit_zeros(to_dict(each.message), each.written)
            kind = by_name.get((document["apiVersion"], document["kind"]))
            manifests.append(Manifest(each.message, source, document, each.warnings, kind))
    return manifests, unknown


def _group(unknown: UnknownKind) -> str:
    return unknown.api_version.rpartition("/")[0]


def _find_custom_kinds(
    unknown: Sequence[UnknownKind],
    manifests: Sequence[Manifest],
    known: Discovery,
    compute: Compute,
    *,
    skip: bool,
) -> list[Kind]:
    """Return the kinds that the manifests or the cluster define for these objects."""
    # A manifest of the kind WidgetList needs the definition of Widget.
    named = {(_group(each), name) for each in unknown for name in (each.kind, each.kind.removesuffix("List"))}
    defining = [
        (each.message, each.source)
        for each in manifests
        if isinstance(each.message, CustomResourceDefinition)
        and (each.message.spec.group, each.message.spec.names.kind) in named
    ]
    known.add(compute(lambda: [_valid_definition(*each) for each in defining]))
    kinds: list[Kind] = []
    # Take each kind once, with the place where it first occurs: in the reversed list, that entry wins.
    for each in {each.title: each for each in reversed(unknown)}.values():
        versions = known.versions_of(_group(each), each.kind) or known.versions_of(
            _group(each), each.kind.removesuffix("List")
        )
        served = [kind for kind in versions if kind.api_version == each.api_version]
        if versions and not served and not skip:
            choices = " or ".join(repr(kind.api_version) for kind in versions)
            raise CommandError(f"{each.place}{each.api_version!r} has no kind {each.kind}: use {choices}")
        kinds += served
    return known.use(kinds)


def _valid_definition(given: CustomResourceDefinition, source: str) -> CustomResourceDefinition:
    """Return a definition with its defaults. Raises InvalidError if it is invalid, because its objects could
    not be read with it."""
    from h9s.api.custom_resources import definitions
    from h9s.api.custom_resources.schema_validation import schema_errors
    from h9s.api.rules.definitions import spec_errors

    definition = copy.deepcopy(given)
    definitions.set_defaults(definition)
    problems = list(spec_errors(definition)) or schema_errors(definition.SerializeToString())
    if problems:
        listed = "; ".join(map(str, problems))
        raise InvalidError(f"{source}: {kind_and_name(given)} is invalid: {listed}", field_errors=problems)
    return definition


def _set_namespace(manifest: Manifest, destination: Destination) -> None:
    metadata = manifest.message.metadata
    if not manifest.kind.namespaced:
        if manifest.custom_kind is not None:
            metadata.namespace = ""
            manifest.document.get("metadata", {}).pop("namespace", None)
        return
    if not metadata.namespace:
        metadata.namespace = destination.namespace
        manifest.document.setdefault("metadata", {})["namespace"] = destination.namespace
    elif destination.explicit_namespace not in (None, metadata.namespace):
        raise CommandError(
            f"{manifest.source}: {kind_and_name(manifest.message)} is in namespace {metadata.namespace!r}, "
            f"but the command line specifies {destination.explicit_namespace!r}"
        )


def kind_and_name(message: ApiObject) -> str:
    """Return `Deployment "web"`, or `Pod "web-*"` if the name will be generated."""
    metadata = message.metadata
    return f'{kind_of(message).kind} "{metadata.name or metadata.generate_name + "*"}"'


def _reject_duplicates(manifests: Sequence[Manifest]) -> None:
    seen: dict[tuple[str, str, str], Manifest] = {}
    for manifest in manifests:
        metadata = manifest.message.metadata
        key = (kind_of(manifest.message).resource, metadata.namespace, metadata.name)
        if metadata.name and key in seen:
            where = " and in ".join(dict.fromkeys((seen[key].source, manifest.source)))
            raise CommandError(f"{kind_and_name(manifest.message)} is given twice, in {where}")
        seen[key] = manifest
