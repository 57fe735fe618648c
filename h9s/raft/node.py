"""One Raft replica: its `RaftCore`, and the parts around it.

Proposals, messages and changes of the connections come in here. Each is passed to the part that handles it,
and then the `Ticker` is asked for a tick. A tick (`_tick`) is one pass in which the core, and each part with
an `advance` method, does what is due.

Two steps of a write never wait for the next turn of the event loop: sending a proposal, and applying an entry
that a majority has. They use `Ticker.tick_now`. All else uses `Ticker.tick_soon`, so that several events
share one tick.

Everything runs on the loop's thread. Any exception stops the replica (invariant 1 in `docs/architecture.md`):
it is reported once through `on_fatal`, and nothing is done or acknowledged after it. So whatever may change
the core runs through `Ticker.run_or_stop`.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import NamedTuple, Protocol

from h9s._pb import log_pb2
from h9s.clock import wall_ms
from h9s.concurrency.time_limit import time_limit
from h9s.errors import NotLeaderError, TimeoutExpiredError, UnavailableError
from h9s.raft.background import BackgroundTasks
from h9s.raft.core import RaftCore
from h9s.raft.environment import Environment, ReplicaStorage
from h9s.raft.latency import RecentLatency
from h9s.raft.leader_fsync import LeaderFsync
from h9s.raft.leadership.commit_announcement import CommitAnnouncement
from h9s.raft.leadership.disk_health import SlowDiskLeadershipTransfer
from h9s.raft.leadership.eligibility import LeaderEligibility
from h9s.raft.leadership.failovers import FailoverLog
from h9s.raft.leadership.padding import Padding
from h9s.raft.leadership.pre_vote import PreVote
from h9s.raft.leadership.read_index import AppliedIndexWaiters, ReadIndex
from h9s.raft.leadership.transfer import LeadershipTransfer
from h9s.raft.log.disk_worker import DiskWorker
from h9s.raft.members.configuration import ReplicaAddress
from h9s.raft.members.feature_levels import FEATURE_LEVEL, FeatureLevels, PeerHello
from h9s.raft.members.membership import Membership
from h9s.raft.members.peer_clocks import PeerClocks
from h9s.raft.members.reconfiguration import Reconfiguration
from h9s.raft.members.rollbacks import Rollbacks
from h9s.raft.settings import RaftSettings
from h9s.raft.snapshots.files import SnapshotFiles
from h9s.raft.snapshots.install import SnapshotInstaller
from h9s.raft.ticker import Ticker
from h9s.raft.transport.core_transport import CoreTransport
from h9s.raft.transport.peers import Peers
from h9s.store.snapshot import StateSnapshot

#: The messages that replicas exchange all the time.
_REPLICATION = ("append_entries", "append_ack")


class Role(NamedTuple):
    """What a replica knows about the leadership."""

    role: str
    leader_id: str
    term: int
    #: This replica leads and has applied an entry of its own term.
    ready: bool


class NodeHost(Protocol):
    """What a node needs from the store that is built on it."""

    def apply(self, index: int, command: bytes) -> None:
        """Apply a committed entry. This is called once for each entry, in order. An exception stops the
        replica."""
        ...

    def restore(self, snapshot: StateSnapshot) -> None:
        """Replace the state by a snapshot that the leader sent."""
        ...

    def agreed_level(self) -> int:
        """Return the feature level that the applied log records."""
        ...

    def refusal(self) -> NotLeaderError | None:
        """Return why this replica accepts no proposals now; None if it does."""
        ...

    def begin_transfer(self) -> None:
        """Begin to transfer the leadership to another replica."""
        ...

    def role_changed(self, role: Role) -> None:
        """Take note that the role, the leader or the term has changed."""
        ...

    def removed(self, reason: str) -> None:
        """Stop this replica, because it was removed from the cluster."""
        ...


class RaftNode:
    """One replica. It is complete when it is built; `start` connects it with the others. Its `peer_*` methods
    implement `transport.protocol.PeerHandler`."""

    def __init__(
        self,
        host: NodeHost,
        membership: Membership,
        storage: ReplicaStorage,
        environment: Environment,
        *,
        settings: RaftSettings,
        addresses: Mapping[str, ReplicaAddress],
        applied_index: int = 0,
    ) -> None:
        """Build the replica with all its parts. `applied_index` is the last entry that `host` has applied
        already. `storage.worker` is the thread on which a leader syncs its journal. Without it, a leader
        syncs on the event loop, as a follower does."""
        self.host, self.membership, self.environment = host, membership, environment
        self.replica_id, self.journal = membership.replica_id, storage.journal
        if storage.worker is not None:
            self.journal.use_worker(storage.worker)
        self.feature_levels = FeatureLevels(replica_id=self.replica_id, agreed=host.agreed_level)
        seeds = {name: address.peer for name, address in addresses.items()}
        self.peers = Peers(membership=membership, connections=environment.connections, seeds=seeds)
        self.peer_clocks = PeerClocks(environment.clock)
        self._build_core(settings, applied_index)
        self._build_leadership(storage.worker)
        self._build_snapshot_installer(storage.snapshots)
        self._build_member_changes(addresses.get(self.replica_id, ReplicaAddress("", "")))
        self.role = Role("follower", "", self.core.term, ready=False)
        membership.on_change = self._members_changed
        self._members_changed()

    def _build_core(self, settings: RaftSettings, applied_index: int) -> None:
        """Build the core, and the parts that drive it."""
        environment = self.environment
        self._transport = CoreTransport(self.send)
        self.core = RaftCore(
            self.membership,
            self.journal,
            self._transport,
            apply=self.host.apply,
            send_snapshot=self._send_snapshot,
            monotonic=environment.clock.monotonic,
            rng=environment.rng,
            settings=settings,
            applied_index=applied_index,
        )
        self._transport.attach(self.core)
        announcement = CommitAnnouncement(
            core=self.core, announce=self._send_commit_index, loop=environment.loop
        )
        self.stalls = RecentLatency(environment.clock)
        self.ticker = Ticker(
            self.core,
            environment,
            tick=self._tick,
            after_tick=announcement.consider,
            on_timer=self._on_timer,
            on_stall=self._stalled,
        )
        #: Tasks of this replica. If one fails, the replica stops.
        self.background = BackgroundTasks(environment.loop, on_failure=self.ticker.fail)

    def _build_leadership(self, worker: DiskWorker | None) -> None:
        """Build the parts that win the leadership, do a leader's work, and make way for another leader."""
        core, loop = self.core, self.environment.loop
        self._leader_sync = LeaderFsync(core, worker, loop, self.ticker.run_then_tick_if_needed)
        self._read_index = ReadIndex(core, self._transport, self.send, loop)
        self._applied = AppliedIndexWaiters(core)
        self.eligibility = LeaderEligibility(
            core=core, is_connected=self.is_connected, level_of=self.feature_levels.of
        )
        self._pre_vote = PreVote(core, self.send, self.is_connected, self.eligibility)
        self._padding = Padding(core.monotonic)
        self.leadership_transfer = LeadershipTransfer(
            core, self.send, self.eligibility.successors, self.ticker.tick_soon
        )
        self._slow_disk_transfer = SlowDiskLeadershipTransfer(core, self.host.begin_transfer)
        self.failovers = FailoverLog(
            replica_id=self.replica_id, clock=self.environment.clock, settings=core.settings
        )

    def _build_snapshot_installer(self, snapshots: SnapshotFiles) -> None:
        """Build the part that sends and receives snapshots, for members that are far behind."""
        self.installer = SnapshotInstaller(
            self.core,
            snapshots,
            self.send,
            run_off_loop=self.environment.run_off_loop,
            restore=self.host.restore,
            spawn=self.background.spawn,
        )

    def _build_member_changes(self, own: ReplicaAddress) -> None:
        """Build the parts that change the members, and that notice if this replica's disk was rolled back."""
        self._rollbacks = Rollbacks(self.core, self.send, self.connected)
        self.reconfiguration = Reconfiguration(
            self.core,
            self.send,
            own=PeerHello(FEATURE_LEVEL, own.api, own.peer, self.membership.incarnation),
            hellos=self.peers.hellos,
            refusal=self.host.refusal,
            propose=self.propose_configuration,
            on_removed=self.host.removed,
        )

    def start(self) -> None:
        """Connect to the other replicas and begin."""
        self.journal.observer = self.membership
        self.environment.connections.start(self)
        self.ticker.start()

    def stop(self) -> None:
        """Stop all work. An entry that is not applied yet may or may not take effect."""
        self.ticker.stop()

    @property
    def is_stopped(self) -> bool:
        """Whether the replica was stopped, by `stop` or by an error."""
        return self.ticker.is_stopped

    def propose(self, command: bytes) -> None:
        """Append an entry and send it to the followers, if this replica leads. `host.apply` gets it once a
        majority has it. An entry of a leader that lost its term may still be applied later, or never."""
        self.core.propose(command)
        self.ticker.tick_now()

    def propose_configuration(self, encoded: bytes) -> None:
        """Append an entry with a configuration, as `propose` does, but at the next turn of the event loop.
        Unlike writes, changes of the members are rare and need not be fast."""
        self.core.propose_configuration(encoded)
        self.ticker.tick_soon()

    @property
    def connected(self) -> Collection[str]:
        """The connected replicas."""
        return self.peers.hellos.keys()

    def is_connected(self, replica_id: str) -> bool:
        """Return whether there is a connection to that replica."""
        return replica_id in self.peers.hellos

    def _members_changed(self) -> None:
        """Pass the configuration that is now in effect on to the parts that depend on it."""
        membership = self.membership
        voters = set(membership.effective.voters)
        if not membership.is_voter:
            # The configuration may still list this id as a voter, but mean the disk that this replica has
            # lost.
            voters.discard(self.replica_id)
        self.core.configure(
            voters=voters,
            learners=membership.effective.learners,
            reset_progress=self.peers.take_new_incarnations(),
        )
        self.peers.update()

    async def read_barrier(self, *, timeout: float) -> None:
        """Return once the applied state shows everything that was acknowledged before the call.

        Raises UnavailableError if no leader was found within `timeout` seconds, TimeoutExpiredError if the
        leader did not confirm in time.
        """
        waiter = self._read_index.request()
        self.ticker.tick_soon()
        try:
            async with time_limit(timeout):
                await self._applied.wait_for(await waiter)
        except TimeoutError:
            if not self.role.leader_id:
                raise UnavailableError("there is no leader: a majority of the replicas is needed") from None
            raise TimeoutExpiredError(
                f"the leader {self.role.leader_id} could not confirm within {timeout:g} s that it still leads"
            ) from None

    def cluster_level(self) -> int:
        """Return the feature level that every member understands."""
        return self.feature_levels.common(member.id for member in self.membership.effective.members)

    # --- connections -------------------------------------------------------------------------------

    def peer_rejection(self, replica_id: str, hello: PeerHello) -> str:
        """Return why the replica may not connect: its version is too old, or it may be a clone of one that is
        connected. Return "" if it may."""
        too_old = self.feature_levels.incompatibility(replica_id, hello.feature_level)
        return too_old or self.peers.duplicate(replica_id, hello)

    def peer_connected(self, replica_id: str, hello: PeerHello) -> None:
        """Record what the replica says about itself, and tell the parts that it can be reached."""
        self.feature_levels.update(replica_id, hello.feature_level)
        self.peers.connected(replica_id, hello)
        self.failovers.connected(replica_id)
        self._padding.connected(replica_id)
        if self.ticker.run_or_stop(lambda: self._connected(replica_id)):
            self.ticker.tick_soon()

    def _connected(self, replica_id: str) -> None:
        self._rollbacks.connected(replica_id)
        self._transport.connected(replica_id)

    def peer_disconnected(self, replica_id: str) -> None:
        """Tell the parts that the replica cannot be reached. If it was the leader, a pre-vote follows."""
        self.peers.disconnected(replica_id)
        self.peer_clocks.disconnected(replica_id)
        self.failovers.disconnected(replica_id, last_heard=self._pre_vote.last_heard)
        if self.ticker.run_or_stop(lambda: self._disconnected(replica_id)):
            self.ticker.tick_soon()

    def _disconnected(self, replica_id: str) -> None:
        self._transport.disconnected(replica_id)
        self.installer.disconnected(replica_id)
        self._pre_vote.lost_connection(replica_id)

    def peer_sent(self, replica_id: str, data: bytes) -> None:
        """Handle a message, and ask for a tick if the message may have made something due."""
        if self.ticker.is_stopped:
            return
        try:
            message = log_pb2.PeerMessage.FromString(data)
        except Exception as error:  # noqa: BLE001 - as in `run_or_stop`, the replica must not go on
            self.ticker.fail(error)
            return
        if not self.ticker.run_or_stop(lambda: self._receive(replica_id, message)):
            return
        if self.core.has_uncommitted:
            # The message may be the acknowledgement that completes a majority, and a writer waits for that.
            self.ticker.tick_now()
        elif message.WhichOneof("body") not in _REPLICATION or not self._is_settled():
            self.ticker.tick_soon()

    def _receive(self, replica_id: str, message: log_pb2.PeerMessage) -> None:
        """Pass a message to the part that handles it. An exception means that this replica must stop."""
        self.ticker.detect_stall()
        if not self._rollbacks.may_receive(replica_id, message):
            return
        # Every message says why its sender should not lead, or has "" there.
        self.eligibility.update(replica_id, message.sender_unfit)
        self.peer_clocks.heard(replica_id, message.sender_time_ms)
        kind = message.WhichOneof("body")

        # Three kinds bypass the transport, because it drops messages of an older term. The two of ReadIndex
        # carry no term at all, and the notice that this replica was removed holds in any term.
        if kind == "read_index_request":
            self._read_index.receive_request(replica_id, message.read_index_request.request)
            return
        if kind == "read_index_response":
            response = message.read_index_response
            self._read_index.receive_response(replica_id, response.request, response.read_index)
            return
        if kind == "not_member":
            self.reconfiguration.receive_not_member(replica_id, message.not_member)
            return

        # The transport checks all other kinds, and hands entries, acknowledgements and votes to the core.
        is_accepted = self._transport.receive(replica_id, message)
        if not is_accepted:
            return

        # The rest is the business of the parts around the core.
        if kind == "append_entries":
            self._pre_vote.heard_from_leader()
        elif kind in ("install_snapshot", "install_ack"):
            self._receive_install(replica_id, message)
        elif kind == "pre_vote_request":
            self._pre_vote.receive_request(replica_id, message)
        elif kind == "pre_vote_granted":
            self._pre_vote.receive_grant(replica_id, message.pre_vote_granted)
        elif kind == "timeout_now" and replica_id == self.core.leader_id:
            self._pre_vote.campaign_now()

    def _receive_install(self, replica_id: str, message: log_pb2.PeerMessage) -> None:
        """Handle a part of a snapshot on a follower, or its acknowledgement on the leader."""
        self.core.observe_term(message.term)
        if self.core.is_leader:
            self.installer.receive_ack(replica_id, message.install_ack)
        elif message.HasField("install_snapshot") and self.core.leader_id in ("", replica_id):
            self._pre_vote.heard_from_leader()
            self.installer.receive_part(replica_id, message.install_snapshot)

    def _is_settled(self) -> bool:
        """Return whether a tick before the next deadline would find nothing to do."""
        core, role = self.core, self.role
        return (
            core.applied_index >= core.commit_index
            and (core.term, core.leader_id, core.role) == (role.term, role.leader_id, role.role)
            and self._read_index.is_idle
            and self.leadership_transfer.is_idle
        )

    def _send_snapshot(self, replica_id: str) -> None:
        self.installer.send_to(replica_id)

    def send(self, replica_id: str, message: log_pb2.PeerMessage) -> bool:
        """Send a message, after syncing the term and the vote if they are not on disk. Return False if it
        cannot be sent."""
        if self.ticker.is_stopped or not self._rollbacks.may_send(replica_id, message):
            return False
        if self.journal.hard_state_is_dirty:
            self.journal.sync()
        # An incarnation is a number that changes when a replica loses its disk (see `members.configuration`).
        # With both numbers, the recipient can drop what comes from a lost disk or is meant for one.
        message.sender_incarnation = self.membership.incarnation
        # Why this replica should not lead, such as a full disk; "" if it may.
        message.sender_unfit = self.eligibility.own_reason_against
        message.recipient_incarnation = self.membership.incarnation_of(replica_id)
        message.sender_time_ms = wall_ms(self.environment.clock)
        self._padding.add_to(message, recipient=replica_id)
        return self.environment.connections.send(replica_id, message.SerializeToString())

    # --- ticking -----------------------------------------------------------------------------

    def _tick(self) -> None:
        """Let the core and each part do what is due."""
        self.ticker.detect_stall()
        self.journal.finish_write()
        self._rollbacks.advance()
        term_before = self.core.term
        self.core.tick(may_campaign=self._pre_vote.before_tick())
        self._pre_vote.after_tick(term_before=term_before)
        if self.core.is_leader:
            self._leader_sync.schedule()
        self._slow_disk_transfer.advance()
        self.leadership_transfer.advance()
        self._read_index.advance()
        self._applied.advance()
        self._observe_role()
        self.reconfiguration.advance()

    def _on_timer(self) -> None:
        self._leader_sync.mark_synced_if_idle()

    def _stalled(self, seconds: float) -> None:
        """Take note that this process did not run for `seconds`. It could not hear the other replicas in
        that time, so the time does not count towards their timeouts."""
        self.stalls.observe(seconds)
        self._pre_vote.discount_stall(seconds)
        self.core.discount_stall(seconds)

    def _send_commit_index(self) -> None:
        self.ticker.run_or_stop(self.core.send_commit_index)

    def _observe_role(self) -> None:
        """Tell the host and the log of failovers if the role, the leader or the term has changed."""
        core = self.core
        term_start = core.term_start_index
        ready = core.is_leader and term_start is not None and core.applied_index >= term_start
        role = Role(core.role, core.leader_id, core.term, ready)
        if role != self.role:
            self.role = role
            if ready or (role.leader_id and not core.is_leader):
                self.failovers.leader(role.leader_id, role.term)
            else:
                self.failovers.no_leader(last_heard=self._pre_vote.last_heard)
            self.host.role_changed(role)
