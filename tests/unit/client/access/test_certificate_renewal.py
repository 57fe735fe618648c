"""What follows from what the replicas say of the authorities they trust."""

from h9s import pki
from h9s.client.access.certificate_renewal import is_outdated, trusted_cas
from h9s.monitoring.certificates import infos

OLD, NEW = pki.create_ca("h9s"), pki.create_ca("h9s")
O, N = OLD.certificate, NEW.certificate  # noqa: E741
MINE = pki.issue(OLD, common_name="n1", organization=pki.ROLE_NODE).certificate


def trusted(own, *told):
    return {info.key_id for info in infos(trusted_cas(own, told))}


def ids(*certificates):
    return {infos(one)[0].key_id for one in certificates}


def test_a_new_ca_is_trusted_as_soon_as_one_replica_trusts_it():
    assert trusted(O, O, O + N, O) == ids(O, N)


def test_an_old_ca_is_dropped_once_no_replica_trusts_it():
    assert trusted(O + N, N, N, N + O) == ids(O, N)
    assert trusted(O + N, N, N, None) == ids(O, N)
    assert trusted(O + N, N, N, N) == ids(N)


def test_without_answers_the_trusted_cas_stay():
    assert trusted(O, None, None) == ids(O)
    assert not is_outdated(MINE, [None, None])


def test_a_certificate_is_outdated_once_no_replica_signs_with_its_authority():
    assert not is_outdated(MINE, [O + N, O + N, O + N])
    assert not is_outdated(MINE, [N + O, O + N, N + O])
    assert not is_outdated(MINE, [N + O, None, None])
    assert is_outdated(MINE, [N + O, N + O, None])
