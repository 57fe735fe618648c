"""The laboratory notices a service that ran twice."""

from __future__ import annotations

import json
import math

from cluster.lab.bare.five_stacks.containers import Run, overlaps, runs_of
from h9s.kubelet.docker import labels


def event(action: str, container: str, second: int, stack: str = "shop") -> str:
    actor = {"ID": container, "Attributes": {labels.POD_NAMESPACE: stack, labels.CONTAINER: "db"}}
    return json.dumps({"Action": action, "Actor": actor, "timeNano": second * 10**9})


def test_a_container_runs_until_it_dies_or_its_machine_is_switched_off():
    events = [event("die", "older", 1), event("start", "a", 2), event("die", "a", 3), event("start", "b", 4)]
    assert list(runs_of("g1", events, 9)) == [Run("shop/db", "g1", 2, 3), Run("shop/db", "g1", 4, 9)]


def test_only_runs_of_one_service_at_one_time_overlap():
    (first,) = runs_of("g1", [event("start", "a", 1)], 5)
    events = [event("start", "b", 2, "wiki"), event("start", "c", 6)]
    assert overlaps([first, *runs_of("g2", events, math.inf)]) == []
    (early,) = runs_of("g3", [event("start", "d", 4)], math.inf)
    assert overlaps([first, early]) == [(first, early)]
