"""Four bare hosts for each file of tests. A test that changes a host undoes it."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from cluster.lab.bare.installation import install_everywhere
from cluster.lab.bare.laboratory import BareLaboratory
from cluster.lab.bare.lifecycle import temporary_bare_laboratory
from tests.lab.machines.support import print_journals


@pytest.fixture(scope="module")
def machines(request: pytest.FixtureRequest) -> Iterator[BareLaboratory]:
    """h1 to h4, with nothing but Docker."""
    failed = request.session.testsfailed
    with temporary_bare_laboratory(hosts=4) as lab:
        yield lab
        if request.session.testsfailed > failed:
            print_journals(lab)


@pytest.fixture(scope="module")
def installed(machines: BareLaboratory) -> BareLaboratory:
    """The same hosts, with h9s on each."""
    install_everywhere(machines)
    return machines
