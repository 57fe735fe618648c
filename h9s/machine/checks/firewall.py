"""Finds a firewall that is on and lacks what the cluster needs."""

from __future__ import annotations

from collections.abc import Iterator

from h9s.diagnosis.verdict import Verdict, fault, warning
from h9s.errors import H9sError
from h9s.machine.checks.finding import Check
from h9s.machine.checks.machine_files import MachineFiles
from h9s.machine.firewall.commands import active_firewalls, ask_needs, this_machine
from h9s.machine.firewall.firewall import Difference

_ANSWER_SECONDS = 3.0
_RULES_SHOWN = 3


async def examine_firewalls(files: MachineFiles) -> list[Check]:
    """Return a check for each firewall that is on. A machine that belongs to no cluster gets none."""
    if files.identity is None or files.client is None:
        return []
    checks = []
    for firewall in active_firewalls():
        summary = "has the rules that the cluster needs"
        findings: tuple[Verdict, ...] = ()
        try:
            machine = this_machine(files.identity, files.settings)
            needs = await ask_needs(machine, files.layout, seconds=_ANSWER_SECONDS)
            if not files.settings.manage_firewall:
                summary = (
                    f"is enabled, and is not managed by h9s; it must allow {'; '.join(needs.describe())}"
                )
            else:
                findings = tuple(firewall_findings(firewall.name, await firewall.compare(needs)))
                if not needs.is_complete:
                    summary += ", according to the servers that have responded"
        except H9sError as error:
            remedy = "allow what docs/networking/firewalls.md lists, and set `manageFirewall: false`"
            findings = (fault(f"{firewall.name} is enabled, but {error.message}", remedy),)
        checks.append(Check(firewall.name, summary, findings))
    return checks


def firewall_findings(name: str, difference: Difference) -> Iterator[Verdict]:
    """Judge the rules of a firewall that h9s manages."""
    if missing := difference.missing:
        more = f" and {len(missing) - _RULES_SHOWN} more" if len(missing) > _RULES_SHOWN else ""
        yield fault(
            f"{name} is enabled but is missing "
            f"{', '.join(f'`{rule}`' for rule in missing[:_RULES_SHOWN])}{more}",
            "h9s adds its rules within seconds while it is running; if it does not, `journalctl --unit h9s` "
            "shows why",
        )
    for rule in difference.overruled:
        yield warning(
            f"your rule `{rule}` blocks traffic that the cluster needs",
            "delete it, unless earlier rules already allow every machine that needs this traffic",
        )
