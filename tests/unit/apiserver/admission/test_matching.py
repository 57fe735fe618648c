"""Which requests rules and selectors select."""

import copy
from typing import Any

import pytest

from h9s import pki
from h9s._pb import access_pb2, admission_policies_pb2, api_pb2, core_pb2, meta_pb2
from h9s.api.kinds import kind_of
from h9s.apiserver.admission.dynamic.matching import matching_version, may_match, selectors_match
from h9s.apiserver.admission.dynamic.request import AdmissionRequest, operation_of
from tests.builders.metadata import namespace
from tests.builders.nodes import node
from tests.builders.pods import pod

ADMIN = pki.Identity("root", pki.ROLE_ADMIN)
ANY = meta_pb2.LabelSelector()
MARKED = meta_pb2.LabelSelector(match_labels={"check": "yes"})


def rule(**fields):
    everything: dict[str, Any] = {
        name: ["*"] for name in ("operations", "api_groups", "api_versions", "resources")
    }
    return admission_policies_pb2.NamedRuleWithOperations(**everything | fields)


def request_for(obj, **fields):
    given = {"operation": "CREATE", "object": obj, "caller": ADMIN} | fields
    return AdmissionRequest(
        kind=kind_of(obj), namespace=obj.metadata.namespace, name=obj.metadata.name, **given
    )


@pytest.mark.parametrize(
    ("fields", "subresource", "selected"),
    [
        ({}, "", True),
        ({}, "status", False),
        ({"resources": ["*/*"]}, "status", True),
        ({"resources": ["*/status"]}, "status", True),
        ({"resources": ["*/status"]}, "", False),
        ({"resources": ["pods/*"]}, "", True),
        ({"resources": ["nodes/*"]}, "status", False),
        ({"operations": ["UPDATE", "DELETE"]}, "", False),
        ({"api_groups": ["apps"]}, "", False),
        ({"api_versions": ["v2"]}, "", False),
        ({"scope": "Namespaced"}, "", True),
        ({"scope": "Cluster"}, "", False),
    ],
)
def test_rules(fields, subresource, selected):
    request = request_for(pod(), subresource=subresource)
    assert matching_version([rule(**fields)], request, equivalent=True) == ("v1" if selected else None)
    assert may_match([rule(**fields)], request.kind, "CREATE", subresource) is selected


def test_resource_names():
    for name, version in (("web", "v1"), ("db", None)):
        assert matching_version([rule(resource_names=[name])], request_for(pod()), equivalent=True) == version


def test_the_requested_version_goes_before_an_equivalent_one():
    rest = access_pb2.RequestInfo(api_group="events.k8s.io", api_version="v1", resource="events")
    request = request_for(core_pb2.Event(), caller=pki.Identity("root", pki.ROLE_ADMIN, request=rest))
    core = rule(api_groups=[""])
    assert matching_version([core, rule()], request, equivalent=True) == "events.k8s.io/v1"
    assert matching_version([core], request, equivalent=True) == "v1"
    assert matching_version([core], request, equivalent=False) is None


def test_a_namespace_selector_spares_no_cluster_scoped_object_but_namespaces():
    assert selectors_match(MARKED, ANY, request_for(node()))
    assert not selectors_match(MARKED, ANY, request_for(namespace("shop")))
    deleted = namespace("shop", labels={"check": "yes"})
    assert selectors_match(
        MARKED, ANY, request_for(deleted, operation="DELETE", object=None, old_object=deleted)
    )


def test_an_object_selector_does_not_see_the_labels_behind_a_subresource_of_its_own_kind():
    marked = pod(labels={"check": "yes"})
    assert selectors_match(ANY, MARKED, request_for(marked, subresource="status"))
    assert not selectors_match(ANY, MARKED, request_for(marked, subresource="binding"))


def test_an_update_that_changes_more_than_the_node_is_no_binding():
    update, bound = api_pb2.Operation(verb=api_pb2.Operation.UPDATE), pod(node="n1")
    other_image, other_labels = copy.deepcopy(bound), pod(node="n1", labels={"a": "b"})
    other_image.spec.containers[0].image = "other:1"
    assert operation_of(update, ADMIN, bound, pod()) == ("CREATE", "binding")
    for new, old in ((other_image, pod()), (other_labels, pod()), (bound, bound)):
        assert operation_of(update, ADMIN, new, old) == ("UPDATE", "")
