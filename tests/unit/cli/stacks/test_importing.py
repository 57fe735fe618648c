"""The decisions of `stack import` that need no Docker. `tests/e2e/stack_import` has the real one."""

from __future__ import annotations

from dataclasses import replace

import pytest

from h9s._pb.apps_pb2 import Deployment
from h9s.api.images import image_pins
from h9s.cli.stacks.importing import groups
from h9s.cli.stacks.importing.containers import Container
from h9s.cli.stacks.importing.differences import find_differences
from h9s.cli.stacks.importing.going_back import projects_to_undo
from h9s.cli.stacks.importing.images import ServiceImage, first_pin
from h9s.cli.stacks.importing.projects import DockerProject, find_projects, read_files
from h9s.cli.stacks.importing.records import FOLDER_VARIABLE, OldContainer, Phase, Record, locked_records
from h9s.cli.stacks.importing.volumes import Data, check_other_users
from h9s.compose import convert
from h9s.errors import CommandError
from h9s.stacks.members import Stack
from tests.builders.pods import pod

IMAGE = "sha256:" + "1" * 64
IMAGES = {IMAGE: {"Config": {"Env": ["PATH=/bin"], "Cmd": ["serve"], "Volumes": {"/cache": {}}}}}


def container(folder, service="db", project="shop", mounts=(), **config):
    labels = {
        "project": project,
        "service": service,
        "config-hash": "1",
        "project.working_dir": str(folder),
        "project.config_files": "compose.yaml",
    }
    labels = {f"com.docker.compose.{name}": value for name, value in labels.items()}
    return Container.of(
        {
            "Id": f"{project}-{service}",
            "Name": f"/{project}-{service}-1",
            "Created": "2026-01-01T00:00:00Z",
            "Image": IMAGE,
            "State": {"Running": True, "ExitCode": 0},
            "Config": {"Image": "db:1", "Env": ["PATH=/bin"], "Cmd": ["serve"], "Labels": labels} | config,
            "HostConfig": {"RestartPolicy": {"Name": "always"}},
            "NetworkSettings": {"Networks": {f"{project}_default": {}}},
            "Mounts": list(mounts),
        }
    )


def volume_mount(folder, name, target, *, is_written=True):
    (folder / name).mkdir(exist_ok=True)
    (folder / name / "rows").touch()
    source = str(folder / name)
    return {"Type": "volume", "Name": name, "Source": source, "Destination": target, "RW": is_written}


def read(folder, keys, *containers, top=""):
    (folder / "compose.yaml").write_text(
        f"services:\n  db: {{image: 'db:1', restart: always, {keys}}}\n{top}"
    )
    running = DockerProject("shop", containers or [container(folder)])
    return running, read_files(running, "shop", {})


def test_a_container_of_an_image_that_compose_has_built_belongs_to_no_project(tmp_path):
    by_hand = container(tmp_path, Labels={"com.docker.compose.project": "shop"})

    assert find_projects([by_hand]) == {}


def test_the_profile_is_chosen_that_starts_no_further_service(tmp_path):
    _, found = read(tmp_path, "profiles: [all, data]", top="  tool: {image: tool, profiles: [all]}")

    assert found.arguments[-2:] == ["--profile", "data"]
    assert list(found.project.services) == ["db"]


@pytest.mark.parametrize(
    ("keys", "difference"),
    [
        ("environment: {PATH: /secret}", "these variables have other values in the container: PATH"),
        ("environment: {NEW: secret}", "the container lacks these variables: NEW"),
        ("labels: {a: secret}", "the container lacks these labels: a"),
        ("entrypoint: [secret]", "the container has another entrypoint or command"),
        ("volumes: ['/srv/db:/data:ro']", "the container does not mount /srv/db (read-only) at /data"),
        ("ports: ['80:8080']", "the container does not publish 80:8080/tcp"),
        ("privileged: true", "privileged is False in the container, and True in the files"),
        ("scale: 2", "the files ask for 2 of its containers, and Docker has 1"),
    ],
)
def test_a_difference_is_named_without_its_values(tmp_path, keys, difference):
    running, found = read(tmp_path, keys)

    assert find_differences(running, found.project, IMAGES, {}) == [f"service db: {difference}"]


def test_a_volume_that_docker_has_created_with_other_options_is_a_difference(tmp_path):
    mounts = [volume_mount(tmp_path, "shop_data", "/data")]
    top = "volumes: {data: {driver_opts: {o: bind, type: none, device: /srv/db}}}"
    running, found = read(tmp_path, "volumes: ['data:/data']", container(tmp_path, mounts=mounts), top=top)

    [difference] = find_differences(running, found.project, IMAGES, {"shop_data": {"Driver": "local"}})

    assert "was created with another driver or other driver_opts" in difference


def data_plan(folder, keys, mounts, top="", options=None):
    running, found = read(folder, keys, container(folder, mounts=mounts), top=top)
    conversion = convert(found.project, stack="shop", namespace="shop")
    volumes = {
        it["Name"]: {"Driver": "local", "Mountpoint": it["Source"], "Options": options} for it in mounts
    }
    return Data(running, found.project, Stack("shop", "shop"), conversion, IMAGES, volumes, {}).plan()


def test_named_volumes_and_those_of_the_image_are_copied_to_where_the_pod_finds_them(tmp_path):
    mounts = [volume_mount(tmp_path, "shop_db_data", "/data"), volume_mount(tmp_path, "a" * 64, "/cache")]

    plan = data_plan(tmp_path, "volumes: ['db_data:/data']", mounts, top="volumes: {db_data: }")

    assert [(each.claim, each.inside) for each in plan.copies] == [
        ("db-data", ""),
        ("db-volumes", "db/cache"),
    ]
    assert plan.refusals == []


@pytest.mark.parametrize("options", [{"type": "", "o": "", "device": ""}, {"size": "10G"}])
def test_a_volume_whose_options_mount_nothing_is_copied(tmp_path, options):
    mounts = [volume_mount(tmp_path, "shop_data", "/data")]
    top = f"volumes: {{data: {{driver_opts: {options}}}}}"

    plan = data_plan(tmp_path, "volumes: ['data:/data']", mounts, top=top, options=options)

    assert [each.claim for each in plan.copies] == ["data"]


def test_what_docker_and_compose_add_by_themselves_is_no_difference(tmp_path):
    variables = ["PATH=/bin", "affinity:container==1", "https_proxy=http://proxy.example"]
    running, found = read(
        tmp_path, "working_dir: /app/", container(tmp_path, Env=variables, WorkingDir="/app")
    )

    assert find_differences(running, found.project, IMAGES, {}) == []


def test_an_anonymous_volume_that_no_claim_would_keep_is_refused(tmp_path):
    plan = data_plan(tmp_path, "deploy: {replicas: 1}", [volume_mount(tmp_path, "a" * 64, "/cache")])

    assert "has files, which the service would lose" in plan.refusals[0]


def test_an_external_share_is_never_copied_from_its_mount_point(tmp_path):
    """Docker unmounts it when the containers stop, and the last pass would then empty the claim."""
    mounts, top = [volume_mount(tmp_path, "nas", "/data")], "volumes: {nas: {external: true}}"

    plan = data_plan(tmp_path, "volumes: ['nas:/data']", mounts, top=top, options={"type": "nfs"})

    assert plan.copies == []
    assert "is a share or a device" in plan.refusals[0]


@pytest.mark.parametrize(("is_written", "counts"), [(True, (1, 0)), (False, (0, 1))])
def test_another_writer_is_refused_and_a_reader_gets_a_warning(tmp_path, is_written, counts):
    mounts = [volume_mount(tmp_path, "shop_data", "/data")]
    plan = data_plan(tmp_path, "volumes: ['data:/data']", mounts, top="volumes: {data: }")
    theirs = volume_mount(tmp_path, "shop_data", "/source", is_written=is_written)

    check_other_users(plan, [container(tmp_path, project="backup", mounts=[theirs])])

    assert (len(plan.refusals), len(plan.warnings)) == counts


def test_links_join_projects_into_groups_in_which_callees_come_first():
    networks = {
        "proxy": {"web"},
        "wiki": {"web", "sql"},
        "db": {"sql"},
        "job": set(),
        "mq": set(),
        "one": set(),
    }
    calls = {"proxy": ["wiki"], "wiki": ["db"], "job": ["mq"], "mq": ["job"]}

    order = groups.in_order(list(networks), ["proxy"], calls)

    found = groups.find_groups(order, groups.find_links(networks, calls))
    assert found == [["proxy", "db", "wiki"], ["mq", "job"], ["one"]]


def test_the_first_pods_inherit_the_pin_of_an_image_from_a_registry():
    workload = Deployment()
    workload.metadata.name, workload.metadata.namespace = "db", "shop"
    workload.spec.template.spec.containers.add(name="db", image="db:1", image_pull_policy="IfNotPresent")
    inspected = {"Id": IMAGE, "Size": 1, "Os": "linux", "Architecture": "amd64"}
    first = pod("db-abc-xyz", labels={"pod-template-hash": "abc"})
    first.metadata.owner_references.add(kind="ReplicaSet", name="db-abc", controller=True)

    pin = first_pin(workload, [ServiceImage("db", inspected, "", "sha256:" + "2" * 64)])

    own = image_pins.new_pin(first)
    assert own.metadata.labels[image_pins.WORKLOAD_LABEL] == pin.metadata.labels[image_pins.WORKLOAD_LABEL]
    assert image_pins.inherits_from(own, [pin]) is pin
    assert pin.spec.images[0].digest == "sha256:" + "2" * 64


RECORD = Record(
    "db",
    "db",
    "db",
    Phase.MOVED,
    [OldContainer("1", "db-1", True, "always", "", "")],
    ["db", "wiki"],
    ["data"],
)


def test_records_outlast_the_command_and_keep_a_second_one_out(tmp_path, monkeypatch):
    monkeypatch.setenv(FOLDER_VARIABLE, str(tmp_path))
    with locked_records() as records:
        records.save([RECORD])
        with pytest.raises(CommandError, match="another"), locked_records():
            pass

    with locked_records() as records:
        assert records.by_project == {"db": RECORD}


def test_a_project_that_has_gone_back_is_no_longer_in_its_group(tmp_path, monkeypatch):
    monkeypatch.setenv(FOLDER_VARIABLE, str(tmp_path))
    with locked_records() as records:
        records.save([RECORD, replace(RECORD, project="wiki")])

        records.forget("wiki")

        assert records.by_project == {"db": replace(RECORD, group=["db"])}


def test_damaged_records_are_an_error_and_not_an_empty_list(tmp_path, monkeypatch):
    monkeypatch.setenv(FOLDER_VARIABLE, str(tmp_path))
    (tmp_path / "projects-v1.json").write_text("[{")

    with pytest.raises(CommandError, match="cannot read what was imported"), locked_records():
        pass


def test_a_group_goes_back_together_unless_the_user_leaves_a_part():
    records = {"db": RECORD, "wiki": replace(RECORD, project="wiki")}

    assert projects_to_undo(records, [], []) == ["db", "wiki"]
    assert projects_to_undo(records, ["wiki"], ["db"]) == ["wiki"]
    with pytest.raises(CommandError, match="wiki has moved together with db"):
        projects_to_undo(records, ["wiki"], [])
