"""What a backup takes and names, and where a restore puts it."""

# Messages take dicts for their fields, which their stubs do not know.
# mypy: disable-error-code="arg-type"

from __future__ import annotations

import pytest

from h9s._pb.apps_pb2 import DaemonSet
from h9s._pb.cluster_backups_pb2 import BackupRestore, ClusterBackup
from h9s._pb.core_pb2 import Pod
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.backups import backups
from h9s.api.kinds import ALL_KINDS_LEVEL
from h9s.api.stacks.stack_labels import LOCALHOST_GROUP
from h9s.api.stacks.stack_volumes import GROUP_VOLUME, used_claims
from h9s.backups.inventory import Inventory
from h9s.backups.present import Present
from h9s.backups.restore_plan.plan import RestorePlan
from h9s.backups.state import read_state
from h9s.controllers.volumes.classes import local_path_class, replicated_class
from h9s.errors import RefusedError, UnsupportedError
from h9s.kubelet.backups.hooks import hook_of
from tests.builders.backups import backup_node, claim_with_volume, pod_with_claims
from tests.unit.backups.cluster_state import State


def test_volumes_that_pods_share_are_taken_at_one_instant():
    claims = (each for name in "abcd" for each in claim_with_volume(name))
    found = Inventory(
        State(
            *claims,
            pod_with_claims("one", "a", "c"),
            pod_with_claims("two", "b", "c"),
            pod_with_claims("three", "d"),
        )
    )
    assert [({part.name for part in it.parts}, len(it.pods)) for it in found.groups] == [
        ({*"abc"}, 2),
        ({"d"}, 1),
    ]


def test_a_companion_in_a_localhost_group_does_not_cancel_an_exclusion():
    owner, companion = pod_with_claims("owner", "cache"), pod_with_claims("companion", "cache")
    owner.metadata.annotations[backups.EXCLUDED_VOLUMES] = owner.spec.volumes[0].name
    companion.metadata.labels[LOCALHOST_GROUP] = "a"
    companion.spec.volumes[0].name = f"{GROUP_VOLUME}0"
    found = Inventory(State(*claim_with_volume("cache"), owner, companion))
    assert any("cache: an annotation excludes it" in each for each in found.not_covered)
    assert (used_claims(owner), used_claims(companion)) == ({"cache"}, set())


def test_every_volume_is_taken_missing_or_named():
    folders = [{"name": name, "host_path": {"path": f"/{name}"}} for name in ("photos", "music", "run")]
    wishes = {backups.EXCLUDED_VOLUMES: "cache, shared", "backup.velero.io/backup-volumes": "photos,typo"}
    found = Inventory(
        State(
            *(
                *claim_with_volume("idle"),
                *claim_with_volume("away", "dead"),
                claim_with_volume("lost")[0],
                claim_with_volume("released")[1],
            ),
            *(
                *claim_with_volume("no", wish="false"),
                *claim_with_volume("labelled", labels={backups.EXCLUDED: "true"}),
            ),
            *(
                *claim_with_volume("nas", nfs=True),
                *claim_with_volume("asked", nfs=True, wish="true"),
                *claim_with_volume("cache"),
                *claim_with_volume("shared"),
            ),
            pod_with_claims("web", "cache", "shared", annotations=wishes, volumes=folders),
            pod_with_claims("other", "shared"),
            pod_with_claims("dumper", annotations={backups.BEFORE: "dump"}),
        )
    )
    assert {part.name: part.problem for part in found.parts} == {
        **dict.fromkeys(("idle", "asked", "shared", "web/photos"), ""),
        "away": "node 'dead' is not ready",
        "lost": "it has lost its volume",
    }
    assert [each.partition(":")[0] for each in found.not_covered[:-2]] == [
        *(f"claim shop/{name}" for name in ("no", "labelled", "nas", "cache")),
        *("volume music of pod shop/web", "volume released"),
    ]
    assert found.warnings == [
        "pod shop/web has no volume 'typo', which its annotation names",
        "the commands of pod shop/dumper were not run: its node takes none of its volumes",
    ]


@pytest.mark.parametrize(("path", "is_named"), [("/run/media/ann/disk", True), ("/run/app", False)])
def test_a_host_path_that_is_asked_for_is_taken_wherever_it_lies(path, is_named):
    folder = [{"name": "data", "host_path": {"path": path}}]
    asking = pod_with_claims("web", annotations={backups.INCLUDED_VOLUMES[0]: "data"}, volumes=folder)
    assert [part.name for part in Inventory(State(asking)).parts] == ["web/data"]
    assert (path in Inventory(State(pod_with_claims("web", volumes=folder))).not_covered[0]) == is_named


def planned(state, *nodes, claim_restores=(), pods=(), **spec):
    """Into a cluster that has nothing but these nodes, which lack DRBD."""
    backup = ClusterBackup(status={"parts": Inventory(state).parts})
    for part in backup.status.parts:
        part.snapshot = "" if part.problem else "abc"
    classes = {each.metadata.name: each for each in (local_path_class(), replicated_class())}
    made = {each.metadata.name: each for each in claim_restores}
    present = Present({}, {each.metadata.name: each for each in nodes}, classes, {}, (), made, pods)
    restore = BackupRestore(spec={"namespace": "shop", **spec})
    return RestorePlan(restore, backup, state, state.of(PersistentVolumeClaim), present)


def places(plan):
    return {each.part.name: each.node for group in plan.groups for each in group}


def test_volumes_stay_together_and_apart_on_other_nodes():
    state = State(*claim_with_volume("a"), *claim_with_volume("b", "n2"), *claim_with_volume("c"))
    assert places(planned(state, backup_node("x"), backup_node("y"))) == {"a": "x", "b": "y", "c": "x"}
    assert places(planned(state, backup_node("n2"), backup_node("y"))) == {"a": "y", "b": "n2", "c": "y"}


def test_the_folders_of_a_daemon_set_go_to_different_nodes():
    wish, logs = {backups.INCLUDED_VOLUMES[0]: "data"}, [{"name": "data", "host_path": {"path": "/data"}}]
    daemons = [pod_with_claims(name, on=name, annotations=wish, volumes=logs) for name in ("n1", "n2")]
    for each in daemons:
        each.metadata.owner_references.add(kind="DaemonSet", name="meters", controller=True)
    state = State(*daemons)
    assert places(planned(state, *map(backup_node, "zyx"))) == {"n1/data": "y", "n2/data": "z"}
    fewer = planned(state, backup_node("n1"))
    assert places(fewer) == {"n1/data": "n1"}
    assert "need a node named n2, or as many nodes as before" in fewer.missing[0]


def test_the_host_paths_of_two_nodes_never_meet_on_one():
    wish, folder = {backups.INCLUDED_VOLUMES[0]: "data"}, [{"name": "data", "host_path": {"path": "/data"}}]
    pods = [
        pod_with_claims(name, on=on, annotations=wish, volumes=folder)
        for name, on in (("a", "n1"), ("b", "n2"))
    ]
    state = State(*pods)
    fewer = planned(state, backup_node("x"))
    assert places(fewer) == {"a/data": "x"}
    assert "(x: it gets the /data of n1, so another node must join)" in fewer.missing[0]
    again = planned(
        state,
        backup_node("x"),
        backup_node("w"),
        pods=[pod_with_claims("a", on="x")],
        namespace="",
        node_name="w",
    )
    assert places(again) == {"a/data": "x", "b/data": "w"}
    present = [
        pod_with_claims("successor of a", on="x", volumes=folder),
        pod_with_claims("b", on="", volumes=folder),
    ]
    assert places(planned(state, backup_node("x"), backup_node("w"), pods=present, namespace="")) == places(
        again
    )
    present = [pod_with_claims("a", on="", volumes=folder), pod_with_claims("b", on="x", volumes=folder)]
    assert places(planned(state, backup_node("x"), pods=present, namespace="")) == {"b/data": "x"}


@pytest.mark.parametrize(
    ("source", "expected"),
    [({"host_path": {"path": "/data"}}, {}), ({"nfs": {"server": "nas", "path": "/data"}}, {"a/data": "z"})],
)
def test_the_files_of_a_daemon_set_go_only_where_its_affinity_allows(source, expected):
    owner = DaemonSet(metadata={"name": "meters"})
    affinity = owner.spec.template.spec.affinity.node_affinity
    term = affinity.required_during_scheduling_ignored_during_execution.node_selector_terms.add()
    term.match_expressions.add(key="meter", operator="Exists")
    daemon = pod_with_claims(
        "a", annotations={backups.INCLUDED_VOLUMES[0]: "data"}, volumes=[{"name": "data", **source}]
    )
    daemon.metadata.owner_references.add(kind="DaemonSet", name="meters", controller=True)
    plan = planned(State(owner, daemon), backup_node("x"), backup_node("y"), backup_node("z", meter="yes"))
    assert places(plan) == expected
    assert bool(plan.missing) != bool(expected)


def test_no_pod_is_started_unasked_on_a_host_path_that_the_backup_lacks():
    folder = [{"name": "data", "host_path": {"path": "/data"}}]
    web = pod_with_claims("web", on="dead", annotations={backups.INCLUDED_VOLUMES[0]: "data"}, volumes=folder)
    state = State(web)
    assert (
        "lacks volume shop/web/data (at that time, node 'dead'" in planned(state, backup_node("x")).missing[0]
    )
    assert not planned(state, backup_node("x"), existing=backups.KEEP).missing
    assert not planned(state, backup_node("x"), pods=[web]).missing


def test_a_volume_goes_only_where_its_pod_can_run():
    state = State(*claim_with_volume("a"), pod_with_claims("db", "a", node_selector={"disk": "fast"}))
    assert places(planned(state, backup_node("x"), backup_node("y", disk="fast"))) == {"a": "y"}
    assert planned(state, backup_node("x")).missing[0].startswith("no node can take claim shop/a (x: ")


@pytest.mark.parametrize("nodes", [[backup_node("y", "Unknown", disk="fast")], []], ids=["away", "deleted"])
def test_after_a_failover_a_volume_stays_on_its_node_even_if_that_is_lost(nodes):
    wish, folder = {backups.INCLUDED_VOLUMES[0]: "data"}, [{"name": "data", "host_path": {"path": "/data"}}]
    state = State(
        *claim_with_volume("a"),
        pod_with_claims("db", "a", annotations=wish, volumes=folder, node_selector={"disk": "fast"}),
    )
    first = planned(state, backup_node("x"), backup_node("y", disk="fast"))
    second = planned(state, backup_node("x"), *nodes, claim_restores=[first.groups[0][0].claim_restore])
    assert (places(second), second.missing, second.steps) == ({"a": "y", "db/data": "y"}, [], first.steps)


@pytest.mark.parametrize("name", ["replicated", "unknown"])
def test_the_plan_says_if_a_claim_gets_another_class(name):
    assert [
        each.text
        for each in planned(State(*claim_with_volume("a", storage_class=name)), backup_node("x")).steps
    ] == [f"create claim shop/a: 0B on x, class local-path, because x cannot give it class '{name}'"]


async def test_a_backup_of_a_newer_version_is_refused_before_it_is_read():
    status = {"snapshot": "abc", "feature_level": ALL_KINDS_LEVEL + 1, "version": "9.0"}
    with pytest.raises(UnsupportedError, match=r"made by a newer h9s \(9.0\): upgrade first"):
        await read_state(None, ClusterBackup(status=status))


def hook(**given):
    annotations = {backups.VELERO_BEFORE + key.replace("_", "-"): value for key, value in given.items()}
    return hook_of(pod_with_claims("db", annotations=annotations), is_before=True)


def test_hooks_are_read_as_velero_reads_them():
    assert hook(command="/bin/my dump")[1:] == (["/bin/my dump"], "main", 30, False)
    assert hook(command='["a", "b"]', container="side", timeout="2m", on_error="Continue")[1:] == (
        ["a", "b"],
        "side",
        120,
        True,
    )


@pytest.mark.parametrize(
    "wrong", [{"command": "['a']"}, {"command": "[1]"}, {"timeout": "soon"}, {"on_error": "x"}]
)
def test_a_wrong_hook_is_not_skipped(wrong):
    with pytest.raises(RefusedError, match="pod 'db' has invalid annotations"):
        hook(**{"command": "dump"} | wrong)


def test_a_pod_that_asks_for_its_smb_share_is_told_that_no_backup_has_it():
    share = {"name": "media", "csi": {"volume_attributes": {"source": "//nas/media"}}}
    found = Inventory(
        State(pod_with_claims("one", volumes=[share], annotations={backups.INCLUDED_VOLUMES[0]: "media"}))
    )
    assert not found.parts
    assert "asks for //nas/media, but no backup has SMB shares" in found.warnings[0]


@pytest.mark.parametrize(
    ("nodes", "chosen", "kept", "warning"),
    [
        (("n1", "n2"), "", "n1", ""),
        (("n1", "n2"), "n2", "", "warning: pod/db loses its nodeName n1, because its data is on n2"),
        (("n2",), "", "", "warning: pod/db loses its nodeName n1, because there is no node 'n1'"),
        (("dead", "n2"), "", "", "warning: pod/db loses its nodeName n1, because node 'n1' is not ready"),
    ],
)
def test_a_restored_pod_keeps_the_node_that_it_named_if_it_can_run_there(nodes, chosen, kept, warning):
    db = pod_with_claims("db", "a")
    db.created_with_node = True
    state = State(*claim_with_volume("a"), db)
    backup = ClusterBackup(status={"parts": Inventory(state).parts})
    backup.status.parts[0].snapshot = "abc"
    found = [backup_node("n1", ready="Unknown") if name == "dead" else backup_node(name) for name in nodes]
    present = Present(
        {}, {each.metadata.name: each for each in found}, {"local-path": local_path_class()}, {}, (), {}
    )
    restore = BackupRestore(spec={"namespace": "shop", "node_name": chosen})
    plan = RestorePlan(restore, backup, state, [claim_with_volume("a")[0], db], present)
    ((write,),) = plan.writes
    assert Pod.FromString(write.object.value).spec.node_name == kept
    assert "".join(each.text for each in plan.steps if each.type == "Warning") == warning


@pytest.mark.parametrize("saved_class", ["local-path", "deleted"])
@pytest.mark.parametrize(("mode", "kept"), [("WaitForFirstConsumer", ""), ("Immediate", "n1")])
def test_a_restored_pod_goes_to_the_scheduler_if_its_empty_claim_waits_for_that(saved_class, mode, kept):
    db = pod_with_claims("db", "cache")
    db.created_with_node = True
    cache, volume = claim_with_volume("cache", wish="false", storage_class=saved_class)
    default = local_path_class()
    default.volume_binding_mode = mode
    present = Present({}, {"n1": backup_node("n1")}, {"local-path": default}, {}, (), {})
    restore = BackupRestore(spec={"namespace": "shop"})
    plan = RestorePlan(restore, ClusterBackup(), State(cache, volume, db), [cache, db], present)
    assert Pod.FromString(plan.writes[-1][0].object.value).spec.node_name == kept
    assert any("loses its nodeName n1, because claim cache" in it.text for it in plan.steps) == (not kept)
