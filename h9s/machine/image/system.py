"""Copies the Python of this machine into an image, with the programs and libraries that h9s uses.

Programs and optional libraries that this machine lacks are left out on purpose. The image still works, except
for the features that need them.
"""

from __future__ import annotations

import ctypes
import re
import shutil
import sys
import sysconfig
from collections.abc import Iterable
from pathlib import Path

from h9s.errors import UsageError
from h9s.machine.image.packages import installed_packages
from h9s.machine.image.root import ImageRoot
from h9s.programs.runner import run_blocking

#: Parts of Python's library that h9s does not use.
_NOT_USED = (
    "_test*.so",
    "_tkinter*.so",
    "config-*",
    "dist-packages",
    "ensurepip",
    "idlelib",
    "lib2to3",
    "pydoc_data",
    "site-packages",
    "test",
    "tkinter",
    "turtledemo",
)
_PROGRAMS = (
    # h9s uses this to let the packets of pods pass where Docker's rules would drop them.
    "iptables",
    # Volume snapshots use these.
    "tar",
    "du",
    "sync",
    # cluster/compose.yaml uses these.
    "cp",
    "sh",
    "cat",
    "ls",
    "mount",
    "rm",
    # Backups use these.
    "restic",
    "ssh",
)
#: The programs that syncs use.
_SYNC_PROGRAMS = ("git", "sops")
#: The programs that git runs from a folder of its own (`git --exec-path`).
_GIT_HELPERS = ("git", "git-remote-https")
#: The public certificate authorities, with which backups verify a target over HTTPS.
_AUTHORITIES = Path("/etc/ssl/certs/ca-certificates.crt")
_SYSTEM_PATH = "/usr/sbin:/usr/bin:/sbin:/bin"
#: These libraries are loaded at run time (dlopen), so ldd does not find them.
_LOADED_LATER = ("libnftables.so.1", "libgcc_s.so.1")
_FILES = {
    "etc/passwd": "root:x:0:0:root:/root:/bin/sh\nnobody:x:65534:65534::/nonexistent:/bin/sh\n",
    "etc/group": "root:x:0:\n",
    "etc/nsswitch.conf": "hosts: files dns\n",
}
_FOLDERS = ("dev", "proc", "root", "run", "sys", "tmp", "var/lib")


def add_system(root: ImageRoot) -> str:
    """Add everything but h9s and its packages; return the path of Python. Raises UsageError."""
    interpreter = Path(sys.executable).resolve()
    library = Path(sysconfig.get_path("stdlib"))
    programs = [Path(found) for name in _PROGRAMS if (found := shutil.which(name, path=_SYSTEM_PATH))]
    programs += _sync_programs()
    root.copy(interpreter)
    root.add_link("usr/local/bin/python3", str(interpreter))
    root.copy_tree(library, str(library).lstrip("/"), without=_NOT_USED)
    for program in programs:
        root.copy(program)
        if program.name == "sh":
            root.add_link("bin/sh", str(program))
    loaded_later = [place for name in _LOADED_LATER if (place := _find_library(name))]
    extensions = [
        Path(str(file.locate()))
        for package in installed_packages()
        for file in package.files or ()
        if ".so" in file.suffixes
    ]
    modules = [path for path in library.glob("lib-dynload/*.so") if not _is_unused(path)]
    binaries = [interpreter, *modules, *extensions, *programs, *loaded_later]
    for path in (*loaded_later, *needed_libraries(binaries)):
        root.copy(path)
        if path.name.startswith("libxtables."):
            # iptables loads its match extensions from this folder.
            root.copy_tree(path.resolve().parent / "xtables")
    # The dynamic loader needs this cache to find libraries outside its default folders.
    root.copy(Path("/etc/ld.so.cache"))
    if _AUTHORITIES.exists():
        root.copy(_AUTHORITIES)
    for name, text in _FILES.items():
        root.add_file(name, text)
    for folder in _FOLDERS:
        root.add_folder(folder)
    return str(interpreter)


def _sync_programs() -> list[Path]:
    """Return the programs for syncs that this machine has, followed by git's helpers."""
    installed = {
        name: path
        for name in _SYNC_PROGRAMS
        if (path := shutil.which(name, path=f"{_SYSTEM_PATH}:/usr/local/bin"))
    }
    programs = [Path(path) for path in installed.values()]
    if "git" in installed:
        helper_folder = run_blocking([installed["git"], "--exec-path"]).output.strip()
        if helper_folder:
            programs += [Path(helper_folder, name) for name in _GIT_HELPERS]
    return programs


def _is_unused(path: Path) -> bool:
    return any(path.match(pattern) for pattern in _NOT_USED)


def needed_libraries(programs: Iterable[Path]) -> set[Path]:
    """Return the shared libraries that programs or other libraries need, except those that are part of
    Python packages. Raises UsageError."""
    try:
        # The exit code is ignored on purpose, because ldd fails if one of the programs is statically linked.
        done = run_blocking(["ldd", *map(str, programs)])
    except FileNotFoundError:
        raise UsageError("this machine has no ldd, which finds the libraries that programs need") from None
    found = {Path(path) for path in re.findall(r"(/\S+) \(0x", done.output)}
    return {path for path in found if "site-packages" not in path.parts}


def _find_library(name: str) -> Path | None:
    """Return the path of a library that this process can load; None if there is none."""
    try:
        ctypes.CDLL(name)
    except OSError:
        return None
    loaded = (Path(line.split()[-1]) for line in Path("/proc/self/maps").read_text().splitlines())
    return next((path.with_name(name) for path in loaded if path.name.startswith(name)), None)
