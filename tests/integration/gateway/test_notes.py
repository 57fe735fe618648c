"""An object comes back as it was written. h9s' own notes on it are stored, and outlast all writes."""

from __future__ import annotations

import pytest

from h9s._pb.batch_pb2 import CronJob
from h9s._pb.network_pb2 import ClusterNetwork
from h9s._pb.services_pb2 import Service
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.network import cluster_network
from h9s.api.network.services import CHOSEN_ADDRESS
from h9s.api.volumes.storage import RESTORED_VOLUME
from h9s.syntax.cron_schedules import schedule_changed_at
from tests.integration.gateway.objects import DEPLOYMENT, POD_SPEC, created, patch

APPLY = "apply-patch+yaml"
MERGE = "merge-patch+json"
SERVICES = "/api/v1/namespaces/default/services"
BALANCER = {
    "apiVersion": "v1",
    "kind": "Service",
    "metadata": {"name": "web"},
    "spec": {"type": "LoadBalancer", "ports": [{"port": 80}]},
}
CLAIM = {
    "apiVersion": "v1",
    "kind": "PersistentVolumeClaim",
    "metadata": {"name": "data"},
    "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}},
}


@pytest.fixture
async def pool(client):
    network = await client.get(ClusterNetwork, cluster_network.NAME)
    network.spec.load_balancer_addresses.append("192.0.2.1-192.0.2.200")
    network.metadata.resource_version = ""
    await client.update(network)


async def write(https, how, path, manifest):
    """Write the manifest in one of the ways that clients have, and return the answer."""
    if how == "put":
        answer = await https.request("PUT", path, json=manifest)
    else:
        force = {"force": "true"} if how == APPLY else {}
        answer = await patch(https, path, manifest, how, fieldManager="test", **force)
    assert answer.status == 200, answer.json
    return answer.json


def with_spec(manifest, **fields):
    return manifest | {"spec": manifest["spec"] | fields}


@pytest.mark.usefixtures("pool")
@pytest.mark.parametrize("how", ["put", MERGE, APPLY])
async def test_a_chosen_address_is_kept_and_shown_only_once_the_user_names_it(https, client, how):
    path = f"{SERVICES}/web"
    made = await created(https, SERVICES, BALANCER)
    address = (await client.get(Service, "web", "default")).spec.load_balancer_ip
    assert address.startswith("192.0.2.")
    assert (await https.request("PUT", path, json=made)).json == made

    changed = await write(https, how, path, with_spec(BALANCER, publishNotReadyAddresses=True))
    for shown in (made, changed, (await https.get(SERVICES)).json["items"][-1]):
        assert (shown["metadata"]["name"], shown["metadata"].get("annotations")) == ("web", None)
        assert "loadBalancerIP" not in shown["spec"]
    assert (await client.get(Service, "web", "default")).spec.load_balancer_ip == address

    named = await write(https, how, path, with_spec(BALANCER, loadBalancerIP=address))
    assert named["spec"]["loadBalancerIP"] == address
    removal = with_spec(BALANCER, loadBalancerIP=None) if how == MERGE else BALANCER
    assert "loadBalancerIP" not in (await write(https, how, path, removal))["spec"]
    assert (await client.get(Service, "web", "default")).spec.load_balancer_ip == address


@pytest.mark.usefixtures("pool")
async def test_nobody_can_pass_an_own_address_off_as_a_chosen_one(https):
    def forged(address):
        metadata = {"name": "web", "annotations": {CHOSEN_ADDRESS: address}}
        return with_spec(BALANCER, loadBalancerIP=address) | {"metadata": metadata}

    assert (await created(https, SERVICES, forged("192.0.2.1")))["spec"]["loadBalancerIP"] == "192.0.2.1"
    changed = await write(https, "put", f"{SERVICES}/web", forged("192.0.2.2"))
    assert changed["spec"]["loadBalancerIP"] == "192.0.2.2"


@pytest.mark.parametrize("fields", [{}, {"loadBalancerClass": "example.com/other"}])
async def test_an_address_that_is_not_from_a_pool_can_be_removed(https, client, fields):
    await created(https, SERVICES, with_spec(BALANCER, loadBalancerIP="203.0.113.1", **fields))
    await write(https, "put", f"{SERVICES}/web", with_spec(BALANCER, **fields))
    stored = await client.get(Service, "web", "default")
    assert (stored.spec.load_balancer_ip, dict(stored.metadata.annotations)) == ("", {})


@pytest.mark.parametrize("how", ["put", MERGE])
async def test_the_time_of_a_new_schedule_is_stored_but_not_shown(https, client, how):
    jobs = "/apis/batch/v1/namespaces/default/cronjobs"
    job = {"spec": {"template": {"spec": POD_SPEC | {"restartPolicy": "Never"}}}}
    manifest = {"metadata": {"name": "nightly"}, "spec": {"schedule": "@daily", "jobTemplate": job}}
    await created(https, jobs, manifest)
    changed = await write(https, how, f"{jobs}/nightly", with_spec(manifest, schedule="@hourly"))
    only_metadata = {"Accept": "application/json;as=PartialObjectMetadata;g=meta.k8s.io;v=v1"}
    for shown in (changed, (await https.get(f"{jobs}/nightly", headers=only_metadata)).json):
        assert "annotations" not in shown["metadata"]
    assert schedule_changed_at(await client.get(CronJob, "nightly", "default")) > 0


@pytest.mark.parametrize("subresource", ["", "/status"])
@pytest.mark.parametrize("how", ["put", MERGE, APPLY])
async def test_a_claim_keeps_its_restored_volume_when_its_annotations_change(https, client, how, subresource):
    claims = "/api/v1/namespaces/default/persistentvolumeclaims"
    await created(https, claims, CLAIM)
    stored = await client.get(PersistentVolumeClaim, "data", "default")
    stored.metadata.annotations[RESTORED_VOLUME] = "restored"
    await client.update(stored)

    sent = (await https.get(f"{claims}/data")).json if how == "put" else CLAIM
    sent = sent | {"metadata": {"name": "data", "annotations": {"owner": "me"}}}
    changed = await write(https, how, f"{claims}/data{subresource}", sent)
    assert RESTORED_VOLUME not in str(changed)
    stored = await client.get(PersistentVolumeClaim, "data", "default")
    assert stored.metadata.annotations[RESTORED_VOLUME] == "restored"


async def test_a_confined_namespace_shows_a_list_of_networks_only_if_it_was_given_one(https):
    manifest = {"metadata": {"name": "shop", "labels": {"h9s.io/confined": "true"}}}
    assert "annotations" not in (await created(https, "/api/v1/namespaces", manifest))["metadata"]
    empty = {"h9s.io/shared-networks": ""}
    changed = await write(https, MERGE, "/api/v1/namespaces/shop", {"metadata": {"annotations": empty}})
    assert changed["metadata"]["annotations"] == empty


@pytest.mark.parametrize("template", [CLAIM, {"metadata": CLAIM["metadata"], "spec": CLAIM["spec"]}])
async def test_claim_templates_say_their_kind_and_can_be_written_back(https, template):
    sets = "/apis/apps/v1/namespaces/default/statefulsets"
    manifest = with_spec(DEPLOYMENT, volumeClaimTemplates=[template]) | {"kind": "StatefulSet"}
    made = await created(https, sets, manifest)
    for shown in (made, *(await https.get(sets)).json["items"]):
        (claim,) = shown["spec"]["volumeClaimTemplates"]
        assert (claim["apiVersion"], claim["kind"]) == ("v1", "PersistentVolumeClaim")
    assert await write(https, "put", f"{sets}/web", made) == made
