"""One measurement in the formats of a kubelet."""

from __future__ import annotations

from dataclasses import replace

from h9s.kubelet.kernel.counters import FileSystem, Interface, Traffic
from h9s.kubelet.runtime.observed import (
    OOM_KILLED,
    ObservedContainer,
    ObservedPod,
    ObservedSandbox,
    PodIdentity,
    State,
)
from h9s.kubelet.runtime.stats import ContainerStats, DeviceIo
from h9s.kubelet.stats import prometheus
from h9s.kubelet.stats.model import ClaimedVolume, NodeStats
from h9s.kubelet.stats.pod_cpu import PodCpuCounters
from h9s.kubelet.stats.summary import summary
from h9s.kubelet.stats.usage import CpuRates
from tests.scrapes import Scrape

APP = ObservedContainer("a1", "app", 1, State.RUNNING, image="shop:1", started_at=60.0)
KILLED = replace(APP, id="a0", attempt=0, state=State.EXITED, reason=OOM_KILLED)
SIDE = ObservedContainer("s0", "side", 0, State.RUNNING, image="side:1", started_at=30.0)
POD = ObservedPod(PodIdentity("u1", "shop", "web"), (ObservedSandbox("box", 0, True),), (KILLED, APP, SIDE))
NODE = NodeStats(
    name="n1",
    at=120.5,
    booted_at=0,
    cpu_cores=4,
    memory_capacity_bytes=8000,
    cpu_nanos=9 * 10**9,
    working_set_bytes=3000,
    pods=(POD,),
    containers={
        "a1": ContainerStats(
            2 * 10**9,
            600,
            rss_bytes=500,
            memory_limit_bytes=1000,
            throttled_periods=10,
            oom_kills=0,
            devices=(DeviceIo("/dev/sda", 1, 2, 512, 4096),),
        ),
        "s0": ContainerStats(10**9, 100),
    },
    pod_cpu_nanos={"u1": 5 * 10**9},
    pod_interfaces={"u1": (Interface("eth0", Traffic(10, 1, 0, 2), Traffic(20, 3, 0, 4)),)},
)
DATA = ClaimedVolume("data", "db", FileSystem(100, 60, 30))


def test_cadvisor_has_the_labels_that_dashboards_select_by():
    scrape = Scrape(prometheus.cadvisor(NODE))
    app = {"namespace": "shop", "pod": "web", "container": "app", "image": "shop:1"}
    assert scrape.values("container_cpu_usage_seconds_total", **app) == [2]
    assert scrape.values("container_cpu_usage_seconds_total", id="/", container="", image="") == [9]
    assert scrape.values("container_memory_working_set_bytes", pod="web") == [600, 100]
    assert scrape.values("container_cpu_cfs_throttled_periods_total", **app) == [10]
    assert scrape.values("container_fs_writes_bytes_total", device="/dev/sda", **app) == [4096]
    assert scrape.values("container_network_transmit_packets_dropped_total", pod="web") == [4]
    assert scrape.values("machine_cpu_cores") + scrape.values("machine_memory_bytes") == [4, 8000]


def test_what_is_unknown_is_left_out():
    scrape = Scrape(prometheus.cadvisor(NODE))
    assert {sample.name for sample in scrape.samples if sample.labels.get("container") == "side"} == {
        "container_cpu_usage_seconds_total",
        "container_memory_working_set_bytes",
        "container_start_time_seconds",
        "container_last_seen",
    }


def test_the_series_of_a_container_goes_on_with_the_oom_kill_that_ended_it():
    def events(pod, stats):
        scrape = Scrape(prometheus.cadvisor(replace(NODE, pods=(pod,), containers=stats)))
        return [one for one in scrape.samples if one.name == "container_oom_events_total"]

    running = replace(KILLED, state=State.RUNNING, reason="")
    [before] = events(replace(POD, containers=(running,)), {"a0": ContainerStats(1, 1, oom_kills=0)})
    [after] = events(replace(POD, containers=(KILLED,)), {})
    assert (before.labels, before.value, after.value) == (after.labels, 0, 1)


def test_resource_metrics_have_sums_and_time_stamps():
    scrape = Scrape(prometheus.resource(NODE))
    assert scrape.values("container_cpu_usage_seconds_total", pod="web") == [2, 1]
    assert scrape.values("pod_cpu_usage_seconds_total", namespace="shop", pod="web") == [5]
    assert scrape.values("pod_memory_working_set_bytes") == [700]
    assert scrape.values("node_memory_working_set_bytes") == [3000]
    assert {sample.timestamp for sample in scrape.samples} == {120.5}


def test_the_cpu_time_of_a_pod_never_falls():
    counters = PodCpuCounters()

    def total(containers, **nanos):
        stats = {each: ContainerStats(value, 0) for each, value in nanos.items()}
        return counters.update([replace(POD, containers=containers)], stats)["u1"]

    assert total((KILLED, SIDE), a0=50, s0=10) == 60
    assert total((KILLED, APP, SIDE), a1=1, s0=11) == 62
    assert total((APP, SIDE), a1=2, s0=12) == 64
    assert counters.update([], {}) == {}
    assert total((SIDE,), s0=13) == 13


def test_a_claim_of_two_pods_is_one_series():
    pods = [POD, replace(POD, identity=PodIdentity("u2", "shop", "other"))]
    scrape = Scrape(prometheus.kubelet("n1", pods, {"u1": [DATA], "u2": [DATA]}))
    assert scrape.values("kubelet_volume_stats_available_bytes", persistentvolumeclaim="db") == [60]
    assert "kubelet_volume_stats_inodes" not in scrape.names
    assert scrape.values("kubelet_running_containers") == [4]


def test_the_summary_adds_up_only_what_is_known_of_all_containers():
    document = summary(NODE, CpuRates(7, {"a1": 5, "s0": 1}), {"u1": [DATA]})
    time = "1970-01-01T00:02:00Z"
    assert document["node"]["memory"] == {"time": time, "availableBytes": 5000, "workingSetBytes": 3000}
    [pod] = document["pods"]
    assert pod["podRef"] == {"name": "web", "namespace": "shop", "uid": "u1"}
    assert pod["cpu"] == {"time": time, "usageNanoCores": 6, "usageCoreNanoSeconds": 5 * 10**9}
    assert pod["memory"] == {"time": time, "workingSetBytes": 700}
    assert pod["containers"][0]["memory"] == {
        "time": time,
        "availableBytes": 400,
        "workingSetBytes": 600,
        "rssBytes": 500,
    }
    assert (pod["network"]["rxBytes"], pod["network"]["interfaces"][0]["txBytes"]) == (10, 20)
    assert pod["volume"][0]["pvcRef"] == {"name": "db", "namespace": "shop"}
