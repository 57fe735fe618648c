"""Backups to a folder, with the real restic, in a cluster of plain processes."""

from __future__ import annotations

import asyncio
import io
import json
import os
import random
import re
import shutil
import signal
import subprocess
import tarfile

import pytest
from click.testing import CliRunner

from cluster.slowness import scaled
from h9s._pb.cluster_backups_pb2 import BackupRestore, BackupTarget
from h9s.apiserver.stored_objects import find
from h9s.backups.new_cluster import choose_backup
from h9s.client.machines.join_tokens import JoinTokens
from h9s.clock import SystemClock
from h9s.errors import RefusedError
from h9s.local_cluster.layout import Layout
from h9s.local_cluster.manager import take_down
from h9s.machine.__main__ import cli
from h9s.machine.backups.from_target import TargetBackup
from h9s.machine_parts.layout import Layout as MachineLayout
from h9s.machine_parts.settings import MachineSettings
from h9s.raft.snapshots.inspection import inspect
from tests.backup_programs import system_program
from tests.backup_targets import (
    PASSWORD,
    damage_largest_pack,
    plain_restic,
    quick_target,
    repository_at,
    served,
)
from tests.e2e.backup_site import Site
from tests.e2e.conftest import start
from tests.kubernetes import tools
from tests.kubernetes.programs import Program
from tests.waiting import block_until

pytestmark = pytest.mark.skipif(
    os.geteuid() != 0, reason="pods of plain processes mount volumes only as root"
)

SHOP = """
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  serviceName: db
  selector: {matchLabels: {app: db}}
  template:
    metadata:
      labels: {app: db}
      annotations:
        h9s.io/before-backup: test ! -e /mnt/broken && cat /mnt/note > /mnt/dump
        post.hook.backup.velero.io/command: '["rm", "-f", "/mnt/dump"]'
    spec:
      terminationGracePeriodSeconds: 0
      containers:
      - name: db
        image: busybox
        command: [sh, -c, "cat /mnt/note /srv/note >> /mnt/starts; exec sleep 1000"]
        volumeMounts: [{name: data, mountPath: /mnt}, {name: log, mountPath: /srv}]
      volumes: [{name: cache, emptyDir: {}}]
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: &claim {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
  - {metadata: {name: log}, spec: *claim}
---
{apiVersion: v1, kind: Secret, metadata: {name: login}, stringData: {word: sesame}}
"""
MONDAY = "{apiVersion: h9s.io/v1, kind: ClusterBackup, metadata: {name: monday}, spec: {targetName: away}}"
RESTORE = "{apiVersion: h9s.io/v1, kind: BackupRestore, metadata: {name: again}, spec: {backupName: other}}"
FOLDERS = """
apiVersion: v1
kind: Pod
metadata: {name: web, annotations: {h9s.io/backup-volumes: "uploads,app"}}
spec:
  terminationGracePeriodSeconds: 0
  containers: [{name: web, image: busybox, command: [sleep, "1000"]}]
  volumes: [{name: uploads, hostPath: {path: %(app)s/uploads}}, {name: app, hostPath: {path: %(app)s}}]
"""
CHART_VERSION = """
apiVersion: v1
kind: ConfigMap
metadata: {name: version}
data: {version: "{{ .Chart.Version }}"}
"""
OLDER_THAN_A_RULE = """
apiVersion: v1
kind: PodTemplate
metadata: {name: old}
template: {spec: {containers: [{name: a, image: a, lifecycle: {preStop: {sleep: {seconds: 31}}}}]}}
"""
OTHERS = """
apiVersion: v1
kind: Service
metadata: {name: db}
spec: {type: NodePort, selector: {app: db}, ports: [{port: 80}]}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: db}
spec: {defaultBackend: {service: {name: db, port: {number: 80}}}}
---
apiVersion: batch/v1
kind: CronJob
metadata: {name: mail}
spec:
  schedule: "@yearly"
  jobTemplate:
    spec: {template: {spec: {restartPolicy: Never, containers: [{name: a, image: a, command: ["true"]}]}}}
---
apiVersion: batch/v1
kind: Job
metadata: {name: migrate}
spec: {template: {spec: {restartPolicy: Never, containers: [{name: a, image: a, command: ["true"]}]}}}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: toys.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {plural: toys, kind: Toy}
  versions:
  - name: v1
    served: true
    storage: true
    schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
---
{apiVersion: example.com/v1, kind: Toy, metadata: {name: ball}, color: red}
"""


@pytest.fixture(scope="module")
def shared_site(tmp_path_factory):
    system_program("restic")
    state_dir = tmp_path_factory.mktemp("backups") / "state"
    try:
        site = Site(start(state_dir, runtime="process").cluster)
        yield site
        site.cluster.stop("backups")
        for log in site.cluster.layout.log_dir.iterdir():
            assert PASSWORD not in log.read_text()
        assert "Traceback" not in site.cluster.layout.log_file("backups").read_text()
    finally:
        take_down(Layout(state_dir))


@pytest.fixture
def site(shared_site, tmp_path):
    """With a target and a database."""
    site = shared_site
    site.namespace, site.target = "shop", quick_target(tmp_path / "target")
    (tmp_path / "pw").write_text(PASSWORD + "\r\n", encoding="utf-8-sig")
    site.adding = (
        f"backup target add away {site.target} --password-file {tmp_path}/pw --trial-days 0 --schedule never"
    )
    site.ok("create namespace shop")
    site.ok("apply -f -", stdin=SHOP)
    added = site.ok(site.adding)
    assert "Keep these outside the cluster" in added
    assert "is on the same disk" in added
    site.ok("rollout status statefulset/db")
    block_until((site.folder("data") / "starts").exists)
    site.write("monday")
    yield site
    site.ok("backup target rm away")
    site.ok("delete namespace shop copy --ignore-not-found")
    block_until(lambda: not site.get("clusterbackups")["items"])


def test_a_namespace_is_copied_replaced_and_brought_back(site):
    owner = add_objects_and_file_owners(site)
    check_a_backup_says_what_it_leaves_out(site)
    check_a_copy_has_the_data_but_is_cut_off(site)
    check_a_second_restore_rewrites_what_the_copy_reaches(site)
    check_what_exists_is_kept_without_replace(site)
    check_replace_brings_back_data_and_objects(site)
    check_undo_does_not_repeat_a_restore(site)
    check_a_deleted_namespace_comes_back_whole(site, owner)


def add_objects_and_file_owners(site):
    site.ok("apply -f -", stdin=OTHERS)
    site.ok("wait --for=condition=Complete job/migrate")
    owner = {
        "apiVersion": "example.com/v1",
        "kind": "Toy",
        "name": "ball",
        "uid": site.get("toy ball")["metadata"]["uid"],
    }
    site.ok("patch secret login -p", json.dumps({"metadata": {"ownerReferences": [owner]}}))
    os.chown(site.folder("data"), 999, 998)
    site.folder("data").chmod(0o750)
    return owner


def check_a_backup_says_what_it_leaves_out(site):
    made = site.ok("backup create monday")
    assert "Complete" in made
    assert "volume cache of StatefulSet shop/db: emptyDir" in made
    assert not (site.folder("data") / "dump").exists()
    assert "create toy" in site.ok("backup restore monday --as copy --dry-run")
    assert (
        "replace "
        not in site.fails("backup restore monday").replace("replace the data", "").split("it would")[0]
    )


def check_a_copy_has_the_data_but_is_cut_off(site):
    site.write("tuesday")
    site.ok("patch secret login -p", '{"stringData": {"word": "other"}}')
    plan = site.ok("backup restore monday --as copy --reach mail --reach 192.0.2.7")
    assert "the copy reaches only itself, mail, 192.0.2.7, the DNS and the API" in plan
    assert "on nodes that cannot enforce network policies: n1" in plan
    site.namespace = "copy"
    own, api, *_ = site.get("networkpolicy h9s-copy")["spec"]["egress"]
    assert (own["to"][0], own["to"][2]) == ({"podSelector": {}}, {"ipBlock": {"cidr": "192.0.2.7/32"}})
    assert api["to"] == [{"ipBlock": {"cidr": "127.0.0.1/32"}}]
    assert site.starts() == "monday monday."
    assert site.get("cronjob mail")["spec"]["suspend"]
    assert site.get("ingresses")["items"] == []
    assert site.get("service db")["spec"]["type"] == "ClusterIP"


def check_a_second_restore_rewrites_what_the_copy_reaches(site):
    site.namespace = "shop"
    site.ok("backup restore monday --as copy --keep-existing")
    assert len(site.get("networkpolicy h9s-copy -n copy")["spec"]["egress"][0]["to"]) == 1


def check_what_exists_is_kept_without_replace(site):
    assert "restored data: claim log-db-0" in site.ok(
        "backup restore monday --claim data-db-0 --replace --dry-run"
    )
    assert "replace what exists (--replace)" in site.fails("backup restore monday")
    site.ok("delete ingress db")
    assert "create ingress" in site.ok("backup restore monday --keep-existing")
    assert (site.folder("log") / "note").read_text() == "tuesday."


def check_replace_brings_back_data_and_objects(site):
    assert "replace secret/login" in site.ok("backup restore monday --replace")
    assert site.starts() == "monday monday."
    assert site.get("secret login")["data"] == {"word": "c2VzYW1l"}


def check_undo_does_not_repeat_a_restore(site):
    site.ok("create -f -", stdin=RESTORE)
    revision = site.get("backuprestore again")["metadata"]["resourceVersion"]
    site.ok("delete backuprestore again")
    assert "is not created again" in site.fails(f"undo backuprestore/again --to-revision {revision}")


def check_a_deleted_namespace_comes_back_whole(site, owner):
    port = site.get("service db")["spec"]["ports"][0]["nodePort"]
    site.ok("delete namespace/shop crd/toys.example.com")
    site.ok("backup restore monday")
    assert site.starts() == "monday monday."
    root = site.folder("data").stat()
    assert (root.st_uid, root.st_gid, root.st_mode & 0o777) == (999, 998, 0o750)
    assert (site.folder("data") / "dump").read_text() == "monday "
    assert site.get("service db")["spec"]["ports"][0]["nodePort"] == port
    toy = site.get("toy ball")
    assert toy["color"] == "red"
    assert site.get("secret login")["metadata"]["ownerReferences"] == [
        owner | {"uid": toy["metadata"]["uid"]}
    ]
    assert [pod["metadata"]["name"] for pod in site.get("pods")["items"]] == ["db-0"]


@pytest.fixture
def site_for_helm(tmp_path):
    """A cluster of its own, since Helm needs gateways."""
    system_program("restic")
    try:
        site = Site(start(tmp_path / "state", runtime="process", workers=1, gateways=True).cluster)
        site.namespace, target = "shop", quick_target(tmp_path / "target")
        (tmp_path / "pw").write_text(PASSWORD)
        site.ok("create namespace shop")
        site.ok(
            f"backup target add away {target} --password-file {tmp_path}/pw --trial-days 0 --schedule never"
        )
        yield site
    finally:
        take_down(Layout(tmp_path / "state"))


def test_helm_names_the_version_that_runs_after_a_restore(site_for_helm, tmp_path):
    site = site_for_helm
    helm = Program(tools.helm(), tmp_path, site.cluster.layout.kubeconfig, "shop")
    (tmp_path / "chart/templates").mkdir(parents=True)
    (tmp_path / "chart/templates/version.yaml").write_text(CHART_VERSION)

    def deploy(version):
        (tmp_path / "chart/Chart.yaml").write_text(f"{{apiVersion: v2, name: till, version: {version}}}")
        helm("upgrade --install till ./chart")

    def history():
        return [(each["chart"], each["status"]) for each in helm.json("history till")]

    deploy("1.0.0")
    site.ok("backup create monday")
    deploy("2.0.0")
    plan = site.ok("backup restore monday --replace")
    assert history() == [("till-1.0.0", "deployed")]
    assert [each["chart"] for each in helm.json("list")] == ["till-1.0.0"]
    assert site.get("configmap version")["data"] == {"version": "1.0.0"}
    assert "delete secret/sh.helm.release.v1.till.v2" in plan

    deploy("3.0.0")
    assert history() == [("till-1.0.0", "superseded"), ("till-3.0.0", "deployed")]


def test_an_object_that_is_older_than_a_rule_is_restored(site):
    layout, creating = site.cluster.layout, "create -f -"
    assert "longer than terminationGracePeriodSeconds" in site.run(creating, stdin=OLDER_THAN_A_RULE).output
    site.ok(f"--config {layout.clients_dir}/backups.yaml {creating}", stdin=OLDER_THAN_A_RULE)
    stored = site.get("podtemplate old")["template"]
    site.ok("backup create monday")
    site.ok("delete podtemplate old")
    site.ok("backup restore monday --keep-existing")
    assert site.get("podtemplate old")["template"] == stored


def test_files_come_back_without_h9s_and_backups_without_their_objects(site, tmp_path):
    check_a_second_backup_adds_little(site)
    volumes = check_plain_restic_reads_the_backups(site, tmp_path)
    check_a_target_that_is_added_again_has_its_backups(site, tmp_path)
    left = check_a_sweep_takes_only_the_data_of_a_removed_backup(site, tmp_path, volumes)
    check_a_trial_restore_proves_the_backup(site)
    check_a_backup_that_lost_a_snapshot_says_so(site, volumes, left)


def check_a_second_backup_adds_little(site):
    (site.folder("data") / "large").write_bytes(os.urandom(2**20))
    site.ok("backup create monday")
    site.ok("backup create tuesday")
    assert (
        sum(part.get("addedBytes", 0) for part in site.get("clusterbackup tuesday")["status"]["parts"])
        < 20_000
    )


def check_plain_restic_reads_the_backups(site, tmp_path):
    volumes = site.target / "volumes"
    plain_restic(
        volumes, "restore", "latest", "--tag", "backup=monday,shop/log-db-0", "--target", tmp_path / "out"
    )
    assert (tmp_path / "out/content/note").read_text() == "monday."
    with tarfile.open(
        fileobj=io.BytesIO(plain_restic(site.target / "cluster", "dump", "latest", "cluster.tar.gz"))
    ) as archive:
        assert archive.getnames() == ["cluster.backup", "ca.crt", "ca.key", "secret-keys.yaml"]
    return volumes


def check_a_target_that_is_added_again_has_its_backups(site, tmp_path):
    site.ok("backup target rm away")
    block_until(lambda: not site.get("clusterbackups")["items"])
    (tmp_path / "wrong").write_text("guess")
    assert "the password is wrong" in site.fails(site.adding, "--password-file", tmp_path / "wrong")
    assert "It has 2 backups" in site.ok(site.adding)
    howbectl = [
        site.cluster.programs / "howbectl",
        "--config",
        site.cluster.layout.admin_config,
        "-n",
        "shop",
    ]
    assert subprocess.check_output([*howbectl, "backup", "get", "monday", "log-db-0", "note"]) == b"monday."


def check_a_sweep_takes_only_the_data_of_a_removed_backup(site, tmp_path, volumes):
    # Not even the loss of its object makes a backup's data garbage.
    site.ok("delete clusterbackup tuesday")
    plain_restic(volumes, "backup", "--host=h9s-other", "--tag=backup=foreign,uid=1", tmp_path / "wrong")
    site.ok("backup rm monday --force")
    block_until(lambda: "unswept" not in site.get("backuptarget away")["status"])
    left = json.loads(plain_restic(volumes, "snapshots", "--json", "--no-lock"))
    assert [each["tags"][0] for each in left] == ["backup=tuesday", "backup=tuesday", "backup=foreign"]
    assert "last complete backup" in site.fails("backup rm tuesday")
    return left


def check_a_trial_restore_proves_the_backup(site):
    site.ok("backup target set away --trial-days 7")
    block_until(lambda: "lastProvenTime" in site.get("backuptarget away")["status"])
    assert "passed" in site.ok("backup ls")


def check_a_backup_that_lost_a_snapshot_says_so(site, volumes, left):
    plain_restic(volumes, "forget", left[0]["id"])
    site.ok("backup target set away")
    assert "is not on the target any more" in site.ok("backup describe tuesday")


def test_nothing_is_restored_if_an_object_gets_in_the_way_during_the_download(site):
    site.ok("backup create monday")
    site.write("tuesday")
    site.ok("delete secret login")
    order = {"backupName": "monday", "namespace": "shop", "existing": "Replace", "confirmed": True}
    restore = {
        "apiVersion": "h9s.io/v1",
        "kind": "BackupRestore",
        "metadata": {"name": "late"},
        "spec": order,
    }
    howbelet = site.cluster.record(site.get("pod db-0")["spec"]["nodeName"]).pid
    os.kill(howbelet, signal.SIGSTOP)
    try:
        site.ok("create -f -", stdin=json.dumps(restore))
        block_until(lambda: site.get("claimrestores")["items"])
        site.ok("create secret generic login")
    finally:
        os.kill(howbelet, signal.SIGCONT)
    block_until(lambda: site.get("backuprestore late")["status"]["phase"] != "Running")
    assert site.get("backuprestore late")["status"]["message"].endswith("Nothing was restored")
    assert (site.folder("data") / "note").read_text() == "tuesday "
    site.ok("delete backuprestore late")


def test_a_host_path_comes_back_whole_although_another_lies_inside(site, tmp_path):
    app = tmp_path / "app"
    (app / "uploads").mkdir(parents=True)
    (app / "settings").write_text("dark")
    (app / "uploads/photo").write_text("cat")
    site.ok("delete statefulset/db pvc/data-db-0 pvc/log-db-0")
    site.ok("apply -f -", stdin=FOLDERS % {"app": app})
    site.ok("wait --for=condition=Ready pod/web")
    site.ok("backup create monday")
    for what in ("-n shop", "--lost"):
        shutil.rmtree(app)
        site.namespace = "" if what == "--lost" else "shop"
        site.ok(f"backup restore monday {what}")
        assert [(app / name).read_text() for name in ("settings", "uploads/photo")] == ["dark", "cat"]


def test_the_schedule_makes_backups_and_retention_removes_them(site):
    def complete():
        found = site.get("clusterbackups")["items"]
        return [
            each["metadata"]["name"] for each in found if each.get("status", {}).get("phase") == "Complete"
        ]

    site.ok("delete statefulset/db pvc/data-db-0 pvc/log-db-0")
    site.ok("backup target set away --keep-daily 1 --keep-weekly 0 --keep-monthly 0 --schedule", "@every 1s")
    first = block_until(complete)[0]
    assert block_until(lambda: first not in (names := complete()) and names)[0] > first


def test_a_target_that_is_added_again_warns_before_retention_removes_anything(site):
    site.ok("delete statefulset/db pvc/data-db-0 pvc/log-db-0")
    for name in ("monday", "tuesday"):
        site.ok("create -f -", stdin=MONDAY.replace("monday", name).replace("away", "away, scheduled: true"))
        site.ok(f"wait clusterbackup/{name} --for=jsonpath={{.status.phase}}=Complete")
        if name == "monday":
            # The last proven one stays, but only its object knows of the trial.
            site.ok("backup verify monday")
    site.ok("backup target rm away")
    block_until(lambda: not site.get("clusterbackups")["items"])
    assert "retention does not keep 1 of its backups" in site.ok(site.adding)
    # A trial comes after any cleanup.
    site.ok("backup verify tuesday")
    assert len(site.get("clusterbackups")["items"]) == 2


def advised(output):
    return re.findall(r"`(?:howbectl|h9s) (.*?)`", output)[0]


def test_a_target_that_only_claims_to_be_append_only_gets_a_warning(site):
    assert "it lets the cluster delete" in site.ok("backup target set away --append-only")
    assert "it lets the cluster delete" in (warned := site.ok("backup target set away --keep-daily 3"))
    assert "append-only" not in site.ok(advised(warned))


@pytest.fixture
def vault(site):
    """Serves the site's target append-only, and gives the command that adds it."""
    with served(site.target, "restic", "--append-only") as url:
        site.ok("backup target rm away")
        yield site.adding.replace(str(site.target), f"rest:{url}/")


def test_an_append_only_target_keeps_backups_until_a_trusted_machine_prunes_it(site, vault, tmp_path):
    site.ok(vault)
    check_a_refused_removal_gives_advice_that_works(site)
    newest, names = check_retention_leaves_all_backups_in_place(site, tmp_path)
    only_the_last = "prune-backups URL --keep-daily 0 --keep-weekly 0 --keep-monthly 0"
    check_pruning_spares_recent_backups_and_asks_first(site, tmp_path, names, only_the_last)
    check_pruning_removes_expired_failed_and_named_backups(site, tmp_path, newest, only_the_last)
    check_the_cluster_forgets_pruned_backups(site, newest)
    check_the_kept_backup_can_be_restored(site, newest)
    check_the_last_backup_is_marked_failed_once_it_is_pruned(site, tmp_path, newest)


def check_a_refused_removal_gives_advice_that_works(site):
    site.ok("backup create monday")
    assert "the target refuses to delete" in (refusal := site.fails("backup rm monday --force"))
    assert "warning" not in site.ok(advised(refusal)).lower()
    block_until(lambda: "cleanupProblem" not in site.get("backuptarget away")["status"])
    assert "Removing" not in site.ok("backup ls")


def check_retention_leaves_all_backups_in_place(site, tmp_path):
    plain_restic(
        site.target / "volumes",
        *("backup", "--host", site.get("backuptarget away")["status"]["owner"]),
        *("--tag=backup=failed,uid=1", tmp_path / "pw"),
    )
    site.ok("backup target set away --keep-daily 1 --keep-weekly 0 --keep-monthly 0 --schedule", "@every 1s")
    block_until(lambda: len(backup_phases(site)) > 2)
    site.ok("patch backuptarget away --type merge -p", '{"spec": {"schedule": "never"}}')
    site.ok("backup verify monday")
    block_until(lambda: set(backup_phases(site).values()) == {"Complete"})
    *_, newest, _ = names = sorted(backup_phases(site))
    assert len(names) > 2
    assert "warning" not in site.ok("backup target ls").lower()
    return newest, names


def check_pruning_spares_recent_backups_and_asks_first(site, tmp_path, names, only_the_last):
    assert f"0 of {len(names)} backups removed" in run_prune(site, tmp_path, only_the_last)
    assert "remove " in run_prune(site, tmp_path, f"{only_the_last} --keep-within 0s --dry-run")
    assert "Aborted" in run_prune(site, tmp_path, f"{only_the_last} --keep-within 0s", "n")
    assert stored_backups(site, "cluster") == names
    assert "failed" in stored_backups(site, "volumes")


def check_pruning_removes_expired_failed_and_named_backups(site, tmp_path, newest, only_the_last):
    run_prune(site, tmp_path, f"{only_the_last} --keep-within 0s")
    assert stored_backups(site, "volumes") == [newest, newest, "monday", "monday"]
    assert "1 of 2 backups removed" in run_prune(site, tmp_path, advised(site.fails("backup rm monday")))
    assert stored_backups(site, "volumes") == [newest, newest]


def check_the_cluster_forgets_pruned_backups(site, newest):
    assert "warning" not in site.ok("backup target set away").lower()
    assert "warning" not in site.ok("backup target ls").lower()
    assert backup_phases(site) == {newest: "Complete"}


def check_the_kept_backup_can_be_restored(site, newest):
    site.ok(f"backup restore {newest} --as copy")
    site.namespace = "copy"
    assert (site.folder("log") / "note").read_text() == "monday."


def check_the_last_backup_is_marked_failed_once_it_is_pruned(site, tmp_path, newest):
    run_prune(site, tmp_path, f"prune-backups URL --backup {newest}")
    site.ok("backup target set away")
    assert backup_phases(site) == {newest: "Failed"}


def run_prune(site, tmp_path, line, answer="y"):
    arguments = [*line.replace("URL", str(site.target)).split(), f"--password-file={tmp_path}/pw"]
    return CliRunner().invoke(cli, arguments, input=answer, catch_exceptions=False).output


def backup_phases(site):
    found = site.get("clusterbackups")["items"]
    return {each["metadata"]["name"]: each.get("status", {}).get("phase") for each in found}


def stored_backups(site, repository):
    return sorted(
        it.tag("backup=") for it in asyncio.run(repository_at(site.target / repository).snapshots())
    )


def test_a_new_cluster_is_founded_from_an_append_only_target(site, vault, tmp_path):
    site.ok(f"{vault} --append-only")
    site.ok("backup create monday")
    url = site.get("backuptarget away")["spec"]["url"]
    layout = MachineLayout(etc=tmp_path / "etc", state=tmp_path / "state", run=tmp_path / "run")
    identity = asyncio.run(
        TargetBackup(url, {"password": PASSWORD.encode()}).restore(
            settings=MachineSettings(node_name="m7", address="127.0.0.1"),
            layout=layout,
            tokens=JoinTokens(),
            clock=SystemClock(),
            rng=random.SystemRandom(),
        )
    )
    view = inspect(layout.apiserver_data, cluster_id=identity.cluster_id, replica_id="m7").machine.view()
    target, order = find(view, BackupTarget, "", "away"), find(view, BackupRestore, "", "new-cluster")
    assert target is not None
    assert order is not None
    assert (target.spec.url, target.spec.append_only, order.spec.backup_name) == (url, True, "monday")
    assert not list(site.target.glob("*/locks/*"))


def test_a_target_forgets_that_a_node_was_not_ready_when_it_is_back(site):
    node = "n2" if site.get("pod db-0")["spec"]["nodeName"] == "n1" else "n1"
    site.ok("backup target rm away")
    site.cluster.signal(node, signal.SIGSTOP)
    try:
        site.ok(f"wait node/{node} --for=condition=Ready=Unknown --timeout={scaled(120):.0f}s")
        assert f"node '{node}' is not ready" in site.ok(site.adding)
        assert "is not ready" in site.ok("why backuptarget/away")
    finally:
        site.cluster.signal(node, signal.SIGCONT)
    block_until(lambda: f"'{node}'" not in site.ok("why backuptarget/away"))


def test_a_damaged_pack_restores_nothing_and_the_next_backup_is_whole(site):
    site.ok("backup create sunday")
    (site.folder("log") / "large").write_bytes(os.urandom(2**20))
    site.ok("backup create monday")
    site.write("tuesday")
    damage_largest_pack(site.target / "volumes")
    check_a_damaged_backup_replaces_nothing(site)
    check_a_failed_copy_leaves_nothing_behind(site)
    check_the_damage_is_recorded_on_the_target(site)
    check_the_next_backup_is_whole(site)
    check_the_mark_stays_until_all_suspect_backups_are_removed(site)
    check_a_backup_of_a_missing_folder_fails(site)


def check_a_damaged_backup_replaces_nothing(site):
    refusal = site.fails("backup restore monday --replace")
    assert "claim shop/log-db-0" in refusal
    assert "the target has damaged data" in refusal
    assert refusal.endswith("Nothing was restored")
    assert (site.folder("data") / "note").read_text() == "tuesday "
    assert site.get("pod db-0")["status"]["containerStatuses"][0]["restartCount"] == 0


def check_a_failed_copy_leaves_nothing_behind(site):
    site.fails("backup restore monday --as copy")
    block_until(lambda: "copy" not in site.ok("get namespaces"))
    block_until(lambda: len(list(site.cluster.layout.state_dir.glob("n*/local-path/pvc-*"))) == 2)


def check_the_damage_is_recorded_on_the_target(site):
    assert "is DAMAGED" in site.fails("backup verify monday")
    # The target knows it too.
    with pytest.raises(RefusedError, match="the newest backup monday is DAMAGED"):
        asyncio.run(choose_backup(lambda name: repository_at(site.target / name), ""))
    site.ok("backup target rm away")
    block_until(lambda: not site.get("clusterbackups")["items"])
    site.ok(site.adding)
    assert site.get("clusterbackup monday")["status"]["phase"] == "Damaged"


def check_the_next_backup_is_whole(site):
    site.ok("backup create tuesday")
    site.ok("backup verify tuesday")
    assert "may share data with a damaged backup: sunday\n" in site.ok("backup ls")


def check_the_mark_stays_until_all_suspect_backups_are_removed(site):
    for name, is_marked in (("monday", True), ("sunday", False)):
        site.ok(f"backup rm {name}")
        block_until(lambda: "unswept" not in site.get("backuptarget away")["status"])
        assert (b"damaged=" in plain_restic(site.target / "volumes", "snapshots", "--no-lock")) == is_marked


def check_a_backup_of_a_missing_folder_fails(site):
    shutil.rmtree(site.folder("log"))
    assert "is gone: is its disk mounted?" in site.fails("backup create wednesday")


def test_run_backups_still_coordinates_a_cluster_that_an_earlier_version_started(site):
    layout = site.cluster.layout
    site.cluster.stop("backups")
    (layout.clients_dir / "backups.yaml").unlink()
    with subprocess.Popen(
        [site.cluster.programs / "h9s", "run-backups", "--state-dir", layout.state_dir]
    ) as own:
        try:
            site.ok("backup create monday")
        finally:
            own.terminate()
    site.cluster.start("backups")
    assert own.returncode == 0


def test_a_backup_outlasts_its_coordinator_and_is_partial_without_a_volume(site):
    (site.folder("data") / "broken").touch()
    assert "h9s.io/before-backup of pod shop/db-0 has failed: exit code 1" in site.fails(
        "backup create sunday"
    )
    (site.folder("data") / "broken").unlink()

    (site.folder("data") / "large").write_bytes(os.urandom(2**20))
    site.ok("backup target set away --upload-limit 10Ki")
    site.ok("create -f -", stdin=MONDAY)
    block_until(lambda: any((site.target / "volumes/locks").iterdir()))
    assert site.ok("exec db-0 -- echo thawed") == "thawed\n"
    site.cluster.kill("backups")
    site.ok("patch backuptarget away -p", '{"spec": {"uploadLimit": "0"}}')
    site.cluster.start("backups")
    site.ok("delete lease backups -n h9s-system")
    block_until(lambda: site.get("clusterbackup monday")["status"]["phase"] != "Running")
    assert "it was begun again" in site.ok("backup describe monday")

    node = site.get("pod db-0")["spec"]["nodeName"]
    site.cluster.stop(node)
    try:
        site.ok(f"delete node {node}")
        assert (
            f"is PARTIAL. It lacks claim shop/data-db-0, claim shop/log-db-0: there is no node '{node}'"
            in site.fails("backup create tuesday")
        )
        assert "the backup lacks claim shop/data-db-0" in site.fails("backup restore tuesday --as copy")
        cures = [f"backup restore monday -n shop --claim {claim}-db-0 --replace" for claim in ("data", "log")]
        block_until(lambda: all(f"`howbectl {cure}`" in site.ok("get events") for cure in cures))
        for cure in cures:
            site.ok(cure)
        assert site.starts() == "monday monday."
    finally:
        site.cluster.start(node)
