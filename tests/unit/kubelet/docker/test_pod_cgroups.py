"""The cgroup of one pod, in version 2 and through systemd. Folders stand in for the kernel."""

import pytest

from h9s.kubelet.docker import slices
from h9s.kubelet.docker.labels import Owner
from h9s.kubelet.docker.pod_cgroups import PodCgroups
from h9s.kubelet.runtime.configs import Size
from h9s.programs.runner import Finished

SIZE = Size(1000, 1500, 64 << 20)
OWNER = Owner("cluster", "n1")


@pytest.fixture
def mount(tmp_path):
    (tmp_path / "cgroup.controllers").touch()
    return tmp_path


async def test_version_2_and_who_finds_it_again(mount):
    parent = await PodCgroups("cgroupfs", OWNER, below_all_pods=True, mount=mount).limit("a-b", SIZE)
    files = {file.name: file.read_text() for file in (mount / parent.lstrip("/")).iterdir()}
    assert files == {"cpu.weight": "39", "cpu.max": "150000 100000", "memory.max": str(64 << 20)}
    assert (mount / "h9spods" / "cgroup.subtree_control").exists()
    assert PodCgroups("cgroupfs", OWNER, below_all_pods=False, mount=mount).uids == {"a-b"}
    assert PodCgroups("cgroupfs", Owner("cluster", "n2"), below_all_pods=True, mount=mount).uids == set()


@pytest.mark.parametrize(("memory", "problem"), [(str(64 << 20), ""), ("max", "memory.max of .* is max")])
async def test_systemd_sets_the_limits_and_the_kernel_is_asked(mount, memory, problem):
    commands = []

    async def systemctl(command):
        commands.append(" ".join(word for word in command[1:] if not word.endswith(".slice")))
        folder = mount / "h9spods.slice" / command[-1]
        for name, text in (("cpu.max", "150000 100000"), ("memory.max", memory)):
            if command[1] == "start":
                folder.mkdir(parents=True, exist_ok=True)
                (folder / name).write_text(text)
            elif command[1] == "stop":
                (folder / name).unlink()
        return Finished(0, "", "")

    groups = PodCgroups("systemd", OWNER, below_all_pods=True, mount=mount, units=mount, run=systemctl)
    if problem:
        with pytest.raises(OSError, match=problem):
            await groups.limit("a-b", SIZE)
    else:
        assert (await groups.limit("a-b", SIZE)).count("-") == 1
    await groups.remove(["a-b"])
    properties = f"CPUWeight=39 CPUQuota=150.0% MemoryMax={64 << 20} MemorySwapMax=0"
    assert commands == [f"set-property --runtime {properties}", "start", "stop", "revert --no-reload"]
    assert list((mount / "h9spods.slice").iterdir()) == []


@pytest.mark.parametrize("below_all_pods", [True, False])
@pytest.mark.parametrize(("loaded", "reloads"), [("no\n\nyes\n", 1), ("no\n\nno\n", 0)])
async def test_slices_outlast_a_shutdown_also_those_of_an_earlier_version(
    mount, below_all_pods, loaded, reloads
):
    verbs, units = [], mount / "units"
    units.mkdir()

    async def systemctl(command):
        verbs.append(command[1])
        return Finished(0, loaded, "")

    def exempted():
        files = units.glob("*.slice.d/*.conf")
        return {file.parent.stem for file in files if "DefaultDependencies=no" in file.read_text()}

    groups = PodCgroups(
        "systemd", OWNER, below_all_pods=below_all_pods, mount=mount, units=units, run=systemctl
    )
    name = await groups.limit("a-b", Size(100, 0, 0))
    assert exempted() == {name}
    slices.remove_drop_ins(units)
    (mount / ("h9spods.slice" if below_all_pods else "") / name).mkdir(parents=True)
    await groups.outlast_shutdown()
    assert (exempted(), verbs.count("daemon-reload")) == ({"h9spods.slice", name}, reloads)
    slices.remove_drop_ins(units)
    assert list(units.iterdir()) == []


@pytest.mark.parametrize(
    ("components", "weights"),
    [
        ({"Engine": "28.5.2", "runc": "1.3.1+ds2"}, [1, 4, 39, 10000]),
        ({"runc": "1.3.2"}, [1, 17, 100, 10000]),
        ({"crun": "1.21"}, [1, 4, 39, 10000]),
        ({"crun": "1.23"}, [1, 17, 100, 10000]),
    ],
)
async def test_a_pod_weighs_as_much_as_a_container_with_its_request(mount, components, weights):
    groups = PodCgroups("cgroupfs", OWNER, below_all_pods=True, components=lambda: components, mount=mount)
    for millicores, weight in zip((1, 100, 1000, 256_000), weights, strict=True):
        parent = await groups.limit("a", Size(millicores, 0, 0))
        assert (mount / parent.lstrip("/") / "cpu.weight").read_text() == str(weight)
