"""The plugin that keeps a pod off the nodes whose architecture one of its images lacks."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from h9s._pb.core_pb2 import Node, Pod
from h9s.api.images import unfit_images
from h9s.placement.filters import Reason
from h9s.placement.node import ObservedNode


@dataclass(frozen=True)
class ImageFitState:
    """The `CycleState` of a pod that some nodes cannot run."""

    #: By node: the image that lacks its architecture.
    unfit: Mapping[str, str]
    rejection: str = ""
    counts: None = None

    def allows(self, node: ObservedNode) -> bool:
        return node.name not in self.unfit

    def reasons(self, node: ObservedNode) -> Sequence[Reason]:
        if self.allows(node):
            return ()
        image = self.unfit[node.name]
        summary = f"node(s) had the wrong architecture for image {image}"
        return (Reason("architecture", summary, unfit_images.explanation(image), subject=image),)

    def score(self, nodes: Sequence[ObservedNode]) -> Sequence[float]:
        return [0.0] * len(nodes)


class ImageFit:
    """What the nodes list as images that they cannot run. Most clusters have none."""

    def __init__(self) -> None:
        self._by_node: dict[str, dict[str, str]] = {}

    def observe(self, name: str, node: Node | None) -> None:
        """Note the present state of a node, which is None if it is gone."""
        if node is not None and (listed := unfit_images.listed_on(node)):
            self._by_node[name] = listed
        else:
            self._by_node.pop(name, None)

    def pre_filter(self, pod: Pod) -> ImageFitState | None:
        """Return the pod's state, or None if no node lists one of its images."""
        if not self._by_node:
            return None
        unfit: dict[str, str] = {}
        for key in unfit_images.keys_of(pod):
            unfit |= {name: listed[key] for name, listed in self._by_node.items() if key in listed}
        return ImageFitState(unfit) if unfit else None
