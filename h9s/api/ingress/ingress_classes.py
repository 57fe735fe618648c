"""Which Ingresses howbe-ingress serves, and what the owners of the others are told. Pure."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Sequence

from h9s._pb.core_pb2 import Node
from h9s._pb.networking_pb2 import Ingress, IngressClass
from h9s.api import conditions
from h9s.api.cluster.components import INGRESS_CONTROLLER_READY, READY
from h9s.errors import FieldError

#: The controller in an IngressClass for howbe-ingress.
CONTROLLER = "h9s.io/ingress"
#: The class that is served even without an IngressClass object.
DEFAULT_CLASS = "howbe"
CLASS_ANNOTATION = "kubernetes.io/ingress.class"
DEFAULT_CLASS_ANNOTATION = "ingressclass.kubernetes.io/is-default-class"
#: On Nodes, followed by the port of a howbe-ingress, since a machine may have several: the further classes
#: that this howbe-ingress serves without an IngressClass object, separated by commas.
NODE_CLASSES_PREFIX = "h9s.io/ingress-classes-"


def class_of(ingress: Ingress) -> str:
    """Return the class that the field names, else the old annotation; "" if neither does."""
    return ingress.spec.ingress_class_name or ingress.metadata.annotations.get(CLASS_ANNOTATION, "")


def our_classes(classes: Iterable[IngressClass], names: Collection[str]) -> set[str]:
    """Return the names of the classes to serve.

    They include "" for Ingresses without a class, unless another controller's class is the default. The
    classes in `names` are served even without an IngressClass object.
    """
    ours = {"", *names}
    foreign = set()
    for one in classes:
        if one.spec.controller == CONTROLLER:
            ours.add(one.metadata.name)
        else:
            foreign.add(one.metadata.name)
            if one.metadata.annotations.get(DEFAULT_CLASS_ANNOTATION) == "true":
                foreign.add("")
    return ours - foreign


def is_ours(ingress: Ingress, classes: Iterable[IngressClass], nodes: Iterable[Node]) -> bool:
    """Return whether the Ingress has a class that howbe-ingress serves."""
    return class_of(ingress) in our_classes(classes, announced_classes(nodes))


def serves(node: Node) -> bool:
    """Return whether howbe-ingress works on the node.

    The node must be ready too, because howbe-ingress's condition keeps its last value while it is not.
    """
    return all(conditions.is_true(node.status.conditions, each) for each in (READY, INGRESS_CONTROLLER_READY))


def announced_classes(nodes: Iterable[Node]) -> set[str]:
    """Return the classes that these machines serve without an IngressClass object."""
    names = {DEFAULT_CLASS}
    for node in nodes:
        for key, text in node.metadata.annotations.items():
            if key.startswith(NODE_CLASSES_PREFIX):
                names.update(text.split(","))
    return names


def canary_annotation(ingress: Ingress) -> str:
    """Return the annotation that makes the Ingress a canary, or "". A misspelt value counts as true."""
    keys = (
        key
        for key, text in ingress.metadata.annotations.items()
        if key.endswith("ingress.kubernetes.io/canary")
        and text.strip().lower() not in ("", "false", "f", "0")
    )
    return min(keys, default="")


def why_unserved(
    ingress: Ingress, classes: Sequence[IngressClass], names: Collection[str]
) -> Iterator[FieldError]:
    """Yield the reasons why no request gets to the Ingress, unless it belongs to another controller.

    `names` are the classes that any machine serves without an IngressClass object.
    """
    name = class_of(ingress)
    if name not in our_classes(classes, names):
        # The class, or the default class, is that of another controller.
        if not name or any(one.metadata.name == name for one in classes):
            return
        is_field = bool(ingress.spec.ingress_class_name)
        yield FieldError(
            "spec.ingressClassName" if is_field else f"metadata.annotations[{CLASS_ANNOTATION}]",
            f"no controller has the class {name[:253]!r}, so this Ingress gets no requests: use the class "
            f"{DEFAULT_CLASS}, or let h9s serve this one with its option --ingress-class",
        )
    if annotation := canary_annotation(ingress):
        yield FieldError(
            f"metadata.annotations[{annotation}]",
            "canaries are not served: this Ingress gets no requests, the main one gets all",
        )
