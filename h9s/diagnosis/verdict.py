"""The class `Verdict`, which `why`, `doctor`, `plan`, notifications and the web page all use for their
findings, and helpers for wording them."""

from __future__ import annotations

import shlex
from collections.abc import Sequence
from enum import StrEnum
from typing import Any, Literal, NamedTuple

from h9s._pb.core_pb2 import Event
from h9s._pb.meta_pb2 import Condition
from h9s.api import conditions
from h9s.api.kinds import ApiObject, kind_of

#: `error` and `warning` need somebody's attention. `busy` is work in progress, such as a start. `idle` is no
#: fault, but the subject does no work or its state is unknown.
Level = Literal["error", "warning", "busy", "ok", "idle"]
#: The worst first.
LEVELS: tuple[Level, ...] = ("error", "warning", "busy", "ok", "idle")
#: Longer texts are cut to this many characters. A status or an event can have a message of any length.
LONGEST_TEXT = 1000
_LISTED_NODES = 10


class State(StrEnum):
    """The values of `Verdict.label` that the rules of diagnosis test for. The rules compare members of this
    enum, so the texts are only for people."""

    RUNNING = "Running"
    COMPLETED = "Completed"
    SUSPENDED = "Suspended"
    STOPPED = "Stopped"
    TERMINATING = "Terminating"
    PREEMPTED = "Preempted"
    SCALING = "Scaling"
    SCALING_DOWN = "Scaling down"
    NO_METRICS = "No metrics"
    PAUSED = "Paused"
    UNSCHEDULABLE = "Unschedulable"
    CRASHING = "Crashing"
    OUT_OF_MEMORY = "Out of memory"
    RESTARTING = "Restarting"
    NOT_READY = "Not ready"
    NOT_STARTED = "Not started"
    NODE_LOST = "Node lost"
    FAILED = "Failed"
    RETRYING = "Retrying"
    BLOCKED = "Blocked"
    ROLLOUT_STUCK = "Rollout stuck"
    NO_NODES = "No nodes"
    UNKNOWN = "Unknown"
    PACKET_LOSS = "Packet loss"
    WRONG_MTU = "Wrong MTU"
    DEAF = "Deaf"


#: In these states, the level `busy` does not mean that the subject is waiting to become ready.
_AT_WORK = (
    State.RUNNING,
    State.TERMINATING,
    State.PREEMPTED,
    State.SCALING,
    State.SCALING_DOWN,
    State.NO_METRICS,
)


class Subject(NamedTuple):
    """What a verdict is about."""

    kind: str
    namespace: str
    name: str

    def __str__(self) -> str:
        return f"{self.kind} {self.namespace}{'/' if self.namespace else ''}{self.name}"


class Log(NamedTuple):
    """A log that may say more. With `previous`, it is that of the container's run before the present one."""

    pod: str
    container: str
    previous: bool = False


class Verdict(NamedTuple):
    """How well something is. `cause` and `next_step` are clauses, so that other sentences can quote them."""

    level: Level
    #: A few words for the state, such as `Not ready`.
    label: str
    cause: str = ""
    next_step: str = ""
    #: The facts that support the cause.
    evidence: tuple[str, ...] = ()
    #: The objects that lead from the subject to the cause.
    chain: tuple[Subject, ...] = ()
    #: If a pod finds no node: each node, with the constraints that it fails.
    nodes: tuple[tuple[str, tuple[str, ...]], ...] = ()
    log: Log | None = None
    #: What the rules asked for, but the user may not list.
    unseen: tuple[str, ...] = ()
    #: The cause without its opening words, for a sentence that has said those already. None: all of it.
    detail: str | None = None
    #: Whether it only waits for another service of its stack.
    is_dependent: bool = False
    #: Whether waiting does not mend it, so that a notification is sent at once.
    is_final: bool = False
    #: A number that grows while a rollout makes progress. Such progress puts off a notification.
    progress: int = 0
    #: Whether the next step includes reading a container's log.
    suggests_log: bool = False

    def __str__(self) -> str:
        return ": ".join(filter(None, (self.cause or self.label, self.next_step)))

    @property
    def state(self) -> State | None:
        """The label, if it is one on which rules may depend."""
        return self.label if isinstance(self.label, State) else None

    @property
    def is_unwell(self) -> bool:
        """Whether the subject needs somebody's attention."""
        return self.level in ("error", "warning")

    @property
    def is_warning(self) -> bool:
        """Whether the subject needs attention, but hinders nothing now."""
        return self.level == "warning"

    @property
    def is_starting(self) -> bool:
        """Whether the subject is not ready yet, although nothing is known to be wrong. A Job that runs is not
        starting."""
        return self.level == "busy" and self.state not in _AT_WORK

    def through(self, obj: ApiObject, **changes: Any) -> Verdict:
        """Return this verdict on `obj` as the verdict on something that depends on `obj`. That adds `obj` to
        the chain. `changes` replace fields."""
        return self._replace(chain=(subject_of(obj), *self.chain), detail=None, **changes)

    def abridged(self) -> Verdict:
        """Return the verdict with only the first few nodes. Lists would otherwise grow with the pending pods
        times the nodes."""
        if len(self.nodes) <= _LISTED_NODES:
            return self
        remark = f"these are {_LISTED_NODES} of {len(self.nodes):,} nodes: `howbectl why KIND/NAME` lists all"
        return self._replace(nodes=self.nodes[:_LISTED_NODES], evidence=(*self.evidence, remark))

    def document(self) -> dict[str, Any]:
        """Return the fields of the kind Diagnosis, without empty ones."""
        fields = {
            "level": self.level,
            "state": one_line(self.label),
            "cause": sentence(self.cause),
            "nextStep": sentence(self.next_step),
            "suggestsLog": self.suggests_log,
            "log": self.log and self.log._asdict(),
            "evidence": list(map(one_line, self.evidence)),
            "chain": [each._asdict() for each in self.chain],
            "nodes": [{"name": name, "fails": list(fails)} for name, fails in self.nodes],
            "unseen": list(self.unseen),
        }
        return {key: value for key, value in fields.items() if value}


#: The verdict on an object that has no state, such as a ConfigMap.
STATELESS = Verdict("ok", "")


def fault(cause: str, next_step: str) -> Verdict:
    """Return an error about something that has no named states, such as a machine's disk."""
    return Verdict("error", "Fault", cause, next_step)


def warning(cause: str, next_step: str) -> Verdict:
    """Return a finding like `fault`, for something that still works."""
    return Verdict("warning", "Warning", cause, next_step)


def diagnosis_document(subject: Subject, verdict: Verdict) -> dict[str, Any]:
    """Return an object of the kind Diagnosis, as an item of a list."""
    place = {"namespace": subject.namespace} if subject.namespace else {}
    metadata = {"name": f"{subject.kind.lower()}.{subject.name}", **place}
    return {"metadata": metadata, "subject": subject._asdict(), **verdict.document()}


def subject_of(obj: ApiObject) -> Subject:
    """Return the kind, namespace and name."""
    return Subject(kind_of(obj).kind, obj.metadata.namespace, obj.metadata.name)


def condition(obj: Any, name: str, status: str = "") -> Condition | None:
    """Return the object's condition of this type, if it has this status or none is given."""
    found = conditions.get(obj.status.conditions, name)
    return found if found and status in ("", found.status) else None


def is_deleted(obj: ApiObject) -> bool:
    """Return whether the object has been deleted, and only waits to go."""
    return obj.metadata.HasField("deletion_timestamp")


def command(words: str, obj: ApiObject, argument: str = "") -> str:
    """Return a command line of howbectl in the object's namespace, for `argument` or else the object
    itself."""
    kind = kind_of(obj)
    # A custom kind may be called Service or Job too.
    argument = shlex.quote(
        argument or f"{kind.resource if kind.is_custom else kind.singular}/{obj.metadata.name}"
    )
    if namespace := obj.metadata.namespace:
        return f"`howbectl {words} {argument} -n {namespace}`"
    return f"`howbectl {words} {argument}`"


def one_line(text: str) -> str:
    """Return the text without line ends, and cut to a limited length."""
    line = " ".join(text[:LONGEST_TEXT].split())
    return f"{line}…" if len(text) > LONGEST_TEXT else line


def sentence(clause: str) -> str:
    """Turn a clause into a sentence, with a capital and a full stop."""
    line = one_line(clause).removesuffix(".")
    if not line:
        return ""
    ending = "" if line.endswith("…") else "."
    return line[0].upper() + line[1:] + ending


def count(number: int, one: str, many: str = "") -> str:
    """Return a number with its noun, such as `1 pod` or `1,200 pods`."""
    if number == 1:
        return f"{number:,} {one}"
    plural = many or f"{one}s"
    return f"{number:,} {plural}"


def listed(words: Sequence[str], limit: int = 3) -> str:
    """Join words as in `a`, `a and b`, or `a, b, c and 4 more`."""
    shown = [*words[:limit], f"{len(words) - limit} more"] if len(words) > limit else words
    if not shown:
        return ""
    others = ", ".join(shown[:-1])
    last = shown[-1]
    if others and last:
        return f"{others} and {last}"
    return others or last


def quoted(events: Sequence[Event], limit: int = 3) -> tuple[str, ...]:
    """Return the first event of each reason, as evidence."""
    firsts: dict[str, str] = {}
    for each in events:
        firsts.setdefault(each.reason, f"event {each.reason}: {each.message}")
    return tuple(firsts.values())[:limit]


def look_closer(obj: ApiObject) -> str:
    """Return the next step where no rule knows a better one."""
    return f"read its status and events: {command('describe', obj)}"


def worst(verdicts: Sequence[Verdict]) -> Verdict:
    """Return the first of the verdicts with the worst level."""
    return min(verdicts, key=lambda each: LEVELS.index(each.level))
