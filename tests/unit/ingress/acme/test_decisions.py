"""Which hosts get a certificate, and when."""

from __future__ import annotations

import pytest

from h9s._pb import coordination_pb2
from h9s._pb.acme_pb2 import AcmeState
from h9s.client.informer import key_of
from h9s.ingress.acme.challenges import CHALLENGES_ANNOTATION, PATH, answers_in, silent_addresses
from h9s.ingress.acme.schedule import DAY, HOUR, MINUTE, WEEK, next_step
from h9s.ingress.acme.state import MAX_BYTES, count_failure, forget_old, shrink
from h9s.ingress.acme.tls_secrets import Stored
from h9s.ingress.acme.wanted import Wanted, demand_of
from tests.builders.ingress import ingress, rule
from tests.unit.ingress.acme.worlds import THUMBPRINT, site


def demand(*ingresses, served=None):
    return demand_of(ingresses, [key_of(one) for one in served or ingresses], {})


def step(state, now, *hosts, stored=None, namespace="default", version=""):
    wanted = Wanted((namespace, "tls"), hosts, ((namespace, "site"),), ())
    versions = dict.fromkeys(hosts, version)
    return next_step(wanted, stored or Stored(), state, versions=versions, email="", now=now)


def fail(state, host, now, version=""):
    count_failure(state.host_failures[host], kind="k", message="m", version=version, retry_after=0, now=now)


@pytest.mark.parametrize(
    ("hosts", "cause"),
    [
        (["*.example"], "wildcard"),
        (["192.0.2.1"], "IP addresses"),
        ([], "has no hosts"),
        ([f"h{number}.example" for number in range(101)], "101 hosts; the limit is 100"),
    ],
)
def test_hosts_that_cannot_get_a_certificate_are_named(hosts, cause):
    (wanted,) = demand(site("shop", *hosts)).certificates
    (problem,) = wanted.problems
    assert wanted.hosts == ()
    assert cause in problem.message


@pytest.mark.parametrize("held", ["shop.example", "*.example"])
def test_a_host_belongs_to_the_oldest_ingress_of_any_class_also_without_tls(held):
    holder, other = ingress("web", rule(held), namespace="team", age=5), site("shop", "shop.example", "a.b.c")
    (wanted,) = demand(other, holder, served=[other]).certificates
    assert wanted.hosts == ("a.b.c",)


def test_a_younger_ingress_of_another_namespace_takes_nothing_away():
    (wanted,) = demand(
        site("shop", "a.example", age=5), ingress("w", rule("a.example"), namespace="x")
    ).certificates
    assert wanted.hosts == ("a.example",)


@pytest.mark.parametrize(
    "annotations",
    [{"cert-manager.io/cluster-issuer": "x"}, {"kubernetes.io/tls-acme": "true"}, {"h9s.io/acme": "false"}],
)
def test_ingresses_share_a_secret_unless_one_leaves_it_to_others(annotations):
    first = site("a", "a.example", secret="tls")
    (wanted,) = demand(first, site("b", "b.example", secret="tls")).certificates
    assert wanted.hosts == ("a.example", "b.example")
    assert demand(first, site("b", "b.example", secret="tls", annotations=annotations)).certificates == ()


@pytest.mark.parametrize("is_edited", [False, True])
def test_a_host_fails_less_than_five_times_an_hour_and_daily_in_the_end(is_edited):
    state, times = AcmeState(), []
    for minute in range(1, 5 * 24 * 60):
        now, version = minute * MINUTE, str(minute * is_edited)
        if step(state, now, "a.example", version=version).hosts:
            fail(state, "a.example", now, version)
            times.append(now)
    assert min(fifth - first for first, fifth in zip(times, times[4:], strict=False)) > HOUR
    assert times[-1] - times[-2] == (30 * MINUTE if is_edited else DAY)


def test_a_host_that_fails_at_a_renewal_gets_time_before_the_others_go_without_it():
    state, stored = AcmeState(), Stored(frozenset({"a", "b"}), 0.0, 90 * DAY)
    fail(state, "b", 61 * DAY)
    assert step(state, 61 * DAY + 1, "a", "b", stored=stored).hosts == ()
    fail(state, "b", 75 * DAY)
    assert step(state, 75 * DAY + 1, "a", "b", stored=stored).hosts == ("a",)


def test_orders_stay_below_the_limit_and_leave_room_for_other_namespaces():
    state, placed = AcmeState(), []
    for namespace in "abcd":
        before = len(state.placed)
        while step(state, HOUR, "a.example", namespace=namespace).hosts:
            state.placed.add(key=namespace, time=HOUR)
        placed.append(len(state.placed) - before)
    assert placed == [100, 100, 50, 0]
    assert step(state, HOUR, "a.example").next_time == 4 * HOUR


def test_repeated_attempts_leave_room_for_first_ones():
    state = AcmeState()
    fail(state, "bad.example", 0.0)
    while step(state, HOUR, "bad.example").hosts:
        state.placed.add(key="default", time=HOUR)
    assert step(state, HOUR, "good.example").hosts == ("good.example",)


def test_the_state_forgets_what_is_old():
    state = AcmeState()
    fail(state, "a.example", 1.0)
    state.placed.add(time=1.0)
    state.issued.add(time=1.0)
    state.orders["a/b"].started = 1.0
    forget_old(state, WEEK)
    assert (len(state.issued), len(state.host_failures), len(state.placed)) == (1, 1, 0)
    forget_old(state, WEEK + 1)
    assert state == AcmeState()


@pytest.mark.parametrize(("hosts", "keeps_all"), [(3000, True), (10_000, False)])
def test_the_state_fits_into_a_secret_and_keeps_the_latest_backoff(hosts, keeps_all):
    state = AcmeState()
    for number in range(hosts):
        failure = state.host_failures[f"{number}.example"]
        count_failure(failure, kind="k", message="m" * 400, version="v", retry_after=0, now=number)
    shrink(state)
    assert state.ByteSize() <= MAX_BYTES
    assert (len(state.host_failures) == hosts) is keeps_all
    assert f"{hosts - 1}.example" in state.host_failures


def test_a_shared_address_answers_when_all_its_howbe_ingresses_do():
    machines = [(["vip"], 7), (["vip"], 0), (["host"], 8), (["host"], None), (["old"], None)]
    assert silent_addresses(["vip", "host", "old"], machines, 7) == ["old", "vip"]


def test_only_tokens_get_into_the_configuration():
    lease = coordination_pb2.Lease()
    lease.metadata.annotations[CHALLENGES_ANNOTATION] = f"good.{THUMBPRINT} ../x.{THUMBPRINT} %[src]\nshort.t"
    assert answers_in(lease) == {f"{PATH}good": f"good.{THUMBPRINT}"}


def test_a_canary_neither_gets_a_certificate_nor_holds_the_host():
    spec = {"tls": [{"hosts": ["a.example"], "secretName": "tls"}]}
    annotations = {"nginx.ingress.kubernetes.io/canary": "true"}
    canary = ingress("canary", rule("a.example"), age=9, namespace="next", annotations=annotations, **spec)
    (wanted,) = demand(canary, ingress("main", rule("a.example"), **spec)).certificates
    assert (wanted.secret, wanted.hosts) == (("default", "tls"), ("a.example",))
