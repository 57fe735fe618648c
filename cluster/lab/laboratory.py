"""Starts and stops the components on the hosts of a laboratory. Does not use the API of h9s."""

from __future__ import annotations

import os
import sys
from collections.abc import Sequence
from contextlib import suppress
from functools import cached_property
from pathlib import Path

from cluster.lab.components import components, machines
from cluster.lab.engines import await_engine, engine_command
from cluster.lab.hosts import Hosts
from cluster.lab.layout import LabLayout
from cluster.lab.machines import MachineError
from cluster.lab.settings import LabSettings
from cluster.slowness import scaled
from h9s.machine_parts.layout import APISERVER, PROXY
from h9s.programs.processes import ProcessRecord, running_process, save_record, tail

ENGINE = "dockerd"
#: All hosts share this machine's cores. A leader that is short of CPU time reads heartbeats so late that it
#: marks healthy nodes as not ready.
_APISERVER_NICE = -10
_STOP_GRACE_SECONDS = scaled(10)


class Laboratory(Hosts):
    """Hosts with the components of a cluster, which run from this checkout."""

    def __init__(self, layout: LabLayout, settings: LabSettings) -> None:
        super().__init__(layout, settings)
        self.programs = Path(sys.executable).parent
        found = machines(layout, self.topology, cluster_id=settings.cluster_id)
        self._components = {name: components(machine) for name, machine in found.items()}

    @cached_property
    def environment(self) -> dict[str, str]:
        """The environment of commands on hosts, with which howbectl and kubectl find the cluster."""
        return {
            "H9S_CONFIG": str(self.layout.admin_config),
            "KUBECONFIG": str(self.layout.hosts_kubeconfig),
            "PATH": f"{self.programs}:{os.environ['PATH']}:/usr/sbin:/sbin",
            # Processes are started with exec, so gRPC need not support forks, nor warn about them.
            "GRPC_ENABLE_FORK_SUPPORT": "0",
            # Hosts share this machine's disk, and have no registry from which they could get an image again.
            "H9S_IMAGE_GC_SCOPE": "pulled",
        }

    def start_host(self, name: str) -> None:
        """Start a host and its components, as far as they do not run."""
        self.start_machine(name)
        for component in self.components(name):
            if component == PROXY:
                self.await_engine(name)
            self.start(name, component)

    def components(self, name: str) -> list[str]:
        """Return the components of a host, its engine first."""
        return [ENGINE, *self._components[name]]

    def record(self, name: str, component: str) -> ProcessRecord | None:
        """Return the running process of a component; None if it does not run."""
        return running_process(self._record_file(name, component))

    def start(self, name: str, component: str) -> bool:
        """Start a component of a running host; return whether it was stopped. Raises MachineError."""
        if self.record(name, component) is not None:
            return False
        record = self.machine(name).start_process(
            self.component_command(name, component),
            log=self.log_file(name, component),
            environment=self.environment,
        )
        save_record(record, self._record_file(name, component))
        if component == APISERVER:
            # Each component is a session. Not every kernel shares time out among those.
            with suppress(FileNotFoundError):
                Path(f"/proc/{record.pid}/autogroup").write_text(str(_APISERVER_NICE))
        return True

    def stop(self, name: str, component: str) -> bool:
        """Stop a component, after a timeout with SIGKILL; return whether it ran."""
        record = self.record(name, component)
        if record is None:
            return False
        record.stop(grace=_STOP_GRACE_SECONDS)
        return True

    def kill(self, name: str, component: str) -> bool:
        """Kill a component; return whether it ran."""
        record = self.record(name, component)
        if record is None:
            return False
        if not record.kill(_STOP_GRACE_SECONDS):
            raise MachineError(f"{component} on {name} does not end (its process is {record.pid})")
        return True

    def await_engine(self, name: str) -> None:
        """Wait until the engine of a host answers. Raises EngineError."""
        record = self.record(name, ENGINE)
        if record is None:
            raise MachineError(f"the engine of {name} has died: {tail(self.log_file(name, ENGINE))}")
        await_engine(self.machine(name), record, self.log_file(name, ENGINE))

    def check_alive(self) -> None:
        """Raise MachineError, with the end of its log, if a component of a running host has died."""
        for name in self.topology.hosts:
            for component in self.components(name) if self.is_running(name) else ():
                if self.record(name, component) is None:
                    last = tail(self.log_file(name, component)) or "(it logged nothing)"
                    raise MachineError(f"{component} on {name} has died; its log ends with:\n{last}")

    def component_command(self, name: str, component: str) -> list[str]:
        """Return the command line of a component."""
        if component == ENGINE:
            return engine_command(self.layout.engine_dir(name), f"{self.topology.cgroup}/{name}")
        if component not in self._components[name]:
            raise MachineError(f"there is no {component} on {name}")
        return list(self._components[name][component].command(self.programs))

    def log_file(self, name: str, component: str) -> Path:
        """Return the log file of a component."""
        return self.layout.log_file(f"{name}.{component}")

    def describe(self, name: str) -> str:
        """Return the components of a running host, and which of them have stopped."""
        return " ".join(
            f"{one}{'' if self.record(name, one) is not None else ' (stopped)'}"
            for one in self.components(name)
        )

    def _with_environment(self, words: Sequence[str]) -> list[str]:
        return ["env", *(f"{key}={value}" for key, value in self.environment.items()), *words]

    def _record_file(self, name: str, component: str) -> Path:
        return self.layout.record_file(f"{name}.{component}")
