"""What a rehearsal starts, on which volumes, and how it judges the pods."""

from __future__ import annotations

from dataclasses import replace

import pytest

from h9s._pb.apps_pb2 import Deployment
from h9s._pb.batch_pb2 import Job
from h9s._pb.config_pb2 import Secret
from h9s._pb.core_pb2 import Pod
from h9s._pb.image_pins_pb2 import ImagePin
from h9s._pb.services_pb2 import Service
from h9s._pb.volumes_pb2 import PersistentVolume, PersistentVolumeClaim
from h9s.api.images import image_pins
from h9s.api.managed_fields.steps import Action, Step
from h9s.api.stacks.stack_labels import DEPENDS_ON, SERVICE_LABEL, STACK_LABEL
from h9s.api.volumes import host_folders, storage
from h9s.compose import convert
from h9s.stacks.members import Stack, service_of
from h9s.stacks.updating.refusals import UpdateRefusedError
from h9s.stacks.updating.rehearsal import objects
from h9s.stacks.updating.rehearsal.obstacles import obstacle_of
from h9s.stacks.updating.rehearsal.services import describe, workloads_to_start
from h9s.stacks.updating.rehearsal.verdict import (
    Failure,
    Judge,
    Limits,
    ObservedService,
    Passed,
    seconds_to_settle,
)
from h9s.stacks.updating.rehearsal.volumes import RehearsalVolumes
from h9s.stacks.updating.update import Update
from tests.builders.metadata import meta
from tests.builders.pods import pod
from tests.unit.compose.conversions import bound
from tests.unit.compose.projects import read, write

NAMESPACE = "shop--rehearsal-00abcd"
MIGRATED = "depends_on: {migrate: {condition: service_completed_successfully}}"


def update_of(top="", *, unchanged=(), **services):
    lines = "".join(f"  {name}: {{image: app, {keys}}}\n" for name, keys in services.items())
    conversion = convert(read(f"services:\n{lines}{top}"), stack="shop", namespace="shop")
    steps = [
        Step(Action.UNCHANGED if service_of(each) in unchanged else Action.CREATE, each)
        for each in conversion.objects
    ]
    return Update(Stack("shop", "shop"), [], [], steps, conversion.update_policy, "Deploy", "alice")


def of_kind(update, kind):
    return [each for each in update.members_after if isinstance(each, kind)]


def services_of(update):
    secrets = {each.metadata.name: each for each in of_kind(update, Secret)}
    return describe(workloads_to_start(update), update, secrets)


def volumes_of(update, claims=()):
    return RehearsalVolumes(update, services_of(update), claims)


def rehearsed(update):
    specs = volumes_of(update).specs
    return {it.name: objects.workload_of(it, specs[it.name], NAMESPACE, specs) for it in services_of(update)}


def folder_claim(path, *, volume="host-1"):
    annotations = {host_folders.FOLDER: path, storage.SELECTED_NODE: "n1"}
    name = host_folders.claim_name(path)
    claim = PersistentVolumeClaim(
        metadata=meta(name, "shop", labels={STACK_LABEL: "shop"}, annotations=annotations)
    )
    claim.spec.volume_name = volume
    return claim


class TestObjects:
    def test_nothing_is_published_or_shared(self):
        update = update_of(
            "networks: {proxy: {external: true}}",
            web="ports: ['80:80', '127.0.0.1:81:81'], networks: [proxy], x-h9s-host: 'shop.example.com:80',"
            " deploy: {update_config: {failure_action: rollback}}",
            many="deploy: {replicas: 3}",
            everywhere="deploy: {mode: global}",
        )
        supporting = objects.supporting_objects(NAMESPACE, update.members_after, [], [])
        assert {type(each) for each in supporting} == {Service}
        assert sorted(each.metadata.name for each in supporting) == ["everywhere", "many", "web"]
        workloads = rehearsed(update)
        assert [each.spec.replicas for each in workloads.values()] == [1, 1, 1]
        web = workloads["web"]
        assert not any(port.host_port for port in web.spec.template.spec.containers[0].ports)
        assert "shared-network" not in str(web)
        assert "rollback" not in str(web)

    def test_a_finished_job_that_is_left_alone_neither_runs_nor_blocks(self):
        update = update_of(unchanged=["migrate"], migrate="", web=MIGRATED)
        of_kind(update, Job)[0].status.conditions.add(type="Complete", status="True")
        (web,) = rehearsed(update).values()
        assert not web.spec.template.spec.scheduling_gates

    def test_a_new_job_runs_and_a_skipped_service_is_not_waited_for(self):
        waits = MIGRATED.removesuffix("}") + ", mail: {condition: service_started}}"
        update = update_of("x-h9s-update: {rehearsal: {skip: [mail]}}", migrate="", mail="", web=waits)
        workloads = rehearsed(update)
        assert {name: type(each) for name, each in workloads.items()} == {"migrate": Job, "web": Deployment}
        annotations = workloads["web"].spec.template.metadata.annotations
        assert annotations[DEPENDS_ON] == "migrate=service_completed_successfully"

    def test_an_unchanged_service_gets_its_pinned_image(self):
        template = of_kind(update_of(web=""), Deployment)[0].spec.template
        running = Pod(metadata=template.metadata, spec=template.spec)
        running.metadata.name = "web-1"
        pin: ImagePin = image_pins.new_pin(running)
        pin.spec.images.add(image="app", digest="sha256:1234")
        objects.use_running_images(template.spec, "web", [running], [pin])
        assert template.spec.containers[0].image == "app@sha256:1234"


class TestObstacles:
    @pytest.mark.parametrize(
        ("keys", "words"),
        [
            ("environment: {WORDPRESS_DB_HOST: 'hunter2.lan:3306'}", "variable WORDPRESS_DB_HOST names"),
            ("environment: {URL: 'postgresql+asyncpg://a:hunter2@pg.infra/x'}", "variable URL names"),
            ("env_file: a.env", "variable PGHOST names"),
            ("command: [run, '--queue=amqp://hunter2']", "its command names"),
            ("network_mode: host", "network of its machine"),
            ("pid: host", "processes"),
            ("privileged: true", "privileged"),
            ("cap_add: [NET_ADMIN]", "NET_ADMIN"),
            ("devices: [/dev/ttyUSB0]", "device"),
            ("volumes: ['/var/run/docker.sock:/var/run/docker.sock:ro']", "programs of its machine"),
            ("volumes: ['/:/host:ro']", "programs of its machine"),
        ],
    )
    def test_what_it_cannot_get_is_named_without_any_value(self, keys, words):
        write({"a.env": "PGHOST=hunter2"})
        (service,) = services_of(update_of(web=keys))
        assert words in obstacle_of(service)
        assert "hunter2" not in obstacle_of(service)

    @pytest.mark.parametrize(
        "keys",
        [
            "environment: {DB_HOST: 'db:5432', URL: 'redis://:pw@sql/0', PGHOST: /run/postgresql}",
            "environment: {DB_HOST: localhost, SMTP_HOST: mail.example.com, SITE: 'https://example.com'}",
            "networks: [default, proxy], cap_add: [CHOWN], volumes: ['/etc/localtime:/etc/localtime']",
        ],
    )
    def test_the_stacks_own_names_and_a_proxys_network_are_none(self, keys):
        update = update_of("networks: {proxy: {external: true}}", web=keys, db="container_name: sql")
        assert [obstacle_of(each) for each in services_of(update)] == ["", ""]


class TestVolumes:
    def test_data_is_copied_unless_it_is_new_or_excluded(self):
        update = update_of(
            "volumes: {a: , b: , c: , new: }\nx-h9s-update: {checkpoint: {include: [b], exclude: [c]}}",
            web="volumes: ['a:/a', 'b:/b', 'c:/c', 'new:/new']",
        )
        claims = of_kind(update, PersistentVolumeClaim)
        volumes = volumes_of(update, bound([each for each in claims if "new" not in each.metadata.name]))
        a, b, c, new = sorted(each.metadata.name for each in claims)
        assert volumes.copied == {a: False, b: True}
        assert (set(volumes.empty), volumes.excluded) == ({c, new}, {c})

    def test_a_written_host_folder_is_copied_for_its_readers_too(self):
        update = update_of(web="volumes: ['/srv/a:/a']", reader="volumes: ['/srv/a/b:/b:ro']")
        volumes = volumes_of(update, [folder_claim("/srv/a")])
        assert volumes.copied == {"host-srv-a": False}
        assert not any(each.HasField("host_path") for spec in volumes.specs.values() for each in spec.volumes)

    def test_a_host_folder_that_is_only_read_stays_on_its_node(self):
        update = update_of(web="volumes: ['/srv/a:/a:ro', '/etc/localtime:/etc/localtime']")
        volumes = volumes_of(update, [folder_claim("/srv/a")])
        spec = volumes.specs["web"]
        assert (volumes.copied, spec.node_selector[storage.HOSTNAME_LABEL]) == ({}, "n1")
        assert [each.read_only for each in spec.containers[0].volume_mounts] == [True, True]

    @pytest.mark.parametrize(
        ("source", "options"),
        [
            ("data", "{type: nfs, o: addr=192.0.2.1, device: ':/export'}"),
            ("data", "{type: cifs, o: 'username=a,password=b', device: //192.0.2.1/share}"),
            ("/srv/untied", "{}"),
        ],
    )
    def test_what_cannot_be_copied_must_be_excluded(self, source, options):
        top, web = f"volumes: {{data: {{driver_opts: {options}}}}}\n", f"volumes: ['{source}:/data']"
        with pytest.raises(UpdateRefusedError, match=r"cannot copy .* x-h9s-update\.checkpoint\.exclude"):
            volumes_of(update_of(top, web=web))
        volumes = volumes_of(
            update_of(f"{top}x-h9s-update: {{checkpoint: {{exclude: [{source}]}}}}", web=web)
        )
        (volume,) = volumes.specs["web"].volumes
        assert volume.HasField("empty_dir") or volume.persistent_volume_claim.claim_name in volumes.empty
        assert len(volumes.excluded) == 1

    def test_a_pull_mounts_a_share_that_is_only_read_as_a_deploy_does(self):
        top = "volumes: {data: {driver_opts: {type: nfs, o: addr=192.0.2.1, device: ':/export'}}}"
        deploy = update_of(top, web="volumes: ['data:/data:ro']")
        pull = replace(
            deploy, steps=[it for it in deploy.steps if not isinstance(it.message, PersistentVolume)]
        )
        claims, shares = of_kind(deploy, PersistentVolumeClaim), of_kind(deploy, PersistentVolume)
        volumes = RehearsalVolumes(pull, services_of(pull), claims, shares)
        (volume,) = volumes.specs["web"].volumes
        assert (volumes.copied, volume.nfs.path, volume.nfs.read_only) == ({}, "/export", True)


def pod_in(state, crashes=0):
    made = pod("p", NAMESPACE, node="n1", phase="Running", ready=state == "ready", uid="u")
    status = made.status.container_statuses.add(name="main", restart_count=crashes, ready=state == "ready")
    status.state.running.SetInParent()
    if crashes:
        status.last_state.terminated.exit_code = 3
    if state == "pulling":
        status.ClearField("state")
        made.status.phase, status.state.waiting.reason = "Pending", "ImagePullBackOff"
    elif state == "evicted":
        made.status.phase, made.status.reason = "Failed", "Evicted"
    elif state == "unschedulable":
        made.ClearField("status")
        made.status.conditions.add(
            type="PodScheduled", status="False", reason="Unschedulable", message="full"
        )
    return made


class Rehearsal:
    """A judge of these services, which a test tells the state of each service at each time."""

    def __init__(self, **services):
        self._services = services_of(update_of(**services))
        self._judge = Judge(Limits(services=600, tasks=1200), 0)

    def at(self, now, **states):
        observed = []
        for service in self._services:
            state, crashes = it if isinstance(it := states[service.name], tuple) else (it, 0)
            workload = Job() if service.is_task else Deployment()
            if state in ("Complete", "Failed"):
                workload.status.conditions.add(type=state, status="True")
            found = [] if state == "gone" else [pod_in(state, crashes)]
            observed.append(ObservedService(service, workload, found))
        return self._judge.judge(observed, now)


class TestVerdict:
    def test_it_passes_after_a_while_without_a_restart_and_says_what_was_seen(self):
        rehearsal = Rehearsal(web="")
        assert rehearsal.at(1, web="ready") is None
        assert rehearsal.at(10, web=("ready", 1)) is None
        assert rehearsal.at(20, web=("ready", 1)) is None
        (remark,) = rehearsal.at(25, web=("ready", 1)).remarks
        assert remark.endswith("run for 15 s without exiting: web")

    def test_crashes_while_another_service_starts_do_not_count(self):
        rehearsal = Rehearsal(web="", db="")
        assert rehearsal.at(50, web=("unready", 4), db="unready") is None
        assert rehearsal.at(60, web=("ready", 5), db="ready") is None
        assert isinstance(rehearsal.at(80, web=("ready", 5), db="ready"), Passed)

    def test_the_service_that_the_others_need_is_named(self):
        rehearsal = Rehearsal(app="environment: {DB_HOST: db}", db="")
        failure = rehearsal.at(30, app=("unready", 3), db=("unready", 2))
        assert failure == Failure("db", "it ended 2 times, and last exited with code 3", True, "p", "main")

    def test_a_failed_job_ends_it_at_once(self):
        assert Rehearsal(migrate="", web=MIGRATED).at(1, migrate="Failed", web="gone")[:3:2] == (
            "migrate",
            True,
        )

    def test_the_time_of_a_job_has_its_own_limit(self):
        rehearsal = Rehearsal(migrate="", web=MIGRATED)
        assert rehearsal.at(1000, migrate="ready", web="pulling") is None
        assert "has not ended" in rehearsal.at(1300, migrate="ready", web="pulling").cause

    def test_a_one_off_service_is_waited_for_and_then_taken_for_a_server(self):
        rehearsal = Rehearsal(once="restart: 'no'")
        assert [rehearsal.at(now, once="ready") for now in (1, 100, 601)] == [None] * 3
        assert "still running" in rehearsal.at(620, once="ready").remarks[-1]

    @pytest.mark.parametrize("is_serving", [True, False])
    def test_an_exit_with_code_0_fails_only_a_service_that_is_serving_now(self, is_serving):
        real = pod_in("ready")
        real.metadata.labels[SERVICE_LABEL] = "web"
        (service,) = services_of(replace(update_of(web=""), pods=[real] if is_serving else []))
        workload, ended = Deployment(), pod("p", NAMESPACE, node="n1", phase="Succeeded")
        workload.status.conditions.add(type="Ended", status="True").details.ended_pods.append("p")
        outcome = Judge(Limits(600, 1200), 0).judge([ObservedService(service, workload, [ended])], 1)
        assert isinstance(outcome, Failure if is_serving else Passed)
        if isinstance(outcome, Failure):
            assert (outcome.is_final, outcome.pod) == (True, "p")

    def test_a_database_without_a_health_check_gets_a_longer_head_start(self):
        (service,) = services_of(update_of(db=""))
        observed = ObservedService(service, Deployment(), [pod_in("ready")])
        assert seconds_to_settle([observed]) == 15
        observed.pods[0].spec.containers[0].readiness_probe.tcp_socket.SetInParent()
        assert seconds_to_settle([observed]) == 3

    def test_a_service_that_stays_unhealthy_fails(self):
        failure = Rehearsal(web="").at(601, web="unready")
        assert failure.is_final
        assert "has not become healthy" in failure.cause

    @pytest.mark.parametrize(
        "states",
        [("ready", "gone"), ("ready", "evicted"), ("unschedulable",) * 2, ("gone",) * 2, ("pulling",) * 2],
    )
    def test_what_the_cluster_causes_is_no_verdict(self, states):
        rehearsal = Rehearsal(web="")
        assert rehearsal.at(1, web=states[0]) is None
        assert rehearsal.at(700, web=states[1]).is_final is False
