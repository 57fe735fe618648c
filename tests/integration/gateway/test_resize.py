"""The subresource `resize` of pods."""

from tests.builders.pods import pod_document
from tests.integration.gateway.objects import PODS, created, patch

RESIZE = f"{PODS}/web/resize"


def pod_requesting(cpu, image="app:1"):
    return pod_document("web", {"name": "c", "image": image, "resources": {"requests": {"cpu": cpu}}})


async def test_every_kind_of_write_takes_only_the_resources(https):
    def seen(answer):
        (container,) = answer.json["spec"]["containers"]
        return container["resources"]["requests"]["cpu"], container["image"]

    await created(https, PODS, pod_requesting("1"))
    assert (
        await patch(https, f"{PODS}/web", pod_requesting("2"), "strategic-merge-patch+json")
    ).status == 422
    assert seen(await patch(https, RESIZE, pod_requesting("2", "other"), "strategic-merge-patch+json")) == (
        "2",
        "app:1",
    )
    assert seen(await https.request("PUT", RESIZE, json=pod_requesting("3", "other"))) == ("3", "app:1")
    applied = await patch(
        https, f"{RESIZE}?fieldManager=m&force=true", pod_requesting("4", "other"), "apply-patch+yaml"
    )
    assert seen(applied) == seen(await https.get(RESIZE)) == ("4", "app:1")
    (entry,) = (each for each in applied.json["metadata"]["managedFields"] if each["manager"] == "m")
    assert entry["subresource"] == "resize"
    assert "f:image" not in str(entry)
