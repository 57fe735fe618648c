"""Records what a real cluster sends while it starts and stops one pod, and multiplies that to a large one."""

from __future__ import annotations

import itertools
import json
import ssl
import uuid
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from http.client import HTTPResponse, HTTPSConnection
from typing import Any

from h9s.diagnosis.verdict import Verdict
from h9s.gateway.own_api.changes import lines
from h9s.programs.runner import ProcessError

Document = dict[str, Any]
#: The type of an event, its resource, and its object as JSON.
Change = tuple[str, str, str]

CHANGES = "/apis/h9s.io/v1/changes"
_NAME = "recorded"
_DEPLOYMENTS, _SLICES = "deployments.apps", "endpointslices.discovery.k8s.io"
_OF_AN_APP = (_DEPLOYMENTS, "replicasets.apps", "services", _SLICES)
_REPLICAS, _NAMESPACES = 20, 20
#: How many pods are being replaced at any time.
_AT_ONCE = 50


@dataclass(frozen=True)
class Gateway:
    """The REST API of a cluster. Methods block, and raise ProcessError for a refusal."""

    address: str
    ca: bytes
    token: str = ""

    def open(self, method: str, path: str, body: Document | None = None) -> HTTPResponse:
        """The answer, which the caller closes."""
        tls = ssl.create_default_context(cadata=self.ca.decode())
        connection = HTTPSConnection(self.address, context=tls, timeout=60)
        headers = {
            "Authorization": f"Bearer {self.token}",
            "Content-Type": "application/json",
            "Connection": "close",
        }
        connection.request(method, path, json.dumps(body) if body else None, headers)
        response = connection.getresponse()
        if response.status >= 300:
            with response:
                raise ProcessError(f"{method} {path}: {response.read().decode()}")
        return response

    def request(self, method: str, path: str, body: Document | None = None) -> Any:
        """The JSON of the answer."""
        with self.open(method, path, body) as response:
            return json.load(response)


@dataclass(frozen=True)
class Recording:
    """A Deployment of one pod with its Service."""

    #: One object of each resource, while the pod is ready.
    objects: Mapping[str, Document]
    #: The changes of the pod and its Events until then, and from its deletion on.
    start: Sequence[Change]
    stop: Sequence[Change]


def record(gateway: Gateway, namespace: str) -> Recording:
    """Run the example's image in the namespace, which has no other pods. The objects stay."""
    labels, objects = {"app": _NAME}, dict[str, Document]()
    resources = {"requests": {"cpu": "50m", "memory": "64Mi"}}
    pod = {
        "containers": [{"name": "main", "image": "h9s-hello:1", "resources": resources}],
        "terminationGracePeriodSeconds": 1,
    }
    workload = {
        "selector": {"matchLabels": labels},
        "template": {"metadata": {"labels": labels}, "spec": pod},
    }
    service = {"selector": labels, "ports": [{"port": 80, "targetPort": 8080}]}

    def is_ready() -> bool:
        endpoints = objects.get(_SLICES, {}).get("endpoints") or ()
        is_available = objects.get(_DEPLOYMENTS, {}).get("status", {}).get("availableReplicas")
        return bool(is_available) and any(each["conditions"].get("ready") for each in endpoints)

    with gateway.open("GET", f"{CHANGES}?resources={','.join(('pods', 'events', *_OF_AN_APP))}") as stream:
        events = _events_in(stream, namespace)
        named = {"metadata": {"name": _NAME}}
        gateway.request("POST", f"/api/v1/namespaces/{namespace}/services", {**named, "spec": service})
        gateway.request(
            "POST", f"/apis/apps/v1/namespaces/{namespace}/deployments", {**named, "spec": workload}
        )
        seen = []
        while not is_ready():
            seen.append(event := next(events))
            objects[event["resource"]] = event["object"]
        metadata, started = objects["pods"]["metadata"], len(seen)
        gateway.request("DELETE", f"/api/v1/namespaces/{namespace}/pods/{metadata['name']}")
        while (seen[-1]["type"], seen[-1]["object"]["metadata"]["uid"]) != ("DELETED", metadata["uid"]):
            seen.append(next(events))
    objects["nodes"] = gateway.request("GET", f"/api/v1/nodes/{objects['pods']['spec']['nodeName']}")
    objects["namespaces"] = gateway.request("GET", f"/api/v1/namespaces/{namespace}")
    for each in objects.values():
        each["metadata"].pop("managedFields", None)
    return Recording(
        objects, _about(metadata["uid"], seen[:started]), _about(metadata["uid"], seen[started:])
    )


def _events_in(stream: HTTPResponse, namespace: str) -> Iterator[Document]:
    # A bookmark comes each second.
    for line in itertools.islice(stream, 10_000):
        message = json.loads(line)
        yield from (
            each for each in message.get("events", ()) if each["object"]["metadata"]["namespace"] == namespace
        )
    raise ProcessError("the recorded pod has not started and stopped")


def _about(uid: str, events: Sequence[Document]) -> list[Change]:
    return [
        (each["type"], each["resource"], json.dumps(each["object"]))
        for each in events
        if each["object"].get("involvedObject", each["object"]["metadata"]).get("uid") == uid
    ]


class LargeCluster:
    """Copies of a recording: Deployments of 20 pods with their Services, in 20 namespaces. Pods are replaced
    without end; with each, its Events come, and its owners and its EndpointSlice change."""

    def __init__(self, recording: Recording, *, nodes: int, pods: int) -> None:
        self._recording, self._nodes, self._pods = recording, nodes, pods
        self._metadata = {resource: each["metadata"] for resource, each in recording.objects.items()}
        self._texts = {resource: json.dumps(_scaled(each)) for resource, each in recording.objects.items()}
        #: The revision of the last line.
        self.revision = 1
        self._changes = self._interleaved()

    def lists(self) -> bytes:
        """The LIST and DIAGNOSES lines of the beginning."""
        texts, first_of_apps = self._texts, range(0, self._pods, _REPLICAS)
        events = [
            text for kind, resource, text in self._recording.start if (kind, resource) == ("ADDED", "events")
        ]
        objects = {
            "nodes": [self._copy(texts["nodes"], number) for number in range(self._nodes)],
            "namespaces": [self._copy(texts["namespaces"], slot) for slot in first_of_apps[:_NAMESPACES]],
            "pods": [self._copy(texts["pods"], slot) for slot in range(self._pods)],
            "events": [self._copy(text, slot) for slot in range(0, self._pods, 10) for text in events],
            **{each: [self._copy(texts[each], slot) for slot in first_of_apps] for each in _OF_AN_APP},
        }
        listed = (line for resource, items in objects.items() for line in lines.lists(resource, items))
        return b"".join(listed) + _diagnoses(itertools.chain(*objects.values()))

    def next_change(self) -> list[bytes]:
        """The lines up to the next change of a pod, a revision each."""
        sent: list[bytes] = []
        resource = ""
        while resource != "pods":
            event_type, resource, text = next(self._changes)
            self.revision += 1
            sent.extend(
                lines.changes([lines.event(self.revision, event_type, resource, text)], self.revision)
            )
            if event_type != "DELETED":
                sent[-1] += _diagnoses([text])
        return sent

    def node_metrics(self) -> bytes:
        """The answer of metrics.k8s.io. These figures are made up."""
        items = [
            {
                "metadata": {"name": _node_name(number)},
                "usage": {"cpu": f"{number * 37 % 2000}m", "memory": f"{number * 53 % 4000}Mi"},
            }
            for number in range(self._nodes)
        ]
        return json.dumps({"items": items}).encode()

    def _interleaved(self) -> Iterator[tuple[str, str, bytes]]:
        lanes = min(_AT_ONCE, self._pods)
        for changes in zip(*(self._replacements(lane, lanes) for lane in range(lanes)), strict=True):
            yield from changes

    def _replacements(self, lane: int, lanes: int) -> Iterator[tuple[str, str, bytes]]:
        owners = [("MODIFIED", each, self._texts[each]) for each in _OF_AN_APP if each != "services"]
        slots = range(lane * self._pods // lanes, (lane + 1) * self._pods // lanes)
        for generation in itertools.count():
            for slot in slots:
                for changes, of in (
                    (self._recording.stop, generation),
                    (self._recording.start, generation + 1),
                ):
                    for event_type, resource, text in (*changes, *owners):
                        yield event_type, resource, self._copy(text, slot, of)

    def _copy(self, text: str, slot: int, generation: int = 0) -> bytes:
        """The object, with the names and uids that belong to the pod of this number."""
        app, metadata = slot // _REPLICAS, self._metadata
        namespace, node = app % _NAMESPACES, slot % self._nodes
        owners = {"pods": f"{slot}.{generation}", "nodes": node, "namespaces": namespace}
        for resource in ("pods", "nodes", "namespaces", *_OF_AN_APP):
            if (uid := metadata[resource]["uid"]) in text:
                text = text.replace(uid, f"{uid[:-12]}{owners.get(resource, app):0>12}")
        for old, new in (
            (
                metadata["pods"]["name"],
                f"{metadata['pods']['name'][:-5]}{slot % _REPLICAS:02}{generation:03}",
            ),
            (_NAME, f"app-{app:03}"),
            (f'"{metadata["namespaces"]["name"]}"', f'"team-{namespace:02}"'),
            (f'"{metadata["nodes"]["name"]}"', f'"{_node_name(node)}"'),
        ):
            text = text.replace(old, new)
        if '"kind": "Event"' in text:
            event = json.loads(text)
            event["metadata"]["uid"] = str(uuid.uuid5(uuid.NAMESPACE_OID, event["metadata"]["name"]))
            text = json.dumps(event)
        return text.encode()


def _diagnoses(texts: Iterable[bytes]) -> bytes:
    """What a gateway says of these objects, none of which is unwell."""
    uids = defaultdict(list)
    for each in map(json.loads, texts):
        verdict = Verdict("ok", "Running" if each["kind"] == "Pod" else "Ready")
        if "deletionTimestamp" in each["metadata"]:
            verdict = Verdict("busy", "Terminating")
        elif each.get("status", {}).get("phase") == "Pending":
            verdict = Verdict("busy", "Starting")
        if each["kind"] != "Event":
            uids[each["kind"], verdict].append(each["metadata"]["uid"])
    return b"".join(lines.diagnoses(uids))


def _node_name(number: int) -> str:
    return f"node-{number:04}"


def _scaled(recorded: Document) -> Document:
    """The object as it would be with all replicas."""
    if recorded["kind"] == "EndpointSlice":
        return {**recorded, "endpoints": recorded["endpoints"] * _REPLICAS}
    if recorded["kind"] not in ("Deployment", "ReplicaSet"):
        return recorded
    counts = {
        key: _REPLICAS
        for key in recorded["status"]
        if key.lower().endswith("replicas") and recorded["status"][key]
    }
    return {
        **recorded,
        "spec": {**recorded["spec"], "replicas": _REPLICAS},
        "status": recorded["status"] | counts,
    }
