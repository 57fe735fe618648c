import pytest

from h9s._pb.machine_pb2 import MachineConfiguration, StateSnapshotConfiguration
from h9s.errors import UsageError
from h9s.machine.configuration_file import save_options, with_options
from h9s.machine_parts.settings import load_settings

COMMENTED = """\
# All machines have this file.
join:      # any server
- 10.0.0.1
- 10.0.0.2

# Ours alone
vip: 10.0.0.100  # free since May
nodeLabels:
  zone: a
"""


def added(text, **options):
    return with_options(text, MachineConfiguration(**options), source="config.yaml")


@pytest.mark.parametrize("before", ["", "# nothing yet\n", "ingress: true", "ingress: true\n"])
def test_a_new_setting_is_appended(before):
    after = added(before, vip="10.0.0.9")
    assert after.startswith(before)
    assert after.splitlines()[-1] == "vip: 10.0.0.9"


def test_a_setting_is_replaced_where_it_stands():
    after = added(COMMENTED, vip="10.0.0.9")
    assert after == COMMENTED.replace("vip: 10.0.0.100  # free since May", "vip: 10.0.0.9")


def test_a_list_is_replaced_as_a_whole_and_comments_after_it_stay():
    after = added(COMMENTED, join=["h1", "h2", "h3"])
    assert after == COMMENTED.replace(
        "join:      # any server\n- 10.0.0.1\n- 10.0.0.2\n", "join:\n- h1\n- h2\n- h3\n"
    )


def test_several_settings_and_the_last_one():
    after = added(COMMENTED, node_labels={"zone": "b"}, backups=StateSnapshotConfiguration(keep=3))
    assert after.endswith("nodeLabels:\n  zone: b\nbackups:\n  keep: 3\n")


@pytest.mark.parametrize("text", ["[1, 2]", "{vip: 10.0.0.1}"])
def test_another_form_is_refused(text):
    with pytest.raises(UsageError, match=r"config\.yaml: settings can only be added"):
        added(text, vip="10.0.0.9")


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_files_of_all_editors_are_read_and_extended(tmp_path, encoding):
    file = tmp_path / "config.yaml"
    file.write_bytes(COMMENTED.replace("\n", "\r\n").encode(encoding))
    save_options(file, MachineConfiguration(vip="10.0.0.9", worker=False))
    settings = load_settings(file, MachineConfiguration())
    assert (settings.vip, settings.worker) == ("10.0.0.9", False)
    assert settings.join == ("10.0.0.1:7403", "10.0.0.2:7403")
    assert settings.node_labels == {"zone": "a"}


def test_the_same_options_change_nothing(tmp_path):
    file, options = tmp_path / "config.yaml", MachineConfiguration(vip="10.0.0.9", join=["h1", "h2"])
    assert save_options(file, options)
    assert not save_options(file, options)
    assert not save_options(file, MachineConfiguration())
    assert save_options(file, MachineConfiguration(vip="10.0.0.8"))
