from ipaddress import IPv4Network
from pathlib import Path

import pytest

from h9s.kubelet.network.network_file import NetworkFile, StoredRanges
from h9s.kubelet.network.peer_routes import ClusterRanges

RANGES = ClusterRanges(IPv4Network("10.244.0.0/16"), IPv4Network("10.96.0.0/16"), 7)
FIRST, SECOND = IPv4Network("10.244.1.0/24"), IPv4Network("10.244.2.0/24")


def test_what_was_said_last_is_remembered_and_all_ranges_since_the_last_clean_up(tmp_path: Path) -> None:
    file = NetworkFile(tmp_path / "network.json")
    assert file.load() is None
    for pods in (FIRST, SECOND, FIRST):
        file.save(pods, RANGES)
    assert NetworkFile(tmp_path / "network.json").load() == StoredRanges((SECOND, FIRST), RANGES)
    file.delete()
    assert file.load() is None


@pytest.mark.parametrize("content", ["", "{}", "[]", '{"own": 1}'])
def test_a_damaged_file_counts_as_missing(tmp_path: Path, content: str) -> None:
    path = tmp_path / "network.json"
    path.write_text(content)
    assert NetworkFile(path).load() is None
