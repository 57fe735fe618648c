"""Which fields have no effect, and where objects use them."""

import pytest

from h9s._pb import apps_pb2, core_pb2
from h9s.api.defaults import set_defaults
from h9s.api.kinds import KINDS
from h9s.api.manifests.unsupported_fields import HARMLESS, IGNORED, ignored_fields
from tests.unit.api.sample_objects import DEPLOYMENT, POD, complete


@pytest.fixture
def hosts_users_do_nothing(monkeypatch):
    """A list of our own: the real one changes with what h9s can do."""
    table = {"PodSpec.hostUsers": "why", "Probe.grpc": "not asked", "Service": "stored"}
    monkeypatch.setattr("h9s.api.manifests.unsupported_fields.IGNORED", table)
    monkeypatch.setattr("h9s.api.manifests.unsupported_fields.HARMLESS", {"PodSpec.hostUsers": (True,)})
    from h9s.api.manifests import unsupported_fields

    unsupported_fields._parts.cache_clear()
    yield
    unsupported_fields._parts.cache_clear()


def test_what_h9s_acts_on_is_not_listed():
    assert ignored_fields(complete(POD)) == []
    assert ignored_fields(complete(DEPLOYMENT)) == []


@pytest.mark.usefixtures("hosts_users_do_nothing")
def test_a_field_is_named_by_its_path():
    deployment = complete(DEPLOYMENT)
    deployment.spec.template.spec.host_users = False
    container = deployment.spec.template.spec.containers.add(name="second")
    container.liveness_probe.grpc.port = 1
    assert ignored_fields(deployment) == [
        ("spec.template.spec.containers[1].livenessProbe.grpc", "not asked"),
        ("spec.template.spec.hostUsers", "why"),
    ]


@pytest.mark.usefixtures("hosts_users_do_nothing")
def test_a_value_that_asks_for_nothing_else_is_not_listed():
    pod = complete(POD)
    pod.spec.host_users = True
    pod.spec.containers[0].liveness_probe.grpc.SetInParent()
    assert ignored_fields(pod) == []


def test_ephemeral_storage_has_an_effect():
    pod = complete(POD)
    pod.spec.containers[0].resources.limits["ephemeral-storage"] = "1Gi"
    pod.spec.containers[0].resources.requests["ephemeral-storage"] = "1Gi"
    assert ignored_fields(pod) == []


@pytest.mark.usefixtures("hosts_users_do_nothing")
def test_a_kind_is_listed_as_a_whole():
    service = complete("kind: Service\nmetadata: {name: a}\nspec: {clusterIP: None}")
    assert ignored_fields(service) == [("kind", "stored")]


@pytest.mark.parametrize("kind", KINDS, ids=lambda kind: kind.kind)
def test_defaults_are_never_listed(kind):
    if kind.kind in IGNORED:
        return
    message = kind.message()
    for template in (getattr(getattr(message, "spec", None), "template", None),):
        if isinstance(template, core_pb2.PodTemplateSpec):
            template.spec.containers.add(name="c", image="i")
    if isinstance(message, core_pb2.Pod):
        message.spec.containers.add(name="c", image="i")
    set_defaults(message)
    assert ignored_fields(message) == []


def test_the_list_names_what_exists():
    messages = {}

    def remember(descriptor):
        if descriptor.name not in messages:
            messages[descriptor.name] = {field.json_name for field in descriptor.fields}
            for field in descriptor.fields:
                if field.message_type is not None:
                    remember(field.message_type)

    for kind in KINDS:
        remember(kind.message.DESCRIPTOR)
    for name in (*IGNORED, *HARMLESS):
        message, _, field = name.partition("[")[0].partition(".")
        assert message in messages, name
        assert not field or field in messages[message], name


def test_the_lists_are_sorted_and_say_why():
    assert list(IGNORED) == sorted(IGNORED)
    assert list(HARMLESS) == sorted(HARMLESS)
    assert all(IGNORED.values())


def test_an_object_of_any_kind_can_be_asked():
    assert ignored_fields(apps_pb2.Deployment()) == []
    assert ignored_fields(core_pb2.Namespace()) == []
