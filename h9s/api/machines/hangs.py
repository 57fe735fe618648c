"""How a machine tells the cluster about the hangs of its processes. Pure."""

from __future__ import annotations

from collections.abc import Sequence

from h9s._pb.meta_pb2 import Condition
from h9s.api.cluster.components import PROCESS_HUNG
from h9s.programs.hangs.records import Hang
from h9s.programs.hangs.standstill import Trouble


def hang_condition(hangs: Sequence[Hang]) -> Condition:
    """Return the condition that names these hangs. Its reason is the most urgent trouble among them."""
    troubles = {hang.trouble for hang in hangs}
    # A blocked disk is the most urgent, because only a person can mend it. A hung process is the least
    # urgent, because it has already been restarted.
    if Trouble.BLOCKED in troubles:
        reason = Trouble.BLOCKED
    elif Trouble.STALLED in troubles:
        reason = Trouble.STALLED
    else:
        reason = Trouble.HUNG
    return Condition(type=PROCESS_HUNG, status="True", reason=reason, message="; ".join(map(str, hangs)))
