"""The rules of h9s in firewalld: two policies of its own.

h9s uses policies rather than a zone. A sender can be in only one zone, so a zone for the cluster's machines
would take them out of the administrator's zone, with all that it allows and forbids. A policy adds to every
zone. With a positive priority it comes after the zone's own rules, so those still apply.
"""

from __future__ import annotations

import asyncio
import re
import shlex
import tempfile
from collections.abc import Awaitable, Hashable, Iterator
from pathlib import Path
from typing import Any

from h9s.machine.firewall.firewall import Applied, Difference, Run, change_times
from h9s.machine.firewall.needs import Needs, Opening, PortRange, port_range

_INPUT, _FORWARD = "h9s-input", "h9s-forward"
_EGRESS_ZONES = {_INPUT: "HOST", _FORWARD: "ANY"}
_POLICY = """\
<?xml version="1.0" encoding="utf-8"?>
<policy priority="100" target="CONTINUE">
  <description>Kept by h9s, which removes rules that others add here.</description>
  <ingress-zone name="ANY"/>
  <egress-zone name="{egress}"/>
</policy>
"""
#: The pods' bridge, overlay and tunnel. An interface that no zone names belongs to the default zone, but
#: firewalld 2 applies no policy between two such interfaces. So h9s names them in that zone.
_DEVICES = ("interface=h9s-+", "interface=h9v-+", "interface=h9w-+")
#: firewalld has a running and a saved configuration, each with its own command. h9s changes both.
_RUNTIME = ("firewall-cmd",)
_PERMANENT = ("firewall-cmd", "--permanent")
#: The lists of a zone or a policy, and their names in options such as --add-port.
_LISTS = {
    "interfaces": "interface",
    "sources": "source",
    "services": "service",
    "ports": "port",
    "protocols": "protocol",
    "source-ports": "source-port",
    "icmp-blocks": "icmp-block",
    "forward-ports": "forward-port",
    "rich rules": "rich-rule",
}
_SWITCHES = ("masquerade", "forward", "icmp-block-inversion")
#: Matches a setting that opens ports, as `settings_in` returns it: `port=80/tcp`, `service=http` or
#: `service=https`, or a rich rule that opens the same to a `source`.
_OPENS = re.compile(
    r'(?:port=|service=|rich-rule=.* source .* (?:port port|service name)=")'
    r'(?P<ports>[\d-]+|https?)(?:(?:/|" protocol=")(?P<protocol>\w+))?(?:".* accept.*)?'
)
_WEB_PORTS = {"http": "80", "https": "443"}


def rules_for(needs: Needs) -> dict[str, list[str]]:
    """Return the rich rules of each policy, as firewalld prints them."""
    inward = []
    for each in needs.openings:
        to = f' destination address="{each.destination}"' if each.destination else ""
        # A rule without a source matches anyone.
        senders = [""] if each.sources is None else [_match("source", one) for one in each.sources]
        for who in senders:
            inward += [
                f'rule{who}{to} port port="{port}" protocol="{each.protocol}" accept'
                for port in each.port_words()
            ]
    sides = ("source", "destination") if needs.forwarded else ()
    onward = [f"rule{_match(side, needs.forwarded)} accept" for side in sides]
    return {_INPUT: list(dict.fromkeys(inward)), _FORWARD: onward}


def _match(side: str, address: str) -> str:
    return f' family="{"ipv6" if ":" in address else "ipv4"}" {side} address="{address}"'


def settings_in(listing: str) -> dict[str, list[str]]:
    """Return what each zone or policy has in the output of --list-all-zones or --list-all-policies, as the
    ends of options: "port=80/tcp" for --add-port=80/tcp."""
    by_name: dict[str, list[str]] = {}
    settings: list[str] = []
    key = ""
    # A line that is not indented begins a zone or a policy. Its "key: values" lines are indented with spaces.
    # A line that begins with a tab is one more value of the last key.
    for line in filter(str.strip, listing.splitlines()):
        if not line[0].isspace():
            settings = by_name.setdefault(line.split()[0], [])
        elif line.startswith("\t"):
            if key in _LISTS:
                settings.append(f"{_LISTS[key]}={line.strip()}")
        else:
            key, _, values = line.strip().partition(":")
            if key in _LISTS:
                settings += [f"{_LISTS[key]}={value}" for value in values.split()]
            elif key in _SWITCHES and values.strip() == "yes":
                settings.append(key)
    return by_name


def limited_ports(zones: str) -> Iterator[PortRange]:
    """Yield the ports that the zones of this listing open to chosen senders."""
    for settings in settings_in(zones).values():
        has_sources = any(each.startswith("source=") for each in settings)
        for found in filter(None, map(_OPENS.fullmatch, settings)):
            if has_sources or found[0].startswith("rich-rule="):
                yield found["protocol"] or "tcp", port_range(_WEB_PORTS.get(found["ports"], found["ports"]))


def _narrowed(policies: str, zones: str, needs: Needs) -> Needs:
    """Return the needs in which ports that the administrator restricts are opened only to the cluster's
    members (see `Needs.narrowed`). `policies` and `zones` are listings of the saved configuration."""
    saved = settings_in(policies).get(_INPUT, [])

    def is_open(opening: Opening) -> bool:
        return all(f"rich-rule={rule}" in saved for rule in rules_for(Needs((opening,)))[_INPUT])

    return needs.narrowed(list(limited_ports(zones)), is_open=is_open)


def _zones_of_devices(zones: str) -> dict[str, str]:
    return {
        each: zone for zone, settings in settings_in(zones).items() for each in settings if each in _DEVICES
    }


def _changes(wanted: list[str], present: list[str]) -> tuple[list[str], list[str]]:
    """Return the items that are missing, and those that are surplus."""
    return [each for each in wanted if each not in present], [each for each in present if each not in wanted]


def _rule_changes(listing: str, needs: Needs) -> Iterator[tuple[str, list[str], list[str]]]:
    """Yield each policy with the rules that it lacks, and those that it has to lose."""
    policies = settings_in(listing)
    for policy, wanted in rules_for(needs).items():
        settings = (each.partition("=") for each in policies.get(policy, ()))
        missing, surplus = _changes(wanted, [value for key, _, value in settings if key == "rich-rule"])
        # While the needs are incomplete, a rule that looks surplus may be needed.
        yield policy, missing, surplus if needs.is_complete else []


class Firewalld:
    """The `Firewall` that works through the commands of firewalld."""

    name = "firewalld"
    listing = f"firewall-cmd --info-policy {_INPUT}"

    def __init__(self, run: Run, *, etc: Path = Path("/etc/firewalld"), proc: Path = Path("/proc")) -> None:
        self._run = run
        self._files = [etc / "policies" / f"{policy}.xml" for policy in _EGRESS_ZONES]
        self._zones = etc / "zones"
        self._proc = proc
        self._process: Path | None = None

    def stamp(self) -> Hashable | None:
        """Return a value that changes with the saved rules, or None while firewalld is off."""
        if self._process is None or not _is_firewalld(self._process):
            processes = (each for each in self._proc.iterdir() if each.name.isdecimal())
            self._process = next(filter(_is_firewalld, processes), None)
        if self._process is None:
            return None
        return self._process, change_times([*self._files, *sorted(self._zones.glob("*.xml"))])

    async def compare(self, needs: Needs) -> Difference:
        """Return what `apply` would change."""
        running, saved, zones = await self._read()
        changes = list(_rule_changes(running, _narrowed(saved, zones, needs)))
        devices = await self._unnamed_devices(_RUNTIME, needs)
        return Difference(
            missing=(*(rule for _, missing, _ in changes for rule in missing), *devices),
            surplus=tuple(rule for _, _, surplus in changes for rule in surplus),
        )

    async def apply(self, needs: Needs) -> Applied:
        """Make the rules of h9s what is needed, now and after a reboot."""
        running, saved, zones = await self._read()
        needs = _narrowed(saved, zones, needs)
        done, named = await _together(self._save_rules(saved, needs), self._name_devices(zones, needs))
        done += named
        if _EGRESS_ZONES.keys() <= settings_in(running).keys():
            done += await self._set_rules(_RUNTIME, running, needs)
        else:
            # A new policy takes effect only with a reload.
            await self._reload()
            done.append("reload")
        return Applied(needs, tuple(dict.fromkeys(done)))

    async def withdraw(self) -> bool:
        """Remove all rules of h9s, and return whether there were any."""
        is_on = self.stamp() is not None
        saved = [file.stem for file in self._files if file.exists()]
        command = _PERMANENT if is_on else ("firewall-offline-cmd",)
        if saved:
            await self._remove_devices(command)
        if saved and is_on:
            await self._remove_devices(_RUNTIME)
        for policy in saved:
            await self._run([*command, f"--delete-policy={policy}"])
        for file in self._files:
            # firewalld keeps a copy of whatever it changes.
            file.with_suffix(".xml.old").unlink(missing_ok=True)
        if is_on and _EGRESS_ZONES.keys() & set((await self._run([*_RUNTIME, "--get-policies"])).split()):
            await self._reload()
            return True
        return bool(saved)

    async def _read(self) -> tuple[str, str, str]:
        """List the running policies, the saved policies and the saved zones.

        No command lists all three. To restrict a port, an administrator adds a rule to a zone, removes ours
        from the policy, and reloads. The listings are read in the opposite order, so if they show one of
        these steps, they also show the earlier ones.
        """
        return (
            await self._run([*_RUNTIME, "--list-all-policies"]),
            await self._run([*_PERMANENT, "--list-all-policies"]),
            await self._run([*_PERMANENT, "--list-all-zones"]),
        )

    async def _save_rules(self, saved: str, needs: Needs) -> list[str]:
        done = []
        for policy in sorted(_EGRESS_ZONES.keys() - settings_in(saved).keys()):
            await self._create(policy)
            done.append(f"new policy {policy}")
        return done + await self._set_rules(_PERMANENT, saved, needs)

    async def _name_devices(self, saved_zones: str, needs: Needs) -> list[str]:
        """Add the pods' devices to the default zone, in the saved and in the running configuration, unless a
        zone has them. Return what was done."""
        done = []
        for command, zones in ((_PERMANENT, saved_zones), (_RUNTIME, "")):
            if devices := await self._unnamed_devices(command, needs, zones):
                await self._run([*command, *(f"--add-{each}" for each in devices)])
                done.append(f"add {', '.join(devices)} to the default zone")
        return done

    async def _unnamed_devices(self, command: tuple[str, ...], needs: Needs, zones: str = "") -> list[str]:
        """Return the devices of h9s that no zone names yet; the administrator may move them to another zone.
        The zones are listed unless they are given."""
        if not needs.forwarded:
            return []
        zones = zones or await self._run([*command, "--list-all-zones"])
        named = _zones_of_devices(zones)
        return [each for each in _DEVICES if each not in named]

    async def _remove_devices(self, command: tuple[str, ...]) -> None:
        for device, zone in _zones_of_devices(await self._run([*command, "--list-all-zones"])).items():
            await self._run([*command, f"--zone={zone}", f"--remove-{device}"])

    async def _create(self, policy: str) -> None:
        with tempfile.NamedTemporaryFile("w", suffix=".xml", encoding="utf-8") as file:
            file.write(_POLICY.format(egress=_EGRESS_ZONES[policy]))
            file.flush()
            await self._run([*_PERMANENT, f"--new-policy-from-file={file.name}", f"--name={policy}"])

    async def _set_rules(self, command: tuple[str, ...], listing: str, needs: Needs) -> list[str]:
        done = []
        for policy, missing, surplus in _rule_changes(listing, needs):
            for verb, rules in (("add", missing), ("remove", surplus)):
                if rules:
                    options = [f"--{verb}-rich-rule={rule}" for rule in rules]
                    await self._run([*command, f"--policy={policy}", *options])
                    done += [f"{verb} {shlex.quote(rule)}" for rule in rules]
        return done

    async def _reload(self) -> None:
        """Reload firewalld, and then repeat what the administrator has changed without --permanent. A reload
        forgets that, and it may be the rule by which they are logged in."""
        before = await self._running_settings()
        await self._run([*_RUNTIME, "--reload"])
        after = await self._running_settings()
        changes = {owner: _changes(before[owner], after[owner]) for owner in before if owner in after}
        # Removals come first, because an interface or a source can be in one zone only.
        for owner, (_, returned) in changes.items():
            for setting in returned:
                await self._run([*_RUNTIME, owner, f"--remove-{setting}"])
        for owner, (lost, _) in changes.items():
            for setting in lost:
                await self._run([*_RUNTIME, owner, f"--add-{setting}"])

    async def _running_settings(self) -> dict[str, list[str]]:
        """Return the running settings of each zone and policy, by the option that selects it."""
        listings = (self._run([*_RUNTIME, f"--list-all-{kind}"]) for kind in ("zones", "policies"))
        zones, policies = map(settings_in, await _together(*listings))
        return {
            # Docker fills its zone again by itself.
            **{f"--zone={name}": found for name, found in zones.items() if name != "docker"},
            **{f"--policy={name}": found for name, found in policies.items() if name not in _EGRESS_ZONES},
        }


async def _together(*work: Awaitable[Any]) -> list[Any]:
    """Run commands at the same time, because each firewall-cmd spends most of its time starting. A failure is
    raised once all have ended."""
    tasks = [asyncio.ensure_future(each) for each in work]
    await asyncio.gather(*tasks, return_exceptions=True)
    return [task.result() for task in tasks]


def _is_firewalld(process: Path) -> bool:
    """Return whether the process is the firewalld of this machine, and not of a container."""
    try:
        name = (process / "comm").read_bytes()
        return name == b"firewalld\n" and (process / "ns/net").samefile(process.parent / "self/ns/net")
    except OSError:
        # It has ended.
        return False
