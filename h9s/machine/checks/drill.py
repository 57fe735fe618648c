"""Finds out whether a drill cuts this machine off just now."""

from __future__ import annotations

import logging
from contextlib import closing

from h9s.diagnosis.verdict import Verdict, fault
from h9s.machine.maintenance.cut import TABLE, seconds_left
from h9s.network.nftables import Nftables, NftablesError

logger = logging.getLogger(__name__)


def drill_finding() -> Verdict | None:
    """Return a finding if a drill cuts this machine off now. It asks the kernel, since the cluster cannot be
    reached during a cut. The call blocks."""
    try:
        with closing(Nftables()) as nftables:
            seconds = seconds_left(nftables.run(f"list table inet {TABLE}"))
    except NftablesError as error:
        logger.debug("there are no rules of a drill: %s", error.message)
        return None
    step = f"wait, or reconnect the machine with `nft delete table inet {TABLE}`"
    return fault(f"a drill has disconnected this machine for another {seconds} s", step) if seconds else None
