"""Host folders against an apiserver: who may look, what admission does to pods, and what it warns of."""

from __future__ import annotations

import base64
import json

import pytest
import yaml

from h9s.api.volumes.storage import RESTORED_VOLUME
from h9s.cli.commands import volume

NOTES = "services: {notes: {image: a, volumes: ['/srv/notes:/data', '/srv/notes/logs/:/logs:ro']}}"
QUOTA = "{apiVersion: v1, kind: ResourceQuota, metadata: {name: full}, spec: {hard: {pods: '0'}}}"
BASELINE = "pod-security.kubernetes.io/enforce=baseline"


def workload(kind="Deployment", path="/srv/app", *, mount="", pod="", spec="", annotations=""):
    return f"""
    apiVersion: apps/v1
    kind: {kind}
    metadata: {{name: app, annotations: {{{annotations}}}}}
    spec:
      {spec}
      selector: {{matchLabels: {{app: a}}}}
      template:
        metadata: {{labels: {{app: a}}}}
        spec:
          {pod}
          containers: [{{name: a, image: a, volumeMounts: [{{name: v, mountPath: /v, {mount}}}]}}]
          volumes: [{{name: v, hostPath: {{path: {path}}}}}]
    """


def new_pod(run, stack):
    """The spec that a pod of the service would get."""
    template = json.loads(run(f"get -n {stack} deployment/notes -o json"))["spec"]["template"]
    template["metadata"]["name"] = "new"
    pod = json.dumps({"apiVersion": "v1", "kind": "Pod", **template})
    return json.loads(run(f"create -n {stack} -f - --dry-run=server -o json", stdin=pod))["spec"]


def test_a_deploy_ties_pods_without_changing_their_template(howbectl, run):
    printed = howbectl("stack deploy --print -c - tied", stdin=NOTES)
    assert "--print ties no service to the machine that has /srv/notes" in printed.stderr
    assert "`howbectl stack deploy` ties it" in howbectl("apply -f -", stdin=printed.stdout).stderr
    assert "host-srv-notes created (server dry run)" in run("stack deploy --dry-run -c - tied", stdin=NOTES)
    assert not run("get pvc -n tied -o name")

    deployed = howbectl("stack deploy -d -c - tied", stdin=NOTES)
    changed = [line for line in deployed.lines if not line.endswith("unchanged")]
    assert changed == ["persistentvolumeclaim/host-srv-notes created"]
    assert "backups leave it out, unless" in deployed.stderr
    assert all(
        line.endswith("unchanged") for line in run("stack deploy -d -c - tied", stdin=NOTES).splitlines()
    )
    spec = new_pod(run, "tied")
    assert [each.get("hostPath", {}).get("path") for each in spec["volumes"]] == [
        "/srv/notes",
        "/srv/notes/logs",
        None,
    ]
    assert spec["volumes"][2]["persistentVolumeClaim"] == {"claimName": "host-srv-notes"}
    assert not any("tolerationSeconds" in each for each in spec["tolerations"])

    run("annotate -n tied pvc/host-srv-notes volume.kubernetes.io/selected-node=gone")
    assert "/srv/notes is on node gone, which has left" in run("why stack/tied")


def test_an_adopted_folder_stays_so_even_if_printed_manifests_are_applied(howbectl, run):
    assert "Warning" not in howbectl("stack deploy -d -c - adopted", stdin=NOTES).stderr
    bind = "patch -n adopted pvc/host-srv-notes -p", '{"spec": {"volumeName": "pvc-new"}}'
    assert "spec.volumeName" in howbectl(*bind).stderr, "only a move gives it a volume of the cluster"
    run(f"annotate -n adopted pvc/host-srv-notes {RESTORED_VOLUME}=pvc-new")
    run(*bind)
    run("apply -f -", stdin=run("stack deploy --print -c - adopted", stdin=NOTES))
    run("stack deploy -d -c - adopted", stdin=NOTES)
    spec = new_pod(run, "adopted")
    assert [each["persistentVolumeClaim"] for each in spec["volumes"]] == [{"claimName": "host-srv-notes"}]
    assert [each.get("subPath") for each in spec["containers"][0]["volumeMounts"]] == [None, "logs"]

    around = yaml.safe_load(NOTES)
    around["services"]["saver"] = {"image": "a", "volumes": ["/srv:/source:ro"]}
    assert (
        "would see old files in /srv"
        in howbectl("stack deploy -d -c - adopted", stdin=json.dumps(around)).stderr
    )
    assert "another stack has moved files" in howbectl("stack deploy -d -c - second", stdin=NOTES).stderr


def test_looking_needs_the_right_to_mount_but_no_room_in_a_quota(howbectl, run):
    run("create namespace strict")
    run("apply -n strict -f -", stdin=QUOTA)
    run(f"label namespace strict {BASELINE}")
    refused = howbectl("stack deploy -d -c - strict", stdin=NOTES)
    assert refused.exit_code
    assert "you must be allowed to mount it" in refused.stderr
    assert "hostPath volumes" in refused.stderr
    assert not run("get pvc,deployments -n strict -o name")
    run("label namespace strict pod-security.kubernetes.io/enforce-")
    run("stack deploy -d -c - strict", stdin=NOTES)
    # A folder that is tied already needs no look.
    assert "read the hostPath /srv/notes" in howbectl(f"label namespace strict {BASELINE}").stderr
    run("stack deploy -d -c - strict", stdin=NOTES)


@pytest.mark.parametrize(
    ("kind", "spec"),
    [
        ("ResourceQuota", "hard: {requests.storage: '0', persistentvolumeclaims: '0'}"),
        ("LimitRange", "limits: [{type: PersistentVolumeClaim, max: {storage: 1Mi}}]"),
    ],
)
def test_a_folder_counts_as_storage_only_when_it_is_adopted(howbectl, run, kind, spec):
    name = kind.lower()
    run(f"create namespace {name}")
    run(
        f"apply -n {name} -f -",
        stdin=f"{{apiVersion: v1, kind: {kind}, metadata: {{name: a}}, spec: {{{spec}}}}}",
    )
    run(f"stack deploy -d -c - {name}", stdin=NOTES)
    claim = f"-n {name} pvc/host-srv-notes"
    assert "storage" in howbectl(f"annotate {claim} h9s.io/host-folder-").stderr
    run(f"annotate {claim} {RESTORED_VOLUME}=pvc-new")
    assert "storage" in howbectl(f"patch {claim} -p", '{"spec": {"volumeName": "pvc-new"}}').stderr


def test_a_confined_namespace_points_no_claim_at_a_folder_or_at_another_node(howbectl, run):
    run("stack deploy -d -c - team", stdin=NOTES)
    run("label namespace team h9s.io/confined=true")
    annotate = "annotate -n team pvc/host-srv-notes --overwrite"
    assert (
        "hostPath /srv/notes of node n2"
        in howbectl(f"{annotate} volume.kubernetes.io/selected-node=n2").stderr
    )
    run(f"{annotate} h9s.io/backup=false")
    run(f"{annotate} h9s.io/host-folder-")
    assert "violates PodSecurity" in howbectl(f"{annotate} h9s.io/host-folder=/srv/notes").stderr


def test_a_claim_of_a_confined_namespace_counts_as_an_adopted_folder_only_if_its_volume_says_so(
    howbectl, run
):
    run("create namespace pretender")
    run("label namespace pretender h9s.io/confined=true")
    claim = """
    apiVersion: v1
    kind: PersistentVolumeClaim
    metadata: {name: host-srv-photos, annotations: {h9s.io/host-folder: /srv/photos}}
    spec: {volumeName: any, accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
    """
    run("create -n pretender -f -", stdin=claim)
    run("patch -n pretender pvc/host-srv-photos --subresource=status -p", '{"status": {"phase": "Bound"}}')
    photos = "services: {web: {image: a, volumes: ['/srv/photos/2020:/data']}}"
    deployed = howbectl("stack deploy --dry-run -c - photos", stdin=photos)
    assert deployed.exit_code == 0
    assert "another stack" not in deployed.stderr

    ordinary = """
    apiVersion: v1
    kind: PersistentVolume
    metadata: {name: any}
    spec:
      accessModes: [ReadWriteOnce]
      capacity: {storage: 1Mi}
      claimRef: {namespace: pretender, name: host-srv-photos}
      nfs: {server: 127.0.0.1, path: /files}
    """
    run("create -f -", stdin=ordinary)
    assert "another stack" not in howbectl("stack deploy --dry-run -c - photos", stdin=photos).stderr
    run("annotate pv/any h9s.io/adopted-folder=/srv/photos")
    assert "another stack has moved" in howbectl("stack deploy --dry-run -c - photos", stdin=photos).stderr


def test_why_names_a_push_that_has_not_finished(howbectl, run):
    run(
        "stack deploy -d -c - pushed",
        stdin="{services: {a: {image: a, volumes: ['db:/db']}}, volumes: {db: }}",
    )
    run("patch -n pushed pvc/db -p", '{"spec": {"volumeName": "pvc-db"}}')
    run("patch -n pushed pvc/db --subresource=status -p", '{"status": {"phase": "Bound"}}')
    run("annotate -n pushed pvc/db h9s.io/content=partial")
    assert "A push to it has not finished" in howbectl("why -n pushed pvc/db").stdout


def test_a_restore_of_one_claim_names_the_other_data_of_its_pods(howbectl, run, monkeypatch):
    async def carry_out(_, order):
        return order

    monkeypatch.setattr(volume, "carry_out", carry_out)
    pod = """{apiVersion: v1, kind: Pod, metadata: {name: db}, spec: {
      containers: [{name: a, image: a, volumeMounts: [{name: a, mountPath: /a}, {name: b, mountPath: /b}]}],
      volumes: [{name: a, persistentVolumeClaim: {claimName: db}}, {name: b, hostPath: {path: /srv/wal}}]}}"""
    run("create -f -", stdin=pod)
    assert (
        "may not match the restored data: host path /srv/wal" in howbectl("volume restore monday db").stderr
    )
    assert "Warning" not in howbectl("volume restore monday other").stderr


def test_a_shared_prefix_ties_nothing_and_frees_what_was_tied(howbectl, run):
    text = NOTES.replace("/srv", "/pool")
    run("stack deploy -d -c - pool", stdin=text)
    setting = """{apiVersion: storage.k8s.io/v1, kind: StorageClass, provisioner: h9s.io/local-path,
      volumeBindingMode: WaitForFirstConsumer,
      metadata: {name: local-path, annotations: {h9s.io/shared-paths: "/other, /pool/"}}}"""
    assert "absolute paths" in howbectl("apply -f -", stdin=setting.replace("/other", "other")).stderr
    run("apply -f -", stdin=setting)
    freed = howbectl("stack deploy -d -c - pool", stdin=text)
    assert "persistentvolumeclaim/host-pool-notes pruned" in freed.lines
    assert "Warning" not in freed.stderr
    assert all("hostPath" in each for each in new_pod(run, "pool")["volumes"])
    assert "hostPath" not in howbectl("apply --dry-run=server -f -", stdin=workload(path="/pool/a")).stderr
    assert "hostPath" in howbectl("apply --dry-run=server -f -", stdin=workload(path="/pools")).stderr


@pytest.mark.parametrize(
    ("manifest", "is_warned"),
    [
        (workload(), True),
        (workload("StatefulSet"), True),
        (workload(pod="nodeSelector: {kubernetes.io/os: linux}"), True),
        (workload("DaemonSet"), False),
        (workload(spec="replicas: 3"), False),
        (workload(path="/var/log"), False),
        (workload(mount="readOnly: true"), False),
        (workload(pod="nodeName: n1"), False),
        (workload(pod="nodeSelector: {kubernetes.io/hostname: n1}"), False),
        (workload(annotations="h9s.io/shared-paths: /srv"), False),
    ],
    ids=range(10),
)
def test_a_manifest_with_an_untied_folder_gets_a_warning(howbectl, manifest, is_warned):
    done = howbectl("apply --dry-run=server -f -", stdin=manifest)
    assert done.exit_code == 0, done.stderr
    assert ("each machine has its own" in done.stderr) == is_warned


def test_a_copied_file_unties_its_service_and_stays_with_the_revisions(howbectl, run, tmp_path):
    file = tmp_path / "app.conf"
    file.write_text("monday")
    text = f"services: {{notes: {{image: a, volumes: ['{file}:/app.conf:ro']}}}}"
    deploy = "stack deploy -d -c - travels"

    def content():
        (volume,) = new_pod(run, "travels")["volumes"]
        secret = json.loads(run(f"get -n travels secret/{volume['secret']['secretName']} -o json"))
        return base64.b64decode(secret["data"]["file-0"])

    run(deploy, stdin=text.replace(":ro", ""))
    run(deploy + " --unmount-volumes", stdin=text)
    assert run("get pvc -n travels -o name")
    assert "hostPath" not in run(f"stack deploy --print -c - travels --copy-files {file}", stdin=text)
    run(f"{deploy} --copy-files {file}", stdin=text)
    assert content() == b"monday"
    claims = json.loads(run("get pvc -n travels -o json"))["items"]
    assert all("deletionTimestamp" in each["metadata"] for each in claims)

    file.write_text("tuesday")
    run(deploy, stdin=text)
    assert content() == b"tuesday"
    assert f'"copiedFiles": "{file}"' in run("stack history travels -o json")

    file.unlink()
    assert "does not exist" in howbectl(deploy, stdin=text).stderr
    run("stack redeploy -d travels")
    assert content() == b"tuesday"
    run("stack rollback -d --to 3 travels")
    assert content() == b"monday"

    run(deploy, "--copy-files=", stdin=text)
    assert new_pod(run, "travels")["volumes"][0]["hostPath"]["path"] == str(file)
