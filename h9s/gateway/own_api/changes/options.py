"""The parameters of the stream of changes."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from h9s.gateway.request import ApiRequest
from h9s.gateway.resources import RESOURCES, Resource
from h9s.gateway.status import bad_request
from h9s.syntax.caches import cached_property

#: The preferred version of each stored resource, by `deployments.apps` and by `deployments`. The loop runs
#: backwards so that, of several resources with one name, the first in `RESOURCES` wins.
_BY_NAME = {
    name: resource
    for resource in reversed(RESOURCES.values())
    if resource.stored is not None
    for name in (resource.qualified_name, resource.plural)
}
_EXAMPLE = "kubectl get --raw '/apis/h9s.io/v1/changes?resources=pods,deployments.apps'"


@dataclass(frozen=True)
class Options:
    """The parameters of one stream."""

    #: By their names in the request.
    resources: Mapping[str, Resource]
    #: The revision after which a client resumes an earlier stream, or 0.
    after: int = 0
    #: The revision at which a client wants to see the objects, without any later changes, or 0.
    at: int = 0

    @classmethod
    def of(cls, request: ApiRequest) -> Options:
        """Read the parameters of the request. Raises StatusError."""
        names = [name.strip() for name in ",".join(request.query.getall("resources", ())).split(",")]
        if not any(names):
            raise bad_request(f"the parameter resources is missing, as in: {_EXAMPLE}")
        if unknown := next((name for name in names if name and name not in _BY_NAME), ""):
            raise bad_request(
                f"{unknown[:100]!r} is no built-in resource that can be watched, such as deployments.apps"
            )
        after = _revision(request, "after")
        at = _revision(request, "at")
        if after and at:
            raise bad_request("the parameters after and at are given: specify only one of them")
        return cls({name: _BY_NAME[name] for name in names if name}, after, at)

    @cached_property
    def for_diagnoses(self) -> list[Resource]:
        """The resources that only the diagnoses need: the ClusterSettings, if the stream has Ingresses.

        The web page does not ask for them itself, because an older gateway would refuse the request.
        """
        settings = _BY_NAME["clustersettings"]
        asked = self.resources.values()
        return [settings] if _BY_NAME["ingresses"] in asked and settings not in asked else []

    @cached_property
    def by_type_url(self) -> dict[str, list[tuple[str, Resource]]]:
        """The items of `resources`, by the type of their stored objects."""
        found: dict[str, list[tuple[str, Resource]]] = {}
        for name, resource in self.resources.items():
            assert resource.stored is not None
            found.setdefault(resource.stored.type_url, []).append((name, resource))
        return found


def _revision(request: ApiRequest, name: str) -> int:
    revision = request.integer(name)
    if revision is not None and revision < 1:
        raise bad_request(f"the parameter {name} must be a revision, which is at least 1, not {revision}")
    return revision or 0
