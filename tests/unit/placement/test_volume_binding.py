"""A pod goes where its volumes are, or where they can be had; no volume is promised twice."""

from __future__ import annotations

from h9s._pb import core_pb2, volumes_pb2
from h9s.api.volumes import storage
from h9s.placement.node import ObservedNode
from h9s.placement.pod_requirements import PodRequirements
from h9s.placement.volume_binding import ClaimBinding, PodClaims, StorageObjects, VolumeBinding, claims_of_pod
from h9s.placement.volume_cache import StorageCache
from tests.unit.placement.batches import ScheduleResult, placement_node, schedule_pods

GI = 1024**3
KEY = ("default", "data")


def storage_node(name: str, *, provisions_volumes: bool = True) -> ObservedNode:
    return placement_node(name, labels={storage.HOSTNAME_LABEL: name}, provisions_volumes=provisions_volumes)


def make_claim(name: str = "data", cls: str = "local-path", **spec) -> volumes_pb2.PersistentVolumeClaim:
    claim = volumes_pb2.PersistentVolumeClaim()
    claim.metadata.name, claim.metadata.namespace, claim.metadata.uid = name, "default", f"uid-{name}"
    claim.spec.CopyFrom(volumes_pb2.PersistentVolumeClaimSpec(storage_class_name=cls, **spec))
    return claim


def make_volume(name: str, *nodes: str, cls: str = "local-path") -> volumes_pb2.PersistentVolume:
    volume = volumes_pb2.PersistentVolume()
    volume.metadata.name = name
    volume.spec.storage_class_name = cls
    if nodes:
        term = volume.spec.node_affinity.required.node_selector_terms.add()
        term.match_expressions.add(key=storage.HOSTNAME_LABEL, operator="In", values=nodes)
    return volume


def waiting_class(
    name: str = "local-path", provisioner: str = storage.LOCAL_PATH
) -> volumes_pb2.StorageClass:
    made = volumes_pb2.StorageClass(provisioner=provisioner, volume_binding_mode="WaitForFirstConsumer")
    made.metadata.name = name
    return made


def storage_objects(*objects) -> StorageObjects:
    cache = StorageCache()
    for each in objects:
        cache.observe(None, each)
    return cache.objects


NODES = [storage_node("n1"), storage_node("n2")]


def place_users(
    objects: StorageObjects, *pods: tuple[str, ...], nodes: list[ObservedNode] = NODES, **kwargs
) -> tuple[ScheduleResult[str], VolumeBinding[str]]:
    """Place pods p0, p1..., each with the claims that are named."""
    uses = {
        f"p{index}": PodClaims(f"uid-p{index}", tuple(("default", claim) for claim in claims))
        for index, claims in enumerate(pods)
    }
    volume_binding = VolumeBinding(objects, uses, **kwargs)
    return schedule_pods([(pod, PodRequirements()) for pod in uses], nodes, volume_binding), volume_binding


def reason_of(objects: StorageObjects, *claims: str, **kwargs) -> str:
    placement, _ = place_users(objects, claims or ("data",), **kwargs)
    return placement.unschedulable["p0"].summary()


def test_a_pod_goes_to_its_volume():
    claim = make_claim(volume_name="v1")
    volume = make_volume("v1", "n2")
    volume.spec.claim_ref.namespace, volume.spec.claim_ref.name = "default", "data"
    placement, volume_binding = place_users(storage_objects(claim, volume), ("data",))
    assert placement.nodes == {"p0": "n2"}
    assert volume_binding.claim_bindings("p0") == (ClaimBinding(claim),)


def test_a_claim_without_a_volume_can_be_had_anywhere():
    claim = make_claim()
    placement, volume_binding = place_users(storage_objects(claim, waiting_class()), ("data",))
    assert placement.nodes == {"p0": "n1"}
    assert volume_binding.claim_bindings("p0") == (ClaimBinding(claim, provision=True),)


def test_a_claim_without_a_class_gets_the_default_along_with_its_node():
    claim, default = make_claim(), waiting_class()
    claim.spec.ClearField("storage_class_name")
    default.metadata.annotations[storage.IS_DEFAULT_CLASS] = "true"
    _, volume_binding = place_users(storage_objects(claim, default), ("data",))
    (binding,) = volume_binding.claim_bindings("p0")
    assert (binding.provision, binding.claim.spec.storage_class_name) == (True, "local-path")
    assert not claim.spec.storage_class_name
    assert "is not bound yet" in reason_of(storage_objects(claim, waiting_class()))


def test_a_node_without_a_directory_makes_no_volumes():
    nodes = [storage_node("n1", provisions_volumes=False), storage_node("n2")]
    placement, _ = place_users(storage_objects(make_claim(), waiting_class()), ("data",), nodes=nodes)
    assert placement.nodes == {"p0": "n2"}


def test_all_users_of_a_new_claim_go_to_one_node():
    placement, _ = place_users(
        storage_objects(make_claim(), waiting_class()), ("data",), ("data",), ("data",)
    )
    assert len(set(placement.nodes.values())) == 1


def test_a_claim_whose_volume_is_being_made_is_followed():
    claim = make_claim()
    claim.metadata.annotations[storage.SELECTED_NODE] = "n2"
    placement, _ = place_users(storage_objects(claim, waiting_class()), ("data",))
    assert placement.nodes == {"p0": "n2"}


def test_a_volume_that_is_there_is_taken_before_one_is_made():
    claim, volume = make_claim(), make_volume("v1", "n2")
    placement, volume_binding = place_users(
        storage_objects(claim, volume, waiting_class()), ("data",), nodes=NODES[1:]
    )
    assert placement.nodes == {"p0": "n2"}
    assert volume_binding.claim_bindings("p0") == (ClaimBinding(claim, volume=volume),)


def test_a_volume_is_given_out_once():
    objects = storage_objects(
        make_claim("a", "manual"),
        make_claim("b", "manual"),
        make_claim("c", "manual"),
        make_volume("v1", "n1", cls="manual"),
        make_volume("v2", "n2", cls="manual"),
        waiting_class("manual", "kubernetes.io/no-provisioner"),
    )
    placement, _ = place_users(objects, ("a",), ("b",), ("c",))
    assert sorted(placement.nodes.values()) == ["n1", "n2"]
    assert placement.unschedulable["p2"].summary() == (
        "0/2 nodes are available: 2 node(s) didn't find available persistent volumes to bind."
    )


def test_one_pod_gets_all_of_its_volumes_on_one_node():
    objects = storage_objects(
        make_claim("a", "manual"),
        make_claim("b", "manual"),
        make_volume("v1", "n1", cls="manual"),
        make_volume("v2", "n2", cls="manual"),
        make_volume("v3", "n2", cls="manual"),
        waiting_class("manual", "kubernetes.io/no-provisioner"),
    )
    placement, volume_binding = place_users(objects, ("a", "b"))
    assert placement.nodes == {"p0": "n2"}
    assert {each.volume.metadata.name for each in volume_binding.claim_bindings("p0") if each.volume} == {
        "v2",
        "v3",
    }


def test_what_was_promised_and_is_not_seen_yet_is_taken():
    other, volume = make_claim("other", "manual"), make_volume("v1", cls="manual")
    objects = storage_objects(
        make_claim("data", "manual"), other, volume, waiting_class("manual", "kubernetes.io/no-provisioner")
    )
    assert not place_users(objects, ("data",), assumed=[("n1", ClaimBinding(other, volume=volume))])[0].nodes
    objects = storage_objects(make_claim(), waiting_class())
    placement, _ = place_users(
        objects, ("data",), assumed=[("n2", ClaimBinding(make_claim(), provision=True))]
    )
    assert placement.nodes == {"p0": "n2"}


def test_why_a_claim_keeps_its_pod_waiting():
    start = "0/2 nodes are available: "
    assert reason_of(storage_objects()) == start + 'persistentvolumeclaim "data" not found.'
    deleted = make_claim()
    deleted.metadata.deletion_timestamp.seconds = 1
    assert reason_of(storage_objects(deleted)) == start + 'persistentvolumeclaim "data" is being deleted.'
    assert (
        reason_of(storage_objects(make_claim())) == start + 'persistentvolumeclaim "data" is not bound yet.'
    )
    lost = make_claim(volume_name="v1")
    assert "a volume that does not exist" in reason_of(storage_objects(lost))


def test_a_claim_for_one_pod_only_has_one():
    claim = make_claim(access_modes=["ReadWriteOncePod"])
    placement, _ = place_users(storage_objects(claim, waiting_class()), ("data",), ("data",))
    assert list(placement.nodes) == ["p0"]
    assert "ReadWriteOncePod" in reason_of(
        storage_objects(claim, waiting_class()), nodes_using=lambda key: ["n1"] if key == KEY else []
    )


def test_an_ephemeral_volume_needs_the_claim_of_its_own_pod():
    claim = make_claim("a-scratch")
    use = PodClaims("uid-a", (("default", "a-scratch"),), (("default", "a-scratch"),))
    volume_binding = VolumeBinding(storage_objects(claim, waiting_class()), {"a": use})
    state = volume_binding.pre_filter("a")
    assert state is not None
    assert "was not created for the pod" in state.rejection
    claim.metadata.owner_references.add(uid="uid-a", controller=True)
    state = volume_binding.pre_filter("a")
    assert state is not None
    assert not state.rejection


def test_claims_are_read_from_the_pod():
    pod = core_pb2.Pod()
    pod.metadata.name, pod.metadata.namespace, pod.metadata.uid = "a", "default", "u"
    assert claims_of_pod(pod) is None
    pod.spec.volumes.add(name="tmp").empty_dir.SetInParent()
    assert claims_of_pod(pod) is None
    pod.spec.volumes.add(name="x").persistent_volume_claim.claim_name = "data"
    pod.spec.volumes.add(name="scratch").ephemeral.SetInParent()
    assert claims_of_pod(pod) == PodClaims("u", (KEY, ("default", "a-scratch")), (("default", "a-scratch"),))
