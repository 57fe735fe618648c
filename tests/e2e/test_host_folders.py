"""A stack's host folder is backed up, restored and adopted, in a cluster of plain processes. Its nodes see
the same files; `tests/lab/machines/test_host_folders.py` has machines with disks of their own."""

from __future__ import annotations

import json
import os
import re
import shutil

import pytest

from h9s.api.volumes import host_folders
from h9s.local_cluster.layout import Layout
from h9s.local_cluster.manager import take_down
from tests.backup_programs import system_program
from tests.backup_targets import PASSWORD, quick_target
from tests.e2e.backup_site import Site
from tests.e2e.conftest import start
from tests.waiting import block_until

pytestmark = pytest.mark.skipif(
    os.geteuid() != 0, reason="pods of plain processes mount volumes only as root"
)


def compose(**volumes):
    keys = {"image": "busybox", "restart": "always", "stop_grace_period": "0s", "command": ["sleep", "1000"]}
    return json.dumps({"services": {name: keys | {"volumes": [each]} for name, each in volumes.items()}})


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    system_program("restic")
    folder = tmp_path_factory.mktemp("folders")
    try:
        site = Site(start(folder / "state", runtime="process").cluster)
        (folder / "pw").write_text(PASSWORD)
        target = quick_target(folder / "target")
        site.ok(
            f"backup target add away {target} --password-file {folder}/pw --trial-days 0 --schedule never"
        )
        yield site
    finally:
        take_down(Layout(folder / "state"))


@pytest.fixture
def folder(tmp_path):
    (tmp_path / "data/part").mkdir(parents=True)
    (tmp_path / "data/part/note").write_text("monday")
    return tmp_path / "data"


def running_pods(site):
    pods = [each for each in site.get("pods")["items"] if "deletionTimestamp" not in each["metadata"]]
    return pods if all(each["status"].get("phase") == "Running" for each in pods) else []


def nodes(site):
    return {each["spec"]["nodeName"] for each in running_pods(site)}


def test_a_restore_fills_only_an_empty_folder_and_the_services_follow_it(site, folder):
    site.namespace = "notes"
    text = compose(writer=f"{folder}:/mnt", saver=f"{folder}/part:/mnt:ro")
    assert "everything would be healthy" in site.run("stack deploy --plan -c - notes", stdin=text).output
    site.ok("stack deploy -c - notes", stdin=text)
    (home,) = nodes(site)
    (other,) = {"n1", "n2"} - {home}
    claim = host_folders.claim_name(str(folder))
    check_the_plan_names_the_folder_as_an_only_copy(site, folder, home, claim)
    check_a_backup_covers_the_folder(site, folder, claim)
    check_a_restore_leaves_a_folder_with_files_alone(site, folder, claim)
    check_the_services_follow_a_restore_to_another_node(site, folder, other)
    check_removing_the_stack_keeps_the_folder(site, folder)
    check_a_restore_brings_back_the_stack_and_the_folder(site, folder, home)


def check_the_plan_names_the_folder_as_an_only_copy(site, folder, home, claim):
    block_until(lambda: site.get(f"pvc {claim}")["status"].get("phase") == "Bound")
    assert f"({folder}) has its only copy there" in " ".join(
        site.run(f"plan --without-node {home}").output.split()
    )


def check_a_backup_covers_the_folder(site, folder, claim):
    site.ok("backup create monday")
    status = site.get("clusterbackup monday")["status"]
    assert [part["name"] for part in status["parts"] if part.get("namespace") == "notes"] == [claim]
    assert str(folder) not in " ".join(status["notCovered"])


def check_a_restore_leaves_a_folder_with_files_alone(site, folder, claim):
    (folder / "part/note").write_text("tuesday")
    assert "has files, and was left as it is" in site.ok("backup restore monday --keep-existing")
    refused = site.run(f"backup restore monday --claim {claim}")
    assert f"{folder} has files, which a restore never replaces" in refused.output
    assert (folder / "part/note").read_text() == "tuesday"


def check_the_services_follow_a_restore_to_another_node(site, folder, other):
    shutil.rmtree(folder)
    site.ok(f"backup restore monday --keep-existing --node {other}")
    assert (folder / "part/note").read_text() == "monday"
    block_until(lambda: nodes(site) == {other})


def check_removing_the_stack_keeps_the_folder(site, folder):
    assert f"The folder {folder} stays" in site.ok("stack rm --volumes notes")
    assert (folder / "part/note").read_text() == "monday"
    block_until(lambda: not any(str(folder) in json.dumps(each) for each in site.get("pv")["items"]))


def check_a_restore_brings_back_the_stack_and_the_folder(site, folder, home):
    shutil.rmtree(folder)
    site.ok(f"backup restore monday --node {home}")
    block_until(lambda: nodes(site) == {home})
    assert site.ok("exec deployment/saver -- cat /mnt/note") == "monday"


def test_a_backup_names_the_cure_if_the_folder_of_a_removed_stack_is_deleted(site, folder):
    site.namespace = "gone"
    site.ok("stack deploy -c - gone", stdin=compose(writer=f"{folder}:/mnt"))
    (home,) = nodes(site)
    site.ok("stack rm gone")
    shutil.rmtree(folder)
    site.run("backup create without")
    status = site.get("clusterbackup without")["status"]
    assert status["phase"] == "Partial"
    assert f"{folder} does not exist on node {home}" in status["message"]
    assert "failed" not in status["message"]

    (cure,) = re.findall("`howbectl (.*?)`", status["message"])
    site.ok(cure)
    site.ok("backup create cured")
    assert site.get("clusterbackup cured")["status"]["phase"] == "Complete"


def test_scaling_a_stacks_only_writer_warns_and_why_says_to_scale_back(site, folder):
    site.namespace = "scaled"
    site.ok("stack deploy -c - scaled", stdin=compose(db=f"{folder}:/mnt"))
    assert "scale it back to 1" in site.ok("scale deployment/db --replicas 2")
    assert "delete this autoscaler" in site.ok("autoscale deployment/db --max 3")
    site.ok("delete hpa db")

    def explanation():
        said = " ".join(site.run("why stack/scaled").output.split())
        return said if "finds no node" in said else ""

    said = block_until(explanation)
    assert "anti-affinity" not in said.partition("Next step")[2]
    site.ok(re.findall("`howbectl (scale .*?)`", said)[0])
    block_until(lambda: len(running_pods(site)) == 1)

    text = json.loads(compose(db=f"{folder}:/mnt"))
    text["services"]["db"]["deploy"] = {"replicas": 2}
    assert "go back to 1 replica" in site.run("stack deploy -c - scaled", stdin=json.dumps(text)).output
    site.ok("stack rm --volumes --yes scaled")


def test_a_move_adopts_the_folder_and_leaves_it_as_it_was(site, folder):
    site.namespace = "shop"
    text = compose(writer=f"{folder}/:/mnt", saver=f"{folder}/other/../part:/mnt:ro")
    site.ok("stack deploy -c - shop", stdin=text)
    (home,) = nodes(site)
    (other,) = {"n1", "n2"} - {home}
    site.ok("backup create before")

    check_a_restored_copy_has_the_files(site)
    check_a_move_is_refused_while_another_stack_mounts_the_folder(site, folder, other)
    check_neither_push_nor_restore_writes_into_the_folder(site, folder)
    check_the_services_follow_the_move(site, folder, home, other)
    check_a_new_deploy_uses_the_volume_and_leaves_the_folder(site, folder, text)
    check_a_backup_from_before_the_move_is_restored(site)


def check_a_restored_copy_has_the_files(site):
    site.ok("backup restore before --as copy")
    site.namespace = "copy"
    site.ok("rollout status deployment/writer")
    assert (
        site.ok("exec deployment/writer -- sh -c", "echo -n ! >>/mnt/part/note; cat /mnt/part/note")
        == "monday!"
    )


def check_a_move_is_refused_while_another_stack_mounts_the_folder(site, folder, other):
    site.namespace = "spy"
    site.ok("stack deploy -c - spy", stdin=compose(reader=f"{folder}/part:/mnt"))
    site.namespace = "shop"
    assert "stack spy in namespace spy mounts" in site.fails(f"volume move {folder} --node {other}")
    site.namespace = "spy"
    site.ok("stack rm --volumes spy")


def check_neither_push_nor_restore_writes_into_the_folder(site, folder):
    site.namespace = "shop"
    site.ok(f"volume snapshot {host_folders.claim_name(str(folder))} early")
    assert "adopt it first" in site.fails(f"volume push {host_folders.claim_name(str(folder))} {folder}")
    assert "never replaces" in site.fails("volume restore early")


def check_the_services_follow_the_move(site, folder, home, other):
    assert f"the folder {folder} stays on node {home}" in site.ok(f"volume move {folder} --node {other}")
    block_until(lambda: nodes(site) == {other} and len(running_pods(site)) == 2)
    site.ok("exec deployment/writer -- sh -c", "echo -n , tuesday >>/mnt/part/note")
    assert site.ok("exec deployment/saver -- cat /mnt/note") == "monday, tuesday"


def check_a_new_deploy_uses_the_volume_and_leaves_the_folder(site, folder, text):
    site.ok("stack rm shop")
    site.ok("stack deploy -c - shop", stdin=text)
    assert site.ok("exec deployment/saver -- cat /mnt/note") == "monday, tuesday"
    assert (folder / "part/note").read_text() == "monday"
    assert "Up" in site.ok("why stack/shop")


def check_a_backup_from_before_the_move_is_restored(site):
    site.ok("backup restore before --replace")
    block_until(lambda: site.run("exec deployment/saver -- cat /mnt/note").output == "monday")


def test_a_folder_is_adopted_although_other_stacks_mount_its_parent(site, folder):
    texts = {"saver": compose(job=f"{folder}:/mnt"), "wiki": compose(app=f"{folder}/part:/mnt")}
    for stack, text in texts.items():
        site.namespace = stack
        site.ok(f"stack deploy -c - {stack}", stdin=text)
    move = f"volume move {folder}/part --class local-path"
    assert "add --hide-from saver" in site.fails(move)
    assert "add --hide-from saver" in site.fails(f"{move} --hide-from safer")
    assert "has a schedule" in site.fails(f"{move} --hide-from saver")
    site.ok("backup target set away --schedule", "0 3 29 2 *")
    said = site.ok(f"{move} --hide-from saver")
    site.ok("backup target set away --schedule never")
    assert f"stack saver in namespace saver mounts {folder}, and no longer sees changes" in said
    assert "h9s' backups take over" in said

    check_backups_have_taken_over(site, folder)
    check_the_other_stack_keeps_its_tie(site, folder, texts["saver"])
    check_a_later_stack_can_mount_the_parent(site, folder)
    site.namespace = "wiki"
    assert "Warning" not in site.ok("stack deploy -c - wiki", stdin=texts["wiki"])


def check_backups_have_taken_over(site, folder):
    site.ok("rollout status deployment/app")
    block_until(lambda: site.run("exec deployment/app -- sh -c", "echo -n tuesday >/mnt/note").exit_code == 0)
    site.run("backup create adopted")
    (part,) = [it for it in site.get("clusterbackup adopted")["status"]["parts"] if it["namespace"] == "wiki"]
    assert (part["name"], part["type"]) == (host_folders.claim_name(f"{folder}/part"), "Claim")
    assert part["snapshot"]


def check_the_other_stack_keeps_its_tie(site, folder, text):
    site.namespace = "saver"
    before = site.get(f"pvc {host_folders.claim_name(str(folder))}"), running_pods(site)[0]["metadata"]["uid"]
    assert "a backup of them is stale" in site.ok("stack deploy -c - saver", stdin=text)
    after = site.get(f"pvc {host_folders.claim_name(str(folder))}"), running_pods(site)[0]["metadata"]["uid"]
    assert after == before
    assert site.ok("exec deployment/job -- cat /mnt/part/note") == "monday"
    assert "Up" in site.ok("why stack/saver")


def check_a_later_stack_can_mount_the_parent(site, folder):
    site.namespace = "editor"
    said = site.ok("stack deploy -c - editor", stdin=compose(editor=f"{folder}:/mnt"))
    assert "changes to them do not reach that stack" in said
    assert "Up" in site.ok("why stack/editor")


def test_a_service_with_the_hosts_network_follows_the_folder_of_one_that_it_meets(site, folder):
    site.namespace = "pair"
    model = json.loads(compose(hub="/etc/hostname:/etc/hostname:ro", broker=f"{folder}:/mnt"))
    for service in model["services"].values():
        service["network_mode"] = "host"
    site.ok("stack deploy -c - pair", stdin=json.dumps(model))
    (home,) = nodes(site)
    (other,) = {"n1", "n2"} - {home}
    site.ok(f"volume move {folder} --node {other}")
    block_until(lambda: nodes(site) == {other} and len(running_pods(site)) == 2)
    assert site.ok("exec deployment/broker -- cat /mnt/part/note") == "monday"


def test_services_whose_volumes_are_apart_keep_running_until_these_are_brought_together(site):
    site.namespace = "parted"
    model = json.loads(compose(hub="one:/mnt", broker="two:/mnt")) | {"volumes": {"one": None, "two": None}}
    for service in model["services"].values():
        service["network_mode"] = "host"
    together = json.dumps(model)
    for service, node in zip(model["services"].values(), ("n1", "n2"), strict=True):
        service["deploy"] = {"placement": {"constraints": [f"node.hostname == {node}"]}}
    site.ok("stack deploy -c - parted", stdin=json.dumps(model))
    before = running_pods(site)

    refused = site.run("stack deploy -c - parted", stdin=together).output
    assert "stack parted was not changed" in refused
    assert "`howbectl volume move --node`" in refused
    assert running_pods(site) == before

    site.ok("stack stop parted")
    site.ok("volume move two --node n1")
    site.ok("stack deploy -c - parted", stdin=together)
    assert nodes(site) == {"n1"}


def test_a_deploy_and_why_name_a_device_that_no_node_has(site):
    site.namespace = "stick"
    text = json.dumps({"services": {"hub": {"image": "busybox", "devices": ["/dev/serial/by-id/none"]}}})
    assert "plug in /dev/serial/by-id/none" in site.ok("stack deploy -d -c - stick", stdin=text)
    block_until(
        lambda: (
            "lack the device /dev/serial/by-id/none" in " ".join(site.run("why stack/stick").output.split())
        )
    )
