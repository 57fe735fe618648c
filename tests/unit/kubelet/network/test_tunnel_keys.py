from types import SimpleNamespace

import pytest

from h9s.kubelet.network.tunnel_keys import LIFETIME_SECONDS, TunnelKeys, public_key


@pytest.fixture
def clock():
    time = SimpleNamespace(now=1000.0)
    time.wall = lambda: time.now
    return time


def test_an_old_key_is_used_until_the_node_shows_the_new_one_even_through_restarts(tmp_path, clock):
    def restarted():
        return TunnelKeys(tmp_path / "keys.json", clock=clock)

    first = restarted().follow("")
    assert restarted().follow(first) == first == public_key(restarted().private_key())
    assert (tmp_path / "keys.json").stat().st_mode & 0o777 == 0o600
    clock.now += LIFETIME_SECONDS - 1
    assert restarted().follow(first) == first
    clock.now += 1
    second = restarted().follow(first)
    assert second != first
    assert restarted().follow(first) == second
    assert public_key(restarted().private_key()) == first
    assert restarted().follow(second) == second == public_key(restarted().private_key())


@pytest.mark.parametrize("content", ["", "[]", '{"current": "AAAA", "coming": "", "since": 0}'])
def test_a_damaged_file_gives_a_new_key(tmp_path, clock, content):
    (tmp_path / "keys.json").write_text(content)
    keys = TunnelKeys(tmp_path / "keys.json", clock=clock)
    assert keys.follow("another") == public_key(keys.private_key())


def test_a_key_that_cannot_be_saved_works_and_is_reported(tmp_path, clock, caplog):
    keys = TunnelKeys(tmp_path / "missing" / "keys.json", clock=clock)
    assert keys.follow("") == public_key(keys.private_key())
    assert "cannot save this node's WireGuard key" in caplog.text
