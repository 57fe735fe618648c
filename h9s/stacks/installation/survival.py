"""Decides whether each stack would keep working if its machine failed.

1. The rules in `service_ties.py` and `data_ties.py` find each stack's own *ties*, and the *remedies*, which
   are commands that remove a tie.
2. A stack also depends on the stacks that it needs (`dependencies.py`), and on those that they need in
   order to serve it.
3. It is TIED if one of all these stacks has a tie, or is refused and so stays with Docker. Otherwise it
   survives AFTER_COMMANDS if one of them has a remedy. Otherwise it SURVIVES.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from h9s._pb.services_pb2 import Service
from h9s.stacks.installation.data_ties import find_data_ties
from h9s.stacks.installation.dependencies import PROXY, SERVICE, SIGN_IN, Need
from h9s.stacks.installation.findings import Candidate, Circumstances, Remedy, Tie
from h9s.stacks.installation.service_ties import find_service_ties

SURVIVES, AFTER_COMMANDS, TIED = "survives", "after-commands", "tied"
#: For each role of a needed stack, which of its own needs matter to those that need it. A database serves its
#: clients without the proxy in front of its web page, and a proxy works without its dashboard's sign-in.
_PASSED_ON = {SERVICE: (SERVICE,), PROXY: (SERVICE, PROXY), SIGN_IN: (SERVICE, PROXY, SIGN_IN)}


@dataclass(frozen=True)
class Reliance:
    """A stack that another one needs, directly or not."""

    need: Need
    #: The stack that needs it directly, or "" if that is the judged stack itself.
    through: str
    #: What its own ties and remedies amount to: SURVIVES, AFTER_COMMANDS or TIED.
    verdict: str
    is_refused: bool = False
    remedies: Sequence[Remedy] = ()


@dataclass(frozen=True)
class Survival:
    """Whether a stack would keep working if its machine failed."""

    #: One of SURVIVES, AFTER_COMMANDS and TIED.
    verdict: str
    #: The stack's own ties, remedies and caveats, as in `Findings`.
    ties: Sequence[Tie]
    remedies: Sequence[Remedy]
    caveats: Sequence[str]
    #: The stacks that it needs directly, and those behind them that do not simply survive. What a tied stack
    #: needs is left out, since it cannot change the verdict.
    needs: Sequence[Reliance]

    @property
    def all_remedies(self) -> list[Remedy]:
        """Its own remedies, after those of the stacks that it needs."""
        return [*(remedy for each in reversed(self.needs) for remedy in each.remedies), *self.remedies]


def judge_survival(
    candidates: Sequence[Candidate], needs: Mapping[str, Sequence[Need]], circumstances: Circumstances
) -> dict[str, Survival]:
    """Return the survival of each candidate by its name. A stack that is only in `needs` is refused."""
    open_ports = _open_ports(candidates)
    for candidate in candidates:
        has_images = candidate.stack.name in circumstances.with_loaded_images
        find_service_ties(candidate, has_images=has_images, open_ports=open_ports)
    find_data_ties(candidates, circumstances)

    by_name = {candidate.stack.name: candidate for candidate in candidates}
    survivals = {}
    for name, candidate in by_name.items():
        reliances = _reliances(name, needs, by_name)
        verdicts = {_own_verdict(candidate), *(each.verdict for each in reliances)}
        worst = next(verdict for verdict in (TIED, AFTER_COMMANDS, SURVIVES) if verdict in verdicts)
        own = candidate.findings
        survivals[name] = Survival(worst, own.ties, own.remedies, own.caveats, reliances)
    return survivals


def _open_ports(candidates: Sequence[Candidate]) -> set[int]:
    """Return the ports that the stacks publish on all machines."""
    ports: set[int] = set()
    for candidate in candidates:
        for each in candidate.objects:
            if isinstance(each, Service) and each.spec.type == "LoadBalancer":
                ports.update(port.port for port in each.spec.ports)
    return ports


def _own_verdict(candidate: Candidate) -> str:
    if candidate.findings.ties:
        return TIED
    if candidate.findings.remedies:
        return AFTER_COMMANDS
    return SURVIVES


def _reliances(
    start: str, needs: Mapping[str, Sequence[Need]], candidates: Mapping[str, Candidate]
) -> list[Reliance]:
    """Return `Survival.needs` for a stack, the nearest first. Stacks may need each other in a cycle."""
    reliances: dict[str, Reliance] = {}
    seen: set[tuple[str, str]] = set()
    to_visit = [("", need) for need in needs[start]]
    for through, need in to_visit:
        if need.stack == start or (need.stack, need.role) in seen:
            continue
        seen.add((need.stack, need.role))
        needed = candidates.get(need.stack)
        if needed is None:
            reliances.setdefault(need.stack, Reliance(need, through, TIED, is_refused=True))
            continue
        verdict = _own_verdict(needed)
        if verdict != SURVIVES or not through:
            reliance = Reliance(need, through, verdict, remedies=needed.findings.remedies)
            reliances.setdefault(need.stack, reliance)
        if verdict != TIED:
            to_visit += [
                (need.stack, each) for each in needs[need.stack] if each.role in _PASSED_ON[need.role]
            ]
    return list(reliances.values())
