"""Whatever a spec says, what comes of it is volumes and variables, or an error of the container's."""

import asyncio
import os
import tempfile
from pathlib import Path

from hypothesis import example, given, settings
from hypothesis import strategies as st

from h9s._pb import config_pb2, core_pb2, meta_pb2, volumes_pb2
from h9s.kubelet.pod_workers.run_options_generator import RunOptionsGenerator
from h9s.kubelet.runtime.interface import RuntimeFailureError
from h9s.kubelet.volumes.volume_manager import VolumeManager
from tests.unit.kubelet.world import FakeObjects, FakeRecorder, FakeServices, NoTokens, assigned_pod

PATHS = ["a", "b", "a/b", "..", "../x", "/etc", "loop", "out", "", ".", "x" * 300, "\0", "a\0"]
TEXTS = st.one_of(st.sampled_from([*PATHS, "$(A)", "$(NO)"]), st.text(max_size=5))
NAMES = st.sampled_from(["one", "two", "none", ""])
ITEMS = st.lists(st.builds(volumes_pb2.KeyToPath, key=st.sampled_from(["a", "b"]), path=TEXTS), max_size=3)
FIELD = st.builds(
    volumes_pb2.DownwardAPIVolumeFile,
    path=TEXTS,
    field_ref=st.builds(
        meta_pb2.ObjectFieldSelector,
        field_path=st.sampled_from(["metadata.name", "metadata.labels", "spec.x"]),
    ),
)
RESOURCE = st.builds(
    volumes_pb2.DownwardAPIVolumeFile,
    path=TEXTS,
    resource_field_ref=st.builds(
        meta_pb2.ResourceFieldSelector,
        container_name=st.sampled_from(["main", "no", ""]),
        resource=st.sampled_from(["limits.cpu", "requests.memory", "limits.no", "x"]),
        divisor=st.sampled_from(["", "0", "1", "1Mi", "nonsense"]),
    ),
)
VOLUMES = st.one_of(
    st.builds(
        volumes_pb2.Volume,
        config_map=st.builds(
            volumes_pb2.ConfigMapVolumeSource,
            name=NAMES,
            items=ITEMS,
            optional=st.booleans(),
            default_user=st.one_of(st.none(), st.just(-2)),
        ),
    ),
    st.builds(
        volumes_pb2.Volume,
        secret=st.builds(
            volumes_pb2.SecretVolumeSource, secret_name=NAMES, items=ITEMS, optional=st.booleans()
        ),
    ),
    st.builds(
        volumes_pb2.Volume,
        downward_api=st.builds(
            volumes_pb2.DownwardAPIVolumeSource, items=st.lists(st.one_of(FIELD, RESOURCE), max_size=3)
        ),
    ),
    st.builds(
        volumes_pb2.Volume,
        empty_dir=st.builds(
            volumes_pb2.EmptyDirVolumeSource,
            medium=st.sampled_from(["", "Memory", "HugePages"]),
            size_limit=st.sampled_from(["", "1Mi", "nonsense"]),
        ),
    ),
    st.just(volumes_pb2.Volume()),
)
MOUNTS = st.lists(
    st.builds(
        volumes_pb2.VolumeMount,
        name=st.sampled_from(["v", "no"]),
        mount_path=TEXTS,
        sub_path=TEXTS,
        sub_path_expr=st.one_of(st.just(""), TEXTS),
    ),
    max_size=3,
)
VARIABLES = st.lists(st.builds(core_pb2.EnvVar, name=st.just("A"), value=TEXTS), max_size=2)


@settings(deadline=None, max_examples=300)
@given(volume=VOLUMES, mounts=MOUNTS, variables=VARIABLES, data=TEXTS, passes=st.integers(1, 2))
@example(
    volume=volumes_pb2.Volume(secret=volumes_pb2.SecretVolumeSource(secret_name="one")),
    mounts=[
        volumes_pb2.VolumeMount(name="v", sub_path="loop"),
        volumes_pb2.VolumeMount(name="v", mount_path="\0", sub_path="a"),
    ],
    variables=[],
    data="a",
    passes=1,
)
def test_any_spec_gives_mounts_within_the_pods_own_directory_or_an_error_of_the_container(
    volume, mounts, variables, data, passes
):
    volume.name = "v"
    container = core_pb2.Container(name="main", volume_mounts=mounts, env=variables)
    pod = assigned_pod(container, volumes=[volume])
    objects = FakeObjects()
    for name in ("one", "two"):
        meta = meta_pb2.ObjectMeta(name=name, namespace="default")
        objects.put(config_pb2.ConfigMap(metadata=meta, data={"a": data, "b": "2"}))
        objects.put(config_pb2.Secret(metadata=meta, data={"a": data.encode(), "b": b"\xff"}))
    with tempfile.TemporaryDirectory() as folder:
        root = Path(os.path.realpath(folder))
        own = root / "volumes" / pod.metadata.uid / "volumes" / "v"
        if volume.HasField("empty_dir"):
            # What another container may have left there.
            own.mkdir(parents=True)
            (own / "loop").symlink_to("loop")
            (own / "out").symlink_to("/etc")
        run_options = RunOptionsGenerator(
            objects,
            VolumeManager(root, may_mount=False),
            tokens=NoTokens(),
            services=FakeServices(),
            recorder=FakeRecorder(),
            find=lambda uid: pod,
            host_ip="192.0.2.1",
        )

        async def supply():
            for _ in range(passes):
                try:
                    given = await run_options.generate(pod, container, pod_ip="10.0.0.2")
                except RuntimeFailureError:
                    continue
                for mount in given.mounts:
                    assert Path(os.path.realpath(mount.host_path)).is_relative_to(own.parents[1])
            await run_options.release(pod.metadata.uid)

        asyncio.run(supply())
        assert not (root / "volumes" / pod.metadata.uid).exists()
