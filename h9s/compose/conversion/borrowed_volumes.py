"""Works out which volumes a service has: its own, and those that it borrows with `volumes_from`.

A *lender* is a service that `volumes_from` names. The borrower gets all volumes of its lenders, including
those that they have borrowed themselves. Many chains of services can lead to the same lender, so the
result for each service is cached.
"""

from __future__ import annotations

import posixpath
from dataclasses import dataclass, field
from typing import NamedTuple

from h9s.compose.conversion import volumes
from h9s.compose.conversion.context import Stack
from h9s.compose.conversion.keys import Keys

#: Limits the work, because in a chain of services the number of borrowed volumes grows quadratically.
_MAX_BORROWED = 50_000


class Mount(NamedTuple):
    """An entry of `volumes`, and the service in which it is written."""

    entry: Keys
    owner: str
    is_read_only: bool


class Loan(NamedTuple):
    """The claim with a lender's unnamed volumes. Only the lender's image knows which those are."""

    claim: str
    lender: str
    is_read_only: bool


@dataclass
class Holdings:
    """The volumes of one service. Both fields are in the order in which its pod has them."""

    #: The mounts by their paths in the container.
    mounts: dict[str, Mount] = field(default_factory=dict)
    #: The loans, as an ordered set.
    loans: dict[Loan, None] = field(default_factory=dict)


class BorrowedVolumes:
    """The volumes of the services of one stack. Methods raise InvalidError."""

    def __init__(self, stack: Stack) -> None:
        self._stack = stack
        #: A cache of the results of `of`, by service.
        self._held: dict[str, Holdings] = {}
        #: A cache of what borrowers get, by the lender and by whether the borrower may only read.
        self._offered: dict[tuple[str, bool], Holdings] = {}
        #: How many volumes all services have borrowed so far.
        self._borrowed = 0

    def of(self, name: str) -> Holdings:
        """Return the volumes that a service has.

        For one mount path, a later lender wins, and the service's own entry wins over all.
        """
        if name in self._held:
            return self._held[name]
        keys = self._stack.entry("services", name)
        holdings = Holdings()
        for text in keys.take("volumes_from", ()):
            lender, _, mode = text.partition(":")
            # `container:NAME` names a container of Docker, not a service.
            if lender == "container":
                advice = "ignored: it is not a service of this stack; mount the same host folder in both"
                keys.lose("volumes_from", advice, about=text)
                continue
            offer = self._offer(lender, self.of(lender), is_read_only=mode == "ro")
            holdings.mounts |= offer.mounts
            holdings.loans |= offer.loans
            if not volumes.unnamed_claim(self._stack, lender):
                advice = "its anonymous volumes are not shared, only the others: give them names"
                keys.lose("volumes_from", advice, about=lender)
        self._borrowed += len(holdings.mounts) + len(holdings.loans)
        if self._borrowed > _MAX_BORROWED:
            raise keys.error(
                "volumes_from",
                f"the services borrow more than {_MAX_BORROWED:,} volumes in total: mount them by name",
            )
        for entry in keys.entries("volumes"):
            target = posixpath.normpath(entry.peek("target"))
            holdings.mounts[target] = Mount(entry, name, entry.boolean("read_only"))
        self._held[name] = holdings
        return holdings

    def _offer(self, lender: str, held: Holdings, *, is_read_only: bool) -> Holdings:
        """Return what a borrower gets of the volumes that the lender holds."""
        if (lender, is_read_only) in self._offered:
            return self._offered[lender, is_read_only]
        offer = Holdings()
        for target, mount in held.mounts.items():
            if mount.entry.peek("type") != "tmpfs":
                offer.mounts[target] = mount._replace(is_read_only=True) if is_read_only else mount
        for loan in held.loans:
            offer.loans[loan._replace(is_read_only=True) if is_read_only else loan] = None
        if claim := volumes.unnamed_claim(self._stack, lender):
            offer.loans[Loan(claim, lender, is_read_only)] = None
        self._offered[lender, is_read_only] = offer
        return offer
