"""A problem that ends because somebody has turned its subject off is no recovery."""

import pytest
from google.protobuf.timestamp_pb2 import Timestamp

from h9s._pb.apps_pb2 import DaemonSet, Deployment, DeploymentSpec, StatefulSet, StatefulSetSpec
from h9s._pb.batch_pb2 import CronJob, CronJobSpec
from h9s._pb.meta_pb2 import ObjectMeta
from h9s._pb.sync_pb2 import Sync, SyncSpec
from h9s.api.stacks.stopped_services import STOPPED
from h9s.diagnosis.verdict import subject_of
from h9s.notifier import reported
from h9s.notifier.alerts import AlertTracker, Observation
from h9s.notifier.observer import why_idle
from h9s.notifier.webhook import message, sentence

META = ObjectMeta(name="web", namespace="shop")
MARKED = ObjectMeta(name="web", namespace="shop", annotations={STOPPED: "1"})
DELETED = ObjectMeta(name="web", namespace="shop", deletion_timestamp=Timestamp(seconds=1))


@pytest.mark.parametrize(
    ("obj", "topic", "said"),
    [
        (Deployment(metadata=MARKED, spec=DeploymentSpec(replicas=0)), "", "was stopped"),
        (Deployment(metadata=MARKED, spec=DeploymentSpec(replicas=1)), "", "is healthy again"),
        (StatefulSet(metadata=META, spec=StatefulSetSpec(replicas=0)), "", "was scaled to 0"),
        (Deployment(metadata=DELETED, spec=DeploymentSpec(replicas=1)), "", "is being deleted"),
        (DaemonSet(metadata=META), "", "is healthy again"),
        (CronJob(metadata=META, spec=CronJobSpec(suspend=True)), "", "was suspended"),
        (Sync(metadata=ObjectMeta(name="home"), spec=SyncSpec(paused=True)), "/repository", "was paused"),
    ],
)
def test_the_end_of_a_problem_says_what_has_happened(obj, topic, said):
    whole = subject_of(obj)
    subject = whole._replace(name=whole.name + topic)
    seen = reported.with_storable_subjects(Observation({}, {whole}, {whole.kind}, {whole: why_idle(obj)}))
    (alert,) = AlertTracker(after=0).due(seen, firing={subject}, now=0)
    assert sentence(alert) == f"{subject} {said}"
    (described,) = message([alert], cluster="lab")["alerts"]
    assert described["cause"] == ("" if said == "is healthy again" else f"it {said}")
