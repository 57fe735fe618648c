import pytest

from h9s.kubelet.docker.engine_answers import live_restore_problem


@pytest.mark.parametrize(
    "info",
    [{"LiveRestoreEnabled": True}, {"LiveRestoreEnabled": False, "BuildahVersion": "1.28.2"}],
    ids=["enabled", "podman"],
)
def test_nothing_is_wrong_where_containers_outlive_the_engine(info):
    assert live_restore_problem(info) == ""


def test_the_advice_says_what_to_put_into_which_file():
    advice = live_restore_problem({"LiveRestoreEnabled": False, "Swarm": {"LocalNodeState": "inactive"}})
    assert '"live-restore": true into /etc/docker/daemon.json' in advice
    assert "swarm" not in advice


def test_an_engine_in_swarm_mode_cannot_have_it():
    advice = live_restore_problem({"LiveRestoreEnabled": False, "Swarm": {"LocalNodeState": "active"}})
    assert "docker swarm leave" in advice
