"""The files of a local cluster follow its settings, and keep what somebody edited."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest
import yaml
from hypothesis import given
from hypothesis import strategies as st

from h9s import pki
from h9s.config import ClientConfig
from h9s.errors import UsageError
from h9s.local_cluster.configuration import keep_edits, write_configuration
from h9s.local_cluster.layout import Layout
from h9s.local_cluster.settings import Settings

SETTINGS = Settings(cluster_id="c", base_port=7400, workers=1, runtime="process")
DOCUMENTS = st.dictionaries(st.sampled_from("abcdef"), st.integers(0, 2))


@pytest.fixture
def layout(tmp_path: Path) -> Layout:
    layout = Layout(tmp_path / "state", 7400)
    assert write_configuration(layout, SETTINGS) == []
    return layout


def edit(path: Path, **fields: object) -> None:
    path.write_text("# mine\n" + yaml.safe_dump(yaml.safe_load(path.read_text()) | fields))


def test_the_notifier_loses_the_administrators_certificate_that_an_earlier_version_gave_it(layout: Layout):
    path = layout.clients_dir / "notifier.yaml"
    ClientConfig.load(layout.admin_config).save(path)
    write_configuration(layout, SETTINGS, before=SETTINGS)
    holder = pki.Identity.of_certificate(ClientConfig.load(path).certificate)
    assert (holder.name, holder.role) == ("notifier", pki.ROLE_COMPONENT)


def test_a_second_start_changes_nothing(layout: Layout):
    path = layout.state_dir / "r1" / "apiserver.yaml"
    before = path.read_text()
    assert write_configuration(layout, SETTINGS, before=SETTINGS) == []
    assert path.read_text() == before


def test_an_edited_file_is_kept_and_reported(layout: Layout):
    path = layout.state_dir / "r2" / "apiserver.yaml"
    edit(path, timings={"heartbeatMs": 60}, metricsAddress="0.0.0.0:7412")
    before = path.read_text()
    (note,) = write_configuration(layout, SETTINGS, before=SETTINGS)
    assert note == f"{path} keeps its own metricsAddress, timings"
    assert path.read_text() == before


def test_other_fields_are_updated_with_the_ports(layout: Layout):
    path = layout.state_dir / "r1" / "apiserver.yaml"
    edit(path, timings={"heartbeatMs": 60})
    moved = replace(SETTINGS, base_port=8400)
    (note,) = write_configuration(replace(layout, base_port=8400), moved, before=SETTINGS)
    assert note == f"{path} keeps its own timings"
    document = yaml.safe_load(path.read_text())
    assert (document["apiAddress"], document["timings"]) == ("127.0.0.1:8400", {"heartbeatMs": 60})
    assert document["replicas"][2]["peerAddress"] == "127.0.0.1:8421"


def test_a_file_of_an_earlier_version_gets_the_keys_of_secrets(layout: Layout):
    path = layout.state_dir / "r1" / "apiserver.yaml"
    document = yaml.safe_load(path.read_text())
    document.pop("secretKeys")
    path.write_text(yaml.safe_dump(document))
    assert write_configuration(layout, SETTINGS, before=SETTINGS) == []
    assert yaml.safe_load(path.read_text())["secretKeys"] == str(layout.secret_keys)
    keys = layout.secret_keys.read_text()
    write_configuration(layout, SETTINGS, before=SETTINGS)
    assert layout.secret_keys.read_text() == keys


def test_a_state_directory_can_be_moved(layout: Layout):
    edit(layout.state_dir / "r1" / "apiserver.yaml", timings={"heartbeatMs": 60})
    moved = replace(layout, state_dir=layout.state_dir.with_name("moved"))
    layout.state_dir.rename(moved.state_dir)
    (note,) = write_configuration(moved, SETTINGS, before=SETTINGS)
    assert note.endswith("r1/apiserver.yaml keeps its own timings")
    document = yaml.safe_load((moved.state_dir / "r1" / "apiserver.yaml").read_text())
    assert document["dataDir"] == str(moved.data_dir("r1"))
    assert document["pki"]["ca"] == str(moved.pki_dir / "ca.crt")


def test_data_on_another_disk_stays_there(layout: Layout, tmp_path: Path):
    edit(layout.state_dir / "r1" / "apiserver.yaml", dataDir=str(tmp_path / "disk" / "r1" / "data"))
    (note,) = write_configuration(layout, SETTINGS, before=SETTINGS)
    assert note.endswith("keeps its own dataDir")


def test_a_damaged_file_is_not_overwritten(layout: Layout):
    path = layout.state_dir / "r1" / "apiserver.yaml"
    path.write_text("clusterId: [")
    with pytest.raises(UsageError, match="is not YAML"):
        write_configuration(layout, SETTINGS, before=SETTINGS)
    assert path.read_text() == "clusterId: ["


def test_an_added_server_address_stays(layout: Layout):
    config = ClientConfig.load(layout.admin_config)
    replace(config, servers=(*config.servers, "127.0.0.1:7430")).save(layout.admin_config)
    write_configuration(layout, SETTINGS, before=SETTINGS)
    assert ClientConfig.load(layout.admin_config).servers[-1] == "127.0.0.1:7430"


@given(wanted=DOCUMENTS, existing=DOCUMENTS, written=DOCUMENTS)
def test_every_field_is_edited_or_wanted(
    wanted: dict[str, int], existing: dict[str, int], written: dict[str, int]
):
    merged = keep_edits(wanted, existing=existing, written=written)
    for key in "abcdef":
        source = wanted if existing.get(key) == written.get(key) else existing
        assert merged.get(key) == source.get(key)
