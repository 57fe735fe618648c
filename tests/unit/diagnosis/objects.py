"""Objects for the tests of diagnoses. An object's uid is its name."""

from google.protobuf.json_format import ParseDict

from h9s._pb import core_pb2
from h9s.api.kinds import kind_of

READY = {"type": "Ready", "status": "True"}


def made(cls, name, owner="", *, created=0, metadata=None, **parts):
    namespace = "shop" if kind_of(cls).namespaced else ""
    metadata = {"name": name, "namespace": namespace, "uid": name, **(metadata or {})}
    found = ParseDict({"metadata": metadata, **parts}, cls())
    found.metadata.creation_timestamp.seconds = created
    if owner:
        found.metadata.owner_references.add(uid=owner, controller=True)
    return found


def node(name, *, conditions=(READY,), cpu="2", memory="1Gi", pods="110", **spec):
    status = {"conditions": list(conditions), "allocatable": {"cpu": cpu, "memory": memory, "pods": pods}}
    return made(core_pb2.Node, name, metadata={"labels": {"host": name}}, spec=spec, status=status)


def asking(name="new", owner="", *, requests=None, ports=(), **spec):
    """A pod without a status."""
    container = {"name": "app", "resources": {"requests": requests or {}}, "ports": list(ports)}
    labelled = {"labels": {"app": "web"}}
    return made(core_pb2.Pod, name, owner, metadata=labelled, spec={"containers": [container], **spec})
