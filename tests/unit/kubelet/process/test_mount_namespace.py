"""The mounts that a container's own mount namespace takes along."""

import pytest

from h9s.kubelet.process.mount_namespace import mounts_below


@pytest.mark.parametrize(
    ("name", "listed"), [("disk", "disk"), ("My Disk", r"My\040Disk"), (r"a\040b", r"a\134040b")]
)
def test_a_mount_is_found_whatever_the_kernel_escapes_in_its_name(tmp_path, name, listed):
    (tmp_path / name).mkdir()
    table = tmp_path / "mountinfo"
    table.write_text(f"36 35 98:0 / {tmp_path}/{listed} rw - ext4 /dev/sdb rw\n")
    assert mounts_below(str(tmp_path), str(table)) == [str(tmp_path / name)]
