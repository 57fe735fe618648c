"""Hands out the values of a project, and collects the warnings about them.

The conversion *takes* each key that it converts. A key that nothing has taken is named in a warning, so
none is ignored silently, not even one that a later Compose specification adds.

Users see two kinds of warnings. A *note* (`Keys.note`) says that something works differently than in
Docker. A *loss* (`Keys.lose`) says that something does not work here, and is shown as a lost function.
"""

from __future__ import annotations

import math
import re
from collections.abc import Iterator, Sequence
from typing import Any

from h9s.compose.conversion.notes import Note, summarize
from h9s.compose.project import KeyPath, Model, Places
from h9s.compose.reading.short_syntax import boolean, text_of
from h9s.errors import InvalidError
from h9s.syntax.durations import parse_duration
from h9s.syntax.suggestions import suggestion

_SIZE = re.compile(r"([0-9]{1,18}(?:\.[0-9]+)?|\.[0-9]+) ?(?:([kmgtp])i?)?b?", re.IGNORECASE)
_WEEKS = re.compile(r"^([0-9]{1,9})w")
_LARGEST = 2**31 - 1

_ADDRESSES = "the cluster chooses the addresses of pods"
_LIMITS = "only CPU and memory can be limited"
#: Why a key has no effect. Keys that are not listed get a general reason.
_REASONS = {
    "develop": "it is for docker compose watch",
    "external_links": "reach a service of another stack by its name on a shared network, or as SERVICE.STACK",
    "logging": "logs stay on the node, for howbectl logs",
    "max_attempts": "containers are restarted without a limit, with a growing delay",
    "network_mode": (
        "the container has its own network, and its traffic does not go through another container"
    ),
    "rollback_config": "a rollback follows update_config",
    "selinux": "with :z or :Z, paths on a machine are not relabelled for SELinux",
    **dict.fromkeys(("ipam", "ipv4_address", "ipv6_address", "link_local_ips", "mac_address"), _ADDRESSES),
    **dict.fromkeys(("blkio_config", "pids", "pids_limit", "memswap_limit", "mem_swappiness"), _LIMITS),
    **dict.fromkeys(("uid", "gid"), "the file belongs to root, and every user in the container can read it"),
}
#: The values with which a key asks for what a container gets anyway, as `text_of` writes them. They need no
#: warning, and neither does an empty text, which is what a variable without a value leaves.
_DEFAULTS = {
    "cgroup": ("private",),
    "com.docker.network.bridge.default_bridge": ("false",),
    "com.docker.network.bridge.enable_icc": ("true",),
    "com.docker.network.bridge.enable_ip_masquerade": ("true",),
    "com.docker.network.bridge.host_binding_ipv4": ("0.0.0.0",),
    "com.docker.network.enable_ipv6": ("false",),
    "cpu_shares": ("0", "1024"),
    "enable_ipv4": ("true",),
    "enable_ipv6": ("false",),
    "interface_name": ("eth0",),
    "isolation": ("default",),
    "recursive": ("enabled",),
    "runtime": ("runc", "io.containerd.runc.v2"),
    # Without quotes, YAML reads 0022 as the number 18.
    "umask": ("18", "022", "0022", "0o22", "0o022"),
    "use_service_name_alias": ("true",),
    "userns_mode": ("host",),
    **dict.fromkeys(("mem_swappiness", "pids", "pids_limit"), ("-1",)),
    **dict.fromkeys(
        ("cpu_count", "cpu_percent", "cpu_period", "cpu_quota", "cpu_rt_period", "cpu_rt_runtime"), ("0",)
    ),
    **dict.fromkeys(("gw_priority", "memswap_limit", "oom_score_adj", "priority"), ("0",)),
}
#: Keys that a program hardly misses if they are ignored. Their warnings come last.
_HARMLESS = {
    *("annotations", "attach", "cache_from", "cache_to", "develop", "isolation", "labels", "logging"),
    *("monitor", "no_cache_filter", "provenance", "rollback_config", "sbom", "selinux"),
}
#: Keys without which a service still does all its work. Any other that is ignored counts as a lost function.
_MINOR = {
    *(
        "blkio_config",
        "cpu_count",
        "cpu_percent",
        "cpu_period",
        "cpu_quota",
        "cpu_shares",
        "cpuset",
        "cgroup_parent",
    ),
    *(
        "mem_swappiness",
        "memswap_limit",
        "oom_kill_disable",
        "oom_score_adj",
        "pids",
        "pids_limit",
        "storage_opt",
    ),
    *(
        "delay",
        "max_attempts",
        "max_failure_ratio",
        "restart",
        "restart_policy",
        "start_interval",
        "update_config",
        "window",
    ),
    *("domainname", "external_links", "gid", "gw_priority", "ipam", "priority", "uid"),
}
_LAST_RESORT = "if a service needs it, keep that service on plain Docker"
#: What to do about a lost function, by its key. Keys that are not listed get `_LAST_RESORT`.
_ADVICE = {
    "driver": "for an address in your own network, publish the ports or use network_mode: host",
    "enable_ipv6": "pods have only IPv4, unless they use network_mode: host",
    "models": "run the model server as a service, and give this service its address in a variable",
    "umask": "set it in the command, as in sh -c 'umask 027 && exec PROGRAM'",
    "network_mode": "put both services into one stack, and use service:NAME",
    **dict.fromkeys(
        ("ipv4_address", "ipv6_address"), "let others use the service's name, or a published port"
    ),
}


class Keys:
    """A mapping of the project. Methods raise InvalidError, with the place, for a value that is wrong.

    `path` is the keys that lead to this mapping, and `places` finds where a path is in the Compose files.
    """

    def __init__(self, values: Model, path: KeyPath, places: Places) -> None:
        self.path = path
        self._values = values
        self._places = places
        #: The keys that count as converted.
        self._taken: set[str] = set()
        #: The results of `section` and `entries`. They are kept, so that their warnings can be collected.
        self._children: dict[KeyPath, Keys] = {}
        self._notes: list[Note] = []

    def __contains__(self, key: str) -> bool:
        return self._values.get(key) is not None

    def __iter__(self) -> Iterator[str]:
        return iter(self._values)

    def peek(self, key: str) -> Any:
        """Return the value, without taking it."""
        return self._values.get(key)

    def peek_all(self) -> Model:
        """Return the whole mapping, without taking anything."""
        return self._values

    def take(self, key: str, default: Any = None) -> Any:
        """Return the value, which now counts as converted."""
        self._taken.add(key)
        return self._values[key] if key in self else default

    def accept(self, key: str, *harmless: object) -> None:
        """Take the key if its value is one of `harmless`: the values that need no warning."""
        if self.peek(key) in harmless:
            self.take(key)

    def section(self, key: str) -> Keys:
        """Return the mapping under the key; an empty one if there is none."""
        return self._child((key,), self.take(key, {}))

    def entries(self, key: str) -> list[Keys]:
        """Return the mappings in the list under the key."""
        return [self._child((key, index), entry) for index, entry in enumerate(self.take(key, ()))]

    def boolean(self, key: str) -> bool:
        written = self.take(key, False)
        value = boolean(written)
        if value is None:
            raise self.error(key, f"expected true or false, got {str(written).lower()!r}")
        return value

    def number(self, key: str, default: float = 0) -> float:
        value = self.take(key, default)
        try:
            number = float(value)
        except ValueError:
            number = math.nan
        if not 0 <= number <= _LARGEST:
            raise self.error(key, f"expected a number from 0 to {_LARGEST}, got {value!r}")
        return number

    def integer(self, key: str, default: int = 0) -> int:
        number = self.number(key, default)
        if not number.is_integer():
            raise self.error(key, f"expected a whole number, got {number:g}")
        return int(number)

    def seconds(self, key: str, default: int = 0) -> int:
        """Return a duration, rounded up."""
        try:
            seconds = parse_duration(
                _WEEKS.sub(lambda it: f"{7 * int(it[1])}d", self.take(key, str(default)))
            )
        except ValueError as error:
            raise self.error(key, str(error)) from error
        if not 0 <= seconds <= _LARGEST:
            raise self.error(key, "the duration is negative, or too long")
        return math.ceil(seconds)

    def size(self, key: str) -> str:
        """Return a number of bytes as a quantity such as `512Mi`, or "" if it is missing or 0."""
        try:
            return quantity_of(str(self.take(key, 0)))
        except ValueError as error:
            raise self.error(key, str(error)) from error

    def choice(self, key: str, allowed: Sequence[str]) -> str:
        """Take a value that must be one of `allowed`. The default is the first."""
        value = str(self.take(key) or allowed[0])
        if value not in allowed:
            raise self.error(key, f"must be one of {', '.join(allowed)}{suggestion(value, allowed)}")
        return value

    def error(self, key: str, message: str) -> InvalidError:
        """Return an error about a key, or about the whole mapping if the key is ""."""
        return self._places.error(self._path_of(key), message)

    def note(self, key: str, message: str, *, about: str = "", harmless: bool = False) -> None:
        """Take the key, and warn that it works otherwise than in Docker.

        Equal messages share a line, so what differs from case to case, such as a path, belongs in `about`.
        Warnings that are `harmless` come last.
        """
        self._taken.add(key)
        self._notes.append(Note(self._path_of(key), message, message, about, harmless))

    def lose(self, key: str, message: str, *, about: str = "") -> None:
        """Take the key, and warn that its function is lost. The message says what to do about it."""
        self._taken.add(key)
        self._notes.append(Note(self._path_of(key), message, message, about, is_loss=True))

    def warnings(self, *, losses: bool = False) -> list[str]:
        """Return one line for each cause among the notes and the keys that nobody took, here and below.

        With `losses` these are the lost functions, and without it all others.
        """
        return summarize((each for each in self._all_notes() if each.is_loss == losses), self._places)

    def _all_notes(self) -> Iterator[Note]:
        """Yield the notes of this mapping and of those below it, and one for each key that was not taken."""
        yield from self._notes
        for key, value in self._values.items():
            if key in self._taken or value in (None, "", [], {}) or text_of(value) in _DEFAULTS.get(key, ()):
                continue
            if key.startswith("x-h9s"):
                message = (
                    "ignored: h9s has only the extension x-h9s-size or x-h9s-pool, on a volume that a "
                    "service mounts, x-h9s-host, on a service, and x-h9s-update, at the top of the file"
                )
                yield Note(self._path_of(key), message, key)
                continue
            # `bind` is left untaken on a mount that is not a host path. There, `:z` has nothing to relabel.
            is_needless_relabel = key == "bind" and value.keys() == {"selinux"}
            if key.startswith("x-") or is_needless_relabel:
                continue
            # A key that is set to false asks for no function, unless its default is another value.
            is_loss = key not in _HARMLESS | _MINOR and (value is not False or key in _DEFAULTS)
            message = f"ignored: {_REASONS.get(key, 'it has no counterpart in h9s')}"
            if is_loss:
                message += f"; {_ADVICE.get(key, _LAST_RESORT)}"
            yield Note(self._path_of(key), message, key, is_harmless=key in _HARMLESS, is_loss=is_loss)
        for child in self._children.values():
            yield from child._all_notes()

    def _path_of(self, key: str) -> KeyPath:
        return (*self.path, key) if key else self.path

    def _child(self, path: KeyPath, values: Model) -> Keys:
        if path not in self._children:
            self._children[path] = Keys(values, (*self.path, *path), self._places)
        return self._children[path]


def quantity_of(text: str) -> str:
    """Return Docker's `512m` or `1.5g` as a quantity, or "" for 0. Raises ValueError."""
    found = _SIZE.fullmatch(text)
    if not found:
        raise ValueError(f"{text!r} is not a size: use a value such as 512m or 2g")
    power = "kmgtp".index(found[2].lower()) + 1 if found[2] else 0
    count = int(float(found[1]) * 1024**power)
    for unit, shift in (("Gi", 30), ("Mi", 20), ("Ki", 10), ("", 0)):
        if count and count % (1 << shift) == 0:
            return f"{count >> shift}{unit}"
    return ""
