"""A pod that no howbelet could run as written is refused."""

import copy

import pytest

from h9s.api.defaults import set_defaults
from h9s.api.validation import validate_create, validate_update
from tests.unit.api.sample_objects import POD, complete, sample_pod

CONTAINER = "- name: web"


def errors(text: str) -> list[str]:
    return [str(error) for error in validate_create(complete(text))]


def with_field(field: str) -> str:
    """The pod with one more field in its spec."""
    return POD.replace("spec:\n", f"spec:\n  {field}\n")


def with_container_field(field: str) -> str:
    """The pod whose container has only a name, an image and this."""
    head = POD.partition("    ports:")[0]
    return f"{head}    {field}\n"


@pytest.mark.parametrize(
    ("field", "error"),
    [
        (
            "restartPolicy: Sometimes",
            "spec.restartPolicy: unsupported value: 'Sometimes': supported values: Always, OnFailure, Never",
        ),
        ("nodeSelector: {a b: c}", "spec.nodeSelector[a b]: 'a b' is not a valid key"),
        ("nodeName: Node_1", "spec.nodeName: 'Node_1' is not a valid name"),
        ("hostname: a.b", "spec.hostname: 'a.b' is not a valid name"),
    ],
)
def test_the_spec_must_be_proper(field, error):
    (found,) = errors(with_field(field))
    assert found.startswith(error)


def test_a_pod_has_at_least_one_container():
    assert errors("{kind: Pod, metadata: {name: a, namespace: b}}") == [
        "spec.containers: required: a pod has at least one container"
    ]


def test_names_of_containers_are_unique():
    assert errors(POD + "  - {name: web, image: x}\n") == ["spec.containers[1].name: duplicate value: 'web'"]


@pytest.mark.parametrize(
    ("container", "error"),
    [
        ("{image: a}", "spec.containers[1].name: required"),
        ("{name: A, image: a}", "spec.containers[1].name: 'A' is not a valid name"),
        ("{name: a.b, image: a}", "spec.containers[1].name: 'a.b' is not a valid name"),
        ("{name: a}", "spec.containers[1].image: required"),
        ("{name: a, image: ' '}", "spec.containers[1].image: required"),
        ("{name: a, image: ' a'}", "spec.containers[1].image: must not have leading or trailing whitespace"),
        (
            "{name: a, image: a, imagePullPolicy: Sometimes}",
            "spec.containers[1].imagePullPolicy: unsupported value: 'Sometimes': "
            "supported values: Always, IfNotPresent, Never",
        ),
    ],
)
def test_every_container_has_a_name_and_an_image(container, error):
    (found,) = errors(POD + f"  - {container}\n")
    assert found.startswith(error)


@pytest.mark.parametrize(
    ("ports", "error"),
    [
        ("[{name: http}]", "ports[0].containerPort: required"),
        (
            "[{containerPort: 70000}]",
            "ports[0].containerPort: 70000 is not a valid port number"
            ": must be between 1 and 65535, inclusive",
        ),
        ("[{containerPort: -1}]", "ports[0].containerPort: -1 is not a valid port number"),
        ("[{containerPort: 80, hostPort: 65536}]", "ports[0].hostPort: 65536 is not a valid port number"),
        ("[{containerPort: 80, hostIP: here}]", "ports[0].hostIP: 'here' is not an IP address"),
        (
            "[{containerPort: 80, protocol: tcp}]",
            "ports[0].protocol: unsupported value: 'tcp': supported values: TCP, UDP",
        ),
        ("[{containerPort: 80, name: HTTP}]", "ports[0].name: 'HTTP' is not a valid port name"),
        ("[{containerPort: 80, name: '80'}]", "ports[0].name: '80' is not a valid port name"),
        ("[{containerPort: 80, name: a--b}]", "ports[0].name: 'a--b' is not a valid port name"),
        (f"[{{containerPort: 80, name: {'a' * 16}}}]", "is not a valid port name"),
        (
            "[{containerPort: 80, name: a}, {containerPort: 81, name: a}]",
            "ports[1].name: duplicate value: 'a'",
        ),
        (
            "[{containerPort: 80, hostPort: 8080}, {containerPort: 81, hostPort: 8080}]",
            "ports[1].hostPort: duplicate value in this pod: 8080/TCP",
        ),
    ],
)
def test_ports_must_be_proper_and_unique(ports, error):
    (found,) = errors(with_container_field(f"ports: {ports}"))
    assert error in found


@pytest.mark.parametrize(
    "ports",
    [
        "[{containerPort: 53, protocol: TCP}, {containerPort: 53, protocol: UDP}]",
        "[{containerPort: 80, name: a1-b2, hostPort: 1, hostIP: '::1'}]",
        "[{containerPort: 80, name: web}, {containerPort: 80, name: metrics}]",
        "[{containerPort: 80, hostPort: 8080}, {containerPort: 81, hostPort: 8080, protocol: UDP}]",
    ],
)
def test_ports_that_do_not_collide_are_fine(ports):
    assert errors(with_container_field(f"ports: {ports}")) == []


def test_containers_of_a_pod_share_the_ports_of_the_host():
    port = "ports: [{containerPort: 80, hostPort: 8080}]"
    assert errors(with_container_field(port) + f"  - {{name: b, image: b, {port}}}\n") == [
        "spec.containers[1].ports[0].hostPort: duplicate value in this pod: 8080/TCP"
    ]


@pytest.mark.parametrize(
    ("variable", "error"),
    [
        ("{value: a}", "env[0].name: required"),
        ("{name: A=B}", "env[0].name: 'A=B' is not a valid environment variable name"),
        ("{name: é}", "env[0].name: 'é' is not a valid environment variable name"),
        ("{name: A, valueFrom: {}}", "env[0].valueFrom: required: one of fieldRef, "),
        (
            "{name: A, value: b, valueFrom: {fieldRef: {fieldPath: metadata.name}}}",
            "env[0].valueFrom: may not be set together with a value",
        ),
        (
            "{name: A, valueFrom: {fieldRef: {}}}",
            "env[0].valueFrom.fieldRef.fieldPath: required: one of metadata.name",
        ),
        (
            "{name: A, valueFrom: {fieldRef: {fieldPath: spec.nodename}}}",
            "fieldPath: unsupported value: 'spec.nodename': supported values: metadata.name, ",
        ),
        (
            "{name: A, valueFrom: {fieldRef: {apiVersion: v2, fieldPath: metadata.name}}}",
            "env[0].valueFrom.fieldRef.apiVersion: unsupported value: 'v2': supported values: v1",
        ),
    ],
)
def test_environment_variables_must_be_proper(variable, error):
    (found,) = errors(with_container_field(f"env: [{variable}]"))
    assert error in found


@pytest.mark.parametrize(
    "variable",
    [
        "{name: A}",
        "{name: my.var-1, value: ''}",
        "{name: A, valueFrom: {fieldRef: {fieldPath: status.podIP}}}",
        """{name: A, valueFrom: {fieldRef: {fieldPath: "metadata.labels['example.com/app']"}}}""",
    ],
)
def test_environment_variables_of_every_sort_are_accepted(variable):
    assert errors(with_container_field(f"env: [{variable}]")) == []


@pytest.mark.parametrize(
    ("resources", "error"),
    [
        ("{limits: {cpu: lots}}", "resources.limits[cpu]: 'lots' is not a quantity"),
        ("{requests: {memory: 64MB}}", "resources.requests[memory]: '64MB' is not a quantity"),
        (
            "{limits: {memory: -1}, requests: {memory: 0}}",
            "resources.limits[memory]: must be greater than or equal to 0",
        ),
        ("{requests: {gpu: 1}}", "resources.requests[gpu]: unknown resource: h9s knows cpu, memory, "),
        (
            "{limits: {cpu: 1}, requests: {cpu: 1001m}}",
            "resources.requests[cpu]: 1001m is more than the limit, 1",
        ),
        (
            "{limits: {memory: 1G}, requests: {memory: 1Gi}}",
            "resources.requests[memory]: 1Gi is more than the limit",
        ),
    ],
)
def test_resources_must_be_proper_and_within_their_limits(resources, error):
    (found,) = errors(with_container_field(f"resources: {resources}"))
    assert error in found


def changed(change) -> list[str]:
    old = sample_pod()
    new = copy.deepcopy(old)
    change(new)
    set_defaults(new)
    return [str(error) for error in validate_update(new, old)]


def test_an_existing_pods_images_can_be_changed():
    def change(new):
        new.spec.containers[0].image = "nginx:1.28"

    assert changed(change) == []


def test_a_new_image_must_be_proper_too():
    def change(new):
        new.spec.containers[0].image = ""

    assert changed(change) == ["spec.containers[0].image: required"]


@pytest.mark.parametrize(
    ("path", "change"),
    [
        ("spec.restartPolicy", lambda new: setattr(new.spec, "restart_policy", "Never")),
        ("spec.hostname", lambda new: setattr(new.spec, "hostname", "a")),
        ("spec.nodeSelector", lambda new: new.spec.node_selector.update({"a": "b"})),
        ("spec.containers", lambda new: new.spec.containers.add(name="b", image="b")),
        ("spec.containers", lambda new: setattr(new.spec.containers[0], "working_dir", "/")),
    ],
)
def test_other_fields_of_a_pods_spec_are_immutable(path, change):
    (found,) = changed(change)
    assert found == f"{path}: cannot be changed in an existing pod (only its containers' images can)"


def test_a_change_of_resources_is_sent_to_the_subresource():
    (found,) = changed(lambda new: new.spec.containers[0].resources.limits.update(cpu="700m"))
    assert found.startswith("spec.containers: cannot be changed")
    assert found.endswith("with --subresource resize")


def test_a_pod_is_bound_to_a_node_once():
    def bind(new):
        new.spec.node_name = "n1"

    assert changed(bind) == []
    old = sample_pod()
    old.spec.node_name = "n0"
    new = copy.deepcopy(old)
    bind(new)
    assert [str(error) for error in validate_update(new, old)] == [
        "spec.nodeName: cannot be changed: the pod is bound to 'n0'"
    ]


def test_search_domains_may_have_underscores():
    for name in ("_a.example.com", "a._b.c.", "a_b", ".", "_" + "a" * 252):
        assert not errors(with_field(f"dnsConfig: {{searches: ['{name}']}}"))
    for name in ("_", "__a", "_-a", "a_", "a._", "..", "_a b", "_" + "a" * 253):
        (error,) = errors(with_field(f"dnsConfig: {{searches: ['{name}']}}"))
        assert f"{name!r} is not a valid name" in error


def test_a_mount_path_may_have_a_colon():
    text = with_container_field("volumeMounts: [{name: v, mountPath: '/certs/host:5000'}]")
    assert not errors(f"{text}  volumes: [{{name: v, emptyDir: {{}}}}]\n")
