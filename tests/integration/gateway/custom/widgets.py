"""The custom kind that these tests share."""

from __future__ import annotations

from tests.integration.gateway.objects import created, patch

DEFINITIONS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
DEFINITION = f"{DEFINITIONS}/widgets.example.com"
WIDGETS = "/apis/example.com/v1/namespaces/default/widgets"
OLD_WIDGETS = WIDGETS.replace("v1", "v1beta1")


def _object(**properties):
    return {"type": "object", "properties": properties}


SCHEMA = _object(
    spec=_object(
        size={"type": "integer", "maximum": 10, "description": "How many parts."},
        colour={"type": "string", "default": "red"},
        ports={
            "type": "array",
            "items": _object(name={"type": "string"}) | {"required": ["name"]},
            "x-kubernetes-list-type": "map",
            "x-kubernetes-list-map-keys": ["name"],
        },
    ),
    status=_object(ready={"type": "integer"}, selector={"type": "string"}),
)


def definition(kind="Widget", group="example.com", **spec):
    scale = {
        "specReplicasPath": ".spec.size",
        "statusReplicasPath": ".status.ready",
        "labelSelectorPath": ".status.selector",
    }
    current = {
        "name": "v1",
        "served": True,
        "storage": True,
        "schema": {"openAPIV3Schema": SCHEMA},
        "subresources": {"status": {}, "scale": scale},
        "additionalPrinterColumns": [
            {"name": "Size", "type": "integer", "jsonPath": ".spec.size"},
            {"name": "Colour", "type": "string", "jsonPath": ".spec.colour", "priority": 1},
        ],
        "selectableFields": [{"jsonPath": ".spec.colour"}],
    }
    old = {
        "name": "v1beta1",
        "served": True,
        "storage": False,
        "deprecated": True,
        "schema": current["schema"],
    }
    names = {"kind": kind, "plural": f"{kind.lower()}s", "listKind": f"{kind}Collection"}
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": f"{names['plural']}.{group}"},
        "spec": {
            "group": group,
            "scope": "Namespaced",
            "names": names | {"shortNames": [kind.lower()[:3]], "categories": ["toys"]},
            "versions": [old, current],
            **spec,
        },
    }


def widget(name="a", version="v1", **spec):
    return {
        "apiVersion": f"example.com/{version}",
        "kind": "Widget",
        "metadata": {"name": name},
        "spec": spec,
    }


async def define(https, **changes):
    return await created(https, DEFINITIONS, definition(**changes))


async def redefine(https, path, value):
    """Set one value below `spec`."""
    operations = [{"op": "add", "path": f"/spec/{path}", "value": value}]
    answer = await patch(https, DEFINITION, operations, "json-patch+json")
    assert answer.status == 200, answer.body
