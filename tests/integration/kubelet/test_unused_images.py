"""A howbelet removes unused images from an engine of its own, whose disk is small."""

from __future__ import annotations

import io
import os
import tarfile

import docker
import pytest

from h9s._pb import core_pb2
from tests.integration.kubelet.drivers import until
from tests.integration.kubelet.live import living
from tests.integration.kubelet.own_engine import own_engine

pytestmark = [pytest.mark.docker, pytest.mark.skipif(os.geteuid() != 0, reason="an engine needs root")]

MIB = 1 << 20


def add_image(engine, name, size):
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w") as tar:
        entry = tarfile.TarInfo(name)
        entry.size = size
        tar.addfile(entry, io.BytesIO(bytes(size)))
    engine.import_image_from_data(archive.getvalue(), repository=name, tag="1")


async def test_unused_images_go_but_not_that_of_somebody_elses_stopped_container(tmp_path):
    async with own_engine(live_restore=False, disk_bytes=20 * MIB) as own:
        with docker.APIClient(own.address) as engine:
            add_image(engine, "theirs", 4 * MIB)
            add_image(engine, "old", MIB)
            engine.tag("old:1", "example.org/old", "2")
            engine.tag("theirs:1", "theirs", "2")
            engine.create_container("theirs:1", "none")
            options = ["--minimum-image-ttl-duration=0", "--image-gc-scope=all", "--pod-network=engine"]
            options += ["--image-gc-high-threshold=20", "--image-gc-low-threshold=10"]
            async with living("docker", tmp_path, engine=own.address, options=options) as live:

                async def told():
                    events = (await live.client.list(core_pb2.Event, "default")).items
                    found = {each.reason: each.message for each in events}
                    return found if "FreeDiskSpaceFailed" in found else None

                assert "old:" in (await until(told))["ImagesRemoved"]
            left = [sorted(image["RepoTags"]) for image in engine.images(all=True)]
            assert sorted(left) == [["h9s/pause:1"], ["theirs:1", "theirs:2"]]
