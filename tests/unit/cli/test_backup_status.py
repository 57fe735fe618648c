"""What `cluster status` and `notify` say of backups."""

import json
import random

import pytest

from h9s._pb.cluster_backups_pb2 import BackupTarget
from h9s.api.kinds import unknown_kind_error
from h9s.client.client import Client
from h9s.config import ClientConfig
from h9s.errors import ForbiddenError, UnavailableError
from h9s.notifier.observer import Observer
from tests.builders.machines import server_status
from tests.waiting import TIMEOUT_SECONDS

TOO_OLD = unknown_kind_error("BackupTarget.h9s.io")


@pytest.fixture(autouse=True)
def _leader(cluster):
    cluster.statuses = {"a:1": server_status("r1"), "b:1": server_status("r2"), "c:1": server_status("r3")}


@pytest.fixture
def answer(monkeypatch):
    """Sets the target, or the error, with which a list of targets is answered."""
    real = Client.list
    given: list[BackupTarget | Exception] = []

    async def list_(self, cls, *args, **options):
        listing = await real(self, cls, *args, **options)
        if cls is BackupTarget and given:
            if isinstance(given[-1], Exception):
                raise given[-1]
            listing.items.append(given[-1])
        return listing

    monkeypatch.setattr(Client, "list", list_)
    return given.append


@pytest.fixture
def target(clock):
    target = BackupTarget()
    target.metadata.name, status = "away", target.status
    status.last_complete_time.seconds = status.proven_due_time.seconds = int(clock.wall()) - 5 * 3600
    status.cleanup_problem = "it is locked"
    return target


def test_status_has_ages_and_problems(howbectl, answer, target):
    assert "volumes are not backed up" in howbectl("cluster status").stderr
    answer(target)
    assert howbectl("cluster status").stderr.splitlines()[:3] == [
        "warning: backups to away: a proven backup is overdue: there is none",
        "warning: backups to away: it is locked",
        "backups to away: last complete 5h ago, last proven never",
    ]
    [shown] = json.loads(howbectl("cluster status -o json").stdout)["backupTargets"]
    assert (shown["lastCompleteAgeSeconds"], shown["lastProvenAgeSeconds"]) == (5 * 3600, None)
    assert set(shown["problems"]) == {"proven", "cleanup"}


@pytest.mark.parametrize("error", [ForbiddenError("no"), UnavailableError("no leader")])
def test_status_works_without_the_targets(howbectl, answer, error):
    answer(error)
    result = howbectl("cluster status -o json")
    assert (result.exit_code, json.loads(result.stdout)["backupTargets"]) == (0, None)
    assert "backups are not shown" in result.stderr


async def test_notify_has_a_subject_for_each_problem_and_bears_old_apiservers(cluster, clock, answer, target):
    config = ClientConfig(servers=cluster.servers, ca=b"", certificate=b"", key=b"")
    async with cluster.open(config, clock=clock, rng=random.Random(1), deadline=TIMEOUT_SECONDS) as client:
        observer = Observer(client, namespace="", warn=pytest.fail)
        answer(target)
        found = (await observer.observe()).problems
        assert {one.name: found[one].is_final for one in found} == {
            "away/proven": True,
            "away/cleanup": False,
        }
        answer(TOO_OLD)
        assert not (await observer.observe()).problems
