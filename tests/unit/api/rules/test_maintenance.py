from __future__ import annotations

import pytest

from h9s._pb.cluster_settings_pb2 import ClusterSettings, ClusterSettingsSpec
from h9s._pb.maintenance_pb2 import Maintenance, MaintenanceSpec
from h9s._pb.meta_pb2 import ObjectMeta
from h9s.api.rules import rules_of

RULES = rules_of(Maintenance)
WHEEL = {"file": "h9s-0.5.0+ours-py3-none-any.whl", "sha256": "0" * 64, "parts": 17}


@pytest.mark.parametrize(
    ("spec", "path"),
    [
        ({"action": "Halt"}, "spec.action"),
        ({"action": "Drill"}, "spec.machines"),
        ({"action": "Drill", "machines": ["a"], "cut_seconds": 301}, "spec.cutSeconds"),
        ({"action": "Drill", "machines": ["a"], "force": True}, "spec.force"),
        ({"action": "Reboot", "cut_seconds": 60}, "spec.cutSeconds"),
        ({"action": "Reboot", "wheel": WHEEL}, "spec.wheel"),
        ({"action": "Upgrade"}, "spec.wheel"),
        ({"action": "Upgrade", "wheel": WHEEL, "force": True}, "spec.force"),
        ({"action": "Upgrade", "wheel": WHEEL | {"file": "../h9s-1.whl"}}, "spec.wheel.file"),
        ({"action": "Upgrade", "wheel": WHEEL | {"sha256": ""}}, "spec.wheel.sha256"),
        ({"action": "Upgrade", "wheel": WHEEL | {"parts": 0}}, "spec.wheel.parts"),
    ],
)
def test_wrong_orders(spec, path):
    RULES.defaults(order := Maintenance(spec=spec))
    (error,) = RULES.spec(order)
    assert path in str(error)


def test_an_order_can_only_be_cancelled_and_only_for_good():
    cancelled = Maintenance(spec=MaintenanceSpec(cancelled=True))
    assert not RULES.update(cancelled, Maintenance())
    assert RULES.update(Maintenance(), cancelled)
    assert RULES.update(Maintenance(spec=MaintenanceSpec(machines=["a"])), Maintenance())


@pytest.mark.parametrize(
    "window",
    [{"schedule": each} for each in ("Sunday", " ", "@every 1h", "* 4 * * sun")]
    + [{"time_zone": "Mars"}, {"minutes": 0}],
)
def test_wrong_windows(window):
    settings = ClusterSettings(
        metadata=ObjectMeta(name="cluster"), spec=ClusterSettingsSpec(reboot_window=window)
    )
    (error,) = rules_of(ClusterSettings).spec(settings)
    assert "spec.rebootWindow." in str(error)
