"""Converts the *steps* of `pre_start`, which run one after another before a service starts.

Each step becomes an init container. As in Compose, it shares the service's volumes and networks, and has the
service's image and variables unless it names others.
"""

from __future__ import annotations

from collections.abc import Mapping

from h9s.api.stacks import stack_labels, stack_volumes
from h9s.api.stacks.stack_names import object_name
from h9s.compose.conversion.container import convert_process
from h9s.compose.conversion.context import Service
from h9s.compose.conversion.keys import Keys
from h9s.compose.project import Model

#: The keys of a service that a step does not inherit, although its command may depend on them.
_NOT_INHERITED = ("user", "working_dir", "entrypoint")


def convert_pre_start(service: Service, replaced_images: Mapping[str, str]) -> None:
    """Add the init containers. Call this when the service's container and mounts are converted.

    `replaced_images` maps the images in the files to those that run in their place, such as built ones.
    """
    steps = service.keys.entries("pre_start")
    if not steps:
        return
    service.pod["initContainers"] = [
        _init_container(service, keys, object_name(f"{service.name}-pre-start-{number}"), replaced_images)
        for number, keys in enumerate(steps, start=1)
    ]
    _fill_volumes_first(service, service.pod["initContainers"][0]["name"])
    service.keys.note(
        "pre_start",
        "the steps run before each new pod, also for further replicas and after a failover: they must be safe"
        " to repeat",
    )


def _init_container(service: Service, keys: Keys, name: str, replaced_images: Mapping[str, str]) -> Model:
    step = Service(service.stack, service.name, keys)
    convert_process(step)
    # Every pod runs the steps, whatever this key says.
    keys.boolean("per_replica")
    if keys.boolean("privileged"):
        step.container.setdefault("securityContext", {})["privileged"] = True
    for key in _NOT_INHERITED:
        if key in service.keys and key not in keys:
            keys.note("", "a step does not inherit this key from its service", about=key, harmless=True)

    annotations = step.annotations | {stack_volumes.FILLS_FOR: service.object_name}
    if lent := service.annotations.get(stack_volumes.VOLUMES_FROM):
        annotations[stack_volumes.VOLUMES_FROM] = lent
    for key, value in annotations.items():
        service.annotations[stack_labels.for_container(key, name)] = value

    main, image = service.container, keys.take("image")
    own_names = {each["name"] for each in step.container["env"]}
    inherited = [each for each in main["env"] if each["name"] not in own_names]
    return step.container | {
        "name": name,
        "image": replaced_images.get(image, image) if image else main["image"],
        "imagePullPolicy": main["imagePullPolicy"],
        "env": [*inherited, *step.container["env"]],
        "envFrom": main.get("envFrom", []),
        # This is the service's own list, so the step follows if its volumes are renamed in a shared pod.
        "volumeMounts": main.get("volumeMounts", []),
    }


def _fill_volumes_first(service: Service, first_step: str) -> None:
    """Let empty volumes get the files of the service's image before the first step, and not after the last.

    Later, a volume to which a step has written would stay without them, and an empty one would lose the owner
    that a step has given it.
    """
    if paths := service.annotations.pop(stack_labels.FILL_FROM_IMAGE, ""):
        service.annotations[stack_labels.for_container(stack_labels.FILL_FROM_IMAGE, first_step)] = paths
