"""Finding a policy's parameters leaves the event loop to others."""

from h9s._pb import admission_policies_pb2, config_pb2, log_pb2, meta_pb2
from h9s.api.kinds import kind_of
from h9s.api.objects import encode, object_key
from h9s.apiserver.admission.policies.params import find_params
from tests.builders.metadata import meta
from tests.unit.apiserver.support import Cluster, Turns, virtual


@virtual
async def test_each_large_object_has_a_turn_of_its_own():
    store, kind = Cluster().store, kind_of(config_pb2.ConfigMap)
    for name in "abcd":
        labels = {"used": str(name != "b")}
        obj = config_pb2.ConfigMap(metadata=meta(name, "default", labels=labels), data={"x": "x" * 1_200_000})
        transaction = log_pb2.Transaction()
        transaction.mutations.add(key=object_key(kind, "default", name), value=encode(obj))
        await store.propose(transaction, timeout=1)
    reference = admission_policies_pb2.ParamRef(
        selector=meta_pb2.LabelSelector(match_labels={"used": "True"})
    )

    with Turns() as turns:
        found = await find_params(store.view(), kind, reference, "default")

    assert [obj.metadata.name for obj in found] == ["a", "c", "d"]
    assert turns.number >= 4
