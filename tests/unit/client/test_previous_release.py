"""A client finds the same codes and details, whether this release or 0.4.0 answers.

The texts here are those of 0.4.0. Its clients and gateways search them, so this release must write them too.
"""

from __future__ import annotations

from random import Random
from unittest.mock import Mock

import pytest

from h9s._pb import api_pb2
from h9s._pb.access_pb2 import (
    AskProviderRequest,
    AskProviderResponse,
    RequestInfo,
    ReviewAccessResponse,
    SignInResponse,
)
from h9s._pb.core_pb2 import Pod
from h9s._pb.maintenance_pb2 import MaintenanceSpec
from h9s._pb.plans_pb2 import PlanFinding, PlanResponse
from h9s.api.backups import generations
from h9s.api.details import Fault
from h9s.api.kinds import kind_by_message_name, kind_of, unknown_kind_error
from h9s.apiserver import errors
from h9s.apiserver.auth.attributes import Attributes, forbidden_error
from h9s.apiserver.rpc.error_mapping import detail_of
from h9s.client import previous_release
from h9s.client.access.sessions import Sessions
from h9s.client.connection import transport
from h9s.client.connection.grpc_errors import to_error
from h9s.client.machines.maintenance_plans import plan_refusal
from h9s.errors import (
    FieldCode,
    FutureRevisionError,
    H9sError,
    InvalidError,
    NotFoundError,
    TooManyDisruptionsError,
    TooManyFailuresError,
)
from h9s.planning.findings import blocked_eviction


def from_previous_release(reason: str, message: str) -> H9sError:
    return to_error(api_pb2.ErrorDetail(reason=reason, message=message))


@pytest.mark.parametrize(
    ("error", "beginning", "details"),
    [
        (
            unknown_kind_error("Toy.h9s.io"),
            "unknown kind 'Toy.h9s.io'",
            {"fault": "UnknownKind", "kind": "Toy.h9s.io"},
        ),
        (
            errors.not_found(kind_of(Pod), "shop", "web"),
            'Pod "web" in namespace "shop" not found',
            {"kind": "Pod", "name": "web"},
        ),
        (errors.forbidden('Pod "web"', "no"), 'Pod "web" is forbidden: no', {"subject": 'Pod "web"'}),
        (
            forbidden_error(Attributes("list", "batch", "jobs"), "no"),
            "jobs.batch is forbidden: no",
            {"subject": "jobs.batch"},
        ),
        (
            FutureRevisionError.of(9, latest=7),
            "revision 9 does not exist yet: the latest is 7",
            {"revision": "9", "latest_revision": "7"},
        ),
    ],
)
def test_both_releases_give_an_error_the_same_text_and_details(error, beginning, details):
    assert error.message.startswith(beginning)
    assert to_error(detail_of(error)).details == details
    assert from_previous_release(error.reason, error.message).details == details


def test_both_releases_name_a_message_that_is_no_kind():
    with pytest.raises(InvalidError, match=r"^'h9s\.v1\.Toy' is not a kind of object$") as raised:
        kind_by_message_name("h9s.v1.Toy")
    details = {"fault": "UnknownMessage", "value": "h9s.v1.Toy"}
    assert raised.value.details == from_previous_release("Invalid", raised.value.message).details == details


@pytest.mark.parametrize(
    ("reason", "message", "fault"),
    [
        ("Unauthenticated", f"{TooManyFailuresError.PREFIX}no such token", "TooManyFailedSignIns"),
        ("Unavailable", f"{generations.REPLACED}: join it", "ServerReplaced"),
        ("Unavailable", f"{generations.OUTDATED}: join again", "CallerOutdated"),
        ("TooManyDisruptions", "cannot evict pod 'a': PodDisruptionBudget 'b' needs 1", "DisruptionBudget"),
        ("Refused", "pod 'a' has several PodDisruptionBudgets, b, c", "DisruptionBudget"),
        ("TooManyDisruptions", "cannot evict pod 'a': it guards a volume", ""),
        ("Forbidden", "unknown kind 'Toy'", ""),
    ],
)
def test_an_error_of_the_previous_release_gets_its_fault(reason, message, fault):
    assert from_previous_release(reason, message).fault == fault


@pytest.mark.parametrize(
    ("error", "fault"),
    [(f"{TooManyFailuresError.PREFIX}no such link", "TooManyFailedSignIns"), ("no such link", ""), ("", "")],
)
async def test_a_sign_in_at_the_previous_release_gets_its_fault(error, fault):
    async def answer(method, _request, **_options):
        if method is transport.SIGN_IN:
            return SignInResponse(error=error)
        return AskProviderResponse(error=error)

    sessions = Sessions(Mock(rng=Random(0), call_leader=answer, call_any=answer))
    assert (await sessions.sign_in("code", RequestInfo())).fault == fault
    assert (await sessions.ask_provider(AskProviderRequest(step="refresh"))).fault == fault


def test_the_message_of_this_release_is_never_read():
    assert to_error(detail_of(NotFoundError('namespace "shop" not found'))).details == {}


def test_the_details_that_the_previous_release_sends_are_kept():
    sent = api_pb2.ErrorDetail(
        reason="Forbidden", message='Pod "web" is forbidden: no room', details={"fault": "QuotaExceeded"}
    )
    assert to_error(sent).details == {"fault": "QuotaExceeded", "subject": 'Pod "web"'}


@pytest.mark.parametrize(
    ("message", "code"),
    [
        ("required", FieldCode.REQUIRED),
        ("Too long: may not be more than 3", FieldCode.TOO_LONG),
        ("it cannot be changed", FieldCode.IMMUTABLE),
        ("must be positive", FieldCode.INVALID),
    ],
)
def test_a_field_error_of_the_previous_release_gets_its_code(message, code):
    sent = api_pb2.ErrorDetail(reason="Invalid", field_errors=[api_pb2.FieldError(path="a", message=message)])
    error = to_error(sent)
    assert isinstance(error, InvalidError)
    assert error.field_errors[0].code == code


@pytest.mark.parametrize(
    ("reason", "short"),
    [
        ('pods is forbidden: User "ann" cannot list resource "pods"', ""),
        ('forbidden: User "ann" cannot get path "/": RBAC: role "a" not found', 'RBAC: role "a" not found'),
        ("node 'n1' may not read users", "node 'n1' may not read users"),
    ],
)
def test_an_access_review_of_the_previous_release_gets_its_short_reason(reason, short):
    assert previous_release.short_reason(ReviewAccessResponse(reason=reason)) == short


def advises_on_budget(finding: PlanFinding) -> bool:
    plan = PlanResponse()
    plan.losses.add(nodes=["n1"])
    plan.change.findings.append(finding)
    return "relax the budget" in plan_refusal(MaintenanceSpec(), plan, None)


def test_the_fault_of_a_blocked_eviction_decides_the_advice():
    pod = api_pb2.ObjectKey(kind="Pod", namespace="shop", name="web")
    by_budget = TooManyDisruptionsError("reworded").with_details(fault=Fault.DISRUPTION_BUDGET)
    assert advises_on_budget(blocked_eviction(pod, by_budget))
    assert not advises_on_budget(blocked_eviction(pod, TooManyDisruptionsError("no PodDisruptionBudget")))


def test_a_blocked_eviction_of_the_previous_release_gets_the_same_advice():
    pod = api_pb2.ObjectKey(kind="Pod", namespace="shop", name="web")
    finding = blocked_eviction(pod, TooManyDisruptionsError("PodDisruptionBudget 'web' needs 1"))
    finding.ClearField("fault")
    assert advises_on_budget(finding)
