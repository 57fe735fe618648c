"""Manifests with one volume, whose source a test fills in."""

from tests.unit.api.sample_objects import complete

NFS = "nfs: {server: files, path: /srv}"
META = "metadata: {name: a, namespace: default}"
SPEC = "spec: {restartPolicy: Never, containers: [{name: c, image: i}], volumes: [{name: v, SOURCE}]}"
POD = f"{{kind: Pod, {META}, {SPEC}}}"
JOB = f"{{spec: {{template: {{{SPEC}}}}}}}"
CRON_JOB = f"{{kind: CronJob, {META}, spec: {{schedule: '@daily', jobTemplate: {JOB}}}}}"


def made(text, source=NFS):
    return complete(text.replace("SOURCE", source))
