"""What containers spend, as the kernel's files say it."""

import pytest

from h9s.kubelet.runtime.interface import ContainerSample
from tests.unit.kubelet.cgroup_files import ID, version_1, version_2, write


@pytest.mark.parametrize("groups", [version_1, version_2])
def test_cpu_time_and_memory_without_droppable_caches_are_read(groups, tmp_path):
    assert groups(tmp_path).sample(ID, 7) == ContainerSample(5000, 600)


@pytest.mark.parametrize("groups", [version_1, version_2])
def test_nested_cgroups_are_included(groups, tmp_path):
    """An init system moves itself out of the way, into a group within the container's."""
    found = groups(tmp_path)
    own = tmp_path / "proc/7/cgroup"
    own.write_text("".join(f"{line}/init.scope\n" for line in own.read_text().splitlines()))
    assert found.sample(ID, 7) == ContainerSample(5000, 600)


@pytest.mark.parametrize("groups", [version_1, version_2])
def test_a_reused_pid_is_not_mistaken_for_the_container(groups, tmp_path):
    assert groups(tmp_path).sample("another", 7) is None
    assert groups(tmp_path).sample(ID, 8) is None


def test_files_that_are_somewhere_else_are_no_error(tmp_path):
    found = write(tmp_path, {"proc/7/cgroup": f"0::/../{ID}\n"})
    assert found.sample(ID, 7) is None
