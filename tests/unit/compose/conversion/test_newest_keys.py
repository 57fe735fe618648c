"""The keys that the Compose specification has added last."""

from __future__ import annotations

import pytest

from h9s.api.stacks.stack_labels import FILL_FROM_IMAGE, container_annotation
from h9s.api.stacks.stack_volumes import IMAGE_VOLUMES
from h9s.compose import convert
from h9s.compose.reading.schema import specification
from h9s.kubelet.volumes.stack_volume_mounts import with_image_volumes
from tests.unit.compose.conversions import pod_of
from tests.unit.compose.projects import Converted, read, web, write

DATA = "volumes: {data: }"
#: Older releases of check-jsonschema have a specification without these keys.
pytestmark = pytest.mark.skipif("jobs" not in specification()["properties"], reason="the schema is too old")


def steps(found, name="web"):
    return found.template(name)["spec"]["initContainers"]


def test_a_step_has_the_image_variables_and_volumes_of_its_service():
    write({"app.env": "PASSWORD=secret"})
    found = Converted(
        web(
            "env_file: app.env",
            "environment: {A: '1', B: '1'}",
            "volumes: ['data:/data']",
            "user: '1000'",
            "healthcheck: {test: 'true'}",
            "pre_start: [{command: migrate --all, environment: [B=2]}]",
            top=DATA,
        )
    )
    assert not found.losses
    assert steps(found) == [
        {
            "name": "web-pre-start-1",
            "image": "app",
            "imagePullPolicy": "IfNotPresent",
            "args": ["migrate", "--all"],
            "env": [{"name": "A", "value": "1"}, {"name": "B", "value": "2"}],
            "envFrom": found.container["envFrom"],
            "volumeMounts": found.container["volumeMounts"],
        }
    ]
    assert any("user: a step does not inherit" in each for each in found.warnings)


def test_a_step_has_its_own_image_and_user_and_comes_after_the_volumes_are_filled():
    step = "{image: tools, user: root, privileged: true, working_dir: /data, command: [chown, '1000', .]}"
    found = Converted(web("volumes: ['data:/data']", f"pre_start: [{step}, {{command: b}}]", top=DATA))
    first, second = steps(found)
    assert (first["image"], first["workingDir"], second["image"]) == ("tools", "/data", "app")
    assert first["securityContext"] == {"privileged": True}
    annotations = found.template()["metadata"]["annotations"]
    assert {key: value for key, value in annotations.items() if "fill" in key or "user" in key} == {
        "web-pre-start-1.container.h9s.io/user": "root",
        "web-pre-start-1.container.h9s.io/fill-from-image": "/data",
        "web-pre-start-1.container.h9s.io/fills-for": "web",
        "web-pre-start-2.container.h9s.io/fills-for": "web",
    }


def test_steps_share_the_volumes_of_the_image_with_their_service_and_the_first_fills_them():
    pod = pod_of(Converted(web("pre_start: [{command: a}, {image: tools, command: b}]")))
    pod.metadata.annotations[IMAGE_VOLUMES] = "web-volumes"
    pod.spec.volumes.add(name="unnamed").persistent_volume_claim.claim_name = "web-volumes"
    filled = []
    for container in (*pod.spec.init_containers, *pod.spec.containers):
        annotated, mounting = with_image_volumes(pod, container, ["/data"])
        assert [each.sub_path for each in mounting.volume_mounts] == ["web/data"]
        filled.append(container_annotation(annotated.metadata.annotations, FILL_FROM_IMAGE, container.name))
    assert filled == ["/data", "", ""]


def test_the_values_of_variables_reach_a_step_through_secrets():
    text = web("command: serve $KEY", "pre_start: [{command: 'migrate x$KEY', environment: {A: $KEY}}]")
    found = Converted(text, environment={"KEY": "hidden"})
    assert "hidden" not in str(found.template())
    (step,) = steps(found)
    assert step["args"] == ["migrate", "$(_H9S_ARGS_1)"]
    (reference,) = (it["valueFrom"]["secretKeyRef"] for it in step["env"] if it["name"] == "_H9S_ARGS_1")
    assert found.one("Secret", reference["name"])["data"][reference["key"]] == "eGhpZGRlbg=="


def test_a_step_runs_the_image_that_was_built():
    project = read(web("build: .", "pre_start: [{command: a}, {image: app, command: b}]"))
    deployment = convert(project, stack="shop", namespace="shop", images={"web": "built:1"}).objects[-1]
    assert "built:1" in str(deployment)
    assert '"app"' not in str(deployment)


def test_steps_stay_before_their_service_in_a_shared_pod():
    text = web(
        "network_mode: service:vpn",
        "depends_on: {vpn: {condition: service_healthy}}",
        "volumes: ['data:/data']",
        "pre_start: [{command: a}]",
        top=f"  vpn: {{image: a, volumes: [/srv/a:/a], healthcheck: {{test: a}}, pre_start: [{{}}]}}\n{DATA}",
    )
    found = Converted(text)
    assert [each["name"] for each in steps(found, "vpn")] == ["vpn-pre-start-1", "vpn", "web-pre-start-1"]
    assert steps(found, "vpn")[2]["volumeMounts"] == [{"name": "joined-1", "mountPath": "/data"}]


def test_another_key_of_a_step_is_a_lost_function():
    (loss,) = Converted(web("pre_start: [{command: a, cap_add: [NET_ADMIN]}]")).losses
    assert "pre_start[0].cap_add" in loss


def test_each_job_is_a_lost_function_also_in_an_included_file():
    write({"more.yaml": "jobs: {nightly: {image: a, triggers: {schedule: ['0 3 * * *']}}}"})
    by_hand = "image: a, triggers: {manual: true}"
    jobs = f"{{seed: {{{by_hand}}}, test: {{{by_hand}, profiles: [ci]}}}}"
    scheduled, manual = Converted(web(top=f"include: [more.yaml]\njobs: {jobs}")).losses
    assert "jobs.nightly: it does not run" in scheduled
    assert "jobs.seed: it cannot be started" in manual
    assert "test" not in manual


def test_use_api_socket_is_a_mount_of_the_socket():
    found = Converted(web("use_api_socket: true"))
    assert found.volume_at("/var/run/docker.sock")["hostPath"] == {"path": "/var/run/docker.sock"}
    viewing = Converted(web("use_api_socket: true"), flags={"docker_socket": "cluster"})
    assert viewing.template()["metadata"]["annotations"]["h9s.io/docker-socket"] == "/var/run/docker.sock"
    assert not Converted(web("use_api_socket: false")).warnings


@pytest.mark.parametrize("policy", ["daily", "weekly", "every_12h", "refresh"])
def test_a_policy_that_pulls_from_time_to_time_names_the_option_that_pulls(policy):
    found = Converted(web(f"pull_policy: {policy}", "pull_refresh_after: 1h"))
    assert not found.losses
    assert "--pull" in found.warnings[0]


def test_only_the_default_umask_is_no_loss():
    assert not Converted(web("umask: 0022")).warnings
    assert not Converted(web("umask: '0022'")).warnings
    assert "exec PROGRAM" in Converted(web("umask: 0027")).losses[0]
