"""Finds out what a machine has, with a shell script that needs neither Python nor h9s and changes nothing."""

from __future__ import annotations

from base64 import b64decode
from collections import defaultdict
from collections.abc import Mapping
from dataclasses import dataclass, field
from ipaddress import IPv4Interface
from typing import Any, NamedTuple

import yaml

from h9s.errors import CommandError
from h9s.machine.installation import NEWEST_PYTHON, OLDEST_PYTHON, Installation
from h9s.machine.launchers import DIGEST_FILE, SYSTEM_PYTHON
from h9s.machine.setup.packages import PROGRAMS, System
from h9s.machine.systemd import SERVICE
from h9s.machine_parts.layout import Layout

_OTHER_PYTHONS = [f"/usr/bin/python3.{minor}" for minor in range(NEWEST_PYTHON[1], OLDEST_PYTHON[1] - 1, -1)]
_DESCRIBE_PYTHON = (
    "import sys, importlib.util as u; print(sys.version_info[1], u.find_spec(sys.argv[1]) is not None)"
)
#: The state of a listening socket in /proc/net/tcp, where all numbers are hexadecimal.
_LISTENING = "0A"
#: Each line of its output is `NAME=VALUE`.
SCRIPT = f"""
[ ! -e /etc/os-release ] || . /etc/os-release
echo "name=$PRETTY_NAME"
echo "distribution=$ID"
echo "like=$ID_LIKE"
echo "release=$VERSION_ID"
echo "architecture=$(uname -m)"
echo "bits=$(getconf LONG_BIT)"
echo "host_name=$(uname -n)"
echo "boot_id=$(cat /proc/sys/kernel/random/boot_id)"
echo "free_kib=$(df -Pk /var/lib | tail -n 1 | tr -s ' ' | cut -d ' ' -f 4)"
[ ! -d /run/systemd/system ] || echo flag=systemd
grep -qsw memory /sys/fs/cgroup/cgroup.controllers || [ -d /sys/fs/cgroup/memory ] || echo flag=no-memory
[ ! -e /snap/bin/docker ] || echo flag=snap
! grep -qs Y /sys/module/apparmor/parameters/enabled || echo flag=apparmor
! systemctl is-enabled --quiet {SERVICE} 2>/dev/null || echo flag=service
[ -z "$(dpkg --audit 2>/dev/null)" ] || echo flag=unconfigured
cat /proc/net/tcp /proc/net/tcp6 2>/dev/null | while read -r _ address _ state _; do
  [ "$state" != {_LISTENING} ] || echo "port=${{address#*:}}"
done
ip -4 -oneline address show scope global 2>/dev/null | while read -r _ _ _ address _; do
  echo "address=$address"
done
for program in {" ".join(PROGRAMS)}; do
  ! command -v "$program" >/dev/null || echo "program=$program"
done
for python in {SYSTEM_PYTHON} {" ".join(_OTHER_PYTHONS)}; do
  [ ! -x "$python" ] || echo "python=$python $("$python" -I -c '{_DESCRIBE_PYTHON}' ensurepip)"
done
echo "digest=$(cat {Installation.folder}/current/{DIGEST_FILE} 2>/dev/null)"
echo "identity=$(base64 -w0 {Layout().identity} 2>/dev/null)"
echo "configuration=$(base64 -w0 {Layout().configuration} 2>/dev/null)"
[ ! -e {Layout().identity} ] || echo "version=$(h9s --version 2>/dev/null)"
"""


class Python(NamedTuple):
    """An interpreter of a machine, and whether it can create virtual environments."""

    path: str
    version: tuple[int, int]
    has_venv: bool


@dataclass(frozen=True)
class Facts:
    """What one machine has. `destination` is its name for ssh."""

    destination: str
    system: System
    architecture: str = "x86_64"
    boot_id: str = ""
    free_bytes: int = 0
    has_systemd: bool = True
    has_docker_snap: bool = False
    has_memory_cgroup: bool = True
    #: The TCP ports at which a program listens.
    ports: frozenset[int] = frozenset()
    #: Its IPv4 addresses. It seems to have none if it lacks the program `ip`.
    addresses: tuple[IPv4Interface, ...] = ()
    pythons: tuple[Python, ...] = ()
    #: The digest of the wheel that its h9s was installed from; "" if there is none.
    digest: str = ""
    #: These three are "" unless it belongs to a cluster.
    role: str = ""
    cluster_id: str = ""
    version: str = ""
    node_name: str = ""
    #: The content of its config.yaml.
    configuration: Mapping[str, Any] = field(default_factory=dict)
    has_service: bool = False

    @property
    def is_set_up(self) -> bool:
        """Whether it belongs to a cluster, and starts h9s at boot."""
        return bool(self.role) and self.has_service

    @property
    def python(self) -> Python | None:
        """The first of its interpreters that h9s works with. The system's own comes first."""
        return next((each for each in self.pythons if OLDEST_PYTHON <= each.version <= NEWEST_PYTHON), None)


def parse_facts(destination: str, output: str) -> Facts:
    """Read the output of `SCRIPT`. Raises CommandError if a file of h9s on the machine is damaged."""
    values: dict[str, list[str]] = defaultdict(list)
    for line in output.splitlines():
        name, _, value = line.partition("=")
        values[name].append(value)

    def single(name: str) -> str:
        return "".join(values[name])

    flags = values["flag"]
    identity = _mapping(single("identity"), path=Layout().identity)
    configuration = _mapping(single("configuration"), path=Layout().configuration)
    return Facts(
        destination,
        System(
            name=single("name") or "an unknown system",
            distribution=single("distribution"),
            like=tuple(single("like").split()),
            release=single("release"),
            programs=frozenset(values["program"]),
            uses_apparmor="apparmor" in flags,
            has_unconfigured_packages="unconfigured" in flags,
        ),
        # Raspberry Pi OS can have a 64-bit kernel below a 32-bit system.
        architecture=single("architecture") + (" with 32-bit programs" if single("bits") == "32" else ""),
        boot_id=single("boot_id"),
        free_bytes=int(single("free_kib")) * 1024,
        has_systemd="systemd" in flags,
        has_docker_snap="snap" in flags,
        has_memory_cgroup="no-memory" not in flags,
        ports=frozenset(int(each, 16) for each in values["port"]),
        addresses=tuple(map(IPv4Interface, values["address"])),
        pythons=tuple(_python(*words) for each in values["python"] if len(words := each.split()) == 3),
        digest=single("digest"),
        role=str(identity.get("role", "")),
        cluster_id=str(identity.get("clusterId", "")),
        version=single("version").rpartition(" ")[2],
        node_name=str(
            identity.get("nodeName") or configuration.get("nodeName") or single("host_name").lower()
        ),
        configuration=configuration,
        has_service="service" in flags,
    )


def _python(path: str, minor: str, has_venv: str) -> Python:
    return Python(path, (3, int(minor)), has_venv == "True")


def _mapping(encoded: str, *, path: object) -> Mapping[str, Any]:
    try:
        document = yaml.safe_load(b64decode(encoded)) or {}
    except yaml.YAMLError as error:
        raise CommandError(f"{path} is not valid YAML: {error}") from error
    if not isinstance(document, dict):
        raise CommandError(f"{path}: expected a mapping, found {type(document).__name__}")
    return document
