"""The machines of cluster/compose.yaml have options that exist, and ports of their own."""

from __future__ import annotations

from collections import Counter
from pathlib import Path

import yaml

from h9s.machine.checks.preflight import needed_ports
from h9s.machine.commands import agent, server
from h9s.machine.options import configuration_of
from h9s.machine_parts.settings import load_settings
from tests.conftest import ROOT

COMMANDS = {"server": server.command, "agent": agent.command}


def test_machines_have_ports_of_their_own(tmp_path: Path):
    services = yaml.safe_load((ROOT / "cluster/compose.yaml").read_text())["services"]
    assert services.keys() == {"tokens", "s1", "s2", "s3", "worker"}
    ports, joins = [], set()
    for name in services.keys() - {"tokens"}:
        words = [*services[name]["entrypoint"], *services[name]["command"]]
        role, *options = words[words.index("h9s") + 1 :]
        found = COMMANDS[role].make_context(role, options).params
        found.pop("install")
        found.pop("as_new_machine")
        found.pop("restore", None)
        settings = load_settings(tmp_path / "none.yaml", configuration_of(found))
        needed = needed_ports(settings, "server" if role == "server" else "worker")
        ports += [(one.protocol, one.port) for one in needed]
        joins.add(settings.join)
        ready = settings.ports.metrics("apiserver" if role == "server" else "howbelet")
        assert services[name]["environment"]["READY_URL"] == f"http://127.0.0.1:{ready}/readyz"
    assert [port for port, count in Counter(ports).items() if count > 1] == []
    assert len(joins) == 1
    assert {("TCP", int(address.rpartition(":")[2])) for address in joins.pop()} <= set(ports)
