"""What `h9s status` says of a machine. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import asdict, dataclass
from typing import Any

from h9s.client.cluster.cluster_view import ClusterView
from h9s.machine.identity import SERVER, WORKER
from h9s.syntax.durations import human_duration


@dataclass(frozen=True)
class NodeState:
    """A node that runs on this machine. `status` reads as in `howbectl get nodes`, and `pods` are those that
    should run."""

    name: str
    status: str
    pods: int = 0
    running_pods: int = 0


@dataclass(frozen=True)
class ClusterState:
    """The cluster's view of this machine. If the cluster does not answer, `error` says why."""

    error: str = ""
    summary: str = ""
    is_healthy: bool = False
    #: What this machine's replica is: leader, follower, learner, unreachable; "" if it has none.
    replica: str = ""
    nodes: tuple[NodeState, ...] = ()
    #: The virtual addresses that this machine holds.
    addresses: tuple[str, ...] = ()
    #: The addresses of the gateways that are ready.
    gateways: tuple[str, ...] = ()


@dataclass(frozen=True)
class ComponentState:
    """The process of a component. If it does not run, `problem` says why."""

    name: str
    pid: int = 0
    restarts: int = 0
    problem: str = ""


@dataclass(frozen=True)
class Part:
    """One section of the output: a server or worker, a local cluster, or processes that someone started.

    `kind` is "server", "worker", "local" or "processes" accordingly. It is "machine" for a machine that
    cannot be read or is not set up. `title` is the part's first line. `problems` are those of the machine
    itself; components and cluster have their own.
    """

    kind: str
    title: str
    version: str = ""
    running_seconds: float | None = None
    components: tuple[ComponentState, ...] = ()
    cluster: ClusterState | None = None
    problems: tuple[str, ...] = ()

    @property
    def all_problems(self) -> list[str]:
        """Everything that is not well."""
        problems = [*self.problems]
        problems += [f"{one.name}: {one.problem}" for one in self.components if one.problem]
        cluster = self.cluster
        if cluster is not None:
            if cluster.error:
                problems.append(f"cannot query the cluster: {cluster.error}")
            elif not cluster.is_healthy:
                problems.append(cluster.summary)
            if cluster.replica == "unreachable":
                problems.append("this machine's apiserver is not responding")
            problems += [f"node {one.name} is {one.status}" for one in cluster.nodes if one.status != "Ready"]
        return problems


def replica_role(view: ClusterView, replica_id: str) -> str:
    """Return the role of a replica; "unreachable" if it does not answer."""
    answer = next((one for one in view.answers.values() if one and one.replica_id == replica_id), None)
    if answer is None:
        return "unreachable"
    return "learner" if replica_id in view.learners else answer.role


def format_text(parts: Sequence[Part]) -> str:
    """Format the parts as text for people."""
    if not parts:
        return (
            "h9s is not running on this machine\n  h9s up                     a cluster on this machine "
            "alone\n  h9s server                 the first server of a cluster\n  h9s server --join ADDRESS  "
            "another server\n  h9s agent --join ADDRESS   a worker\n"
        )
    return "\n".join("\n".join(_lines(part)) + "\n" for part in parts)


def _lines(part: Part) -> Iterator[str]:
    details = [f"h9s {part.version}"] if part.version else []
    if part.running_seconds is not None:
        details.append(f"running for {human_duration(part.running_seconds)}")
    yield ", ".join([part.title, *details])
    running = [one for one in part.components if not one.problem]
    if running:
        yield f"  processes  {', '.join(one.name for one in running)}"
    if part.cluster is not None and not part.cluster.error:
        yield from _cluster_lines(part.cluster)
    for problem in part.all_problems:
        yield f"  problem    {problem}"
    if part.all_problems and part.kind in (SERVER, WORKER):
        yield "  run `sudo h9s doctor` for details"


def _cluster_lines(cluster: ClusterState) -> Iterator[str]:
    if cluster.is_healthy:
        yield f"  cluster    {cluster.summary}"
    if cluster.replica:
        yield f"  replica    {cluster.replica}"
    if cluster.gateways:
        yield f"  gateways   {', '.join(cluster.gateways)}"
    for node in cluster.nodes:
        yield f"  node       {node.name}: {node.status}, {node.running_pods} of {node.pods} pods running"
    if cluster.addresses:
        yield f"  holds      {', '.join(cluster.addresses)}"


def to_dict(parts: Sequence[Part]) -> dict[str, Any]:
    """Convert the parts to a document for programs."""
    found = [{**asdict(part), "problems": part.all_problems} for part in parts]
    return {"healthy": is_healthy(parts), "parts": [_camel_case(one) for one in found]}


def is_healthy(parts: Sequence[Part]) -> bool:
    """Return whether something runs here, and all of it is well."""
    return bool(parts) and not any(part.all_problems for part in parts)


def _camel_case(value: Any) -> Any:
    if isinstance(value, dict):
        return {_camel(name): _camel_case(each) for name, each in value.items()}
    return [_camel_case(each) for each in value] if isinstance(value, (list, tuple)) else value


def _camel(name: str) -> str:
    first, *others = name.split("_")
    return first + "".join(word.capitalize() for word in others)
