"""Carries out a plan. Each step runs on all machines at once, and the next begins when all have finished."""

from __future__ import annotations

import asyncio
import shlex
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from typing import TypeVar

from h9s.api.volumes.replication import CLASS as REPLICATED
from h9s.errors import CommandError, H9sError
from h9s.machine.bundle import FOLDER, INSTALLER
from h9s.machine.identity import SERVER, WORKER
from h9s.machine.installation import Installation
from h9s.machine.setup.facts import SCRIPT, Facts, parse_facts
from h9s.machine.setup.packages import install_script
from h9s.machine.setup.plan import NewMachine, Plan, choose_first_server, no_python
from h9s.machine.setup.ssh import Connection
from h9s.machine_parts.layout import Layout
from h9s.programs.progress import Progress, Step

T = TypeVar("T")

_VOLUME_PROBLEM = shlex.join(
    [
        f"{Installation.folder}/current/bin/python",
        "-c",
        "from h9s.kubelet.replication.support import problem; print(problem())",
    ]
)
#: The lines of `h9s server` and `h9s join-command` that have a token begin with this.
_JOIN_LINE = "  echo "
_COMMANDS = {SERVER: "server", WORKER: "agent"}


class MachinesFailedError(CommandError):
    """A step has failed on some machines. `problems` has a text for each of them."""

    def __init__(self, problems: Sequence[str]) -> None:
        super().__init__("\n".join(problems))
        self.problems = problems


async def on_each(
    destinations: Iterable[str], work: Callable[[str], Awaitable[T]], step: Step
) -> dict[str, T]:
    """Do some work for all destinations at once, and return the results by destination. If it fails for
    some, let the others finish, and raise MachinesFailedError."""
    waiting = list(destinations)
    order = list(waiting)
    results: dict[str, T] = {}
    problems: dict[str, str] = {}

    async def work_on(destination: str) -> None:
        try:
            results[destination] = await work(destination)
        except H9sError as error:
            problems[destination] = f"{destination}: {error.message}"
        waiting.remove(destination)
        if waiting:
            step.waiting_for(" ".join(waiting))

    step.waiting_for(" ".join(waiting))
    await asyncio.gather(*map(work_on, order))
    if problems:
        raise MachinesFailedError([problems[each] for each in order if each in problems])
    return {each: results[each] for each in order}


async def read_facts(connection: Connection) -> Facts:
    """Look at a machine. Raises CommandError."""
    output = await connection.output(SCRIPT, what="the machine cannot be examined")
    return parse_facts(connection.destination, output)


class Steps:
    """The steps of one plan. `archive` is a tar archive in the form of `h9s bundle`; if it has only the wheel
    of h9s, the machines download the libraries. `say` prints a line for the user."""

    def __init__(
        self,
        plan: Plan,
        connections: Mapping[str, Connection],
        *,
        archive: bytes,
        progress: Progress,
        say: Callable[[str], None],
    ) -> None:
        self._plan = plan
        self._new = {each.facts.destination: each for each in plan.new}
        self._connections = connections
        self._archive = archive
        self._progress = progress
        self._say = say

    async def run(self) -> None:
        """Set up all new machines. Raises CommandError."""
        machines = self._plan.new
        await self._step("packages", [each for each in machines if each.needs_packages], self._add_packages)
        await self._step("h9s", [each for each in machines if each.needs_h9s], self._install_h9s)
        if known := self._plan.known_server:
            server = known.destination
        else:
            server = await self._create_cluster()
        if others := [each for each in machines if each.facts.destination != server]:
            what = f"{server} cannot tell how to join it"
            commands = await self._connections[server].output("h9s join-command", what=what)
            await self._step("joining", others, lambda machine: self._join(machine, commands))

    async def _step(
        self, title: str, machines: Sequence[NewMachine], work: Callable[[NewMachine], Awaitable[str]]
    ) -> dict[str, str]:
        """Do the work on these machines, show the warnings in its output, and return that output."""
        if not machines:
            return {}
        destinations = [each.facts.destination for each in machines]
        with self._progress.step(title) as step:
            outputs = await on_each(destinations, lambda each: work(self._new[each]), step)
            step.result = " ".join(destinations)
        for destination, output in outputs.items():
            for line in output.splitlines():
                if line.startswith("warning: "):
                    self._say(f"warning: {destination}: {line.removeprefix('warning: ')}")
        return outputs

    def _connection(self, machine: NewMachine) -> Connection:
        return self._connections[machine.facts.destination]

    async def _add_packages(self, machine: NewMachine) -> str:
        script = install_script(machine.facts.system, machine.packages)
        done = await self._connection(machine).run(script)
        if done.code:
            end = "\n".join(done.output.strip().splitlines()[-20:])
            raise CommandError(f"the packages could not be installed:\n{end}")
        return done.output

    async def _install_h9s(self, machine: NewMachine) -> str:
        connection = self._connection(machine)
        # The machine may have got its Python just now.
        facts = await read_facts(connection)
        if facts.python is None:
            raise CommandError(no_python(facts))
        # /tmp may be in memory, and too small for the libraries.
        script = f"""
            folder=$(mktemp -d /var/tmp/h9s-setup.XXXXXX)
            trap 'rm -rf "$folder"' EXIT
            tar -xf - -C "$folder"
            PYTHON={facts.python.path} sh "$folder/{FOLDER}/{INSTALLER}"
        """
        return await connection.output(script, what="h9s could not be installed", data=self._archive)

    async def _create_cluster(self) -> str:
        """Start the first server, and return its destination."""
        with_pods = [each for each in self._plan.new if each.runs_pods]
        problems = await self._step("kernels", with_pods, self._volume_problem)
        first, storage = choose_first_server(self._plan, problems)
        self._explain_volumes(problems, storage)
        command = ["h9s", "server", "--install", *self._plan.request.server_arguments(is_first=True)]
        if storage and "default-storage" not in self._plan.request.options:
            command.append(f"--default-storage={storage}")
        await self._step("first server", [first], lambda machine: self._start(machine, command))
        return first.facts.destination

    async def _volume_problem(self, machine: NewMachine) -> str:
        output = await self._connection(machine).output(_VOLUME_PROBLEM, what="h9s does not start")
        return output.strip()

    def _explain_volumes(self, problems: Mapping[str, str], chosen: str) -> None:
        """`chosen` is the new cluster's default storage class, or "" if it gets no other than the usual."""
        if chosen not in ("", REPLICATED):
            return
        for destination, problem in problems.items():
            if problem:
                self._say(f"warning: {destination} cannot keep replicated volumes: {problem}")
        if chosen:
            self._say("New volumes are replicated.")
        else:
            self._say(
                "warning: new volumes are not replicated, so a pod with a volume waits for its machine. Once "
                "two machines can keep copies, run `h9s server --install --default-storage replicated` on a "
                "server"
            )

    async def _join(self, machine: NewMachine, commands: str) -> str:
        token, command = join_command(commands, _COMMANDS[machine.role])
        if machine.role == SERVER:
            command += self._plan.request.server_arguments(is_first=False)
        return await self._start(machine, command, token=token)

    async def _start(self, machine: NewMachine, command: Sequence[str], *, token: str = "") -> str:
        """Run `h9s server` or `h9s agent`, and return its output without the tokens."""
        # The command also succeeds if no server answers, because it leaves the joining to the service.
        script = f"{shlex.join(command)}; test -e {Layout().identity}"
        done = await self._connection(machine).run(script, data=f"{token}\n".encode())
        output = "\n".join(line for line in done.output.splitlines() if not line.startswith(_JOIN_LINE))
        return done._replace(output=output).check(CommandError, f"`{shlex.join(command)}` did not succeed")


def join_command(commands: str, name: str) -> tuple[str, list[str]]:
    """Return the token and the command line of `h9s NAME`, from the output of `h9s join-command`. Raises
    CommandError if it has no such command."""
    for line in commands.splitlines():
        if line.startswith(_JOIN_LINE):
            _, token, _, *command = shlex.split(line)
            if command[1] == name:
                return token, command
    raise CommandError(f"the cluster has no token for `h9s {name}`: see {Layout().join_tokens} on a server")
