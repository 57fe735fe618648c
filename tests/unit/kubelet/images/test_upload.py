"""What a howbelet makes of an uploaded archive."""

import bz2
import gzip
import json
import lzma
import os
from collections.abc import AsyncIterator
from dataclasses import replace
from typing import Any

import pytest

from h9s._pb.images_pb2 import UploadImageRequest
from h9s.clock import SystemClock
from h9s.errors import DiskFullError, InvalidError
from h9s.kubelet.images.archive import engine_archive, read_images
from h9s.kubelet.images.store import RESERVE_BYTES, UPLOAD_GRACE_SECONDS, ArchiveStore
from h9s.kubelet.images.upload import receive
from tests.builders.images import Image, docker_archive, docker_files, oci_files, sha256, tar, untar

SHOP = Image()
OTHER = Image(["docker.io/library/other:2", "registry.invalid:5000/a/b:c"], [tar({"a": b"b"}), *SHOP.layers])
ARM = replace(SHOP, architecture="arm64")
ARCHIVE = docker_archive(SHOP)
ROOM = 1_000_000


@pytest.fixture
def store(tmp_path):
    def free_bytes(folder):
        return RESERVE_BYTES + ROOM - sum(each.stat().st_size for each in folder.iterdir())

    return ArchiveStore(tmp_path, clock=SystemClock(), free_bytes=free_bytes)


async def chunks_of(content: bytes, size: int) -> AsyncIterator[bytes]:
    for start in range(0, len(content), size):
        yield content[start : start + size]


async def upload(store: ArchiveStore, content: bytes, size: int = 100_000, **start: Any) -> dict[str, Any]:
    start = {"platforms": ["linux/amd64"], **start}
    specs = await receive(store, UploadImageRequest.Start(**start), chunks_of(content, size))
    return {spec.image: {each.platform: each.id for each in spec.platforms} for spec in specs}


async def refusal(store: ArchiveStore, content: bytes, **start: Any) -> str:
    with pytest.raises((InvalidError, DiskFullError)) as raised:
        await upload(store, content, **start)
    assert list(store.folder.iterdir()) == []
    return str(raised.value)


@pytest.mark.parametrize("compress", [bytes, gzip.compress, bz2.compress, lzma.compress])
async def test_an_archive_is_kept_uncompressed_under_its_digest(store, compress):
    archive = docker_archive(SHOP, OTHER)
    assert await upload(store, compress(archive), 300) == {
        "shop:1": {"linux/amd64": SHOP.id},
        "other:2": {"linux/amd64": OTHER.id},
        "registry.invalid:5000/a/b:c": {"linux/amd64": OTHER.id},
    }
    assert store.path(sha256(archive)).read_bytes() == archive
    assert not list(store.folder.glob("*.partial"))


@pytest.mark.parametrize("key", ["io.containerd.image.name", "org.opencontainers.image.ref.name"])
async def test_an_oci_layout_gives_one_name_for_several_platforms(store, key):
    found = await upload(store, tar(oci_files({key: "localhost/shop:1"}, SHOP, ARM)))
    assert found == {"localhost/shop:1": {"linux/amd64": SHOP.id, "linux/arm64": ARM.id}}


@pytest.mark.parametrize("name", ["", "shop:1"])
async def test_docker_with_containerd_lists_its_other_platforms_only_in_the_index(store, name):
    """As on a laptop with an ARM processor that builds for both. Saved by its id, the image has no name."""
    files = oci_files({} if name else {"io.containerd.image.name": "docker.io/library/shop:1"}, ARM, SHOP)
    archive = tar(files | docker_files(replace(ARM, names=() if name else ARM.names)))
    found = await upload(store, archive, name=name)
    assert found == {"shop:1": {"linux/amd64": SHOP.id, "linux/arm64": ARM.id}}


@pytest.mark.parametrize("manifests", [None, [{"digest": sha256(b"a manifest without layers")}]])
async def test_the_index_of_docker_without_containerd_is_not_needed(store, manifests):
    archive = tar(docker_files(SHOP) | {"index.json": json.dumps({"manifests": manifests}).encode()})
    assert await upload(store, archive) == {"shop:1": {"linux/amd64": SHOP.id}}


async def test_a_given_name_replaces_those_of_the_one_image(store):
    assert "several images" in await refusal(store, docker_archive(SHOP, OTHER), name="mine")
    for image in (OTHER, replace(SHOP, names=())):
        assert await upload(store, docker_archive(image), name="mine") == {
            "mine:latest": {"linux/amd64": image.id}
        }


async def test_the_engine_gets_one_image_and_nothing_that_could_name_it(store):
    hidden = {"repositories": b'{"hidden": {"latest": ""}}'}
    archive = tar(
        hidden | oci_files({"io.containerd.image.name": "index:1"}, SHOP) | docker_files(SHOP, OTHER)
    )
    assert "hidden:latest" not in await upload(store, archive)
    path = store.path(sha256(archive))
    files = untar(b"".join(engine_archive(path, read_images(path)[1])))
    (entry,) = json.loads(files.pop("manifest.json"))
    assert entry.keys() == {"Config", "Layers"}
    assert [files.pop(name) for name in (entry["Config"], *entry["Layers"])] == [OTHER.config, *OTHER.layers]
    assert files == {}


@pytest.mark.parametrize("archive", [ARCHIVE, gzip.compress(ARCHIVE)], ids=["plain", "gzip"])
async def test_an_archive_that_is_cut_anywhere_is_refused(store, archive):
    for length in {*range(0, len(archive), 512), *range(1, len(archive), 97), len(archive) - 1} - {0}:
        assert "truncated" in await refusal(store, archive[:length]), length


def with_manifest(manifest: Any) -> bytes:
    return tar(docker_files(SHOP) | {"manifest.json": json.dumps(manifest).encode()})


BAD = {
    "it is empty": b"",
    "not an image archive": b"services: {}\n" * 100,
    "is not an image archive": gzip.compress(b"services: {}\n" * 100),
    "docker export": tar({".dockerenv": b"", "bin/sh": b"ELF"}),
    "zstd -dc": b"\x28\xb5\x2f\xfd" + bytes(600),
    "PowerShell": ARCHIVE.decode("latin-1").encode("utf-16"),
    "cannot be decompressed": gzip.compress(ARCHIVE)[:-8] + bytes(8),
    "layer.tar does not match its digest": ARCHIVE.replace(b"version", b"vErsion"),
    ".json does not match its digest": ARCHIVE.replace(b'"Cmd"', b'"cmd"'),
    "no tar header": ARCHIVE.replace(b"manifest.json", b"manifest.jsoN"),
    "is missing the file ../../etc/passwd": with_manifest([{"Config": "../../etc/passwd", "Layers": []}]),
    "is missing the file manifest.json": tar({"manifest.json": "manifest.json"}),
    "has 0 layers": with_manifest([{"Config": f"{SHOP.id[7:]}.json", "Layers": []}]),
    "malformed": with_manifest({"name": "a web application"}),
    "is not JSON": tar({"manifest.json": b"["}),
    "has no image": with_manifest([]),
    "--name": docker_archive(replace(SHOP, names=())),
    "has no name": tar(oci_files({"org.opencontainers.image.ref.name": "latest"}, SHOP)),
    "is not a valid image name": docker_archive(replace(SHOP, names=["../containers"])),
    "sandbox image": docker_archive(replace(SHOP, names=["docker.io/h9s/pause:1"])),
    "at most 100": docker_archive(replace(SHOP, names=[f"shop:{each}" for each in range(101)])),
    "is for linux/arm64, and the nodes are linux/amd64": docker_archive(ARM),
    "disk is too full": docker_archive(replace(SHOP, layers=[bytes(ROOM)])),
    "its disk is too full": gzip.compress(docker_archive(replace(SHOP, layers=[bytes(ROOM)]))),
}


@pytest.mark.parametrize("cause", BAD)
async def test_a_refusal_names_the_cause_and_leaves_no_file(store, cause):
    assert cause in await refusal(store, BAD[cause])


async def test_a_wrong_or_too_large_file_is_refused_before_the_rest_is_read(store):
    async def endless() -> AsyncIterator[bytes]:
        yield b"text" * 200
        raise AssertionError("read on")

    with pytest.raises(InvalidError):
        await receive(store, UploadImageRequest.Start(), endless())
    with pytest.raises(DiskFullError):
        await receive(store, UploadImageRequest.Start(size_bytes=ROOM + 1), endless())


async def test_an_upload_waits_for_its_object_only_so_long(store):
    await upload(store, ARCHIVE)
    assert store.discard_unneeded(()) == ([], True)
    (marker,) = store.folder.glob("*.new")
    os.utime(marker, (0, marker.stat().st_mtime - UPLOAD_GRACE_SECONDS))
    discarded, is_waiting = store.discard_unneeded(())
    assert (list(store.folder.iterdir()), is_waiting) == (discarded, False)
    # As if the howbelet was killed now.
    ArchiveStore(store.folder, clock=SystemClock())
    assert list(store.folder.iterdir()) == []
