"""Which pod is evicted."""

from __future__ import annotations

from typing import Any

from h9s._pb import core_pb2
from h9s.kubelet.eviction.decisions import Level, PodDisk, Reading, Use, exceeded_limit, pause, victim
from h9s.kubelet.kernel.directories import DiskUse
from h9s.kubelet.settings.eviction import MI, Signal
from tests.unit.kubelet.world import assigned_pod, two_containers

#: 60Mi are to be freed.
SHORT = Level(capacity=1000 * MI, available=90 * MI, threshold=100 * MI)


def use(name: str, amount: int, *, request: int = 0, growth: int = 0, **spec: Any) -> Use:
    pod = assigned_pod(name=name, **spec)
    pod.spec.containers[0].resources.requests.update({"memory": f"{request}Mi"} if request else {})
    return Use(pod, amount * MI, growth * MI)


def chosen(*uses: Use, level: Level = SHORT) -> str:
    found = victim(Signal.MEMORY, level, uses)
    return found.pod.metadata.name if found else ""


def test_the_order_is_that_of_kubernetes():
    uses = [
        use("low-priority", 70, priority=-1),
        use("most-above", 100),
        use("above", 300, request=250),
        use("high-priority", 900, priority=5),
        use("within", 500, request=600, priority=-5),
    ]
    assert [chosen(*reversed(uses[first:])) for first in range(5)] == [
        each.pod.metadata.name for each in uses
    ]


def test_what_an_ended_pod_has_left_goes_before_a_running_pod():
    ended = use("ended", 70)
    ended.pod.status.phase = "Succeeded"
    assert chosen(use("running", 500), ended) == "ended"


def test_no_pod_goes_whose_end_would_not_help():
    assert chosen(use("small", 20), use("smaller", 10)) == ""
    assert chosen(use("tiny", 1, priority=-1), use("hog", 500)) == "hog"
    assert chosen(use("tiny", 1), use("critical", 500, priority_class_name="system-node-critical")) == ""
    assert chosen(use("hog", 500), level=SHORT._replace(available=100 * MI)) == ""


def test_small_pods_go_if_together_they_help_and_so_does_one_that_takes_what_is_left():
    assert chosen(use("a", 30), use("b", 31)) == "b"
    assert chosen(use("steady", 30), use("growing", 10, growth=10)) == "growing"


def test_a_pod_from_before_the_upgrade_goes_only_in_a_grave_shortage():
    old = use("old", 500)._replace(is_inherited=True)
    assert chosen(old) == ""
    assert chosen(old, level=SHORT._replace(available=49 * MI)) == "old"
    assert chosen(old._replace(growth=20 * MI)) == "old"


def test_no_pod_goes_in_place_of_one_from_before_the_upgrade():
    old = use("old", 500)._replace(is_inherited=True)
    assert chosen(old, use("new", 300)) == ""
    assert chosen(old, use("new", 300, growth=50)) == "new"


def test_many_small_pods_without_a_request_go_before_one_that_keeps_to_its_request():
    assert chosen(use("database", 100, request=200), *(use("small", 3) for _ in range(20))) == "small"


def test_a_pod_counts_only_on_the_disk_that_has_its_files():
    disk = PodDisk(volumes={"v": DiskUse(5, 1)}, in_runtime=(DiskUse(20, 2), DiskUse(100, 4)))
    assert disk.amount(Signal.NODE_BYTES, is_one_disk=False) == 5
    assert disk.amount(Signal.IMAGE_BYTES, is_one_disk=False) == 120
    assert disk.amount(Signal.NODE_INODES, is_one_disk=True) == 7


def test_volumes_containers_and_the_pod_have_limits():
    pod = two_containers(init_containers=[core_pb2.Container(name="init")])
    pod.spec.volumes.add(name="v").empty_dir.size_limit = "15Mi"
    for container in (*pod.spec.containers, *pod.spec.init_containers):
        container.resources.limits["ephemeral-storage"] = "10Mi"

    def exceeded(main: int, volume: int) -> str:
        disk = PodDisk({"main": DiskUse(main * MI)}, {"v": DiskUse(volume * MI)})
        return exceeded_limit(pod, disk).removeprefix("Ephemeral storage: ")

    assert exceeded(10, 10) == ""
    assert exceeded(0, 16) == "emptyDir volume 'v' used 16Mi, more than its limit of 15Mi."
    assert exceeded(11, 0) == "container main used 11Mi, more than its limit of 10Mi."
    assert exceeded(10, 11) == "the pod used 21Mi, more than its limit of 20Mi."


def test_measurements_come_sooner_only_while_a_level_falls_fast():
    def after(before: int, now: int) -> float:
        first, second = (Reading({Signal.MEMORY: SHORT._replace(available=n * MI)}) for n in (before, now))
        return pause(first, second, 1.0)

    assert [after(102, 101), after(50, 50), after(9000, 8500)] == [1.0, 1.0, 1.0]
    assert [after(900, 500), after(900, 110)] == [0.25, 0.1]
