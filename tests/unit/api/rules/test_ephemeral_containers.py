"""Ephemeral containers can be added to a pod, and nothing else."""

import pytest

from h9s._pb import core_pb2
from h9s.api.validation import validate_create, validate_update
from tests.unit.api.sample_objects import complete

FIRST = "{name: first, image: i}"


def spec(*added):
    regular = "containers: [{name: c, image: i}], volumes: [{name: v}]"
    return f"spec: {{{regular}, ephemeralContainers: [{', '.join(added)}]}}"


def pod_with_debuggers(*added):
    return complete(f"kind: Pod\nmetadata: {{name: a, namespace: b}}\n{spec(*added)}")


def paths(errors):
    return [error.path for error in errors]


def test_their_bytes_can_be_read_as_a_container():
    def fields(message):
        return {(each.name, each.number, each.type) for each in message.DESCRIPTOR.fields}

    assert fields(core_pb2.Container) < fields(core_pb2.EphemeralContainer)


def test_one_can_be_added_at_any_place():
    added = "{name: d, image: i, targetContainerName: c, resources: {}}"
    assert validate_update(pod_with_debuggers(FIRST, added), pod_with_debuggers(FIRST)) == []
    assert validate_update(pod_with_debuggers(added, FIRST), pod_with_debuggers(FIRST)) == []


def test_new_pods_and_templates_have_none():
    assert paths(validate_create(pod_with_debuggers(FIRST))) == ["spec.ephemeralContainers"]
    template = complete(f"kind: PodTemplate\nmetadata: {{name: a, namespace: b}}\ntemplate:\n  {spec(FIRST)}")
    assert paths(validate_create(template)) == ["template.spec.ephemeralContainers"]


@pytest.mark.parametrize("left", [(), ("{name: first, image: other}",)])
def test_none_can_be_changed_or_removed(left):
    assert paths(validate_update(pod_with_debuggers(*left), pod_with_debuggers(FIRST))) == [
        "spec.ephemeralContainers"
    ]


@pytest.mark.parametrize(
    ("added", "field"),
    [
        ("{name: c, image: i}", "name"),
        (FIRST, "name"),
        ("{name: d}", "image"),
        ("{name: d, image: i, targetContainerName: first}", "targetContainerName"),
        ("{name: d, image: i, ports: [{containerPort: 1}]}", "ports"),
        ("{name: d, image: i, restartPolicy: Always}", "restartPolicy"),
        ("{name: d, image: i, resources: {limits: {cpu: 1}}}", "resources"),
        (
            "{name: d, image: i, volumeMounts: [{name: v, mountPath: /v, subPath: a}]}",
            "volumeMounts[0].subPath",
        ),
    ],
)
def test_errors_name_their_field(added, field):
    assert paths(validate_update(pod_with_debuggers(FIRST, added), pod_with_debuggers(FIRST))) == [
        f"spec.ephemeralContainers[1].{field}"
    ]
