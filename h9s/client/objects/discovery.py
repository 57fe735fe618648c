"""Finds the kinds that a command line or a manifest names, built-in and custom ones.

The cluster is asked for its definitions (CustomResourceDefinitions) only when a name is not built in.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from operator import attrgetter
from typing import TYPE_CHECKING, Any

from h9s._pb.extensions_pb2 import APIService, CustomResourceDefinition
from h9s.api.kinds import (
    KINDS,
    ApiObject,
    Kind,
    find_kind,
    kind_of,
    unknown_kind_error,
)
from h9s.api.kinds.absent import absence_of
from h9s.client.reporter import Reporter
from h9s.errors import ForbiddenError, H9sError, InvalidError
from h9s.syntax.suggestions import suggestion

if TYPE_CHECKING:
    from h9s.client.client import Client

#: The built-in kinds of each category, in the order of the output.
CATEGORIES = {
    "all": tuple(kind.resource for kind in sorted(KINDS, key=attrgetter("group", "plural")) if kind.in_all),
    "api-extensions": (
        "mutatingadmissionpolicies",
        "mutatingadmissionpolicybindings",
        "mutatingwebhookconfigurations",
        "validatingadmissionpolicies",
        "validatingadmissionpolicybindings",
        "validatingwebhookconfigurations",
        "customresourcedefinitions",
        "apiservices",
    ),
}


async def _readable_api_services(client: Client) -> Sequence[APIService]:
    try:
        return (await client.list(APIService)).items
    except ForbiddenError:
        return ()


class Discovery:
    """The kinds of a cluster. `run` runs an async function with a client, and returns its result. Without
    it, only the built-in kinds are known.

    All methods except `of` may call the cluster through `run`, so they cannot be used in an event loop.
    """

    def __init__(
        self, run: Callable[[Callable[[Client], Any]], Any] | None = None, reporter: Reporter | None = None
    ) -> None:
        self._run = run
        self._reporter = reporter or Reporter()
        # The cluster's definitions without their schemas, or None until they are read.
        self._listed: list[CustomResourceDefinition] | None = None
        #: The definitions that have their schemas, by name.
        self._complete: dict[str, CustomResourceDefinition] = {}
        #: The custom kinds that the command has named, by apiVersion and kind.
        self._in_use: dict[tuple[str, str], Kind] = {}

    def find(self, name: str) -> Kind:
        """Return the kind of `widgets`, `wd`, `widgets.example.com` or `widgets.v1.example.com`. Without a
        group, a built-in kind goes first. Raises InvalidError if there is none or more than one."""
        return built_in_kind(name) or self.use([self.find_without_schema(name)])[0]

    def find_without_schema(self, name: str) -> Kind:
        """Return the kind as `find` does, but perhaps without its schema. This is enough for commands that
        need only its names."""
        kind = built_in_kind(name) or self._custom_kind(name)
        if kind is not None:
            return kind
        if service := self._api_service_of(name.lower().partition(".")[2]):
            raise unknown_kind_error(
                name,
                f"unknown kind {name!r}: the APIService {service.metadata.name} serves the group "
                f"{service.spec.group}, which kubectl can reach but howbectl cannot",
            )
        # This is a kind of Kubernetes that h9s leaves out.
        if reason := absence_of(name):
            raise InvalidError(f"there are no objects of the kind {name!r}, because {reason}")
        names = [text for each in self.custom_kinds() for text in each.names]
        hint = suggestion(name.partition(".")[0], names)
        raise unknown_kind_error(name, f"unknown kind {name!r}{hint}" if hint else "")

    def expand(self, name: str) -> list[Kind]:
        """Return the kinds of a category such as `all`. For any other name, return the one kind that it
        names. Raises InvalidError."""
        category = name.lower()
        if category not in CATEGORIES and (built_in_kind(name) or self._custom_kind(name)):
            return [self.find(name)]
        custom = [kind for kind in self.custom_kinds() if category in categories_of(kind)]
        # If the name is no category either, `find` raises the error for an unknown kind.
        return [*map(find_kind, CATEGORIES.get(category, ())), *self.use(custom)] or [self.find(name)]

    def custom_kinds(self) -> list[Kind]:
        """Return all custom kinds, each in its preferred version. They may lack their schemas."""
        versions = map(served_kinds, self._definitions())
        return [served[0] for served in versions if served]

    def versions_of(self, group: str, kind: str) -> list[Kind]:
        """Return a custom kind in all versions that are served. They may lack their schemas."""
        return [
            served
            for definition in self._definitions()
            if (definition.spec.group, definition.spec.names.kind) == (group, kind)
            for served in served_kinds(definition)
        ]

    def try_cluster(self) -> None:
        """Read the cluster's definitions. If that fails, warn and go on without them. This is for commands
        that also work without a cluster."""
        try:
            self._definitions()
        except H9sError as error:
            self._reporter.warn(f"the cluster's custom kinds are not known: {error.message}")
            self._listed = []

    def add(self, definitions: Iterable[CustomResourceDefinition]) -> None:
        """Use these definitions, which are about to be written, instead of the cluster's."""
        self._complete.update((each.metadata.name, each) for each in definitions)

    def use(self, kinds: Sequence[Kind]) -> list[Kind]:
        """Return custom kinds with their schemas, and warn of deprecated versions."""
        missing = {kind.resource for kind in kinds} - self._complete.keys()
        if missing:
            self.add(each for each in self._ask(missing) if each.metadata.name in missing)
        return [self._use(kind) for kind in kinds]

    def of(self, message: ApiObject) -> Kind:
        """Return the kind of an object; a custom kind has its definition if the command has named it."""
        kind = kind_of(message)
        return self._in_use.get((kind.api_version, kind.kind), kind)

    def _use(self, kind: Kind) -> Kind:
        from h9s.api.custom_resources.versions import deprecation_warning

        key = (kind.api_version, kind.kind)
        if key not in self._in_use:
            definition = self._complete.get(kind.resource, CustomResourceDefinition())
            found = [each for each in served_kinds(definition) if each.version == kind.version]
            if not found:
                raise InvalidError(f"{kind.api_version} {kind.kind} is no longer served")
            self._in_use[key] = found[0]
            if warning := deprecation_warning(definition, kind.api_version):
                self._reporter.warn(warning)
        return self._in_use[key]

    def _custom_kind(self, name: str) -> Kind | None:
        matches: list[Kind] = []
        for definition in self._definitions():
            versions = [kind for kind in served_kinds(definition) if _is_called(kind, name)]
            if versions:
                matches.append(versions[0])
        if len(matches) > 1:
            choices = " or ".join(kind.resource for kind in matches)
            raise InvalidError(f"{name!r} could be {choices}: specify the group")
        return matches[0] if matches else None

    def _api_service_of(self, group: str) -> APIService | None:
        """Return an APIService whose own server has this `GROUP` or `VERSION.GROUP`, if the user sees one."""
        if not group or self._run is None:
            return None
        services: Sequence[APIService] = self._run(_readable_api_services)
        for each in services:
            if each.spec.HasField("service") and group in (each.spec.group, each.metadata.name):
                return each
        return None

    def _definitions(self) -> list[CustomResourceDefinition]:
        if self._listed is None:
            self._listed = list(self._ask(()))
        return list(({each.metadata.name: each for each in self._listed} | self._complete).values())

    def _ask(self, with_schemas: Iterable[str]) -> Sequence[CustomResourceDefinition]:
        return self._run(lambda client: client.access.discover(with_schemas)) if self._run else ()


def built_in_kind(name: str) -> Kind | None:
    """Return the built-in kind that a user means, if there is one."""
    return next((kind for kind in KINDS if _is_called(kind, name)), None)


def _is_called(kind: Kind, name: str) -> bool:
    wanted, _, group = name.lower().partition(".")
    return wanted in kind.names and group in ("", kind.group, f"{kind.version}.{kind.group}")


def served_kinds(definition: CustomResourceDefinition) -> list[Kind]:
    """Return the kind of a definition in each served version, the preferred one first."""
    from h9s.api.custom_resources.custom_kinds import kind_of_definition
    from h9s.api.custom_resources.versions import served_kind, served_versions

    stored = kind_of_definition(definition)
    return [kind for name in served_versions(definition) if (kind := served_kind(stored, name))]


def categories_of(kind: Kind) -> list[str]:
    """Return the categories that a kind is in."""
    if kind.definition is not None:
        return list(kind.definition.spec.names.categories)
    return [category for category, names in CATEGORIES.items() if kind in map(find_kind, names)]
