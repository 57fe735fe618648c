"""Says whether an installed kernel has the DRBD that h9s needs, and which command brings it.

All functions block. Their `root` is the root of the file system, and `release` is as `uname -r` prints it.
"""

from __future__ import annotations

import re
from pathlib import Path

from h9s.programs.runner import run_blocking

DRBD_VERSION = "8.4"
#: h9s writes the metadata of DRBD 8.4 itself, and relies on how that version behaves after a failure.
UNTESTED = f"DRBD 9, with which h9s has not been tested, even if it reports version {DRBD_VERSION}"
#: An option that only kernels with DRBD 9 know. If it is on, the module reports the version 8.4.11.
_OPTION_OF_DRBD_9 = "CONFIG_DRBD_COMPAT_84"
#: The distributions that build all their kernels without DRBD 8.4, as `ID` or `ID_LIKE` of os-release has
#: them. Rocky Linux, AlmaLinux and CentOS Stream are like "rhel".
_WITHOUT_DRBD = frozenset(("rhel", "sles", "sles_sap"))
_MODINFO_SECONDS = 30.0


def drbd_problem(release: str, root: Path = Path("/")) -> str:
    """Return what is wrong with this kernel's DRBD, with the remedy, or "" if nothing is."""
    try:
        found = run_blocking(["modinfo", "-b", str(root), "-k", release, "drbd"], seconds=_MODINFO_SECONDS)
    except OSError as error:
        return f"the modules of Linux {release} cannot be listed ({error}): run `{_tool(root)} install kmod`"
    facts = dict(re.findall(r"^(version|intree): +(.*)", found.output, re.MULTILINE))
    version = facts.get("version", "")
    # Not every modinfo knows the version of a module that is built in.
    is_built_in = "/drbd.ko" in read_if_present(root / "lib/modules" / release / "modules.builtin")
    config = read_if_present(root / f"boot/config-{release}")
    if version.startswith(f"{DRBD_VERSION}.") or (is_built_in and not version):
        if _OPTION_OF_DRBD_9 not in config:
            return ""
        return (
            f"Linux {release} has {UNTESTED}: use an older kernel, and remove this one with "
            f"`{_removal(release, root)}`"
        )
    if distribution := distribution_without_drbd(root):
        return (
            f"{distribution} has no DRBD {DRBD_VERSION} in any of its kernels: keep replicated volumes on "
            "machines with another distribution, such as Debian or Ubuntu"
        )
    other_kernel = f"use a kernel that has it, and remove this one with `{_removal(release, root)}`"
    if version:
        cause = f"Linux {release} has DRBD {version}, but h9s needs DRBD {DRBD_VERSION}"
        if is_built_in or "intree" in facts:
            return f"{cause}: {other_kernel}"
        package = "drbd-dkms" if _has_apt(root) else "'kmod-drbd*'"
        return f"{cause}: unless other programs need that version, run `{_tool(root)} remove {package}`"
    if config and "CONFIG_BLK_DEV_DRBD=" not in config:
        return f"Linux {release} was built without DRBD: {other_kernel}"
    return f"Linux {release} does not have the module drbd: run `{install_command(release, root)}`"


def distribution_without_drbd(root: Path = Path("/")) -> str:
    """Return the name of the distribution if none of its kernels has DRBD 8.4, and otherwise ""."""
    text = read_if_present(root / "etc/os-release")
    facts: dict[str, str] = {
        key: value.strip("\"'") for key, value in re.findall(r"^(\w+)=(.*)", text, re.MULTILINE)
    }
    family = [facts.get("ID", ""), *facts.get("ID_LIKE", "").split()]
    if _WITHOUT_DRBD.isdisjoint(family):
        return ""
    return facts.get("NAME", "this distribution")


def install_command(release: str, root: Path = Path("/")) -> str:
    """Return the command that installs all modules of this kernel, and of its later updates."""
    if not _has_apt(root):
        return f"dnf install kernel-modules-{release} kernel-modules-extra-{release}"
    kind = flavour(release)
    # Ubuntu 20 to 24 has some modules in a separate package, except for the Raspberry Pi's kernel of 24.
    ubuntu = re.search(r'^PRETTY_NAME="Ubuntu (2[0-4])', read_if_present(root / "etc/os-release"), re.M)
    if ubuntu and (kind != "raspi" or ubuntu[1] != "24"):
        # Without the metapackage, the next update would bring a kernel that lacks the modules again.
        following = "linux-image-extra-virtual" if kind == "generic" else f"linux-modules-extra-{kind}"
        return f"apt-get install linux-modules-extra-{release} {following}"
    has_own_package = (root / f"var/lib/dpkg/info/linux-modules-{release}.list").exists()
    return f"apt-get install --reinstall linux-{'modules' if has_own_package else 'image'}-{release}"


def flavour(release: str) -> str:
    """Return what follows the version, such as "cloud-amd64", "generic" or "rpi-2712"."""
    return re.sub(r"^[^-]*(-(rpi)?\d[^-]*)?-?", "", release)


def read_if_present(path: Path) -> str:
    """Return the text of a file, or "" if it cannot be read."""
    try:
        return path.read_text(errors="replace")
    except OSError:
        return ""


def _has_apt(root: Path) -> bool:
    return (root / "etc/debian_version").exists()


def _tool(root: Path) -> str:
    return "apt-get" if _has_apt(root) else "dnf"


def _removal(release: str, root: Path) -> str:
    return f"apt-get remove linux-image-{release}" if _has_apt(root) else f"dnf remove kernel-core-{release}"
