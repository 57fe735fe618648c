"""A copy reaches only itself, and a plan names the data that stays beside what is restored."""

# Messages take dicts for their fields, which their stubs do not know.
# mypy: disable-error-code="arg-type"

from __future__ import annotations

import pytest

from h9s._pb.api_pb2 import Operation
from h9s._pb.cluster_backups_pb2 import BackupPart, BackupRestore, ClusterBackup, RestoreStep
from h9s._pb.core_pb2 import Namespace
from h9s._pb.networking_pb2 import NetworkPolicy
from h9s._pb.services_pb2 import Endpoints
from h9s._pb.volumes_pb2 import PersistentVolume
from h9s.api import validation
from h9s.api.backups import backups, restore_steps, restored_data
from h9s.api.cluster.components import RUNTIME_READY, SERVICE_PROXY_READY
from h9s.api.manifests.codec import load_manifests, to_dict
from h9s.backups import objects
from h9s.backups.inventory import Inventory
from h9s.backups.present import Present
from h9s.backups.restore_plan.plan import RestorePlan
from h9s.controllers.volumes.classes import local_path_class
from h9s.errors import RefusedError
from tests.builders.backups import backup_node, claim_with_volume, pod_with_claims
from tests.unit.backups.cluster_state import State

API = Endpoints()
API.subsets.add(addresses=[{"ip": "192.0.2.1"}], ports=[{"port": 6443}])
OWN: dict[str, object] = {"podSelector": {}}


def manifest(kind: str, name: str, body: str):
    version = {"NetworkPolicy": "networking.k8s.io/v1"}.get(kind, "v1")
    metadata = f"{{name: {name}, namespace: shop, uid: {name}, labels: {{h9s.io/stack: shop}}}}"
    (found,) = load_manifests(f"{{apiVersion: {version}, kind: {kind}, metadata: {metadata}, {body}}}")
    found.metadata.uid = name
    return found


def app(container: str = "", spec: str = ""):
    return manifest(
        "Pod", "app", f"spec: {{containers: [{{name: shop, image: a.shop/shop, {container}}}], {spec}}}"
    )


def policy(name: str, *rules: str):
    spec = f"podSelector: {{}}, policyTypes: [Egress], egress: [{', '.join(rules)}]"
    return manifest("NetworkPolicy", name, f"spec: {{{spec}}}")


def enforcing(name: str):
    made = backup_node(name)
    made.status.declared_features.append(RUNTIME_READY)
    made.status.conditions.add(type=SERVICE_PROXY_READY, status="True")
    made.status.conditions.add(type="NetworkUnavailable", status="False")
    return made


class Copy:
    """The plan for a copy of these objects."""

    def __init__(self, *saved, nodes=(), pods=(), policies=(), **spec):
        restore = BackupRestore(spec={"namespace": "shop", "copy_to": "copy", **spec})
        remarks: list[RestoreStep] = []
        chosen = objects.select(saved, restore.spec, remarks)
        by_name = {each.metadata.name: each for each in (enforcing("n1"), *nodes)}
        present = Present({}, by_name, {}, {}, (), {}, pods, policies=policies, api=API)
        plan = RestorePlan(restore, ClusterBackup(), State(*saved), chosen, present)
        steps = [*plan.steps, *remarks]
        self.steps = [each.text for each in steps]
        self.writes = [each for write in plan.writes for each in write]
        self.warnings = [each.text for each in steps if each.type == restore_steps.WARNING]

    def policy(self, index: int = 0):
        return to_dict(NetworkPolicy.FromString(self.writes[index].object.value))["spec"]


def test_a_copy_gets_its_policy_before_any_pod():
    copy = Copy(app())
    api = {"to": [{"ipBlock": {"cidr": "192.0.2.1/32"}}], "ports": [{"port": 6443, "protocol": "TCP"}]}
    assert copy.policy() == {"podSelector": {}, "policyTypes": ["Egress"], "egress": [{"to": [OWN]}, api]}
    assert copy.steps[0].startswith("the copy reaches only itself")
    assert not copy.warnings


def test_a_copy_reaches_what_it_is_told():
    copy = Copy(app(), reach=["mail", "10.1.2.3/16"], stack="shop")
    assert copy.policy()["podSelector"] == {"matchLabels": {"h9s.io/stack": "shop"}}
    assert copy.policy()["egress"][0]["to"] == [
        OWN,
        {"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "mail"}}},
        {"ipBlock": {"cidr": "10.1.0.0/16"}},
    ]


def test_a_copy_that_may_reach_all_keeps_its_policies_and_loses_the_earlier_limit():
    copy = Copy(policy("open", "{}"), policies=[policy("h9s-copy")], reach=["all"])
    assert [each.verb for each in copy.writes] == [Operation.DELETE, Operation.CREATE]
    assert copy.policy(1)["egress"] == [{}]


@pytest.mark.parametrize(
    ("rule", "narrowed"),
    [
        ("{}", [{"to": [OWN]}]),
        ("{to: [{ipBlock: {cidr: 0.0.0.0/0}}]}", None),
        ("{to: [{namespaceSelector: {}}]}", [{"to": [OWN]}]),
        (
            "{to: [{namespaceSelector: {}, podSelector: {matchLabels: {a: b}}}], ports: [{port: 1}]}",
            [{"to": [{"podSelector": {"matchLabels": {"a": "b"}}}], "ports": [{"port": 1}]}],
        ),
    ],
)
def test_no_copied_policy_opens_it_again(rule, narrowed):
    copy = Copy(policy("open", rule), policy("h9s-copy", "{}"))
    assert (len(copy.writes), copy.policy(1).get("egress")) == (2, narrowed)


@pytest.mark.parametrize(
    "spec",
    [
        "hostNetwork: true",
        "hostPID: true",
        "volumes: [{name: a, hostPath: {path: /var/run/docker.sock}}]",
        "volumes: [{name: a, hostPath: {path: /run/postgresql}}]",
        "volumes: [{name: a, hostPath: {path: /srv/data}}]",
        "volumes: [{name: a, nfs: {server: nas, path: /data}}]",
        "volumes: [{name: a, csi: {driver: smb.csi.k8s.io, volumeAttributes: {source: //nas/data}}}]",
    ],
)
def test_a_pod_that_no_policy_can_hold_is_left_out(spec):
    copy = Copy(app("volumeMounts: [{name: a, mountPath: /a}]", spec))
    assert len(copy.writes) == 1
    assert copy.steps[-1].startswith("leave out pod/app")


@pytest.mark.parametrize(
    ("saved", "place"),
    [
        (app("env: [{name: DB, value: db.shop.svc.cluster.local}]"), "spec.containers[shop].env[DB].value"),
        (app("env: [{name: TARGET, value: shop}]"), "spec.containers[shop].env[TARGET].value"),
        (app("args: [a, --namespace=shop]"), "spec.containers[shop].args[1]"),
        (app(spec="dnsConfig: {searches: [shop.svc.cluster.local]}"), "spec.dnsConfig.searches[0]"),
        (manifest("ConfigMap", "a", "data: {a.ini: 'host=db.shop', b: db.shopping}"), "data.a.ini"),
        # postgres://u:sesame@db.shop/a
        (manifest("Secret", "a", "data: {url: cG9zdGdyZXM6Ly91OnNlc2FtZUBkYi5zaG9wL2E=}"), "data.url"),
        (
            manifest("Service", "a", "spec: {type: ExternalName, externalName: db.shop.svc}"),
            "spec.externalName",
        ),
    ],
)
def test_values_with_the_old_namespace_are_named_but_not_shown(saved, place):
    (warning,) = Copy(saved).warnings
    assert warning.endswith(f" names the namespace shop in {place}")


def test_the_ways_around_the_policy_are_named():
    reader = app(
        "volumeMounts: [{name: a, mountPath: /a, readOnly: true}]",
        "volumes: [{name: a, hostPath: {path: /srv}}]",
    )
    copy = Copy(reader, nodes=[backup_node("n2")], policies=[policy("old", "{}")])
    endings = ["cannot enforce network policies: n2", "more: old", "the original's files in /srv"]
    assert [each.endswith(end) for each, end in zip(copy.warnings, endings, strict=True)] == [True] * 3


def test_other_pods_of_the_namespace_are_not_cut_off():
    stranger, own = pod_with_claims("mail"), pod_with_claims("app")
    stranger.metadata.namespace = own.metadata.namespace = "copy"
    with pytest.raises(RefusedError, match=r"other pods of namespace copy \(mail\)"):
        Copy(app(), pods=[stranger, own])
    assert Copy(app(), pods=[stranger], stack="shop").writes
    assert Copy(app(), pods=[stranger], reach=["all"]).writes


@pytest.mark.parametrize(
    ("spec", "path"),
    [({"reach": ["a"]}, "spec.reach"), ({"copy_to": "b", "reach": ["all", "a.example"]}, "spec.reach[1]")],
)
def test_what_a_copy_may_reach_is_checked(spec, path):
    restore = BackupRestore(metadata={"name": "a"}, spec={"backup_name": "a", "namespace": "a", **spec})
    assert [each.path for each in validation.validate_create(restore)] == [path]


@pytest.mark.parametrize(
    ("only", "kept"), [("data", "claim wal, host path /uploads"), ("", "claim later, host path /uploads")]
)
def test_a_plan_names_the_data_that_stays(only, kept):
    db = pod_with_claims(
        "db", "data", "wal", volumes=[{"name": "uploads", "host_path": {"path": "/uploads"}}]
    )
    for each in db.spec.volumes:
        db.spec.containers[0].volume_mounts.add(name=each.name, mount_path=f"/{each.name}")
    state = State(*claim_with_volume("data"), *claim_with_volume("wal"), db)
    backup = ClusterBackup(status={"parts": Inventory(state).parts})
    for part in backup.status.parts:
        part.snapshot = "abc"
    volumes = {
        each.metadata.name: each for each in (*state.of(PersistentVolume), claim_with_volume("later")[1])
    }
    for volume in volumes.values():
        volume.status.phase = "Bound"
    claims = {name: claim_with_volume(name)[0] for name in ("data", "wal") if only in ("", name)}
    present = Present(claims, {"n1": backup_node("n1")}, {"local-path": local_path_class()}, volumes, (), {})
    restore = BackupRestore(spec={"namespace": "shop", "claim_name": only, "existing": backups.REPLACE})
    plan = RestorePlan(restore, backup, state, list(claims.values()), present)
    assert plan.steps[-1].text.endswith(f"may not match the restored data: {kept}")


def test_a_folder_inside_a_restored_one_does_not_stay():
    paths = {"a": "/srv/app/logs", "b": "/srv/application"}
    web = pod_with_claims(
        "web", volumes=[{"name": name, "host_path": {"path": path}} for name, path in paths.items()]
    )
    for name in paths:
        web.spec.containers[0].volume_mounts.add(name=name)
    part = BackupPart(name="folder", source={"host_path": {"path": "/srv/app"}})
    assert restored_data.beside([web], {*restored_data.places_of(part)}) == {"host path /srv/application"}
    assert not restored_data.beside([web], {"claim other"})


def test_a_copy_is_kept_from_its_machine():
    written = NetworkPolicy.FromString(Copy(app()).writes[0].object.value)
    assert written.metadata.annotations[backups.GUARD_MACHINE] == "true"


def test_the_restore_of_a_stack_names_the_external_volumes_that_it_leaves_out():
    volumes = ", ".join(
        f"{{name: {it}, persistentVolumeClaim: {{claimName: {it}}}}}" for it in ("own", "media")
    )
    own, external = (manifest("PersistentVolumeClaim", name, "spec: {}") for name in ("own", "media"))
    external.metadata.labels.clear()
    saved, spec = [app(spec=f"volumes: [{volumes}]"), own, external], BackupRestore().spec
    remarks: list[RestoreStep] = []
    assert (external in objects.select(saved, spec, remarks), remarks) == (True, [])
    spec.stack = "shop"
    assert external not in objects.select(saved, spec, remarks)
    (remark,) = remarks
    assert remark.text.startswith(
        "warning: the stack uses claim 'media', which is not its own and is left out"
    )


@pytest.mark.parametrize("copy_to", ["", "copy"])
@pytest.mark.parametrize(("saved_list", "restored_list"), [(None, "backend"), ("", ""), ("other", "other")])
def test_a_confined_namespace_from_an_older_backup_lists_the_networks_that_it_uses(
    copy_to, saved_list, restored_list
):
    saved = Namespace(metadata={"name": "shop", "labels": {"h9s.io/confined": "true"}})
    if saved_list is not None:
        saved.metadata.annotations["h9s.io/shared-networks"] = saved_list
    member = app()
    member.metadata.labels["shared-network.h9s.io/backend"] = "true"
    spec = BackupRestore(spec={"namespace": "shop", "copy_to": copy_to}).spec
    (chosen,) = (each for each in objects.select([saved, member], spec, []) if isinstance(each, Namespace))
    assert objects.renewed(chosen, spec, []).metadata.annotations == {"h9s.io/shared-networks": restored_list}
