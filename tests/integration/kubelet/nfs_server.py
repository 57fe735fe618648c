"""Stands in for mount(8) and an NFS server, which the kernels of test machines do not have."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from h9s.kubelet.kernel import linux_mounts

_MOUNT = """#!/bin/sh
echo "$*" >>{folder}/calls
case "$5" in
  silent:*) echo $$ >>{folder}/waiting; until [ -e {folder}/answers ]; do sleep 0.05; done ;;
  refusing:*) echo "mount.nfs: access denied by server while mounting $5" >&2; exit 32 ;;
  idle:*) exit 0 ;;
esac
exec /bin/mount --bind "{folder}/exports${{5##*:}}" "$6"
"""


class NfsServer:
    """Every server exports `exports`, except `refusing`; `silent` only after `answer`. For `idle`, mount
    succeeds without doing anything."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self.exports = folder / "exports"
        self.exports.mkdir(parents=True)
        (folder / "bin").mkdir()
        program = folder / "bin" / "mount"
        program.write_text(_MOUNT.format(folder=folder))
        program.chmod(0o755)
        #: The PATH in which the stand-in comes first.
        self.path = f"{program.parent}:{os.environ['PATH']}"

    def calls(self) -> list[str]:
        """The arguments of each call of mount."""
        return self._lines("calls")

    def waiting(self) -> list[str]:
        """The processes that wait for `silent`."""
        return [pid for pid in self._lines("waiting") if _runs(pid)]

    def answer(self) -> None:
        (self._folder / "answers").touch()

    def _lines(self, name: str) -> list[str]:
        file = self._folder / name
        return file.read_text().splitlines() if file.exists() else []


def _runs(pid: str) -> bool:
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] != "Z"
    except (FileNotFoundError, ProcessLookupError):
        return False


@contextmanager
def dead_mount(target: Path) -> Iterator[None]:
    """Mount a FUSE file system whose server never answers: whoever touches it waits, as with NFS."""
    target.mkdir(parents=True)
    device = os.open("/dev/fuse", os.O_RDWR)
    try:
        options = f"fd={device},rootmode=40000,user_id=0,group_id=0,allow_other"
        linux_mounts._mount("dead", str(target), "fuse", 0, options)
        yield
    finally:
        os.close(device)
