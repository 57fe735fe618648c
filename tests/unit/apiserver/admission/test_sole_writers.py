"""Whoever gives more replicas to a stack's only writer gets a warning."""

import pytest

from h9s._pb.apps_pb2 import Deployment
from h9s.api.manifests.codec import load_manifests
from h9s.client.operations import create, update
from tests.unit.apiserver.support import CommitPath

WRITER = "writer.h9s.io/data"
DEPLOYMENT = """
apiVersion: apps/v1
kind: Deployment
metadata: {name: db, namespace: default, annotations: {h9s.io/image-volumes: db-volumes}}
spec:
  replicas: 1
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec:
      containers: [{name: db, image: "db:1"}]
      volumes: [{name: volume-0, persistentVolumeClaim: {claimName: data}}]
"""
AUTOSCALER = """
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {name: db, namespace: default}
spec: {maxReplicas: %d, scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: db}}
"""
IMAGE_VOLUMES = """
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: db-volumes, namespace: default}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
"""


def world_with(sort):
    world, (db,) = CommitPath(), load_manifests(DEPLOYMENT)
    assert isinstance(db, Deployment)
    if sort == "named volume":
        db.spec.template.metadata.labels[WRITER] = "only"
    elif sort == "volume of the image":
        world.commit(*map(create, load_manifests(IMAGE_VOLUMES)))
    world.commit(create(db))
    return world


def said(world, operation):
    return " ".join(each.message for each in world.decide(operation).warnings)


def scaled(world, replicas):
    db = world.get(Deployment, "db")
    db.spec.replicas = replicas
    return db


@pytest.mark.parametrize("subresource", ["", "scale"])
@pytest.mark.parametrize("sort", ["named volume", "volume of the image", "no data"])
def test_scaling_up_warns_only_for_a_service_that_has_its_data_to_itself(sort, subresource):
    world = world_with(sort)
    operation = update(scaled(world, 2))
    operation.subresource = subresource
    assert ("scale it back to 1" in said(world, operation)) == (sort != "no data")
    assert not said(world, update(scaled(world, 0)))


@pytest.mark.parametrize(
    ("sort", "most", "warns"), [("named volume", 2, True), ("named volume", 1, False), ("no data", 2, False)]
)
def test_an_autoscaler_that_may_add_a_writer_gets_the_warning(sort, most, warns):
    (autoscaler,) = load_manifests(AUTOSCALER % most)
    assert ("delete this autoscaler" in said(world_with(sort), create(autoscaler))) == warns


@pytest.mark.parametrize(("claim", "warns"), [("data", True), ("other", False)])
def test_a_deploy_that_lets_replicas_share_the_data_of_an_only_writer_warns(claim, warns):
    world = world_with("named volume")
    db = scaled(world, 2)
    del db.spec.template.metadata.labels[WRITER]
    db.spec.template.spec.volumes[0].persistent_volume_claim.claim_name = claim
    assert ("go back to 1 replica" in said(world, update(db))) == warns
