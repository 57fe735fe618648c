"""What is asked of mount(8), and what its failures mean."""

from __future__ import annotations

from pathlib import Path

import pytest

from h9s.kubelet.volumes.nfs import Export, explain, mount_command


@pytest.mark.parametrize(
    ("options", "read_only", "passed"),
    [
        ((), False, "retry=0"),
        (("nfsvers=4.1", "rw"), True, "nfsvers=4.1,rw,retry=0,ro"),
        (("soft, bg", "", "retry=5"), False, "soft,retry=5"),
    ],
)
def test_options(options, read_only, passed):
    command = mount_command(Export("files:/a b", read_only, options), Path("/target"))
    assert command == ["mount", "-t", "nfs", "-o", passed, "files:/a b", "/target"]


def test_a_kernel_without_nfs_and_a_missing_program_are_named():
    kernel = "the kernel of this node has no NFS client (module nfs)"
    program = "mount.nfs is missing on this node: install nfs-common or nfs-utils"
    assert explain("mount.nfs: No such device\n", has_program=True) == f"{kernel} (mount.nfs: No such device)"
    assert explain("bad option;\n  helper", has_program=False) == f"{program} (bad option; helper)"
    assert explain("unknown filesystem type 'nfs'", has_program=False).startswith(f"{kernel}, and {program}")
    assert explain("mount.nfs: Connection refused\n", has_program=True) == "mount.nfs: Connection refused"
