"""Finds the kernel that this machine would boot next, and checks that replicated volumes work with it."""

from __future__ import annotations

import platform
import re
from collections.abc import Iterator
from pathlib import Path

from h9s.diagnosis.verdict import Verdict, warning
from h9s.kubelet.replication import kernel_modules, support
from h9s.kubelet.replication.kernel_modules import flavour, read_if_present

_IMAGE = re.compile(r"vmlinu[xz]-(\d+\.\d.*)")
_LINUX = re.compile(r"^\s*linux\w*\s+(\S+)", re.MULTILINE)
_BACKUP_OR_SIGNATURE = re.compile(r"\.(dpkg-\w+|rpmsave|rpmnew|sig|old|bak)$")


def next_release(root: Path = Path("/")) -> str:
    """Return the kernel that would boot, as `uname -r` would print it, or "" if none is installed. The call
    blocks.

    That is GRUB's default. Without GRUB it is the newest of the running flavour, since a Raspberry Pi also
    has the kernels of other models.
    """
    # A kernel that was removed often leaves its folder of modules behind, but never its image.
    names = (path.name for path in root.glob("boot/vmlinu*") if not _BACKUP_OR_SIGNATURE.search(path.name))
    installed = [found[1] for found in map(_IMAGE.fullmatch, names) if found]
    for choice in _choices_of_grub(root):
        if named := [release for release in installed if release in choice]:
            # One release's name may be a part of another's, so the longest match is the right one.
            return max(named, key=len)
    running = flavour(platform.release())
    return max(installed, key=lambda release: (flavour(release) == running, _numbers(release)), default="")


def drbd_problem(root: Path = Path("/")) -> str:
    """Return why the next kernel cannot run replicated volumes (DRBD), with a command that helps. The call
    blocks.

    The result is "" if it can, or if no installed kernel can be seen, as in a container.
    """
    release = next_release(root)
    return kernel_modules.drbd_problem(release, root) if release else ""


def next_kernel_findings() -> list[Verdict]:
    """Warn if the running kernel has a DRBD that the next one lacks. The call blocks."""
    if support.has_drbd() and (problem := drbd_problem()):
        return [warning("after a reboot, this machine could not store replicated volumes", problem)]
    return []


def _choices_of_grub(root: Path) -> Iterator[str]:
    """Yield GRUB's settings that may name a kernel, in order of precedence: the entry for the next boot only,
    the default entry, and the first entry of the menu."""
    for folder in (root / "boot/grub", root / "boot/grub2"):
        menu = read_if_present(folder / "grub.cfg")
        saved = read_if_present(folder / "grubenv")
        yield from re.findall(r"^next_entry=.*", saved, re.MULTILINE)
        for default in re.findall(r"^\s*set default=.*", menu, re.MULTILINE):
            choices = re.findall(r"saved_entry=.*", saved) if "saved_entry" in default else [default]
            for choice in choices:
                yield _kernel_at(menu, choice.partition("=")[2].strip('"')) or choice
        if images := _LINUX.findall(menu):
            yield images[0]


def _kernel_at(menu: str, position: str) -> str:
    """Return the image of the entry at a position such as `1>2`, or "". Entries of a submenu are indented."""
    for depth, number in enumerate(position.split(">")):
        entries = re.split(rf"^\t{{{depth}}}(?:menuentry|submenu) ", menu, flags=re.MULTILINE)[1:]
        menu = entries[int(number)] if number.isdecimal() and int(number) < len(entries) else ""
    images: list[str] = _LINUX.findall(menu)
    return images[0] if images else ""


def _numbers(release: str) -> list[int]:
    return [int(number) for number in re.findall(r"\d+", release)]
