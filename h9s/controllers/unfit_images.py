"""Notes on each node which images lack its architecture, and replaces the pods that wait there in vain.

A node *refuses* a revision when it reports the fault WrongPlatform for a pod, a standby image or an
ImagePull. The refusal also counts for the other nodes of that platform, unless they have had the images,
which an emulator makes possible. It is remembered for as long as the revision is in use.

A cluster with only one platform gets no notes. No other node could do better there, so a pod stays and tries
again.
"""

from __future__ import annotations

import copy
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import ClassVar, NamedTuple

from h9s._pb.core_pb2 import Node, Pod
from h9s._pb.image_pins_pb2 import ImagePin, StandbyImageSet
from h9s._pb.image_pulls_pb2 import ImagePull
from h9s._pb.images_pb2 import LoadedImage
from h9s.api.details import Fault
from h9s.api.images import image_pins, image_pulls, unfit_images
from h9s.api.images.loaded_images import platform_of
from h9s.api.images.unfit_images import ANNOTATION, LOADED, revision_of
from h9s.api.objects import controller_of
from h9s.api.volumes import storage
from h9s.api.workloads import pods
from h9s.client import operations
from h9s.client.informer import Index
from h9s.controllers.cluster import Cluster
from h9s.controllers.controller import Controller, Watch, keys_of_old_and_new
from h9s.controllers.decision import BATCH_SIZE, Decision, EventNote, first_batch
from h9s.controllers.lost_pods import can_move
from h9s.syntax.image_names import short_name

#: How often to look again while a node lists a revision. A revision that is out of use is listed for that
#: long too, because a workload has no pod for a moment when one is replaced.
_LOOK_SECONDS = 10.0
#: How many images a node lists at most, since the annotations of an object are limited in size.
_MAX_LISTED = 300
_ALL = ("",)


class _Refusal(NamedTuple):
    """A node's report that it cannot run an image of a revision."""

    node: str
    revision: str
    image: str


class UnfitImageController(Controller[str]):
    """Keeps the nodes' lists of unfit images current. Its only key is ""."""

    name: ClassVar[str] = "unfit-image"
    workers: ClassVar[int] = 1

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
        self._pins = cluster.cache.of(ImagePin)
        self._sets = cluster.cache.of(StandbyImageSet)
        self._pulls = cluster.cache.of(ImagePull)
        self._loaded = cluster.cache.of(LoadedImage)
        #: Under True: the pods whose nodes refuse one of their images.
        self._refused = Index(cluster.pods, lambda pod: (True,) if unfit_images.refused_image(pod) else ())
        #: For the listed revisions that are out of use: since when.
        self._unused_since: dict[str, float] = {}

    def watches(self) -> Sequence[Watch[str]]:
        return (
            Watch(self._cluster.nodes, _keys_of_node),
            Watch(self._cluster.pods, keys_of_old_and_new(_keys_of_pod)),
            Watch(self._sets, keys_of_old_and_new(lambda each: _ALL if any(_refusals_in_set(each)) else ())),
            Watch(self._pulls, keys_of_old_and_new(lambda each: _ALL if any(_refusals_in(each)) else ())),
            Watch(self._loaded, keys_of_old_and_new(lambda _: _ALL)),
        )

    async def decide(self, key: str) -> Decision:
        del key
        lists = self._lists()
        has_revisions = any(not each.startswith(LOADED) for listed in lists.values() for each in listed)
        wait = _LOOK_SECONDS if has_revisions or self._refused.get(True) else None
        changed = []
        for node in self._cluster.nodes.items():
            listed = lists.get(node.metadata.name, {})
            if listed != unfit_images.listed_on(node):
                changed.append(_with_list(node, listed))
        if changed:
            return Decision(tuple(map(operations.update, first_batch(changed))), requeue_after=wait)
        # Pods go only after the nodes have their lists, or their replacements could come back.
        leaving = list(filter(self._should_leave, self._refused.get(True)))[:BATCH_SIZE]
        deletions = tuple(map(operations.delete_unchanged, leaving))
        return Decision(deletions, tuple(map(_note, leaving)), requeue_after=wait)

    def _lists(self) -> dict[str, dict[str, str]]:
        """Return what each node should list, by its name."""
        nodes = list(filter(image_pins.has_images, self._cluster.nodes.items()))
        platforms = {node.metadata.name: platform_of(node) for node in nodes}
        if len(set(platforms.values())) <= 1:
            return {}
        refusals = self._refusals()
        remembered = {node.metadata.name: _revisions_on(node) for node in nodes}
        revisions = {each.revision for each in refusals}.union(*remembered.values())
        running, trusted = self._nodes_that_have(revisions)
        forgotten = self._forgotten(revisions)
        lists = {}
        for name, platform in platforms.items():
            listed = {
                revision: image
                for revision, image in remembered[name].items()
                if revision not in forgotten and name not in running[revision]
            }
            for node, revision, image in refusals:
                is_alike = platforms.get(node) == platform and name not in trusted[revision]
                if node == name or is_alike:
                    listed.setdefault(revision, image)
            for loaded in self._loaded.items():
                if all(each.platform != platform for each in loaded.spec.platforms):
                    listed[LOADED + loaded.spec.image] = loaded.spec.image
            lists[name] = dict(list(listed.items())[:_MAX_LISTED])
        return lists

    def _refusals(self) -> list[_Refusal]:
        """Return what the nodes refuse at present. Loaded images are left out: their platforms are known, and
        change with the next load."""
        found = [
            _Refusal(pod.spec.node_name, revision_of(pod), unfit_images.refused_image(pod))
            for pod in self._refused.get(True)
        ]
        found += (refusal for each in self._sets.items() for refusal in _refusals_in_set(each))
        found += (refusal for each in self._pulls.items() for refusal in _refusals_in(each))
        loaded = {each.spec.image for each in self._loaded.items()}
        return sorted(each for each in found if each.revision and short_name(each.image) not in loaded)

    def _nodes_that_have(
        self, revisions: Iterable[str]
    ) -> tuple[Mapping[str, set[str]], Mapping[str, set[str]]]:
        """Return two sets of nodes for each revision: those that have shown that they can run it, and those
        for which another node's refusal does not count. The second set also has the nodes that have had its
        images lately, or are getting them for an update."""
        running, trusted = defaultdict[str, set[str]](set), defaultdict[str, set[str]](set)
        for pod in self._pods_in_namespaces_of(revisions):
            if pods.is_ready(pod):
                running[revision_of(pod)].add(pod.spec.node_name)
        for pull in self._pulls.items():
            revision = revision_of(image_pulls.future_pod(pull))
            trusted[revision].update(pull.status.nodes)
            present = (each for each in pull.status.reports if each.state == image_pins.PRESENT)
            running[revision].update(each.node_name for each in present)
        for revision in revisions:
            trusted[revision].update(running[revision], (self._pin(revision) or ImagePin()).spec.recent_nodes)
        return running, trusted

    def _forgotten(self, revisions: set[str]) -> set[str]:
        """Return those of the revisions that have had no pin, pull or pod for a while."""
        unused = {each for each in revisions if self._pin(each) is None}
        unused -= {revision_of(image_pulls.future_pod(each)) for each in self._pulls.items()}
        unused -= set(map(revision_of, self._pods_in_namespaces_of(unused)))
        now = self._clock.monotonic()
        self._unused_since = {each: self._unused_since.get(each, now) for each in unused}
        return {each for each, since in self._unused_since.items() if now - since >= _LOOK_SECONDS}

    def _pin(self, revision: str) -> ImagePin | None:
        namespace, _, name = revision.partition("/")
        return self._pins.get(namespace, name)

    def _pods_in_namespaces_of(self, revisions: Iterable[str]) -> Iterator[Pod]:
        for namespace in {each.partition("/")[0] for each in revisions}:
            yield from filter(pods.is_active, self._cluster.pods_by_namespace.get(namespace))

    def _should_leave(self, pod: Pod) -> bool:
        """Return whether the pod's node lists it, and its owner would replace it on another one."""
        cluster = self._cluster
        node = cluster.nodes.get("", pod.spec.node_name)
        if node is None or controller_of(pod) is None or not unfit_images.unfit_on(node, pod):
            return False
        claims = (cluster.claims.get(pod.metadata.namespace, name) for name in storage.claim_names(pod))
        volumes = (cluster.volumes.get("", each.spec.volume_name) for each in claims if each is not None)
        return can_move(pod, [each for each in volumes if each is not None], cluster.nodes.items())


def _revisions_on(node: Node) -> dict[str, str]:
    return {key: image for key, image in unfit_images.listed_on(node).items() if not key.startswith(LOADED)}


def _refusals_in_set(images: StandbyImageSet) -> Iterator[_Refusal]:
    if any(each.fault == Fault.WRONG_PLATFORM for each in images.status.images):
        for wanted, report in image_pins.reports(images):
            if report.fault == Fault.WRONG_PLATFORM:
                yield _Refusal(images.metadata.name, f"{wanted.namespace}/{wanted.pin}", wanted.image.image)


def _refusals_in(pull: ImagePull) -> Iterator[_Refusal]:
    for report in image_pulls.wrong_platforms(pull):
        yield _Refusal(report.node_name, revision_of(image_pulls.future_pod(pull)), report.image)


def _with_list(node: Node, listed: Mapping[str, str]) -> Node:
    changed = copy.deepcopy(node)
    if listed:
        changed.metadata.annotations[ANNOTATION] = unfit_images.written(listed)
    else:
        del changed.metadata.annotations[ANNOTATION]
    return changed


def _note(pod: Pod) -> EventNote:
    why = unfit_images.explanation(unfit_images.refused_image(pod))
    message = f"Deleted pod {pod.metadata.name}, because {pod.spec.node_name} cannot run it: {why}"
    return EventNote(pod, "Normal", "WrongArchitecture", message)


def _keys_of_pod(pod: Pod) -> Iterable[str]:
    return _ALL if unfit_images.refused_image(pod) else ()


def _keys_of_node(old: Node | None, new: Node | None) -> Iterable[str]:
    return () if old and new and _fields_for_lists(old) == _fields_for_lists(new) else _ALL


def _fields_for_lists(node: Node) -> tuple[object, ...]:
    return platform_of(node), image_pins.has_images(node), node.metadata.annotations.get(ANNOTATION)
