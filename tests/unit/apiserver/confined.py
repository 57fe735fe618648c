"""Builders of a confined namespace, and of objects in it that join shared networks."""

from __future__ import annotations

from h9s._pb import apps_pb2, batch_pb2
from tests.builders.metadata import meta, namespace
from tests.builders.pods import pod
from tests.builders.workloads import replica_set

CONFINED = {"h9s.io/confined": "true"}
LIST = "h9s.io/shared-networks"


def on(*networks):
    return {f"shared-network.h9s.io/{name}": "true" for name in networks}


def member(*networks, name="web"):
    made = pod(name)
    made.metadata.labels.update(on(*networks))
    return made


def deployment(*networks, name="web"):
    spec = replica_set().spec
    made = apps_pb2.Deployment(
        metadata=meta(name, "default"),
        spec=apps_pb2.DeploymentSpec(replicas=0, selector=spec.selector, template=spec.template),
    )
    made.spec.template.metadata.labels.update(on(*networks))
    return made


def cron_job(*networks):
    made = batch_pb2.CronJob(
        metadata=meta("nightly", "default"), spec=batch_pb2.CronJobSpec(schedule="@daily")
    )
    template = made.spec.job_template.spec.template
    template.CopyFrom(deployment(*networks).spec.template)
    template.spec.restart_policy = "Never"
    return made


def confined(listed=None):
    return namespace("default", labels=CONFINED, annotations={} if listed is None else {LIST: listed})
