"""A backup has nothing of a rehearsal."""

from h9s._pb.volumes_pb2 import PersistentVolume
from h9s.backups.state import without_rehearsals
from h9s.client.operations import create
from tests.builders.metadata import meta, namespace
from tests.builders.pods import pod
from tests.unit.apiserver.admission.rehearsals import CONTROLLERS, REHEARSAL
from tests.unit.apiserver.support import CommitPath


def test_its_namespace_its_objects_and_its_volumes_are_left_out():
    world = CommitPath()
    world.commit(create(pod("real")))
    before = world.machine.capture()
    volume = PersistentVolume(metadata=meta("copy"))
    volume.spec.access_modes.append("ReadWriteOnce")
    volume.spec.capacity["storage"], volume.spec.host_path.path = "1Gi", "/srv/copy"
    volume.spec.claim_ref.namespace, volume.spec.claim_ref.name = REHEARSAL, "data"
    world.commit(create(namespace(REHEARSAL)), caller=CONTROLLERS)
    world.commit(create(pod("rehearsed", REHEARSAL)), create(volume))
    after = without_rehearsals(world.machine.capture())
    assert after.objects == before.objects
    assert set(after.groups) == set(before.groups)
