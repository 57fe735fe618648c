"""How a history is stored in its ConfigMap, which any editor of the namespace can change."""

import json
import zlib

import pytest

from h9s._pb.config_pb2 import ConfigMap
from h9s._pb.stack_history_pb2 import StackHistory, StackRevision
from h9s.api.stacks.stack_history import history_of, with_history
from h9s.errors import InvalidError

JSON, COMPRESSED = "history-v1.json", "history-v1.pb.zlib"


def history(services, revisions=10):
    made = StackHistory()
    for number in range(1, revisions + 1):
        revision = made.revisions.add(number=number)
        for index in range(services):
            revision.services[f"service-{index}"].image = f"app-{index}:{number}"
    for index in range(services):
        for kind in ("deployment.apps", "service", "ingress.networking.k8s.io"):
            made.objects[f"{kind}/service-{index}"].digest = "0123456789ab"
    return made


def compressed(data):
    return ConfigMap(binary_data={COMPRESSED: data})


@pytest.mark.parametrize(("services", "key"), [(10, JSON), (3000, COMPRESSED)])
def test_a_history_comes_back_as_it_was_written(services, key):
    config_map = with_history(
        ConfigMap(data={JSON: "old"}, binary_data={COMPRESSED: b"old"}), history(services)
    )
    assert [*config_map.data, *config_map.binary_data] == [key]
    assert history_of(config_map) == history(services)


DAMAGED = {
    "empty": ConfigMap,
    "not compressed": lambda: compressed(b"text"),
    "not protobuf": lambda: compressed(zlib.compress(b"\xff\xff")),
    "cut off": lambda: compressed(zlib.compress(history(10).SerializeToString())[:-4]),
    "too long when unpacked": lambda: with_history(ConfigMap(), StackHistory(warnings=["x" * 2**23])),
    "too many services": lambda: with_history(ConfigMap(), history(5000)),
    "very many lines": lambda: compressed(
        zlib.compress(
            StackHistory(revisions=[StackRevision(number=1, changes=[""] * 1_000_000)]).SerializeToString()
        )
    ),
    "too many revisions": lambda: with_history(ConfigMap(), history(0, revisions=101)),
    "too much JSON": lambda: ConfigMap(data={JSON: json.dumps({"warnings": ["x"] * 10_000})}),
}


@pytest.mark.parametrize("name", DAMAGED)
def test_what_no_deploy_writes_is_refused(name):
    with pytest.raises(InvalidError, match="is damaged"):
        history_of(DAMAGED[name]())
