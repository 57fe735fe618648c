"""Pod templates: hashes, equality, and ControllerRevisions; and owner references."""

from __future__ import annotations

import copy

from hypothesis import given, settings
from hypothesis import strategies as st

from h9s._pb import apps_pb2, core_pb2
from h9s.api.defaults import set_defaults
from h9s.api.objects import controller_of, is_controlled_by, new_controller_ref
from h9s.api.workloads.pod_templates import revision_data, same_template, template_hash, template_of_revision
from h9s.syntax import names
from tests.unit.api.messages import messages
from tests.unit.api.sample_objects import replica_set


def owner(uid: str) -> apps_pb2.ReplicaSet:
    message = replica_set()
    message.metadata.uid = uid
    return message


def test_what_an_owner_creates_is_managed_by_it():
    pod = core_pb2.Pod()
    pod.metadata.owner_references.append(new_controller_ref(owner("u1")))
    reference = controller_of(pod)
    assert reference is not None
    assert (reference.api_version, reference.kind, reference.name) == ("apps/v1", "ReplicaSet", "web")
    assert reference.block_owner_deletion
    assert is_controlled_by(pod, owner("u1"))
    assert not is_controlled_by(pod, owner("u2"))


def test_an_owner_need_not_manage():
    pod = core_pb2.Pod()
    pod.metadata.owner_references.add(uid="u1", controller=False)
    assert not is_controlled_by(pod, owner("u1"))
    assert controller_of(pod) is None


templates = messages(core_pb2.PodTemplateSpec.DESCRIPTOR)


@given(templates, templates, st.integers(0, 3))
@settings(max_examples=50, deadline=None)
def test_templates_have_equal_hashes_exactly_if_they_are_equal(one, other, count):
    assert template_hash(copy.deepcopy(one), count) == template_hash(one, count)
    assert (template_hash(one, count) == template_hash(other, count)) is (one == other)


@given(templates, st.integers(0, 10))
@settings(max_examples=50, deadline=None)
def test_a_hash_fits_into_names_and_another_count_gives_another(template, count):
    found = template_hash(template, count)
    assert not names.dns_label_problem(found)
    assert len(found) == 10
    assert template_hash(template, count + 1) != found


def test_the_hash_is_what_it_always_was():
    # It is part of stored names: another value would make every Deployment roll out again.
    assert template_hash(core_pb2.PodTemplateSpec()) == template_hash(core_pb2.PodTemplateSpec(), 0)
    template = core_pb2.PodTemplateSpec()
    template.metadata.labels.update(app="web", tier="front")
    template.spec.restart_policy = "Always"
    template.spec.termination_grace_period_seconds = 30
    template.spec.containers.add(name="web", image="nginx", image_pull_policy="Always")
    assert template_hash(template) == "ws97l5pwpg"


def template(image: str = "web:1", **labels: str) -> core_pb2.PodTemplateSpec:
    made = core_pb2.PodTemplateSpec()
    made.metadata.labels.update(labels)
    made.spec.containers.add(name="main", image=image)
    return made


def defaulted(made: core_pb2.PodTemplateSpec) -> core_pb2.PodTemplateSpec:
    deployment = apps_pb2.Deployment()
    deployment.spec.template.CopyFrom(made)
    set_defaults(deployment)
    return deployment.spec.template


def test_defaults_that_were_filled_in_later_make_no_difference():
    assert defaulted(template()) != template()
    assert same_template(defaulted(template()), template())


def test_the_hash_label_makes_no_difference_but_others_do():
    assert same_template(template(app="a", **{"pod-template-hash": "x"}), template(app="a"))
    assert not same_template(template(app="a"), template(app="b"))


def test_another_image_makes_a_difference():
    assert not same_template(template("web:1"), template("web:2"))


@given(
    st.text(min_size=1, max_size=20),
    st.integers(0, 2**31 - 1),
    st.floats(0, 1).map(lambda value: int(value * 2**31)),
    st.dictionaries(st.text(max_size=5), st.text(max_size=5), max_size=3),
)
def test_a_revision_gives_back_the_template_that_it_keeps(image, grace, user, annotations):
    kept = template(image, app="web")
    kept.metadata.annotations.update(annotations)
    kept.spec.termination_grace_period_seconds = grace
    kept.spec.security_context.run_as_user = user
    kept.spec.containers[0].ports.add(container_port=80, protocol="TCP")
    kept.spec.volumes.add(name="tmp").empty_dir.SetInParent()
    kept.spec.containers[0].liveness_probe.http_get.port.string_value = "http"
    revision = apps_pb2.ControllerRevision(data=revision_data(kept))
    assert template_of_revision(revision) == kept
    assert same_template(template_of_revision(revision), kept)
