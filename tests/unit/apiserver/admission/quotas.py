"""Quotas, and objects that they count."""

from h9s._pb import config_pb2, services_pb2, volumes_pb2
from tests.builders.metadata import meta
from tests.unit.apiserver.support import CommitPath


def quota(name: str = "quota", *, scopes=(), ns: str = "default", **hard: str) -> config_pb2.ResourceQuota:
    found = config_pb2.ResourceQuota(metadata=meta(name, ns))
    found.spec.hard.update({key.replace("__", "/").replace("_", "."): text for key, text in hard.items()})
    found.spec.scopes.extend(scopes)
    return found


def service_of(kind: str) -> services_pb2.Service:
    service = services_pb2.Service(metadata=meta("web", "default"))
    service.spec.type = kind
    service.spec.ports.add(port=80)
    return service


def claim_of(size: str, name: str = "disk") -> volumes_pb2.PersistentVolumeClaim:
    claim = volumes_pb2.PersistentVolumeClaim(metadata=meta(name, "default"))
    claim.spec.access_modes.append("ReadWriteOnce")
    claim.spec.resources.requests["storage"] = size
    return claim


def used(world: CommitPath, name: str = "quota") -> dict[str, str]:
    return dict(world.get(config_pb2.ResourceQuota, name).status.used)
