"""The chains and maps of one Service."""

from __future__ import annotations

from h9s.proxy.nftables.service_chains import affinity_endpoints, chains_of
from h9s.proxy.service_rules import (
    AddressKind,
    EndpointAddress,
    EndpointGroup,
    Frontend,
    FrontendKey,
    ServiceRules,
)


def test_session_affinity_is_cleaned_up_only_in_maps_that_exist():
    frontend = Frontend(
        AddressKind.NODE_PORT,
        FrontendKey("", "TCP", 30080),
        port_name="",
        external=EndpointGroup(only_local=True, endpoints=()),
        internal=EndpointGroup(only_local=False, endpoints=(EndpointAddress("10.244.1.2", 80),)),
        affinity_seconds=60,
    )
    service, rules = ("shop", "web"), ServiceRules((frontend,))
    (name,) = chains_of(service, rules).affinities
    assert affinity_endpoints(service, rules) == {name: {"10.244.1.2 . 80"}}
