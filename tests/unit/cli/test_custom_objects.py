"""What needs a conversion webhook or an older cluster. The rest is tested against a real apiserver."""

from __future__ import annotations

from typing import Any

import pytest
from google.protobuf.message import Message

from h9s._pb import access_pb2, api_pb2
from h9s._pb.extensions_pb2 import (
    APIService,
    ConvertRequest,
    ConvertResponse,
    CustomObject,
    CustomResourceDefinition,
)
from h9s.api.manifests.codec import load_manifests
from h9s.errors import ForbiddenError, H9sError, InternalError
from tests.unit.cli.conftest import Howbectl
from tests.unit.cli.fake_cluster import FakeCluster

DEFINITION = """
kind: CustomResourceDefinition
metadata: {name: services.example.com}
spec:
  group: example.com
  scope: Cluster
  names: {plural: services, kind: Service}
  conversion: {strategy: Webhook}
  versions:
  - &v1
    name: v1
    served: true
    storage: true
    selectableFields: [{jsonPath: .old}]
    schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
  - {<<: *v1, name: v2, storage: false, selectableFields: [{jsonPath: .new}]}
"""


class ConvertingCluster(FakeCluster):
    """Has a custom kind with the name of a built-in one. Version 2 has renamed `old` to `new`."""

    def __init__(self) -> None:
        super().__init__()
        self.conversions: list[int] = []
        self.errors: dict[type, H9sError] = {}
        for name, version, content in (
            ("a", "v1", b'{"old":1}'),
            ("b", "v2", b'{"new":2}'),
            ("c", "v1", b'{"old":3}'),
        ):
            obj = CustomObject(
                api_version=f"example.com/{version}", kind="Service", plural="services", content=content
            )
            obj.metadata.name = name
            self.put(obj)

    def _serve(self, server: str, method: Any, request: Message) -> Message:
        if type(request) in self.errors:
            raise self.errors[type(request)]
        if isinstance(request, access_pb2.DiscoverRequest):
            (definition,) = load_manifests(DEFINITION)
            assert isinstance(definition, CustomResourceDefinition)
            return access_pb2.DiscoverResponse(definitions=[definition])
        if isinstance(request, ConvertRequest):
            self.conversions.append(len(request.objects))
            answer = ConvertResponse(objects=request.objects)
            for each in answer.objects:
                each.api_version, each.content = request.api_version, each.content.replace(b"old", b"new")
            return answer
        return super()._serve(server, method, request)


@pytest.fixture
def cluster() -> ConvertingCluster:
    return ConvertingCluster()


@pytest.mark.parametrize(("limit", "requests"), [(1000, [2]), (1, [1, 1])])
def test_only_objects_of_another_version_go_to_the_webhook(
    cluster: ConvertingCluster,
    howbectl: Howbectl,
    monkeypatch: pytest.MonkeyPatch,
    limit: int,
    requests: list[int],
) -> None:
    monkeypatch.setattr("h9s.client.objects.served_objects._CONVERSION_BYTES", limit)
    assert howbectl("get services.example.com -o jsonpath={.items[*].new}").stdout == "1 2 3"
    assert cluster.conversions == requests


def test_objects_can_be_deleted_while_the_webhook_fails(
    cluster: ConvertingCluster, howbectl: Howbectl
) -> None:
    cluster.errors[ConvertRequest] = InternalError("the webhook is down")
    assert "the webhook is down" in howbectl("get services.example.com a").stderr
    assert howbectl("delete services.example.com a").stdout == 'service.example.com "a" deleted\n'


def test_a_selector_sees_the_fields_of_the_version_that_is_shown(howbectl: Howbectl) -> None:
    assert howbectl("get services.example.com --field-selector new=3 -o name").stdout.split() == [
        "service.example.com/c"
    ]
    refused = howbectl("delete services.example.com --field-selector old!=1")
    assert "of version v2 can be selected by metadata.name, metadata.namespace, new" in refused.stderr
    deleted = howbectl("delete services.example.com --field-selector new!=1,metadata.name!=b -o name")
    assert deleted.stdout.split() == ["service.example.com/c"]


def test_a_built_in_kind_goes_before_a_custom_one_of_its_name(howbectl: Howbectl) -> None:
    assert howbectl("get services -o name").stdout == ""
    assert "example.com/v2" in howbectl("explain services.example.com").stdout
    assert "example.com" not in howbectl("explain services.spec.ports").stdout


def test_a_list_of_a_cluster_scoped_kind_loses_its_namespaces(howbectl: Howbectl) -> None:
    text = "{apiVersion: example.com/v1, kind: ServiceList, items: [{metadata: {name: d, namespace: x}}]}"
    shown = howbectl("create --dry-run=client -o yaml -f -", stdin=text)
    assert shown.lines == ["apiVersion: example.com/v1", "kind: Service", "metadata:", "  name: d"]


def test_commands_that_need_no_cluster_warn_if_it_gives_no_definitions(
    cluster: ConvertingCluster, howbectl: Howbectl
) -> None:
    cluster.errors[access_pb2.DiscoverRequest] = InternalError("broken")
    text = "{apiVersion: example.com/v1, kind: Service}\n---\n{kind: ConfigMap, metadata: {name: c}}"
    for line in ("api-resources", "create --dry-run=client --skip-unknown -f -"):
        result = howbectl(line, stdin=text)
        assert (result.exit_code, "configmap" in result.stdout) == (0, True)
        assert "custom kinds are not known: broken" in result.stderr
    assert howbectl("create --skip-unknown -f -", stdin=text).exit_code == 1


def test_a_kind_of_an_api_service_is_left_to_kubectl(cluster: ConvertingCluster, howbectl: Howbectl) -> None:
    service = APIService()
    service.metadata.name, service.spec.group, service.spec.version = "v1.w.io", "w.io", "v1"
    service.spec.service.name = "w"
    cluster.put(service)
    for name in ("fl.w.io", "fl.v1.w.io"):
        assert "v1.w.io serves the group w.io, which kubectl can reach but" in howbectl(f"get {name}").stderr
    assert "APIService" not in howbectl("get fl.other.io").stderr
    cluster.errors[api_pb2.ListRequest] = ForbiddenError("no")
    assert howbectl("get fl.w.io").stderr.startswith("error: unknown kind 'fl.w.io'; ")
