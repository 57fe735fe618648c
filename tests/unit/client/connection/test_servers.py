import random

import pytest

from h9s.client.connection.servers import Servers


class ManualClock:
    now = 0.0

    def monotonic(self) -> float:
        return self.now

    def wall(self) -> float:
        return self.now


@pytest.fixture
def clock():
    return ManualClock()


@pytest.fixture
def servers(clock):
    return Servers(["a", "b", "c"], clock=clock, rng=random.Random(1))


def test_different_clients_start_with_different_servers(clock):
    starts = {Servers(["a", "b", "c"], clock=clock, rng=random.Random(n)).for_reading() for n in range(20)}
    assert starts == {"a", "b", "c"}


def test_each_server_is_tried_once_in_a_round(servers):
    tried: list[str] = []
    while (server := servers.for_writing(tried)) is not None:
        tried.append(server)
    assert sorted(tried) == ["a", "b", "c"]


def test_writes_go_to_the_leader_and_reads_to_the_last_server_that_answered(servers):
    servers.record_leader("b")
    servers.record_answer("c")
    assert (servers.for_writing(), servers.for_reading()) == ("b", "c")


def test_a_redirect_is_followed(servers):
    servers.record_redirect("a", "d")
    assert servers.for_writing() == "d"
    assert servers.known == ("a", "b", "c", "d")


def test_a_failed_server_is_avoided_for_as_long_as_the_failure_took(servers, clock):
    servers.record_leader("a")
    servers.record_failure("a", after_seconds=1.5)
    assert servers.for_writing() == "b"
    assert servers.for_writing({"b", "c"}) is None
    clock.now += 1.6
    assert servers.for_writing({"b", "c"}) == "a"


def test_a_failed_server_is_tried_at_once_if_another_names_it_as_the_leader(servers):
    servers.record_failure("a", after_seconds=1.5)
    servers.record_redirect("b", "a")
    assert servers.for_writing({"b"}) == "a"


def test_a_server_that_failed_at_once_is_soon_tried_again(servers, clock):
    servers.record_answer("a")
    servers.record_failure("a", after_seconds=0.0)
    assert servers.for_reading() == "b"
    assert servers.for_reading({"b", "c"}) is None
    clock.now += 0.03
    assert servers.for_reading({"b", "c"}) == "a"


def test_failed_servers_are_tried_if_there_are_no_others(servers):
    for server in servers.known:
        servers.record_failure(server, after_seconds=2.0)
    assert servers.for_reading() in servers.known


def test_a_leader_that_has_stepped_down_is_not_used_again(servers):
    servers.record_leader("a")
    servers.record_redirect("a", "")
    assert servers.leader == ""
    servers.record_leader("a")
    servers.record_redirect("b", "")
    assert servers.leader == "a"


def test_an_answer_ends_the_avoidance(servers):
    servers.record_failure("a", after_seconds=2.0)
    servers.record_answer("a")
    assert servers.for_reading() == "a"


def test_no_servers_at_all_is_an_error(clock):
    with pytest.raises(ValueError, match="at least one"):
        Servers([], clock=clock, rng=random.Random(1))


def test_members_replace_configured_servers_that_are_no_members(servers):
    servers.record_leader("a")
    servers.record_failure("a", after_seconds=0.0)
    servers.set_members(["d", "e"])
    assert servers.known == ("d", "e")
    assert servers.for_writing() in servers.known
    assert servers.for_reading(["d", "e"]) in ("a", "b", "c")
    servers.record_redirect("d", "")
    assert servers.for_writing(["d", "e"]) is None


def test_a_configured_address_that_answers_stays_in_use(servers):
    servers.record_answer("b")
    servers.set_members(["d", "e"])
    assert servers.for_reading() == "b"
    servers.record_failure("b", after_seconds=1.0)
    servers.set_members(["d", "e"])
    assert servers.known == ("d", "e")


def test_members_that_another_client_has_stored_are_tried_when_no_known_one_answers(servers):
    servers.stored_members = lambda: ["c", "d"]
    servers.record_leader("c")
    assert servers.for_writing(tried="abc") is None
    servers.record_failure("c", after_seconds=0.0)
    assert servers.for_writing(tried="abc") == servers.for_reading(tried="abc") == "d"
    assert servers.for_writing(tried="abcd") is None


def test_an_empty_list_of_members_changes_nothing(servers):
    servers.set_members([])
    assert servers.known == ("a", "b", "c")


def test_beyond_a_nat_all_configured_addresses_stay(servers):
    servers.record_answer("b")
    servers.set_members(["inner-a", "inner-b", "inner-c"])
    servers.record_redirect("b", "inner-c")
    tried = ["b"]
    while (server := servers.for_writing(tried)) is not None:
        tried.append(server)
    assert {"a", "c"} <= set(tried)
