"""The requests that follow the objects of `lives.yaml` through updates, while the controllers act on them."""

from __future__ import annotations

import json

from cluster.comparison.cases import MEDIA_TYPES, Case, collection_of, read_table, resource_of

#: The addresses for h9s' load balancers. They are reserved for documentation.
POOL = "198.51.100.1-198.51.100.200"
_NAMESPACE = "/api/v1/namespaces/$NAMESPACE"


def load_lives() -> list[Case]:
    """All cases, in the order in which they must be sent. All objects take each step before any is read, so
    that the controllers have also had time for those that show no sign of them."""
    creates, changes, replaces, reads = [], [], [], []
    for title, objects in read_table("lives.yaml").items():
        resource = resource_of(title)
        collection = collection_of(resource)
        for name, entry in objects.items():
            fields = dict(entry)
            change, until = fields.pop("change"), fields.pop("until", ())
            metadata = {"name": name, **fields.pop("metadata", {})}
            head = {"apiVersion": resource.api_version, "kind": resource.kind, "metadata": metadata}
            manifest = json.dumps(head | fields)
            subject, path = f"{title}: {name}", f"{collection}/{name}"
            creates.append(Case(f"create {subject}", "POST", collection, manifest, is_life=True))
            changes.append(_patch(f"change {subject}", path, change))
            replaces.append(Case(f"replace {subject}", "PUT", path, manifest, is_life=True))
            reads.append((subject, path, until))
    cases = []
    for step, writes in (("created", creates), ("changed", changes), ("replaced", replaces)):
        cases += writes
        for subject, path, until in reads:
            cases.append(Case(f"{step} {subject}", "GET", path, is_life=True, until=until))
    confined = {"metadata": {"labels": {"h9s.io/confined": "true"}}}
    return [*cases, _patch("confine the namespace", _NAMESPACE, confined)]


def _patch(name: str, path: str, body: object) -> Case:
    return Case(name, "PATCH", path, json.dumps(body), MEDIA_TYPES["merge"], is_life=True)
