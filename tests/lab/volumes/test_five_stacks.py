"""The promise for a whole installation: after every failover it is the same application, and runs once."""

from __future__ import annotations

import pytest

from cluster.lab.bare.five_stacks.stacks import ENDPOINTS, HOST_FOLDER
from cluster.lab.bare.five_stacks.trial import Harm, five_stacks

pytestmark = [pytest.mark.slow, pytest.mark.timeout(3000)]

CLUSTER = {"guests": 3, "guests_are_servers": True, "public": True}


async def test_five_stacks_outlive_the_power_cut_and_the_reboot_of_each_machine(cluster):
    first, second, third = cluster.guests
    async with five_stacks(cluster) as installation:
        cuts = []
        for name, leader in ((first, first), (second, third), (third, third)):
            await installation.make_leader(leader)
            cuts.append(await installation.cut_power(name))
        reboots = [await installation.reboot(name) for name in cluster.guests]

        assert await installation.harm() == Harm()
    for outages in (cuts, reboots):
        assert frozenset().union(*(each.moved for each in outages)) == set(ENDPOINTS)
    # Adopting the folder has left the original.
    assert cluster.shell(third, f"ls {HOST_FOLDER}") == "first\n"
