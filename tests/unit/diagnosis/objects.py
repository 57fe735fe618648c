"""Objects for the tests of diagnoses. An object's uid is its name."""

from google.protobuf.json_format import ParseDict
from google.protobuf.message import Message

from h9s._pb import apps_pb2, batch_pb2, core_pb2
from h9s._pb.networking_pb2 import Ingress
from h9s.api.details import PREFIX, Details
from h9s.api.ingress.ingress_secrets import NGINX_PREFIX
from h9s.api.kinds import KINDS, kind_of
from h9s.diagnosis.snapshot import Query, Snapshot
from tests.builders.metadata import START
from tests.builders.nodes import node
from tests.builders.pods import pod

READY = {"type": "Ready", "status": "True"}
LOST = {"type": "Ready", "status": "False", "reason": "NodeNotReady"}
WORKS = {"type": "IngressControllerReady", "status": "True"}


def made(cls, name, owner="", *, created=0, metadata=None, **parts):
    namespace = "shop" if kind_of(cls).namespaced else ""
    metadata = {"name": name, "namespace": namespace, "uid": name, **(metadata or {})}
    found = ParseDict({"metadata": metadata, **parts}, cls())
    found.metadata.creation_timestamp.seconds = created
    if owner:
        found.metadata.owner_references.add(uid=owner, controller=True)
    return found


def sized_node(name, *, conditions=(READY,), cpu="2", memory="1Gi", pods="110", **spec):
    """Return a node with room for pods. Its conditions and the fields of its spec are given in JSON."""
    allocatable = {"cpu": cpu, "memory": memory, "pods": pods}
    found = node(name, allocatable=allocatable, uid=name, created=0, labels={"host": name})
    return ParseDict({"spec": spec, "status": {"conditions": list(conditions)}}, found)


def asking(name="new", owner="", *, requests=None, ports=(), **spec):
    """A pod without a status."""
    container = {"name": "app", "resources": {"requests": requests or {}}, "ports": list(ports)}
    labelled = {"labels": {"app": "web"}}
    return made(core_pb2.Pod, name, owner, metadata=labelled, spec={"containers": [container], **spec})


def shop_pod(name, owner="", *, container=None, phase="Running", conditions=(READY,), node="n1", **spec):
    """Return a pod of the app `web`. `container` is the status of its container in JSON."""
    found = pod(name, "shop", node=node, containers=(), uid=name, created=0, labels={"app": "web"})
    if owner:
        found.metadata.owner_references.add(uid=owner, controller=True)
    ParseDict({"name": "app", "image": "shop:2", **spec}, found.spec.containers.add())
    statuses = [{"name": "app", **container}] if container else []
    ParseDict({"phase": phase, "conditions": list(conditions), "containerStatuses": statuses}, found.status)
    return found


def deployment(*its_pods, wanted=1, ready=0):
    return [
        made(apps_pb2.Deployment, "web", spec={"replicas": wanted}, status={"readyReplicas": ready}),
        made(apps_pb2.ReplicaSet, "web-1", "web", spec={"replicas": wanted}),
        *its_pods,
    ]


def job(name, end, owner="", *, created=0):
    condition = {"type": end, "status": "True", "message": "too many pods failed"}
    return made(batch_pb2.Job, name, owner, created=created, status={"conditions": [condition]})


def backing_off(**ending):
    waiting = {"waiting": {"reason": "CrashLoopBackOff", "message": "back-off 10s"}}
    return {"state": waiting, "lastState": {"terminated": ending}, "restartCount": 4}


def event(about, message, reason="", severity="Warning", **details):
    return made(
        core_pb2.Event,
        f"{about}.{reason}",
        metadata={"annotations": Details(**details).written(PREFIX)},
        involvedObject={"uid": about},
        message=message,
        reason=reason,
        type=severity,
    )


def snapshot_of(objects, *, now=START, hidden=()):
    snapshot = Snapshot(now)
    for kind in KINDS:
        for namespace in ("", "shop"):
            snapshot.lists[Query(kind.message, namespace)] = kind.message not in hidden
    for each in objects:
        snapshot.put(each)
    return snapshot


def pending(reasons, **details):
    found = asking(**details)
    found.status.conditions.add(
        type="PodScheduled", status="False", message=f"0/1 nodes are available: {reasons}."
    )
    return found


SERVER = sized_node("n1", conditions=[READY, WORKS])
NOBODY = {"denylist-source-range": "0.0.0.0/0,::/0"}


def ingress(annotations=None, *, name="front", path="/", **spec):
    """Its status has an address."""
    route = {
        "path": path,
        "pathType": "Prefix",
        "backend": {"service": {"name": "shop", "port": {"number": 80}}},
    }
    return made(
        Ingress,
        name,
        metadata={"annotations": {NGINX_PREFIX + key: text for key, text in (annotations or {}).items()}},
        spec={"rules": [{"host": "shop.test", "http": {"paths": [route]}}], **spec},
        status={"loadBalancer": {"ingress": [{"ip": "192.0.2.9"}]}},
    )


def reword(part, wording, originals):
    """Replace each message in an object, and note in `originals` what it was."""
    for field, value in part.ListFields():
        if field.name == "message":
            part.message = f"{wording} <{len(originals)}>"
            originals[part.message] = value
        for each in value if field.is_repeated else [value]:
            if isinstance(each, Message):
                reword(each, wording, originals)
