"""The namespace of a rehearsal has the rights and the limits of its original."""

import pytest

from h9s._pb.config_pb2 import LimitRange, ResourceQuota
from h9s._pb.updates_pb2 import StackUpdate
from h9s.api.stacks import rehearsals
from h9s.client.operations import create, delete, update, update_status
from h9s.errors import ForbiddenError, InvalidError
from tests.builders.access import granted, rule
from tests.builders.metadata import meta, namespace
from tests.builders.pods import pod
from tests.unit.apiserver.admission.quotas import claim_of, quota, service_of, used
from tests.unit.apiserver.admission.rehearsals import CONTROLLERS, REHEARSAL
from tests.unit.apiserver.auth.roles import ALICE, asks, cluster_with
from tests.unit.apiserver.support import CommitPath, virtual


@pytest.fixture
def world():
    made = CommitPath()
    made.commit(create(namespace(REHEARSAL)), caller=CONTROLLERS)
    return made


def test_not_even_an_administrator_creates_such_a_namespace():
    with pytest.raises(ForbiddenError, match="reserved for rehearsals"):
        CommitPath().commit(create(namespace(REHEARSAL)))
    CommitPath().commit(create(namespace("default--rehearsal-notes")))


def test_the_originals_quota_is_charged_and_a_recount_keeps_that(world):
    world.commit(create(quota(pods="2")))
    world.commit(create(pod("real")), create(pod("a", REHEARSAL)))
    world.commit(update_status(world.get(ResourceQuota, "quota")))
    assert used(world) == {"pods": "2"}
    with pytest.raises(ForbiddenError, match="would be exceeded"):
        world.commit(create(pod("b", REHEARSAL)))
    world.commit(delete(pod("a", REHEARSAL)))
    assert used(world) == {"pods": "1"}


def test_pods_get_the_originals_defaults_and_the_lowest_priority(world):
    limits = LimitRange(metadata=meta("limits", "default"))
    limits.spec.limits.add(type="Container").default["memory"] = "64Mi"
    world.commit(create(limits))
    wanted = pod("a", REHEARSAL, spec={"priority_class_name": "system-node-critical"})
    spec = world.commit_one(create(wanted)).spec
    assert (spec.priority, spec.preemption_policy) == (rehearsals.PRIORITY, "Never")
    assert spec.containers[0].resources.limits["memory"] == "64Mi"


def test_its_claims_are_local_and_its_ports_are_not_published(world):
    claim, service = claim_of("1Gi"), service_of("NodePort")
    claim.metadata.namespace = service.metadata.namespace = REHEARSAL
    claim.spec.storage_class_name = "replicated"
    assert world.commit_one(create(claim)).spec.storage_class_name == "local-path"
    with pytest.raises(ForbiddenError, match="serves no visitors"):
        world.commit(create(service))


def test_a_rehearsal_needs_an_id_and_can_only_be_renewed(world):
    wanted = StackUpdate(metadata=meta("shop", "default"))
    wanted.spec.rehearsal.id = "../x"
    with pytest.raises(InvalidError, match="hexadecimal"):
        world.commit(create(wanted))
    wanted.spec.rehearsal.id = "00abcd"
    stored = world.commit_one(create(wanted))
    stored.spec.rehearsal.renewals += 1
    stored = world.commit_one(update(stored))
    stored.spec.rehearsal.claims.add(name="other")
    with pytest.raises(InvalidError):
        world.commit(update(stored))


@virtual
async def test_who_may_deploy_may_take_the_steps_of_an_update_and_no_more():
    _, authorizer = await cluster_with(*granted(rule("create", "deployments", "apps")))
    assert authorizer.allows(ALICE, asks("create", "deployments", group="apps", ns=REHEARSAL))
    assert authorizer.allows(ALICE, asks("update", "stackupdates", group="h9s.io"))
    assert not authorizer.allows(ALICE, asks("create", "grouprestores", group="h9s.io"))
    assert not authorizer.allows(ALICE, asks("get", "secrets", ns=REHEARSAL))
    assert not authorizer.allows(ALICE, asks("create", "deployments", group="apps", ns="b--rehearsal-00abcd"))
    _, authorizer = await cluster_with(*granted(rule("get", "deployments", "apps")))
    assert not authorizer.allows(ALICE, asks("get", "stackupdates", group="h9s.io"))
