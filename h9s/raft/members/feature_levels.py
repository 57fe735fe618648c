"""Feature levels, with which replicas of two versions work in one cluster during an upgrade.

Every version has a feature level. A leader uses a new feature only after all members have said that they
know it. The log then records that level, and replicas of an older version are refused, because they would
ignore what they do not know.

Replicas that are older than the previous release are always refused. So a running cluster has at least that
release's level, even while its log records a lower one, as after a restore or the start on old data.

The format numbers of log entries and snapshots are separate from the level. Adding a field does not change
them.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import NamedTuple

from h9s.api.cluster.releases import HOW_TO_GO_ON, PREVIOUS_LEVEL, PREVIOUS_VERSION
from h9s.api.kinds import ALL_KINDS_LEVEL

#: The level of this version. 1: the first version. 2: changes of members, authors of revisions. 3: a
#: separate clock for request ids (`store/clocks.py`). 4: further kinds (`api/kinds/`). 5: users, roles
#: that act, admission webhooks and policies, custom kinds. 6: sessions of the web page. 7: loaded
#: images, volume snapshots, NFS volumes. 8: the transport and the trusted networks of pods.
#: 9: replicated volumes. 10: backups to a target. 11: resized pods, certificate requests, OpenID Connect.
#: 12: priorities of pods. 13: claims for the host folders of stacks. 14: the ClusterSettings,
#: renewals of Leases that share a revision or stay out of the log. 15: reboots and drills,
#: UserInfo, append-only targets, Syncs. 16: the shared networks of confined namespaces, and the kinds
#: that make the updates of stacks safe.
#: A kind whose description names a higher level raises it.
FEATURE_LEVEL = max(16, ALL_KINDS_LEVEL)


class PeerHello(NamedTuple):
    """What a replica says about itself when it connects."""

    feature_level: int = FEATURE_LEVEL
    #: Where it is reached ("host:port"); may be empty.
    api_address: str = ""
    peer_address: str = ""
    #: See `h9s.raft.members.configuration`.
    incarnation: int = 0


class FeatureLevels:
    """The levels of this replica and of those that have connected since it started.

    `agreed` is the level that the applied log records, at least 1.
    """

    def __init__(self, *, replica_id: str, agreed: Callable[[], int]) -> None:
        self._agreed = agreed
        self._heard = {replica_id: FEATURE_LEVEL}

    def update(self, name: str, level: int) -> None:
        """Record the level that the replica `name` has now."""
        self._heard[name] = level

    def of(self, name: str) -> int:
        """Return the last known level of that replica. One that never connected may run the previous
        release."""
        return self._heard.get(name, PREVIOUS_LEVEL)

    def common(self, members: Iterable[str]) -> int:
        """Return the level that all members have. It is never below `PREVIOUS_LEVEL`."""
        agreed = self._agreed()
        if agreed >= FEATURE_LEVEL:
            # This is the usual case outside an upgrade. It is kept fast, because every write asks several
            # times.
            return agreed
        return max(agreed, min(map(self.of, members), default=PREVIOUS_LEVEL))

    def incompatibility(self, name: str, level: int) -> str:
        """Return why a replica with this level may not connect; empty if it may."""
        if level < PREVIOUS_LEVEL:
            return f"{name} runs an older version than h9s {PREVIOUS_VERSION}. {HOW_TO_GO_ON}"
        agreed = self._agreed()
        if level >= agreed:
            return ""
        return (
            f"{name} runs an older version (feature level {level}) than the cluster was upgraded to "
            f"(feature level {agreed}): start it with the newer one"
        )
