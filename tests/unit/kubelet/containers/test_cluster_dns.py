"""Whether pods may ask the cluster's DNS."""

import asyncio

import pytest

from h9s._pb import core_pb2, network_pb2
from h9s.kubelet.containers.cluster_dns import ClusterNamesWatch, answers
from h9s.kubelet.containers.etc_files import ClusterNames
from h9s.kubelet.pod_workers.run_options_generator import RunOptionsGenerator
from h9s.kubelet.volumes.volume_manager import VolumeManager
from h9s.testing.virtual_loop import VirtualTimeLoop
from tests.unit.kubelet.world import FakeObjects, FakeRecorder, FakeServices, NoTokens, assigned_pod

SPEC = network_pb2.ClusterNetworkSpec(cluster_domain="cluster.example", dns_address="10.96.0.10")


class FakeNetwork:
    def __init__(self, spec):
        self.spec = spec
        self.answered = asyncio.Event()


class Dns:
    """Answers from its `since`-th question on."""

    def __init__(self, since):
        self.since = since
        self.questions = []

    def __call__(self, address, domain):
        self.questions.append((address, domain))
        return len(self.questions) >= self.since


def run(work):
    with asyncio.Runner(loop_factory=VirtualTimeLoop) as runner:
        return runner.run(work())


async def started(watch):
    task = asyncio.create_task(watch.run())
    names = await watch.settled()
    return task, names


def test_a_dns_that_starts_along_with_the_node_is_waited_for(tmp_path):
    async def work():
        dns = Dns(since=5)
        watch = ClusterNamesWatch(FakeNetwork(SPEC), tmp_path / "mark", timeout_seconds=3.0, probe=dns)
        task, names = await started(watch)
        assert names == ClusterNames("cluster.example", "10.96.0.10")
        assert dns.questions == [("10.96.0.10", "cluster.example")] * 5
        task.cancel()

    run(work)


def test_without_a_dns_pods_wait_a_little_and_go_on_as_on_the_machine(tmp_path):
    async def work():
        dns = Dns(since=1000)
        watch = ClusterNamesWatch(FakeNetwork(SPEC), tmp_path / "mark", timeout_seconds=3.0, probe=dns)
        task, names = await started(watch)
        assert names == ClusterNames("cluster.example", "")
        assert asyncio.get_running_loop().time() == pytest.approx(3.0)
        # It is noticed when it comes later, too.
        dns.since = 0
        async with asyncio.timeout(60):
            while not watch.current.server:
                await asyncio.sleep(1)
        task.cancel()

    run(work)


def test_a_dns_that_has_answered_once_counts_as_there(tmp_path):
    async def work():
        mark = tmp_path / "mark"
        task, _ = await started(
            ClusterNamesWatch(FakeNetwork(SPEC), mark, timeout_seconds=3.0, probe=Dns(since=1))
        )
        task.cancel()
        dns = Dns(since=1000)
        later = ClusterNamesWatch(FakeNetwork(SPEC), mark, timeout_seconds=3.0, probe=dns)
        assert (await later.settled()).server == "10.96.0.10"
        assert dns.questions == []

    run(work)


def test_a_cluster_without_a_network_has_no_names_and_nobody_waits(tmp_path):
    async def work():
        network = FakeNetwork(None)
        network.answered.set()
        task, names = await started(ClusterNamesWatch(network, tmp_path / "mark", timeout_seconds=3.0))
        assert (names, asyncio.get_running_loop().time()) == (ClusterNames(), 0)
        task.cancel()

    run(work)


def test_pods_wait_for_the_dns_of_a_network_that_a_new_cluster_gets_after_the_nodes_start(tmp_path):
    async def work():
        network = FakeNetwork(None)
        network.answered.set()
        watch = ClusterNamesWatch(network, tmp_path / "mark", timeout_seconds=60.0, probe=Dns(since=5))
        task, names = await started(watch)
        assert names == ClusterNames()
        network.spec = SPEC
        assert await watch.settled() == ClusterNames("cluster.example", "10.96.0.10")
        task.cancel()

    run(work)


def test_the_dns_is_not_probed_on_another_machine():
    assert not answers("192.0.2.1", "cluster.local")
    assert not answers("127.77.1.1", "cluster.local", port=1)


@pytest.mark.parametrize(
    ("since", "policy", "reasons"),
    [(300, "ClusterFirst", []), (1000, "ClusterFirst", ["MissingClusterDNS"]), (1000, "Default", [])],
)
def test_a_pod_that_starts_without_the_dns_it_wants_is_warned(tmp_path, since, policy, reasons):
    async def work():
        watch = ClusterNamesWatch(FakeNetwork(SPEC), tmp_path / "mark", timeout_seconds=60, probe=Dns(since))
        pod = assigned_pod(core_pb2.Container(name="main"), dns_policy=policy)
        generator = RunOptionsGenerator(
            FakeObjects(),
            VolumeManager(tmp_path, may_mount=False),
            services=FakeServices(),
            tokens=NoTokens(),
            recorder=FakeRecorder(),
            find=lambda uid: pod,
            host_ip="192.0.2.1",
            names=watch,
            connects=True,
        )
        task = asyncio.create_task(watch.run())
        options = await generator.generate(pod, pod.spec.containers[0], pod_ip="10.244.0.2")
        task.cancel()
        return [each.reason for each in options.warnings]

    assert run(work) == reasons
