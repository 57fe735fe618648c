"""The program that touches NFS and SMB volumes for the howbelet. Each of its system calls may wait for a
server forever. It is a separate process because a process can be killed then, and a thread cannot.

  check VOLUME SUB_PATH TARGET ...   ask each volume's server, bind-mount a SUB_PATH that is not "" at TARGET,
                                     and print "directory" or "file" for each
  smb SOURCE TARGET OPTION ...       mount a share, with the login from standard input
  remove FOLDER                      unmount everything in a pod's folder, and remove it
"""

from __future__ import annotations

import os
import sys
from pathlib import Path

from h9s.errors import H9sError
from h9s.kubelet.kernel import linux_mounts
from h9s.kubelet.volumes import smb_mount


def check(volume: Path, sub_path: str, target: Path) -> bool:
    """Ask the volume's server, bind-mount the subPath if there is one, and return whether the container gets
    a directory. Raises OSError and ContainerConfigError."""
    # The kernel answers stat(2) from its cache, but statvfs(2) always asks the server.
    os.statvfs(volume)
    if not sub_path:
        return True
    # This is imported late, because the import takes longer than all the rest of the program.
    from h9s.kubelet.volumes import sub_paths

    sub_paths.unpin(target)
    descriptor = sub_paths.open_sub_path(volume, sub_path, create=True)
    if descriptor is None:
        raise FileNotFoundError(f"subPath {sub_path!r} was removed meanwhile")
    try:
        sub_paths.pin(descriptor, target)
    finally:
        os.close(descriptor)
    return target.is_dir()


def remove(folder: Path) -> None:
    """Unmount everything in a folder, and remove it. This never descends into a mount point, so it cannot
    delete a file of a server. Raises OSError."""
    for mounted in linux_mounts.mounts_below(folder):
        linux_mounts.unmount(mounted)
    for entry in folder.iterdir():
        try:
            entry.rmdir()
        except NotADirectoryError:
            entry.unlink()
    folder.rmdir()


def main(action: str, *words: str) -> int:
    """Carry out an action, and return the exit code."""
    try:
        if action == "remove":
            remove(Path(words[0]))
        elif action == "smb":
            smb_mount.mount(*words, login=os.fsdecode(sys.stdin.buffer.read()))
        else:
            for volume, sub_path, target in zip(words[::3], words[1::3], words[2::3], strict=True):
                print("directory" if check(Path(volume), sub_path, Path(target)) else "file")
    except (OSError, H9sError) as error:
        print(error, file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
