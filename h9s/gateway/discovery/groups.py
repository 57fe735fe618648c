"""The documents of discovery: the server's version, and its groups, their versions and resources. Pure."""

from __future__ import annotations

import platform
import re
from typing import Any

import h9s
from h9s.gateway.resources import RESOURCES, Resource

Document = dict[str, Any]

#: The release of Kubernetes whose API is served.
_MAJOR, _MINOR = "1", "37"
_ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64"}


def _priority(version: str) -> tuple[int, ...]:
    """Stable versions rank above betas, these above alphas; then the higher numbers."""
    stability = 0 if "alpha" in version else 1 if "beta" in version else 2
    return stability, *map(int, re.findall(r"\d+", version))


def _groups() -> dict[str, dict[str, list[Resource]]]:
    groups: dict[str, dict[str, list[Resource]]] = {}
    for resource in RESOURCES.values():
        groups.setdefault(resource.group, {}).setdefault(resource.version, []).append(resource)
    return {
        group: {
            version: sorted(versions[version], key=lambda resource: resource.plural)
            for version in sorted(versions, key=_priority, reverse=True)
        }
        for group, versions in groups.items()
    }


def version_path(resource: Resource) -> str:
    """`/api/v1`, `/apis/apps/v1`: what the paths of a resource begin with."""
    return f"/apis/{resource.api_version}" if resource.group else f"/api/{resource.version}"


#: Group -> version -> resources; preferred groups and versions first.
_GROUPS = _groups()
#: `/apis/apps/v1` -> its resources.
VERSIONS = {version_path(found[0]): found for versions in _GROUPS.values() for found in versions.values()}


def git_version() -> str:
    """`v1.37.0+h9s.0.2.0`: a semantic version that ranks as Kubernetes' own."""
    return f"v{_MAJOR}.{_MINOR}.0+h9s.{h9s.__version__.replace('+', '.')}"


def version_info() -> Document:
    """`/version`. Clients require the fields about Go and the build, also where they are empty."""
    machine = platform.machine()
    return {
        "major": _MAJOR,
        "minor": _MINOR,
        "gitVersion": git_version(),
        "gitCommit": "",
        "gitTreeState": "",
        "buildDate": "1970-01-01T00:00:00Z",
        "goVersion": "",
        "compiler": f"python{platform.python_version()}",
        "platform": f"{platform.system().lower()}/{_ARCHITECTURES.get(machine, machine)}",
    }


def core_versions(address: str) -> Document:
    """`/api`, for a client that reaches the server at `address`."""
    return {
        "kind": "APIVersions",
        "versions": list(_GROUPS[""]),
        "serverAddressByClientCIDRs": [{"clientCIDR": "0.0.0.0/0", "serverAddress": address}],
    }


def plain_documents() -> dict[str, Document]:
    """`/apis`, each group and each version, by path."""
    groups = [_group(name) for name in _GROUPS if name]
    return {
        "/apis": {"kind": "APIGroupList", "apiVersion": "v1", "groups": groups},
        **{f"/apis/{group['name']}": {"kind": "APIGroup", "apiVersion": "v1", **group} for group in groups},
        **{path: _resource_list(resources) for path, resources in VERSIONS.items()},
    }


def _group(name: str) -> Document:
    versions = [{"groupVersion": f"{name}/{version}", "version": version} for version in _GROUPS[name]]
    return {"name": name, "versions": versions, "preferredVersion": versions[0]}


def _resource_list(resources: list[Resource]) -> Document:
    entries: list[Document] = []
    for resource in resources:
        entries.append(
            {
                "name": resource.plural,
                "singularName": resource.kind.lower(),
                "namespaced": resource.namespaced,
                "kind": resource.kind,
                **_verbs_and_aliases(resource),
            }
        )
        entries += (
            {
                "name": f"{resource.plural}/{name}",
                "singularName": "",
                "namespaced": resource.namespaced,
                "kind": below.kind or resource.kind,
                **(group_version_kind(below.api_version, below.kind) if below.api_version else {}),
                "verbs": below.verbs,
            }
            for name, below in sorted(resource.subresources.items())
        )
    return {
        "kind": "APIResourceList",
        "apiVersion": "v1",
        "groupVersion": resources[0].api_version,
        "resources": entries,
    }


def aggregated(discovery_version: str, *, core: bool) -> Document:
    """All resources of the core group (`/api`) or of the other groups (`/apis`) in one document."""
    items = [
        {
            "metadata": {"name": group} if group else {},
            "versions": [
                {"version": version, "resources": list(map(_aggregated, resources)), "freshness": "Current"}
                for version, resources in versions.items()
            ],
        }
        for group, versions in _GROUPS.items()
        if (group == "") == core
    ]
    return {
        "kind": "APIGroupDiscoveryList",
        "apiVersion": f"apidiscovery.k8s.io/{discovery_version}",
        "metadata": {},
        "items": items,
    }


def _aggregated(resource: Resource) -> Document:
    subresources = [
        {
            "subresource": name,
            "responseKind": group_version_kind(
                below.api_version or resource.api_version, below.kind or resource.kind
            ),
            "verbs": below.verbs,
        }
        for name, below in sorted(resource.subresources.items())
    ]
    return {
        "resource": resource.plural,
        "responseKind": group_version_kind(resource.api_version, resource.kind),
        "scope": "Namespaced" if resource.namespaced else "Cluster",
        "singularResource": resource.kind.lower(),
        **_verbs_and_aliases(resource),
        **({"subresources": subresources} if subresources else {}),
    }


def _verbs_and_aliases(resource: Resource) -> Document:
    found = {"verbs": resource.verbs, "shortNames": resource.short_names, "categories": resource.categories}
    return {key: value for key, value in found.items() if value}


def group_version_kind(api_version: str, kind: str) -> Document:
    """A kind as discovery and OpenAPI name it."""
    group, _, version = api_version.rpartition("/")
    return {"group": group, "version": version, "kind": kind}
