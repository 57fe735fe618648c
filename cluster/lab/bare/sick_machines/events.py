"""What happens to the shop. Each event is a `with` block, during which its fault lasts.

An event first puts the services that have one pod on the database's machine, so that its fault hits them all.
At its end it mends the fault, and waits until the cluster is whole again.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, contextmanager
from typing import NamedTuple, TypeAlias

from cluster.lab.bare.sick_machines import faults
from cluster.lab.bare.sick_machines.delay import delayed_frames
from cluster.lab.bare.sick_machines.shop import Places, Shop
from cluster.lab.links import Cut
from h9s._pb.core_pb2 import Node
from h9s.api import conditions
from h9s.clock import SystemClock

_CLOCK = SystemClock()


class Harm(NamedTuple):
    """The machine that is harmed, the database's places before that, and the monotonic time of the harm."""

    machine: str
    places: Places
    begin: float


Event: TypeAlias = Callable[[Shop], AbstractContextManager[Harm]]


# -- a machine goes away, or the stack changes


def power_cut(shop: Shop) -> AbstractContextManager[Harm]:
    """The database's machine loses its power."""
    places = shop.gather()
    return _during(shop, places.primary, faults.without_power(shop.cluster, places.primary))


def shutdown(shop: Shop) -> AbstractContextManager[Harm]:
    """The database's machine shuts down in order."""
    name = shop.gather().primary
    return _failing_over(shop, faults.shut_down(shop.cluster, name))


def update(shop: Shop) -> AbstractContextManager[Harm]:
    """The services that have one pod get a new version."""

    @contextmanager
    def deployed() -> Iterator[None]:
        shop.deploy()
        yield

    return _during(shop, shop.gather().primary, deployed())


def blackout(shop: Shop) -> AbstractContextManager[Harm]:
    """All servers lose their power, and the one with the second copy stays off."""
    places, cluster = shop.gather(), shop.cluster

    @contextmanager
    def two_return() -> Iterator[None]:
        with ThreadPoolExecutor() as threads:
            list(threads.map(cluster.cut_power, cluster.guests))
        try:
            cluster.lab.start_hosts([places.primary, places.third])
            yield
        finally:
            cluster.power_on(places.second)

    return _during(shop, places.second, two_return())


# -- the network


def slight_loss(shop: Shop) -> AbstractContextManager[Harm]:
    """The database's machine loses 2 % of its frames."""
    return _dropping_at(shop, shop.gather().primary, faults.random_frames(2))


def heavy_loss(shop: Shop) -> AbstractContextManager[Harm]:
    """The database's machine loses 20 % of its frames."""
    name = shop.gather().primary
    return _failing_over(shop, faults.dropping(shop.cluster, name, faults.random_frames(20)))


def delay(shop: Shop) -> AbstractContextManager[Harm]:
    """The frames of the database's machine take 20 ms each way."""
    name = shop.gather().primary
    return _during(shop, name, delayed_frames(shop.cluster.lab.machine(name), 0.02))


def deafness(shop: Shop) -> AbstractContextManager[Harm]:
    """The database's machine hears nothing."""
    name = shop.gather().primary
    return _failing_over(shop, faults.dropping(shop.cluster, name, direction=Cut.TO))


def flapping_link(shop: Shop) -> AbstractContextManager[Harm]:
    """The link of the database's machine flaps every 10 s."""
    name = shop.gather().primary
    return _failing_over(shop, faults.flapping(shop.cluster, name))


def wrong_mtu_at_second_copy(shop: Shop) -> AbstractContextManager[Harm]:
    """The machine with the second copy drops large frames."""
    return _dropping_at(shop, shop.gather().second, faults.LARGE_FRAMES)


def wrong_mtu_at_primary(shop: Shop) -> AbstractContextManager[Harm]:
    """The database's machine drops large frames. Raft's leader and the controllers are elsewhere."""
    places = shop.gather()
    shop.move_controllers(places.second, places.third)
    shop.make_leader(places.third)
    return _failing_over(shop, faults.dropping(shop.cluster, places.primary, faults.LARGE_FRAMES))


def wrong_mtu_at_controllers(shop: Shop) -> AbstractContextManager[Harm]:
    """The database's machine drops large frames, while it leads Raft and runs the controllers."""
    places = shop.gather()
    shop.move_controllers(places.primary)
    shop.make_leader(places.primary)
    return _failing_over(shop, faults.dropping(shop.cluster, places.primary, faults.LARGE_FRAMES))


# -- disks, memory, the processor and the clock


def low_disk_then_power_cut(shop: Shop) -> AbstractContextManager[Harm]:
    """The machine with the second copy has only 1 GiB free. Then the database's machine loses its power."""
    return _power_cut_beside_filled_disk(shop, free_mib=1024)


def full_disk_then_power_cut(shop: Shop) -> AbstractContextManager[Harm]:
    """The machine with the second copy has no block free. Then the database's machine loses its power."""
    return _power_cut_beside_filled_disk(shop, free_mib=0)


def full_disk(shop: Shop) -> AbstractContextManager[Harm]:
    """The disk of the database's machine is full."""
    name = shop.gather().primary
    return _during(shop, name, faults.disk_filled(shop.cluster, name))


def eaten_memory(shop: Shop) -> AbstractContextManager[Harm]:
    """A program outside h9s holds the memory of the database's machine."""
    name = shop.gather().primary
    return _during(shop, name, faults.memory_eaten(shop.cluster, name))


def busy_processor(shop: Shop) -> AbstractContextManager[Harm]:
    """Sixteen busy loops run on the database's machine."""
    name = shop.gather().primary
    return _during(shop, name, faults.busy(shop.cluster, name))


def frozen_leader(shop: Shop) -> AbstractContextManager[Harm]:
    """The database's machine is frozen while it leads Raft."""
    name = shop.gather().primary
    shop.make_leader(name)
    return _failing_over(shop, faults.frozen(shop.cluster, name))


def leaders_clock_ahead(shop: Shop) -> AbstractContextManager[Harm]:
    """The clock of Raft's leader jumps an hour ahead."""
    return _shifted_at_leader(shop, hours=1)


def leaders_clock_behind(shop: Shop) -> AbstractContextManager[Harm]:
    """The clock of Raft's leader falls back by a day, to before its certificates were issued."""
    return _shifted_at_leader(shop, hours=-24)


def has_disk_pressure(node: Node) -> bool:
    """Return whether the node reports that its disk is nearly full."""
    return conditions.is_true(node.status.conditions, "DiskPressure")


def _dropping_at(shop: Shop, name: str, match: str) -> AbstractContextManager[Harm]:
    return _during(shop, name, faults.dropping(shop.cluster, name, match))


def _failing_over(shop: Shop, fault: AbstractContextManager[None]) -> AbstractContextManager[Harm]:
    """Apply a fault that makes the database leave its machine, while its successor has a core to itself.

    A guest that loses its power frees its core. A sick one would keep it, and with two cores, the other two
    guests might then have to start all pods on one.
    """
    places = shop.places()

    @contextmanager
    def with_a_core_for_the_successor() -> Iterator[None]:
        with shop.cluster.lab.sharing_a_core(places.primary, places.third), fault:
            yield

    return _during(shop, places.primary, with_a_core_for_the_successor())


def _shifted_at_leader(shop: Shop, *, hours: int) -> AbstractContextManager[Harm]:
    name = shop.gather().primary
    shop.make_leader(name)
    return _during(shop, name, faults.clock_shifted(shop.cluster, name, hours))


def _power_cut_beside_filled_disk(shop: Shop, *, free_mib: int) -> AbstractContextManager[Harm]:
    places, cluster = shop.gather(), shop.cluster

    @contextmanager
    def both() -> Iterator[None]:
        with faults.disk_filled(cluster, places.second, free_mib=free_mib):
            shop.until("disk pressure", lambda: has_disk_pressure(shop.node(places.second)))
            shop.timeline.note("the power is cut")
            with faults.without_power(cluster, places.primary):
                yield

    return _during(shop, places.primary, both())


@contextmanager
def _during(shop: Shop, name: str, fault: AbstractContextManager[None]) -> Iterator[Harm]:
    harm = Harm(name, shop.places(), _CLOCK.monotonic())
    shop.timeline.note(f"the fault of {name} begins")
    with fault:
        yield harm
        shop.timeline.note(f"the fault of {name} is mended")
    shop.await_whole()
