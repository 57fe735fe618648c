"""The table agrees with the API and with what released versions have stored."""

import subprocess
import sys
from operator import attrgetter

import pytest

from h9s._pb.cluster_backups_pb2 import BackupTarget
from h9s._pb.cluster_settings_pb2 import ClusterSettings, ClusterSettingsSpec
from h9s._pb.config_pb2 import ConfigMap, Secret
from h9s._pb.network_pb2 import ClusterNetwork
from h9s._pb.volumes_pb2 import StorageClass
from h9s.api.ingress import page_name
from h9s.api.network import cluster_network
from h9s.api.rules.backups import target_defaults
from h9s.api.volumes import replication
from h9s.settings import places, table
from h9s.syntax.durations import exact_duration, parse_duration
from h9s.syntax.quantity import byte_count

TYPED = [group for group in table.GROUPS.values() if group.place.layout == "typed"]


@pytest.mark.parametrize("group", TYPED)
def test_every_field_of_a_typed_object_is_in_the_table(group):
    fields = attrgetter(group.place.path)(group.place.kind()).DESCRIPTOR.fields
    assert {each.json_name: each.name for each in fields} == {
        name: each.attribute for name, each in group.fields.items()
    }


def test_every_part_of_the_cluster_settings_has_a_group():
    paths = {group.place.path for group in TYPED if group.place.kind is ClusterSettings}
    assert paths == {f"spec.{each.name}" for each in ClusterSettingsSpec.DESCRIPTOR.fields}


def test_the_defaults_and_names_are_those_that_act():
    network, target, classes = ClusterNetwork(), BackupTarget(), table.ReplicatedClasses()
    cluster_network.set_defaults(network)
    target_defaults(target)
    assert places.from_message(table.Network, network.spec) == table.Network()
    assert places.from_message(table.BackupTargets, target.spec) == table.BackupTargets()
    assert classes.replace_after == replication.replace_after(StorageClass())
    assert byte_count(classes.resync_rate) == replication.resync_rate(StorageClass())
    assert classes.promote_after == replication.promote_after(StorageClass())
    keys = {replication.REPLACE_AFTER, replication.PROMOTE_AFTER, replication.RESYNC_RATE}
    assert classes.data().keys() == keys
    assert places.read(table.AcmeDns, [Secret(data={"provider": b"x"})]) == {"": table.AcmeDns("x")}
    assert str(table.Page.place) == f"Ingress {page_name.NAMESPACE}/{page_name.PAGE_INGRESS}"


def test_entries_are_stored_as_released_versions_read_and_write_them():
    data = {"after": "600s", "maxMoves": "2", "singleReplicas": "true", "withVolumes": "false"}
    assert table.Rebalancing.of(ConfigMap(data=data)) == table.Rebalancing(600, 2, True)
    assert dict(table.Rebalancing(600, 2, True).as_object().data) == data
    old = Secret(data={"webhook": b"https://h/key\n", "after": b"120.000s", "name": b"lab", "note": b"ours"})
    assert table.Notifications.of(old).data() == {
        "webhook": b"https://h/key",
        "after": b"120s",
        "name": b"lab",
    }
    assert "key" not in repr(table.Notifications.of(old))
    assert table.Oidc("https://id", "h9s", scopes=("a", "b")).data() == {
        "issuer": b"https://id",
        "client-id": b"h9s",
        "client-secret": b"",
        "ca": b"",
        "scopes": b"a b",
        "username-claim": b"email",
        "username-prefix": b"oidc:",
        "groups-claim": b"groups",
        "groups-prefix": b"oidc:",
    }


@pytest.mark.parametrize("text", ["0s", "0.25s", "10m", "1h1s", "8784h", "59m59.999s", "-5s"])
def test_a_duration_is_shown_exactly(text):
    assert exact_duration(parse_duration(text)) == text


def test_a_daemon_loads_little_for_a_setting():
    script = "import sys, h9s.settings.table; print(*sys.modules)"
    loaded = subprocess.check_output([sys.executable, "-c", script], text=True).split()
    assert not {"yaml", "cryptography", "dns", "lexicon", "click", "h9s.settings.places"} & set(loaded)
