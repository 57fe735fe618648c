"""Which connections a proxy holds while a replacement is on its way."""

from __future__ import annotations

import pytest

from h9s.api.network.replacements import HOLD_CONNECTIONS, WAIT_SECONDS
from h9s.api.stacks.stack_labels import ALL_PORTS, STACK_LABEL
from h9s.clock import SystemClock
from h9s.proxy.state import ProxyState
from tests.builders.services import cluster_network, notice
from tests.unit.proxy.support import endpoint, endpoint_slice, service

WEB = ("default", "web")


class SetClock(SystemClock):
    now = 0.0

    def monotonic(self):
        return self.now


def stack_service(**spec):
    made = service(selector={STACK_LABEL: "shop"}, **spec)
    made.metadata.annotations[ALL_PORTS] = "true"
    return made


def waiting(web, *endpoints, replaced=()):
    clock = SetClock()
    state = ProxyState(["n1"], clock)
    state.network_changed(None, cluster_network())
    state.service_changed(None, web)
    state.slice_changed(None, endpoint_slice(*endpoints))
    state.slice_changed(None, notice(*replaced))
    return state, clock


def seen(state):
    """Return whether the changed Service holds connections, and its endpoints."""
    frontend = state.take_changes().services[WEB].frontends[0]
    return frontend.holds_connections, [each.address for each in frontend.internal.endpoints]


@pytest.mark.parametrize(
    ("selector", "annotation", "holds"),
    [(STACK_LABEL, "", True), (STACK_LABEL, "false", False), ("app", "", False), ("app", "true", True)],
)
def test_stacks_hold_connections_and_other_services_if_they_ask(selector, annotation, holds):
    web = service(selector={selector: "shop"})
    if annotation:
        web.metadata.annotations[HOLD_CONNECTIONS] = annotation
    state, _ = waiting(web, endpoint("10.0.0.1", ready=False, serving=True, terminating=True))
    assert seen(state) == ((True, []) if holds else (False, ["10.0.0.1"]))


def test_only_tcp_is_held_at_all_addresses():
    web = stack_service(type="NodePort")
    web.spec.ports.add(name="dns", port=53, protocol="UDP", node_port=30053)
    rules = waiting(web)[0].take_changes().services[WEB]
    assert {each.key.port for each in rules.frontends if each.holds_connections} == {80, 30080}
    assert rules.held_address == web.spec.cluster_ip


def test_the_new_pod_of_a_stack_is_reached_before_it_is_healthy_but_not_the_dead_one():
    dead, new = endpoint("10.0.0.1", ready=False), endpoint("10.0.0.2", ready=False)
    dead.target_ref.uid = "dead"
    state, _ = waiting(stack_service(), dead, new, replaced=["dead"])
    assert seen(state) == (True, ["10.0.0.2"])


def test_holding_ends_in_time_without_any_news():
    state, clock = waiting(stack_service())
    assert seen(state) == (True, [])
    clock.now = WAIT_SECONDS - 1
    assert not state.take_changes()
    assert state.seconds_to_next_change() == 1
    clock.now = WAIT_SECONDS
    assert seen(state) == (False, [])
    assert state.seconds_to_next_change() is None


def test_holding_ends_at_once_if_no_replacement_is_expected():
    state, _ = waiting(stack_service())
    state.take_changes()
    state.slice_changed(notice(), None)
    assert seen(state) == (False, [])


def test_a_ready_replacement_gets_time_to_listen_unless_it_crashes():
    state, _ = waiting(stack_service())
    ready, crashed = endpoint_slice(endpoint("10.0.0.2")), endpoint_slice(endpoint("10.0.0.2", ready=False))
    state.slice_changed(endpoint_slice(), ready)
    state.slice_changed(notice(), None)
    assert seen(state) == (True, ["10.0.0.2"])
    state.slice_changed(ready, crashed)
    assert seen(state) == (False, ["10.0.0.2"])
