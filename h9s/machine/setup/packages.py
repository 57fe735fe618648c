"""Says which of the distribution's packages a machine lacks, and how they are installed. Pure.

A package counts as present if its program is there. So Docker from its own repository is never replaced.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import NamedTuple


class Program(NamedTuple):
    """A program that h9s uses. `package` is its package in Debian and Ubuntu. `description` names it for
    the users of other distributions. Without an optional one, h9s only lacks a feature."""

    package: str
    description: str
    is_optional: bool = False


_FOR_VOLUMES = "for replicated volumes"
PROGRAMS = {
    "dockerd": Program("docker.io", "Docker Engine, enabled and running"),
    "docker": Program("docker-cli", "Docker's command line", is_optional=True),
    "apparmor_parser": Program("apparmor", "apparmor_parser, which Docker needs on this kernel"),
    "nft": Program("nftables", "nftables"),
    "modprobe": Program("kmod", "kmod"),
    "haproxy": Program("haproxy", "HAProxy 2.6 or later, with its own service turned off"),
    "restic": Program("restic", "restic, for backups", is_optional=True),
    "drbdsetup": Program("drbd-utils", f"drbd-utils, {_FOR_VOLUMES}", is_optional=True),
    "dmsetup": Program("dmsetup", f"dmsetup, {_FOR_VOLUMES}", is_optional=True),
    "resize2fs": Program("e2fsprogs", f"e2fsprogs, {_FOR_VOLUMES}", is_optional=True),
    # Without the certificates, neither pip nor Docker can download anything.
    "update-ca-certificates": Program("ca-certificates", "CA certificates"),
}
#: The first release of Debian in which Docker's command line is a package of its own.
_FIRST_WITH_DOCKER_CLI = 13
#: A new machine often installs its updates just now, so both commands wait for apt's locks. `update`
#: cannot do that by itself. It also fails if only one source is broken, when the packages may still be had.
_UPDATE = """\
for attempt in $(seq 180); do
  said=$(apt-get --quiet update 2>&1) && said= && break
  echo "$said" | grep -q "Could not get lock" || break
  sleep 5
done
[ -z "$said" ] || echo "warning: apt-get update has failed: $(echo "$said" | grep -m 1 ^E:)"\
"""
#: The plan shows no removal, so a conflict with a package that is installed has to fail.
_INSTALL = (
    "apt-get --yes --quiet --option DPkg::Lock::Timeout=900 install --no-remove --no-install-recommends"
)


@dataclass(frozen=True)
class System:
    """The operating system of a machine. The first four fields are from its /etc/os-release."""

    name: str
    distribution: str
    like: tuple[str, ...] = ()
    release: str = ""
    #: Those of `PROGRAMS` that it has.
    programs: frozenset[str] = frozenset()
    uses_apparmor: bool = False
    #: Whether an installation of packages was interrupted.
    has_unconfigured_packages: bool = False

    @property
    def is_known(self) -> bool:
        """Whether h9s knows how to install its packages."""
        return not {"debian", "ubuntu"}.isdisjoint({self.distribution, *self.like})


def missing_programs(system: System, *, has_ingress: bool) -> list[Program]:
    """Return the programs that this system needs and does not have."""
    wanted = set(PROGRAMS) - system.programs
    if not has_ingress:
        wanted.discard("haproxy")
    if not system.uses_apparmor:
        wanted.discard("apparmor_parser")
    if "dockerd" not in wanted or not _has_docker_cli_package(system):
        wanted.discard("docker")
    if not system.is_known:
        # Other distributions manage their certificates with other programs.
        wanted.discard("update-ca-certificates")
    return [program for name, program in PROGRAMS.items() if name in wanted]


def _has_docker_cli_package(system: System) -> bool:
    # Debian's unstable and testing suites have no number.
    is_older = system.release.isdecimal() and int(system.release) < _FIRST_WITH_DOCKER_CLI
    return system.distribution == "debian" and not is_older


def install_script(system: System, packages: Sequence[str]) -> str:
    """Return the shell script that installs these packages on a known system."""
    lines = ["export DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1 LC_ALL=C.UTF-8", "exec </dev/null"]
    if system.has_unconfigured_packages:
        # If another installation is still running, this fails and apt-get waits for that one. If it fails
        # for another reason, apt-get fails too, and says why.
        lines.append("dpkg --configure --pending || true")
    lines += [_UPDATE, f"{_INSTALL} {' '.join(packages)}"]
    if "haproxy" in packages:
        # h9s starts its own HAProxy.
        lines.append("systemctl disable --now haproxy")
    return "\n".join(lines)
