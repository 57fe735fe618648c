"""The operating system of bare hosts and guests: a Debian that is built once, whatever this machine runs.

`python -m cluster.lab.bare.system` builds it ahead of time.
"""

from __future__ import annotations

import fcntl
import hashlib
import platform
import shlex
import shutil
import sys
from collections.abc import Callable
from pathlib import Path

from cluster.lab.machines import run_here
from h9s.errors import H9sError
from h9s.machine.setup.packages import PROGRAMS

CACHE = Path("/var/cache/h9s-lab")
#: Debian 13. Later ones have a systemd that does not start where this machine has control groups v1.
SUITE = "trixie"
#: Debian 12, which bare hosts can have instead.
OLDER_SUITE = "bookworm"
#: For apt-get, from there to `SUITE`, whose docker.io only recommends its client.
FULL_UPGRADE = "full-upgrade --no-install-recommends docker-cli"
#: Bare hosts can take the programs that h9s works with from this suite. Their systemd stays that of `SUITE`.
NEWER_SUITE = "forky"
_NEWER_PACKAGES = (
    *("docker.io", "docker-cli", "containerd", "runc", "python3", "python3-venv"),
    *("haproxy", "nftables", "restic", "docker-registry"),
)
_PACKAGES = (
    *("systemd", "systemd-sysv", "systemd-resolved", "dbus", "udev", "kmod", "apparmor"),
    *("docker.io", "docker-cli", "docker-compose", "python3", "python3-venv", "ca-certificates"),
    *("haproxy", "nftables", "iptables", "conntrack", "ufw", "firewalld", "wireguard-go", "wireguard-tools"),
    *("nfs-common", "nfs-kernel-server", "iproute2", "iputils-ping", "procps", "mount", "curl", "less"),
    *("drbd-utils", "dmsetup", "e2fsprogs", "restic", "openssh-client", "git"),
    # For the laboratory itself: its name server, and the first process and the door of guests.
    *("dnsmasq-base", "busybox-static", "dropbear-bin"),
)
_MINIMAL = (
    "--mode=root",
    "--variant=apt",
    "--dpkgopt=force-unsafe-io",
    *(f"--dpkgopt=path-exclude=/usr/share/{folder}/*" for folder in ("doc", "man", "locale")),
)
_OPTIONS = (*_MINIMAL, f"--include={','.join(_PACKAGES)}")
#: With this before its suite, a system is as Debian's installer leaves it: it has an SSH server, and neither
#: Docker nor Python. In place of a mirror, its apt has a folder with the packages that `h9s setup` installs.
FRESH = "fresh-"
_FRESH_PACKAGES = (
    *("systemd", "systemd-sysv", "systemd-resolved", "dbus", "udev", "kmod", "ca-certificates", "e2fsprogs"),
    *("openssh-server", "sudo", "iproute2", "procps", "mount", "curl", "apt-utils"),
    # For the laboratory itself: the first process and the door of guests.
    *("busybox-static", "dropbear-bin"),
)
_MIRRORED = ("python3-venv", *(program.package for program in PROGRAMS.values()))
#: An administrator turns these on.
_DISABLED = (
    "firewalld",
    "haproxy",
    "nfs-server",
    "nfs-blkmap",
    "nfs-client.target",
    "rpcbind",
    "rpcbind.socket",
)


def provide_system(suite: str = SUITE) -> Path:
    """Return the root directory of the system, and build it if needed. Nobody may change it. Raises
    MachineError."""
    if suite.startswith(FRESH):
        recipe = (*_MINIMAL, *_FRESH_PACKAGES, *_MIRRORED)
        return cached(suite, recipe, lambda root: _build_fresh(root, suite.removeprefix(FRESH)))
    if suite == NEWER_SUITE:
        return cached(suite, (provide_system().name, *_NEWER_PACKAGES), _build_newer)
    return cached("system", (suite, *_OPTIONS, *_DISABLED), lambda root: _build(root, suite))


def python_of(suite: str) -> str:
    """Return the version of a system's Python, such as 3.13. A fresh system has it only in its mirror."""
    root = provide_system(suite)
    if not suite.startswith(FRESH):
        return (root / "usr/bin/python3").readlink().name.removeprefix("python")
    (package,) = root.glob("var/mirror/python3.*-venv_*.deb")
    return package.name.removeprefix("python").partition("-")[0]


def provide_upgrade() -> Path:
    """Return a folder with all that apt would download to upgrade `OLDER_SUITE` to `SUITE`, in `lists` and
    `archives`. Raises MachineError."""
    return cached("upgrade", (provide_system(OLDER_SUITE).name, SUITE, FULL_UPGRADE), _download_upgrade)


def cached(name: str, recipe: tuple[str, ...], build: Callable[[Path], None]) -> Path:
    """Return the folder that `build` has filled for this recipe, now or earlier. Waits for another process
    that builds it."""
    ready, scratch = _folder_of(name, recipe), CACHE / f"{name}.new"
    if ready.exists():
        return ready
    CACHE.mkdir(parents=True, exist_ok=True)
    with (CACHE / f"{name}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not ready.exists():
            if scratch.exists():
                shutil.rmtree(scratch)
            scratch.mkdir()
            build(scratch)
            scratch.rename(ready)
    return ready


def is_cached(name: str, recipe: tuple[str, ...]) -> bool:
    """Return whether `cached` would return at once."""
    return _folder_of(name, recipe).exists()


def _folder_of(name: str, recipe: tuple[str, ...]) -> Path:
    digest = hashlib.sha256("\n".join(recipe).encode()).hexdigest()[:16]
    return CACHE / f"{name}-{digest}"


def bootstrap(target: Path, *options: str, suite: str = SUITE) -> None:
    """Run mmdebstrap. Raises MachineError."""
    # Its mounts end with it, however it ends.
    run_here(
        [
            "unshare",
            "--mount",
            "mmdebstrap",
            *_own_date_checks(),
            *options,
            suite,
            str(target),
            *_own_mirror(),
        ]
    )


def _build(root: Path, suite: str) -> None:
    # Before Debian 13, Docker's client was part of docker.io.
    options = [each.replace("docker-cli,", "") if suite == OLDER_SUITE else each for each in _OPTIONS]
    bootstrap(root, *options, suite=suite)
    run_here(["chroot", str(root), "systemctl", "disable", *_DISABLED])


def _build_fresh(root: Path, suite: str) -> None:
    mirrored = [each for each in _MIRRORED if (each, suite) != ("docker-cli", OLDER_SUITE)]
    create_mirror = f"""
        apt-get install --yes --download-only --no-install-recommends {" ".join(mirrored)}
        mkdir /var/mirror; cd /var/mirror; mv /var/cache/apt/archives/*.deb .
        apt-ftparchive packages . >Packages
        echo 'deb [trusted=yes] file:/var/mirror ./' >/etc/apt/sources.list
    """
    hooks = (
        # systemd-resolved has replaced the file, and does not run here.
        '--customize-hook=cp --remove-destination /etc/resolv.conf /etc/hosts "$1/etc"',
        f'--customize-hook=chroot "$1" sh -ec {shlex.quote(create_mirror)}',
    )
    bootstrap(root, *_MINIMAL, f"--include={','.join(_FRESH_PACKAGES)}", *hooks, suite=suite)


def _build_newer(root: Path) -> None:
    install = f"apt-get install --yes --no-install-recommends {' '.join(_NEWER_PACKAGES)}"
    script = f"apt-mark hold systemd; {install}; apt-get clean; systemctl disable docker-registry"
    _change_suite(root, SUITE, NEWER_SUITE, script)


def _download_upgrade(folder: Path) -> None:
    root = folder / "root"
    _change_suite(root, OLDER_SUITE, SUITE, f"apt-get --yes --download-only {FULL_UPGRADE}")
    (root / "var/lib/apt/lists").rename(folder / "lists")
    (root / "var/cache/apt/archives").rename(folder / "archives")
    shutil.rmtree(root)


def _change_suite(root: Path, old: str, new: str, script: str) -> None:
    """Copy a system to `root`, point its apt at another suite, and run a script there. No service starts."""
    run_here(["cp", "--archive", f"{provide_system(old)}/.", str(root)])
    for name in ("resolv.conf", "hosts"):
        run_here(["cp", "--remove-destination", f"/etc/{name}", str(root / "etc")])
    whole = f"""
        export DEBIAN_FRONTEND=noninteractive TMPDIR=/tmp
        printf '#!/bin/sh\\nexit 101\\n' >/usr/sbin/policy-rc.d; chmod +x /usr/sbin/policy-rc.d
        sed -i s/{old}/{new}/ /etc/apt/sources.list; apt-get update --error-on=any
        {script}
        rm /usr/sbin/policy-rc.d
    """
    run_here(["unshare", "--pid", "--fork", "--mount-proc", f"--root={root}", "sh", "-ec", whole])


def _own_date_checks() -> list[str]:
    """Return how this machine's apt checks the dates of its mirror, which mmdebstrap would not know. Those
    who use a snapshot of Debian have changed that."""
    settings = run_here(["apt-config", "dump", "Acquire::Check-Valid-Until", "Acquire::Check-Date"])
    return [f"--aptopt={line}" for line in settings.splitlines()]


def _own_mirror() -> list[str]:
    """Return where this machine gets Debian; nothing, for mmdebstrap's default, if it runs something else."""
    release = platform.freedesktop_os_release()
    if release["ID"] != "debian":
        return []
    listing = ["apt-get", "indextargets", "--no-release-info", "--format=$(REPO_URI)"]
    found = run_here([*listing, f"Release: {release['VERSION_CODENAME']}", "Component: main"]).split()
    # mmdebstrap takes neither a list of mirrors nor a CD.
    return [uri for uri in found if uri.startswith(("http://", "https://"))][:1]


if __name__ == "__main__":
    try:
        print(provide_system())
    except H9sError as error:
        sys.exit(f"error: {error.message}")
