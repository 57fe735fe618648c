"""The codes and details of refused commits, and the texts in which clients of 0.4.0 find the same."""

from __future__ import annotations

import pytest

from h9s._pb import core_pb2
from h9s.client import previous_release
from h9s.client.operations import create, delete
from h9s.controllers.refusals import stable_message
from h9s.errors import ForbiddenError, NotFoundError
from tests.builders.access import granted, role, rule
from tests.builders.pods import pod
from tests.unit.apiserver.auth.roles import ALICE, WRITES_ROLES, cluster_with
from tests.unit.apiserver.support import CommitPath, virtual


def test_a_missing_namespace_is_named():
    with pytest.raises(NotFoundError) as raised:
        CommitPath().commit(create(pod("web", "shop")))
    details = {"fault": "NamespaceNotFound", "kind": "Namespace", "name": "shop"}
    assert raised.value.details == previous_release.details_of(raised.value) == details


def test_a_namespace_that_is_being_deleted_is_named():
    path = CommitPath("shop")
    path.commit(delete(core_pb2.Namespace, "shop"))
    with pytest.raises(ForbiddenError) as raised:
        path.commit(create(pod("web", "shop")))
    details = {"fault": "NamespaceTerminating", "kind": "Namespace", "name": "shop"}
    assert raised.value.details == previous_release.details_of(raised.value) == details


def test_a_refusal_tells_the_name_that_was_generated():
    replica = pod("", generate_name="web-", spec={"service_account_name": "gone"})
    with pytest.raises(ForbiddenError) as raised:
        CommitPath().commit(create(replica))
    assert raised.value.details["name_prefix"] == "web-"
    assert raised.value.details == previous_release.details_of(raised.value)
    assert stable_message(raised.value).startswith('Pod "web-" is forbidden: ')


@pytest.mark.parametrize(
    ("refused", "subject"),
    [(pod("web"), "pods"), (role("more", rule("get", "secrets")), 'roles.rbac.authorization.k8s.io "more"')],
    ids=["no permission", "escalation"],
)
@virtual
async def test_the_refusal_of_a_user_names_its_subject(refused, subject):
    cluster, _ = await cluster_with(*granted(WRITES_ROLES))
    with pytest.raises(ForbiddenError) as raised:
        await cluster.commit(create(refused), caller=ALICE)
    assert raised.value.details == previous_release.details_of(raised.value) == {"subject": subject}
