"""What a machine notes when the cluster refuses its name."""

from __future__ import annotations

import errno
from unittest.mock import Mock

from h9s.api.machines.machine_names import OwnMachine
from h9s.machine import clones
from h9s.machine.identity import WORKER, MachineIdentity
from h9s.machine_parts.layout import Layout


def test_a_clone_with_a_full_disk_stops_once(tmp_path, monkeypatch):
    layout, reload = Layout(etc=tmp_path, state=tmp_path, run=tmp_path), Mock()
    monkeypatch.setattr(clones, "OWN", own := OwnMachine())
    monkeypatch.setattr(clones, "replace_file", Mock(side_effect=OSError(errno.ENOSPC, "full")))
    clones.claim_name("h1", "10.0.0.2", layout, on_refusal=reload)
    assert own.claimant is not None
    for _ in range(2):
        own.notice(own.claimant.refusal("10.0.0.1"))
    reload.assert_called_once()
    identity = MachineIdentity(role=WORKER, node_name="h1", cluster_id="c")
    assert "another machine is h1" in str(clones.refusal(layout, identity))
