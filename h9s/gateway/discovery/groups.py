"""The documents of discovery: the server's version, and its groups, their versions and resources. Pure."""

from __future__ import annotations

import platform
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, NamedTuple

import h9s
from h9s.api.custom_resources.versions import priority as priority_of
from h9s.gateway.resources import RESOURCES, Resource
from h9s.git_commit import commit_of
from h9s.syntax.caches import cached_property

Document = dict[str, Any]

#: The release of Kubernetes whose API is served.
_MAJOR, _MINOR = "1", "37"
#: The commit is read at import, because a checkout may change while the gateway runs.
_GIT = commit_of(Path(h9s.__file__).parent)
_ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64"}
_OTHER_PATHS = ("/healthz", "/livez", "/readyz", "/metrics", "/openapi/v2", "/openapi/v3")
#: The priorities of custom groups and their versions, and of built-in versions, as in Kubernetes.
_CUSTOM_GROUP_PRIORITY = 1000
_CUSTOM_VERSION_PRIORITY = 100
_BUILT_IN_VERSION_PRIORITY = 15
#: For a resource that has only subresources, as in Kubernetes. Some Go clients crash without a kind.
_ONLY_SUBRESOURCES = {
    "responseKind": {"group": "", "version": "", "kind": ""},
    "verbs": (),
    "singularResource": "",
}


@dataclass(frozen=True)
class RemoteVersion:
    """A version of a group that an APIService sends elsewhere. It replaces one that h9s has itself."""

    group: str
    version: str
    group_priority: int
    version_priority: int
    #: The `resources` of its APIResourceList; None if its server does not answer.
    resources: Sequence[Document] | None = None
    #: The hash of its OpenAPI v3 document. It is "" if that has no hash, and None if there is no document.
    openapi_hash: str | None = None

    @property
    def path(self) -> str:
        """The path of the version, `/apis/GROUP/VERSION`."""
        return f"/apis/{self.group}/{self.version}"


class _Version(NamedTuple):
    """One version of a group, with its priority and its resources."""

    priority: int
    #: The resources, as in an APIResourceList, or None if they are not known.
    entries: Sequence[Document] | None


def version_path(resource: Resource) -> str:
    """Return what the paths of a resource begin with, such as `/api/v1` or `/apis/apps/v1`."""
    return f"/apis/{resource.api_version}" if resource.group else f"/api/{resource.version}"


def _by_version(resources: Iterable[Resource]) -> dict[str, list[Resource]]:
    found: dict[str, list[Resource]] = {}
    for resource in resources:
        found.setdefault(version_path(resource), []).append(resource)
    return {path: sorted(each, key=lambda resource: resource.plural) for path, each in found.items()}


#: `/apis/apps/v1` -> its built-in resources.
VERSIONS = _by_version(RESOURCES.values())


class Groups:
    """An immutable snapshot of all groups of a cluster."""

    def __init__(self, custom: tuple[Resource, ...] = (), remote: tuple[RemoteVersion, ...] = ()) -> None:
        self.custom, self.remote = custom, remote
        #: `/apis/apps/v1` -> its resources, if h9s serves them itself.
        self.resources = VERSIONS | _by_version(custom)

    @cached_property
    def paths(self) -> frozenset[str]:
        """The paths that have a document, without a slash at the end. So "" is the root."""
        groups = (f"/apis/{name}" for name in self._groups if name)
        return frozenset({"", "/version", "/api", "/apis", *groups, *self.resources})

    def plain(self, path: str) -> Document:
        """Return the document at one of `paths`, except `/api`."""
        if not path:
            remote = (each.path for each in self.remote)
            return {"paths": sorted({*self.paths, *remote, *_OTHER_PATHS} - {""})}
        if path == "/version":
            return version_info()
        if path == "/apis":
            groups = [self._group(name) for name in self._groups if name]
            return {"kind": "APIGroupList", "apiVersion": "v1", "groups": groups}
        if resources := self.resources.get(path):
            return {
                "kind": "APIResourceList",
                "apiVersion": "v1",
                "groupVersion": resources[0].api_version,
                "resources": _entries(resources),
            }
        return {"kind": "APIGroup", "apiVersion": "v1", **self._group(path.removeprefix("/apis/"))}

    def aggregated(self, discovery_version: str, *, core: bool) -> Document:
        """Return all resources of the core group (`/api`) or of the other groups (`/apis`) in one
        document."""
        items = [
            {
                "metadata": {"name": group} if group else {},
                "versions": [_aggregated(group, name, each.entries) for name, each in versions.items()],
            }
            for group, versions in self._groups.items()
            if (group == "") == core
        ]
        return {
            "kind": "APIGroupDiscoveryList",
            "apiVersion": f"apidiscovery.k8s.io/{discovery_version}",
            "metadata": {},
            "items": items,
        }

    @cached_property
    def _groups(self) -> dict[str, dict[str, _Version]]:
        """The versions of each group; "" is the core group. Preferred groups and versions come first, because
        clients take the first match."""
        groups: dict[str, dict[str, _Version]] = {}
        priorities: dict[str, int] = {}
        for path, resources in self.resources.items():
            group, priority = resources[0].group, _BUILT_IN_VERSION_PRIORITY
            if path not in VERSIONS:
                priorities[group], priority = _CUSTOM_GROUP_PRIORITY, _CUSTOM_VERSION_PRIORITY
            groups.setdefault(group, {})[resources[0].version] = _Version(priority, _entries(resources))
        built_in = [name for name in groups if name not in priorities]
        for each in self.remote:
            groups.setdefault(each.group, {})[each.version] = _Version(each.version_priority, each.resources)
            priorities[each.group] = max(each.group_priority, priorities.get(each.group, 0))
        others = sorted(groups.keys() - built_in, key=lambda name: (-priorities[name], name))
        return {
            name: dict(
                sorted(groups[name].items(), key=lambda item: (-item[1].priority, priority_of(item[0])))
            )
            for name in (*built_in, *others)
        }

    def _group(self, name: str) -> Document:
        versions = [
            {"groupVersion": f"{name}/{version}", "version": version} for version in self._groups[name]
        ]
        return {"name": name, "versions": versions, "preferredVersion": versions[0]}


def git_version() -> str:
    """Return a semantic version that ranks as Kubernetes' own, such as `v1.37.0+h9s.0.2.0`."""
    return f"v{_MAJOR}.{_MINOR}.0+h9s.{h9s.__version__.replace('+', '.')}"


def version_info() -> Document:
    """Return the document at `/version`. Clients require the fields about Go and the build, also where they
    are empty."""
    machine = platform.machine()
    return {
        "major": _MAJOR,
        "minor": _MINOR,
        "gitVersion": git_version(),
        "gitCommit": _GIT.commit,
        "gitTreeState": _GIT.tree_state,
        "buildDate": "1970-01-01T00:00:00Z",
        "goVersion": "",
        "compiler": f"python{platform.python_version()}",
        "platform": f"{platform.system().lower()}/{_ARCHITECTURES.get(machine, machine)}",
    }


def core_versions(address: str) -> Document:
    """Return the document at `/api`, for a client that reaches the server at `address`."""
    return {
        "kind": "APIVersions",
        "versions": ["v1"],
        "serverAddressByClientCIDRs": [{"clientCIDR": "0.0.0.0/0", "serverAddress": address}],
    }


def _entries(resources: list[Resource]) -> list[Document]:
    entries: list[Document] = []
    for resource in resources:
        entries.append(
            {
                "name": resource.plural,
                "singularName": resource.singular,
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
                "kind": subresource.kind or resource.kind,
                **(
                    group_version_kind(subresource.api_version, subresource.kind)
                    if subresource.api_version
                    else {}
                ),
                "verbs": subresource.verbs,
            }
            for name, subresource in sorted(resource.subresources.items())
        )
    return entries


def _aggregated(group: str, version: str, entries: Sequence[Document] | None) -> Document:
    """Return a version in aggregated discovery, from the entries of its APIResourceList."""
    resources: dict[str, Document] = {}
    for entry in entries or ():
        plural, _, subresource = entry["name"].partition("/")
        # An entry names a group and version only if its kind is from another one, as that of a Scale is.
        own = {key: entry.get(key) for key in ("group", "version")} if entry.get("version") else {}
        kind = {"group": own.get("group", group) or "", "version": own.get("version", version)}
        described = {
            "responseKind": kind | {"kind": entry.get("kind", "")},
            "verbs": entry.get("verbs") or (),
        }
        scope = "Namespaced" if entry.get("namespaced") else "Cluster"
        resource = resources.setdefault(plural, {"resource": plural, "scope": scope, **_ONLY_SUBRESOURCES})
        if subresource:
            resource.setdefault("subresources", []).append({"subresource": subresource, **described})
        else:
            resource |= described | {"singularResource": entry.get("singularName", "")}
            resource |= {key: entry[key] for key in ("shortNames", "categories") if entry.get(key)}
    freshness = "Stale" if entries is None else "Current"
    return {"version": version, "resources": list(resources.values()), "freshness": freshness}


def _verbs_and_aliases(resource: Resource) -> Document:
    found = {"verbs": resource.verbs, "shortNames": resource.short_names, "categories": resource.categories}
    return {key: value for key, value in found.items() if value}


def group_version_kind(api_version: str, kind: str) -> Document:
    """Return a kind as discovery and OpenAPI name it."""
    group, _, version = api_version.rpartition("/")
    return {"group": group, "version": version, "kind": kind}
