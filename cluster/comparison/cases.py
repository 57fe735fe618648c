"""The requests that both servers get. `objects.yaml` and `requests.yaml` list them."""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import yaml

from h9s.gateway.resources import RESOURCES, Resource

_JSON = "application/json"
MEDIA_TYPES = {
    "apply": "application/apply-patch+yaml",
    "json": "application/json-patch+json",
    "merge": "application/merge-patch+json",
    "strategic": "application/strategic-merge-patch+json",
}


@dataclass(frozen=True)
class Case:
    """One request. `only`: the parts of the answer's body that are compared; empty: all.

    For one that `is_generated`, all refusals count as the same answer, and managed fields are not compared.
    For one that `is_life`, only the fields that users own are. It is sent again until the answer has the
    paths in `until`.
    """

    name: str
    method: str
    path: str
    body: str | None = None
    content_type: str = _JSON
    accept: str = _JSON
    only: Sequence[str] = ()
    is_generated: bool = False
    is_life: bool = False
    until: Sequence[str] = ()


def read_table(name: str) -> Any:
    """The content of one of this package's YAML files."""
    return yaml.safe_load(Path(__file__).with_name(name).read_text())


def load_cases() -> list[Case]:
    """All cases, in the order in which they must be sent."""
    cases = []
    for title, objects in read_table("objects.yaml").items():
        api_version, kind = title.split()
        resource = resource_of(title)
        for name, fields in objects.items():
            body = {"apiVersion": api_version, "kind": kind, "metadata": {"name": "$NAMESPACE-a"}, **fields}
            cases.append(
                Case(f"{title}: {name}", "POST", f"{collection_of(resource)}?dryRun=All", json.dumps(body))
            )
    for group, requests in read_table("requests.yaml").items():
        cases += (_request(f"{group}: {name}", entry) for name, entry in requests.items())
    return cases


def _request(name: str, entry: str | dict[str, Any]) -> Case:
    fields: dict[str, Any] = {"send": entry} if isinstance(entry, str) else entry
    method, path = fields["send"].split()
    if not path.startswith("/"):
        plural = path.partition("?")[0].partition("/")[0]
        resource = next(each for each in RESOURCES.values() if each.plural == plural)
        path = collection_of(resource) + path.removeprefix(plural)
    body, media_type = fields.get("body"), fields.get("type", _JSON)
    text = body if body is None or isinstance(body, str) else json.dumps(body)
    return Case(
        name,
        method,
        path,
        text,
        MEDIA_TYPES.get(media_type, media_type),
        fields.get("accept", _JSON),
        fields.get("only", ()),
    )


def resource_of(title: str) -> Resource:
    """The resource for a title such as `apps/v1 Deployment`."""
    return next(each for each in RESOURCES.values() if f"{each.api_version} {each.kind}" == title)


def collection_of(resource: Resource) -> str:
    """The path at which its objects are created."""
    scope = "namespaces/$NAMESPACE/" if resource.namespaced else ""
    return f"/{'apis' if resource.group else 'api'}/{resource.api_version}/{scope}{resource.plural}"
