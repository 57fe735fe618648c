"""A replicated volume has its second copy where the images of its pods can run."""

from __future__ import annotations

from dataclasses import replace

from h9s.api.images import unfit_images
from h9s.api.volumes import replication
from h9s.controllers.replication import failover, placement
from h9s.controllers.replication.copies import next_record
from h9s.controllers.replication.observed import ObservedVolume
from tests.builders.nodes import node
from tests.builders.pods import pod
from tests.builders.replicated_volumes import connected_record


def volume(*names: str, unfit: tuple[str, ...]) -> ObservedVolume:
    """Return a volume with copies on n1 and n2. The nodes in `unfit` have the most room."""
    record, user = connected_record(), pod("db", node="n1")
    user.metadata.owner_references.add(kind="StatefulSet", name="db", uid="db", controller=True)
    for each in record.status.copies:
        each.address = f"192.0.2.{each.node_name[1]}"
    nodes = {name: node(name, ready="True") for name in names}
    for name, made in nodes.items():
        del made.status.addresses[:]
        made.status.addresses.add(type="InternalIP", address=f"192.0.2.{name[1]}")
        offer = replication.Offer(free_bytes=2**41 if name in unfit else 2**40)
        made.metadata.annotations[replication.NODE_OFFER] = offer.annotation()
        if name in unfit:
            listed = unfit_images.written({unfit_images.revision_of(user): "db:1"})
            made.metadata.annotations[unfit_images.ANNOTATION] = listed
    return ObservedVolume(record, nodes, (user,))


def test_the_second_copy_gives_way_to_one_on_a_node_that_can_run_the_pods():
    observed = volume("n1", "n2", "n3", "n4", unfit=("n2", "n3"))
    changed = next_record(observed)
    assert [each.node_name for each in changed.status.retired] == ["n2"]
    assert placement.best_node(replace(observed, record=changed)) == "n4"


def test_without_such_a_node_the_copy_stays_and_the_volume_says_why_it_cannot_fail_over():
    observed = volume("n1", "n2", "n3", unfit=("n2", "n3"))
    assert next_record(observed) == observed.record
    assert "the image db:1 is not built for its architecture" in failover.obstacle(observed, "n2")


def test_a_pod_that_no_copy_suits_gets_one_elsewhere():
    observed = volume("n1", "n2", "n3", unfit=("n1", "n2"))
    observed.pods[0].spec.node_name = ""
    assert placement.wanted_nodes(observed) == ["n3"]
