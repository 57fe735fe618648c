"""Pre-vote: a replica becomes a candidate only if a majority would vote for it (Raft dissertation, section
9.6).

A replica that still hears the leader does not answer. So a replica that was cut off, or only lost its own
connection, never replaces a leader that a majority hears. To hear the leader means to be connected with it,
and to have got a message within the shortest election timeout.

A broken connection to the leader starts a pre-vote at once instead of after a timeout. All followers notice
it at the same moment. So they begin one after the other, and a replica that has granted a pre-vote waits;
otherwise several would become candidates in one term and split the votes. If two ask each other, the one
whose id sorts first does not give in.

A replica that should not lead (`eligibility`) lets one election timeout pass before it asks. It is elected
only if no other replica can be, for example because they lack some of its entries.

PySyncObj begins an election when its deadline has passed. This module sets that deadline.
"""

from __future__ import annotations

from collections.abc import Callable

from h9s._pb import log_pb2
from h9s.raft.core import RaftCore
from h9s.raft.leadership.eligibility import LeaderEligibility
from h9s.raft.rules import is_majority
from h9s.raft.transport.core_transport import SendFunction

#: The delay between two replicas that begin one after the other, in heartbeats.
_STAGGER = 0.15
#: When to repeat a pre-vote without a majority while the leader is known to be gone, in heartbeats.
_RETRY = (0.15, 0.3)
#: How long a candidate waits for votes, in heartbeats.
_CANDIDACY = (1.0, 2.0)
#: How long a replica that has granted a pre-vote waits for the other one, in heartbeats.
_YIELD = (0.5, 1.0)


class PreVote:
    """Decides when one replica may become a candidate."""

    def __init__(
        self,
        core: RaftCore,
        send: SendFunction,
        is_connected: Callable[[str], bool],
        eligibility: LeaderEligibility,
    ) -> None:
        self._core = core
        self._send = send
        self._is_connected = is_connected
        self._eligibility = eligibility
        #: Whether this replica has let the others go first since it last heard a leader.
        self._has_stood_back = False
        #: When the last AppendEntries of a leader came, in monotonic seconds.
        self.last_heard = float("-inf")
        #: Until then the leader is known to be gone, and pre-votes follow one another quickly.
        self._leader_lost_until = float("-inf")
        #: Until then this replica waits for the votes of its own election, and grants no pre-vote.
        self._candidate_until = float("-inf")
        #: The number of this replica's current pre-vote, and the replicas that have granted it.
        self._round = 0
        self._granted: set[str] = set()
        #: Whether that pre-vote still waits for grants.
        self._is_asking = False
        #: Whether the next tick begins an election: the pre-vote is won, or the leader has asked for one.
        self._may_campaign = False
        #: The term in which the leader chose this replica as its successor.
        self._successor_in_term = -1
        #: The (replica, term) pairs whose pre-vote this replica has refused in favour of its own.
        self._refused_once: set[tuple[str, int]] = set()
        #: The (replica, term) pairs for whose election this replica has already waited.
        self._yielded: set[tuple[str, int]] = set()
        #: Pre-vote requests that came while the leader still seemed to be there.
        self._early_requests: dict[str, log_pb2.PeerMessage] = {}

    def before_tick(self) -> bool:
        """Begin a pre-vote if one is due, and return whether the core may begin an election in this tick."""
        core = self._core
        now = self._core.monotonic()
        if not core.is_voter:
            self._is_asking = self._may_campaign = False
            if core.next_deadline() <= now:
                core.forget_leader()
                core.postpone_election()
            return False
        # A leader begins no election anyway, and the only voter has nobody to ask.
        if core.is_leader or not core.others:
            self._is_asking = self._may_campaign = False
            return True
        if self._may_campaign:
            self._is_asking = self._may_campaign = False
            # A deadline in the past makes PySyncObj begin the election in this tick.
            core.set_election_deadline(now - 1.0)
            return True
        if core.next_deadline() > now:
            return False
        if self._eligibility.own_reason_against and not self._has_stood_back:
            self._has_stood_back = True
            core.forget_leader()
            core.postpone_election()
        else:
            self._ask(now)
        return False

    def after_tick(self, *, term_before: int) -> None:
        """Shorten the wait if the tick has begun an election, so that a candidate without a majority asks
        again soon."""
        if self._core.role == "candidate" and self._core.term > term_before:
            self._wait(_CANDIDACY)
            self._candidate_until = self._core.next_deadline()

    def heard_from_leader(self) -> None:
        """Record that an AppendEntries of the current term has arrived, and end any pre-vote."""
        self.last_heard = self._core.monotonic()
        self._leader_lost_until = float("-inf")
        self._early_requests.clear()
        self._refused_once.clear()
        self._yielded.clear()
        self._is_asking = self._has_stood_back = False
        # A leader that has chosen this replica as its successor may send more messages. They must not call
        # off that election.
        self._may_campaign = self._may_campaign and self._successor_in_term == self._core.term

    def discount_stall(self, seconds: float) -> None:
        """Do not count the `seconds` in which this process did not run as silence of the leader."""
        core, now = self._core, self._core.monotonic()
        self.last_heard = min(self.last_heard + seconds, now)
        if not core.is_leader and now >= self._leader_lost_until:
            latest = now + self._core.settings.election_timeout_max
            core.set_election_deadline(min(core.next_deadline() + seconds, latest))

    def lost_connection(self, name: str) -> None:
        """Schedule a pre-vote soon, if the broken connection to `name` was the one to the leader."""
        core = self._core
        if core.is_leader or name != core.leader_id or not core.is_voter:
            return
        followers = sorted(voter for voter in core.voters if voter != name)
        delay = followers.index(self._core.replica_id) * _STAGGER * self._core.settings.heartbeat_interval
        now = self._core.monotonic()
        self._leader_lost_until = now + self._core.settings.election_timeout_max
        core.set_election_deadline(now + delay)
        # Others may have noticed earlier, and have asked already.
        early, self._early_requests = self._early_requests, {}
        for asker, question in early.items():
            self.receive_request(asker, question)

    def receive_request(self, name: str, message: log_pb2.PeerMessage) -> None:
        """Grant the pre-vote that another replica asks for, or do not answer."""
        core, request = self._core, message.pre_vote_request
        last = core.journal[-1]
        # By Raft's rule, the log whose last entry has the greater (term, index) is more up to date.
        theirs = (request.last_log_term, request.last_log_index)
        ours = (last.term, last.index)
        if core.is_leader or theirs < ours:
            return
        if self._hears_leader():
            self._early_requests[name] = message
            return
        if self._is_candidate() or (theirs == ours and self._refuse_once_for_own(name)):
            return
        granted = log_pb2.PeerMessage(term=core.term)
        granted.pre_vote_granted.round = request.round
        if self._send(name, granted):
            self._yield_to(name)

    def _is_candidate(self) -> bool:
        """Return whether an election is about to begin or waits for votes, whatever PySyncObj calls its
        role."""
        return self._may_campaign or self._core.monotonic() < self._candidate_until

    def _refuse_once_for_own(self, name: str) -> bool:
        """Refuse a replica whose id sorts later if this one has asked as well, and return whether it was
        refused. That happens only once a term, because the others may not grant this replica's pre-vote."""
        is_new = (name, self._core.term) not in self._refused_once
        if not (self._is_asking and self._core.replica_id < name and is_new):
            return False
        self._refused_once.add((name, self._core.term))
        return True

    def _yield_to(self, name: str) -> None:
        """Wait for the other replica's election. Do so only once in a term, because it may not get a
        majority."""
        core = self._core
        if (name, core.term) in self._yielded:
            return
        self._yielded.add((name, core.term))
        self._is_asking = False
        before = core.next_deadline()
        self._wait(_YIELD)
        core.set_election_deadline(max(before, core.next_deadline()))

    def receive_grant(self, name: str, granted: log_pb2.PreVoteGranted) -> None:
        """Handle the answer of a replica that would vote for this one."""
        if not self._is_asking or granted.round != self._round:
            return
        self._granted.add(name)
        voters = self._core.voters
        # The 1 is this replica's own vote.
        if is_majority(1 + len(self._granted & voters), of=len(voters)):
            self._may_campaign = True

    def campaign_now(self) -> None:
        """Allow an election without a pre-vote, because the leader transfers its leadership to this
        replica."""
        self._may_campaign, self._successor_in_term = True, self._core.term

    def _ask(self, now: float) -> None:
        """Begin a new pre-vote: ask all other voters, and set the time at which to ask again."""
        core = self._core
        self._round += 1
        self._granted = set()
        self._is_asking = True
        last = core.journal[-1]
        for member in core.others:
            message = log_pb2.PeerMessage(term=core.term)
            message.pre_vote_request.round = self._round
            message.pre_vote_request.last_log_index = last.index
            message.pre_vote_request.last_log_term = last.term
            self._send(member.id, message)
        core.forget_leader()
        if now < self._leader_lost_until:
            self._wait(_RETRY)
        else:
            core.postpone_election()

    def _hears_leader(self) -> bool:
        leader = self._core.leader_id
        heard_for = self._core.monotonic() - self.last_heard
        return self._is_connected(leader) and heard_for < self._core.settings.election_timeout_min

    def _wait(self, heartbeats: tuple[float, float]) -> None:
        """Set the election deadline to a random time within this range of heartbeat intervals from now."""
        wait = self._core.rng.uniform(*heartbeats) * self._core.settings.heartbeat_interval
        self._core.set_election_deadline(self._core.monotonic() + wait)
