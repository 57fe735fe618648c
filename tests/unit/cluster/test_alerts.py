"""The example alerts speak of metrics that there are."""

import importlib
import re
from pathlib import Path

import yaml
from prometheus_client.parser import text_string_to_metric_families

from h9s._pb.cluster_backups_pb2 import BackupTarget
from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s.controllers.state_metrics.volumes import add_backup_target, add_replicated_volume
from h9s.monitoring.exposition import Exposition
from h9s.monitoring.metrics import REGISTRY

RULES = Path(__file__).resolve().parents[3] / "cluster" / "monitoring" / "alerts.yaml"
EXAMPLE = RULES.parents[1] / "examples" / "monitoring" / "alerts.yaml"
DAEMONS = ("apiserver", "scheduler", "controllers", "kubelet", "proxy", "ingress")
SUFFIXES = {"counter": ("_total",), "histogram": ("_bucket", "_sum", "_count"), "gauge": ("",)}


def exposed():
    """Name -> labels of every series that some daemon has."""
    for daemon in DAEMONS:
        importlib.import_module(f"h9s.{daemon}.__main__")
    importlib.import_module("h9s.machine.state_snapshots.schedule")
    add_replicated_volume(states := Exposition(), ReplicatedVolume())
    target = BackupTarget()
    target.status.complete_due_time.seconds = target.status.proven_due_time.seconds = 1
    add_backup_target(states, target)
    found = {each.name: set(each.samples[0].labels) for each in text_string_to_metric_families(states.text())}
    for collector in REGISTRY._collector_to_names:
        for family in collector.describe() if hasattr(collector, "describe") else ():
            labels = set(getattr(getattr(collector, "own", collector), "_labelnames", ()))
            found.update({family.name + suffix: labels for suffix in SUFFIXES.get(family.type, ())})
    return found


def test_every_metric_and_label_of_the_alerts_exists():
    series = exposed()
    rules = [rule for group in yaml.safe_load(RULES.read_text())["groups"] for rule in group["rules"]]
    assert len({rule["alert"] for rule in rules}) == len(rules) >= 10
    for rule in rules:
        names = re.findall(r"\bh9s_\w+", rule["expr"])
        assert names, rule["alert"]
        labels = {"instance", "job", "le"}
        for name in names:
            assert name in series, f"{rule['alert']}: nothing exposes {name}"
            labels |= series[name]
        used = re.findall(r"\$labels\.(\w+)", str(rule["annotations"]))
        used += re.findall(r"(\w+)=\"", rule["expr"])
        used += [label for by in re.findall(r"by \(([^)]*)\)", rule["expr"]) for label in by.split(", ")]
        assert set(used) <= labels, rule["alert"]


def test_the_monitoring_example_has_the_same_alerts():
    copied = yaml.safe_load(EXAMPLE.read_text())["data"]["components.yaml"]
    assert yaml.safe_load(copied) == yaml.safe_load(RULES.read_text())
