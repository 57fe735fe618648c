"""Tokens, and names that are taken."""

import hashlib

import pytest

from h9s._pb import cluster_pb2
from h9s.apiserver.rpc.join import MAX_TTL_SECONDS, check_token, is_expired, require_not_ready
from h9s.client.operations import create, update_status
from h9s.errors import AlreadyExistsError, UnauthenticatedError
from tests.builders.metadata import meta
from tests.builders.nodes import node
from tests.unit.apiserver.support import NOW, CommitPath


@pytest.fixture
def world():
    world = CommitPath()
    spec = cluster_pb2.JoinTokenSpec(secret_sha256=hashlib.sha256(b"secret").hexdigest())
    spec.expires_at.seconds = NOW + 60
    world.commit(create(cluster_pb2.JoinToken(metadata=meta("abc"), spec=spec)))
    return world


def test_the_right_secret_opens(world):
    check_token(world.machine.view(), "abc", "secret", now=NOW)


@pytest.mark.parametrize(("token_id", "secret"), [("abc", "wrong"), ("xyz", "secret"), ("abc", ""), ("", "")])
def test_anything_else_does_not(world, token_id, secret):
    with pytest.raises(UnauthenticatedError, match="is unknown"):
        check_token(world.machine.view(), token_id, secret, now=NOW)


def test_nor_does_it_later(world):
    with pytest.raises(UnauthenticatedError, match="expired"):
        check_token(world.machine.view(), "abc", "secret", now=NOW + 60)


@pytest.mark.parametrize(("ahead", "expired"), [(30, False), (30 * 86_400, True)])
def test_the_longest_token_is_good_on_every_replica_unless_it_was_made_by_a_wrong_clock(ahead, expired):
    token = cluster_pb2.JoinToken()
    token.spec.expires_at.seconds = NOW + ahead + MAX_TTL_SECONDS
    assert is_expired(token, NOW) == expired


def test_the_name_of_a_living_node_is_taken(world):
    require_not_ready(world.machine.view(), "n1")
    world.commit(create(node("n1")))
    require_not_ready(world.machine.view(), "n1")
    alive = node("n1")
    alive.status.conditions.add(type="Ready", status="True")
    world.commit(update_status(alive))
    with pytest.raises(AlreadyExistsError, match="choose another name"):
        require_not_ready(world.machine.view(), "n1")
    alive.status.conditions[0].status = "Unknown"
    world.commit(update_status(alive))
    require_not_ready(world.machine.view(), "n1")
