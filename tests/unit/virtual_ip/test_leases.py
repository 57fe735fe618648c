"""When a machine may take an address."""

import pytest

from h9s._pb import api_pb2, coordination_pb2
from h9s.api.network.virtual_ips import address_lease, holder_lease
from h9s.api.objects import from_any
from h9s.virtual_ip.leases import EXPIRY_SECONDS, AddressLeases

ADDRESS = "192.168.1.240"


def lease(name, holder, revision):
    found = coordination_pb2.Lease()
    found.metadata.name, found.metadata.resource_version = name, str(revision)
    found.spec.holder_identity = holder
    return found


def written(operation):
    message = from_any(operation.object)
    assert isinstance(message, coordination_pb2.Lease)
    return message.metadata.name, message.spec.holder_identity


def known(*seen):
    """What machine m1 knows after these Leases, one at each second."""
    leases = AddressLeases("m1")
    for second, (name, holder) in enumerate(seen, 1):
        leases.observe(lease(name, holder, second), now=float(second))
    return leases


@pytest.mark.parametrize(
    ("seen", "free_at"),
    [
        pytest.param([], 0.0, id="nobody has had it"),
        pytest.param([(address_lease(ADDRESS), "m1")], 0.0, id="an earlier process here had it"),
        pytest.param([(address_lease(ADDRESS), "")], 1.0, id="it was given up"),
        pytest.param(
            [(address_lease(ADDRESS), "m2"), (holder_lease("m2"), "m2")],
            2.0 + EXPIRY_SECONDS,
            id="its holder renews",
        ),
        pytest.param(
            [(address_lease(ADDRESS), "m2"), (holder_lease("m2"), "")], 2.0, id="its holder has stopped"
        ),
        pytest.param([(address_lease(ADDRESS), "m2")], 1.0 + EXPIRY_SECONDS, id="its holder is unknown"),
    ],
)
def test_an_address_is_free_when_its_holder_cannot_have_it_any_more(seen, free_at):
    assert known(*seen).free_at(ADDRESS) == free_at


def test_a_deleted_lease_frees_its_address_later():
    leases = known((address_lease(ADDRESS), "m2"))
    leases.observe_deletion(lease(address_lease(ADDRESS), "m2", 1), now=10.0)
    assert leases.free_at(ADDRESS) == 10.0 + EXPIRY_SECONDS


def test_an_old_version_changes_nothing():
    leases = known((address_lease(ADDRESS), "m2"), (address_lease(ADDRESS), "m3"))
    assert not leases.observe(lease(address_lease(ADDRESS), "m1", 1), now=9.0)
    assert not leases.assigned()


def test_whoever_takes_an_address_ends_the_lease_of_its_holder():
    leases = known((address_lease(ADDRESS), "m2"), (holder_lease("m2"), "m2"))
    own, ended, taken = leases.renew(wall=1.5, take=[ADDRESS])
    assert [operation.verb for operation in (own, ended, taken)] == [
        api_pb2.Operation.CREATE,
        api_pb2.Operation.UPDATE,
        api_pb2.Operation.UPDATE,
    ]
    assert written(ended) == (holder_lease("m2"), "")
    assert ended.preconditions.mod_revision == 2
    assert written(taken) == (address_lease(ADDRESS), "m1")


def test_a_holder_that_has_ended_must_not_have_come_back():
    leases = known((address_lease(ADDRESS), "m2"), (holder_lease("m2"), ""))
    _, checked, _ = leases.renew(wall=1.5, take=[ADDRESS])
    assert checked.verb == api_pb2.Operation.CHECK
    assert checked.preconditions.mod_revision == 2


def test_a_renewal_may_wait_for_others_but_a_takeover_does_not():
    leases = AddressLeases("m1")
    assert [each.renewal for each in leases.renew(wall=1.0)] == [True]
    assert [each.renewal for each in leases.renew(wall=1.0, take=["192.0.2.1"])] == [False, False]
