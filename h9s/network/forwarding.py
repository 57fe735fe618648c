"""Adds iptables rules that let the kernel forward a cluster's packets although the Docker Engine runs.

The engine drops all forwarded packets but its own. Our rules come after its jump to DOCKER-USER, so that
the administrator's rules in that chain apply first. Our rules are marked with a comment, and rules without
that comment are never changed.
"""

from __future__ import annotations

import itertools
import os
import shlex
import shutil
from ipaddress import IPv4Network

from h9s.errors import H9sError
from h9s.programs.runner import run_to_end

_SYSTEM_PATH = "/usr/sbin:/sbin"
_TIMEOUT_SECONDS = 10.0


class ForwardingError(H9sError):
    """`iptables` has failed. The message is its own."""


def corrections(listing: str, *, networks: tuple[IPv4Network, ...], comment: str) -> list[list[str]]:
    """Return the `iptables` arguments that are still needed to forward packets from and to the networks.

    The arguments also remove our rules from wrong places. `listing` is the output of `iptables -S`.
    """
    lines = _lines(listing)
    chain = [line[2:] for line in lines if line[:2] == ["-A", "FORWARD"]]
    jumps = [number for number, rule in enumerate(chain, 1) if rule == ["-j", "DOCKER-USER"]]
    if ["-N", "DOCKER-USER"] not in lines and ["-P", "FORWARD", "DROP"] not in lines:
        # There is no Docker, and the chain's policy does not drop packets.
        return []
    # Rules are counted from 1. Without a jump, ours go to the top of the chain.
    jump_position = jumps[0] if jumps else 0
    rules = [
        [flag, str(network), "-m", "comment", "--comment", comment, "-j", "ACCEPT"]
        for network in networks
        for flag in ("-s", "-d")
    ]
    added = [
        ["-I", "FORWARD", str(jump_position + 1), *rule]
        for rule in rules
        if rule not in chain[jump_position:]
    ]
    # Our rules before the jump are deleted. By then the same rule also exists after the jump, but iptables
    # deletes only the first of two equal rules.
    early = [["-D", "FORWARD", *rule] for rule in chain[:jump_position] if rule in rules]
    # Older versions of h9s put their rules into DOCKER-USER.
    in_other_chains = [rule for rule in present(listing, comment=comment) if rule[1] != "FORWARD"]
    return added + early + in_other_chains


def present(listing: str, *, comment: str) -> list[list[str]]:
    """Return the `iptables` arguments that remove all rules with the comment."""
    lines = _lines(listing)
    return [
        ["-D", *line[1:]] for line in lines if line[:1] == ["-A"] and ["--comment", comment] in _pairs(line)
    ]


def allow(*networks: IPv4Network, comment: str) -> None:
    """Allow forwarding from and to the networks, in this thread's network namespace.

    The call blocks. Raises ForwardingError.
    """
    if (program := _program()) is not None:
        for arguments in corrections(_run(program, "-S"), networks=networks, comment=comment):
            _run(program, *arguments)


def withdraw(*, comment: str) -> None:
    """Remove all rules with the comment. The call blocks. Raises ForwardingError."""
    if (program := _program()) is not None:
        for arguments in present(_run(program, "-S"), comment=comment):
            _run(program, *arguments)


def _program() -> str | None:
    """Return the path of `iptables`, or None if it is not installed, so that there are no rules."""
    return shutil.which("iptables", path=f"{os.environ.get('PATH', '')}:{_SYSTEM_PATH}")


def _run(program: str, *arguments: str) -> str:
    return run_to_end([program, "-w", *arguments], error=ForwardingError, seconds=_TIMEOUT_SECONDS)


def _lines(listing: str) -> list[list[str]]:
    """Return the words of each line; a line that cannot be parsed is ignored: it is not ours."""
    found = []
    for line in listing.splitlines():
        try:
            found.append(shlex.split(line))
        except ValueError:
            continue
    return found


def _pairs(words: list[str]) -> list[list[str]]:
    return [list(pair) for pair in itertools.pairwise(words)]
