"""The rules of h9s in ufw: ordinary ones, after the administrator's, with the comment `h9s`.

ufw keeps only one rule for the same packets. Adding a second one replaces the first, even if the first denies
them. So h9s adds no rule for packets that the administrator has a rule for. A rule of h9s whose comment was
changed counts as the administrator's.
"""

from __future__ import annotations

import re
from collections.abc import Hashable, Iterator
from pathlib import Path

from h9s.machine.firewall.firewall import Applied, Difference, Run, change_times
from h9s.machine.firewall.needs import Needs, Opening, PortRange, port_range

_COMMENT = "h9s"
#: The limit of iptables' multiport.
_PORTS_IN_A_RULE = 15
_ADDED = re.compile(
    r"ufw (?P<route>route )?(?P<action>allow|deny|reject|limit) (?:log(?:-all)? )?(?P<packets>.*?)"
    r"(?: comment '(?P<comment>.*)')?"
)
#: Packets of incoming rules: those of anyone, and those of a sender or a device.
_OF_ANYONE = re.compile(r"(?P<ports>[\d,:]+)(?:/(?P<protocol>\w+))?")
_OF_SOME = re.compile(r"(?:from|in on) .*to \S+ port (?P<ports>[\d,:]+)(?: proto (?P<protocol>\w+))?")
_ENABLED = re.compile(r"""^ENABLED=["']?yes""", re.MULTILINE | re.IGNORECASE)


def rules_for(needs: Needs) -> Iterator[str]:
    """Yield the arguments of `ufw` for each rule, as `ufw show added` prints them."""
    for each in needs.openings:
        words = each.port_words(":")
        for first in range(0, len(words), _PORTS_IN_A_RULE):
            ports = ",".join(words[first : first + _PORTS_IN_A_RULE])
            if each.sources is None:
                yield f"allow {ports}/{each.protocol}"
            for source in each.sources or ():
                yield f"allow from {source} to {each.destination or 'any'} port {ports} proto {each.protocol}"
    if needs.forwarded:
        yield f"route allow from {needs.forwarded}"
        yield f"route allow to {needs.forwarded}"


def difference(added: str, needs: Needs) -> Difference:
    """Compare the output of `ufw show added` with the needs."""
    wanted = dict.fromkeys(rules_for(needs))
    present, surplus, overruled = set(), [], []
    for match in filter(None, map(_ADDED.fullmatch, added.splitlines())):
        # Write every rule as if it allowed its packets, so that it equals the wanted rule for the same
        # packets.
        rule = f"{match['route'] or ''}allow {match['packets']}"
        present.add(rule)
        if match["action"] in ("deny", "reject") and rule in wanted:
            overruled.append(match[0])
        elif (match["action"], match["comment"]) == ("allow", _COMMENT) and rule not in wanted:
            surplus.append(rule)
    missing = tuple(rule for rule in wanted if rule not in present)
    return Difference(missing, tuple(surplus) if needs.is_complete else (), tuple(overruled))


def narrowed(added: str, needs: Needs) -> Needs:
    """Return the needs, with the ports that the administrator restricts opened only to the cluster's members.

    `Needs.narrowed` has the exceptions. `added` is the output of `ufw show added`.
    """
    limited: list[PortRange] = []
    for match in filter(None, map(_ADDED.fullmatch, added.splitlines())):
        # The administrator restricts a port by allowing it to some senders, or by denying it to anyone.
        restriction = _OF_SOME if match["action"] in ("allow", "limit") else _OF_ANYONE
        packets = restriction.fullmatch(match["packets"])
        if packets is not None and not match["route"] and match["comment"] != _COMMENT:
            limited += [(packets["protocol"] or "", port_range(each)) for each in packets["ports"].split(",")]

    def is_open(opening: Opening) -> bool:
        rules = rules_for(Needs((opening,)))
        return all(f"ufw {rule} comment '{_COMMENT}'" in added.splitlines() for rule in rules)

    return needs.narrowed(limited, is_open=is_open)


class Ufw:
    """The `Firewall` that works through the command `ufw`."""

    name = "ufw"
    listing = "ufw status"

    def __init__(self, run: Run, *, etc: Path = Path("/etc/ufw")) -> None:
        self._run = run
        self._etc = etc

    def stamp(self) -> Hashable | None:
        """Return a value that changes with the saved rules, or None while ufw is off."""
        try:
            settings = (self._etc / "ufw.conf").read_text(encoding="utf-8", errors="replace")
        except FileNotFoundError:
            return None
        rules = (self._etc / "user.rules", self._etc / "user6.rules")
        return change_times(rules) if _ENABLED.search(settings) else None

    async def compare(self, needs: Needs) -> Difference:
        """Return what `apply` would change."""
        added = await self._read()
        return difference(added, narrowed(added, needs))

    async def apply(self, needs: Needs) -> Applied:
        """Make the rules of h9s what is needed, now and after a reboot."""
        added = await self._read()
        needs = narrowed(added, needs)
        found = difference(added, needs)
        deletions = [rule.replace("allow", "delete allow", 1) for rule in found.surplus]
        for command in (*found.missing, *deletions):
            # With the comment, ufw deletes only a rule that still has it.
            await self._run(["ufw", *command.split(), "comment", _COMMENT])
        return Applied(needs, (*found.missing, *deletions))

    async def withdraw(self) -> bool:
        """Remove all rules of h9s, and return whether there were any."""
        return bool((await self.apply(Needs())).changes)

    async def _read(self) -> str:
        """List the rules, and again if their files changed meanwhile, since ufw overwrites them in place."""
        while True:
            before = self.stamp()
            added = await self._run(["ufw", "show", "added"])
            if self.stamp() == before:
                return added
