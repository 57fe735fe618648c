"""What is meant for an add-on gets a warning that names h9s' own way."""

import pytest

from h9s._pb.apps_pb2 import DaemonSet, Deployment, StatefulSet
from h9s._pb.config_pb2 import ConfigMap
from h9s._pb.core_pb2 import Node
from h9s._pb.services_pb2 import Service
from h9s.api.advice import advice_for
from h9s.api.workloads.config_changes import ROLLOUT_ON_CHANGE

ADDRESS = "set spec.loadBalancerIP"


@pytest.mark.parametrize(
    ("kind", "key", "way"),
    [
        (Service, "metallb.io/loadBalancerIPs", ADDRESS),
        (Service, "kube-vip.io/loadbalancerIPs", ADDRESS),
        (Service, "lbipam.cilium.io/ips", ADDRESS),
        (Service, "io.cilium/lb-ipam-ips", ADDRESS),
        (Service, "purelb.io/addresses", ADDRESS),
        (Service, "eip.openelb.kubesphere.io/v1alpha1", ADDRESS),
        (Service, "metallb.universe.tf/address-pool", "loadBalancerAddresses"),
        (Service, "metallb.universe.tf/allow-shared-ip", "belongs to one Service"),
        (Deployment, "reloader.stakater.com/auto", ROLLOUT_ON_CHANGE),
        (StatefulSet, "secret.reloader.stakater.com/reload", ROLLOUT_ON_CHANGE),
        (DaemonSet, "wave.pusher.com/update-on-config-change", ROLLOUT_ON_CHANGE),
        (ConfigMap, "reloader.stakater.com/match", ROLLOUT_ON_CHANGE),
    ],
)
def test_an_annotation_is_warned_about_once(kind, key, way):
    obj = kind(metadata={"annotations": {key: "true"}})
    (warning,) = advice_for(obj, None)
    assert warning.startswith(f"metadata.annotations[{key}]: ")
    assert way in warning
    assert not advice_for(obj, obj)


@pytest.mark.parametrize("kind", [Node, Service])
def test_k3s_uses_labels(kind):
    (warning,) = advice_for(kind(metadata={"labels": {"svccontroller.k3s.cattle.io/lbpool": "a"}}), None)
    assert "exclude-from-external-load-balancers" in warning


@pytest.mark.parametrize(
    ("field", "value"), [("load_balancer_ip", "192.0.2.5"), ("load_balancer_class", "a/b")]
)
def test_a_service_that_gets_its_address_has_no_warning(field, value):
    service = Service()
    service.metadata.annotations["metallb.io/loadBalancerIPs"] = "192.0.2.5"
    setattr(service.spec, field, value)
    assert not advice_for(service, None)


def test_a_template_is_warned_about_until_the_workload_has_the_own_annotation():
    workload = Deployment()
    workload.spec.template.metadata.annotations["reloader.stakater.com/auto"] = "true"
    assert advice_for(workload, None)[0].startswith("spec.template.metadata.annotations[")
    workload.metadata.annotations[ROLLOUT_ON_CHANGE] = "true"
    assert not advice_for(workload, None)
