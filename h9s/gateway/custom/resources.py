"""The resources of a CustomResourceDefinition: one for each version that it serves. Pure."""

from __future__ import annotations

from dataclasses import dataclass

from h9s._pb.extensions_pb2 import CustomResourceDefinition, CustomResourceDefinitionVersion
from h9s.api.custom_resources import versions
from h9s.api.custom_resources.custom_kinds import kind_of_definition
from h9s.gateway.resources import ALL_VERBS, SCALE, STATUS, Resource
from h9s.syntax.caches import cached_property


@dataclass(frozen=True, eq=False, kw_only=True)
class CustomResource(Resource):
    """One version of a custom kind, as one state of its definition describes it.

    Each change of the definition creates new instances. So a cache whose keys are resources is never stale.
    """

    definition: CustomResourceDefinition
    served: CustomResourceDefinitionVersion

    @cached_property
    def serialized_version(self) -> bytes:
        """The serialized `served`, as the functions that apply its schema take it."""
        return self.served.SerializeToString()

    @cached_property
    def has_conversion_webhook(self) -> bool:
        """Whether the kind's versions may differ in more than their names."""
        return self.definition.spec.conversion.strategy == "Webhook"

    @property
    def built_in_kind(self) -> str:
        """Always empty, so that a custom kind called Service is not taken for the built-in one."""
        return ""

    @property
    def singular(self) -> str:
        return self.definition.spec.names.singular or super().singular

    @property
    def list_kind(self) -> str:
        return self.definition.spec.names.list_kind or super().list_kind

    @cached_property
    def deprecation_warning(self) -> str:
        return versions.deprecation_warning(self.definition, self.api_version)


def resources_of(definition: CustomResourceDefinition) -> dict[str, CustomResource]:
    """Return a resource for each version that the definition serves, by API version."""
    resources = (_resource(definition, version) for version in definition.spec.versions if version.served)
    return {resource.api_version: resource for resource in resources}


def _resource(
    definition: CustomResourceDefinition, served: CustomResourceDefinitionVersion
) -> CustomResource:
    kind = versions.served_kind(kind_of_definition(definition), served.name)
    assert kind is not None
    offered = ((STATUS, versions.has_status(served)), (SCALE, versions.has_scale(served)))
    return CustomResource(
        kind.api_version,
        kind.kind,
        kind.plural,
        kind.namespaced,
        ALL_VERBS,
        stored=kind,
        short_names=kind.short_names,
        categories=tuple(definition.spec.names.categories),
        subresources={each.name: each for each, is_offered in offered if is_offered},
        definition=definition,
        served=served,
    )
