"""Reads image archives: those of `docker save` and `podman save`, and OCI layouts. All functions block.

Nothing is unpacked, and no engine gets an archive as it came: `engine_archive` makes a new one of a single
image without names such as `nginx:1.27`. So whatever an archive contains, loading it cannot tag an image.
"""

from __future__ import annotations

import gzip
import hashlib
import json
import os
import posixpath
import tarfile
import zlib
from collections.abc import Generator, Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import IO, Any, cast

from h9s.api.images.loaded_images import CHUNK_BYTES, DIGEST
from h9s.errors import InvalidError
from h9s.kubelet.images.formats import CUT_SHORT, GZIP, NO_ARCHIVE, ZSTD, damaged

_BLOCK = tarfile.BLOCKSIZE
#: An image takes a few members for each of its at most 127 layers.
_MAX_MEMBERS = 20_000
_MAX_JSON_BYTES = 4 * 1024 * 1024
#: How many links, or indexes, may lead from one to the next.
_MAX_DEPTH = 4
_MAX_IMAGES = 1000
_INDEX_TYPES = (
    "application/vnd.oci.image.index.v1+json",
    "application/vnd.docker.distribution.manifest.list.v2+json",
)
_NO_IMAGES = (
    "it is a tar archive, but has neither manifest.json nor index.json. If it is a container's file system"
    " (docker export), use docker save instead"
)


@dataclass(frozen=True)
class Member:
    """A file in the archive, and where its content is."""

    name: str
    offset: int
    size: int


@dataclass(frozen=True)
class ArchivedImage:
    """One image in an archive. `id` is the digest of `config`, and `diff_ids` are the digests of the
    uncompressed `layers`."""

    id: str
    platform: str
    names: tuple[str, ...]
    config: Member
    layers: tuple[Member, ...]
    diff_ids: tuple[str, ...]


def read_images(path: Path) -> list[ArchivedImage]:
    """Return the images of an uncompressed archive, at least one. Raises InvalidError with the cause."""
    with path.open("rb") as file:
        contents = _Contents(file)
        try:
            images = list(contents.images())
        except (KeyError, TypeError, AttributeError) as error:
            raise damaged(f"a manifest or an image's configuration is malformed ({error})") from error
    if not images:
        raise InvalidError("the archive has no image")
    return images


def verify_layers(path: Path, images: Iterable[ArchivedImage]) -> Generator[None, None, None]:
    """Compare all layers with their digests, and yield after each chunk. Raises InvalidError."""
    layers = {pair for image in images for pair in zip(image.layers, image.diff_ids, strict=True)}
    with path.open("rb") as file:
        for layer, diff_id in layers:
            magic = _Section(file, layer).read(len(ZSTD))
            content, expected = cast("IO[bytes]", _Section(file, layer)), diff_id
            if magic.startswith(GZIP):
                content = cast("IO[bytes]", gzip.GzipFile(fileobj=content, mode="rb"))
            elif magic == ZSTD:
                # Python reads zstd only from 3.14 on. So the compressed layer is checked instead, against its
                # file name, which is its digest.
                expected = f"sha256:{posixpath.basename(layer.name)}"
            digest = hashlib.sha256()
            try:
                while chunk := content.read(CHUNK_BYTES):
                    digest.update(chunk)
                    yield
            except (EOFError, gzip.BadGzipFile, zlib.error) as error:
                raise damaged(f"the layer {layer.name} cannot be decompressed ({error})") from error
            if f"sha256:{digest.hexdigest()}" != expected:
                raise damaged(f"the layer {layer.name} does not match its digest")


def engine_archive(path: Path, image: ArchivedImage) -> Generator[bytes, None, None]:
    """Yield the chunks of an archive that `docker load` takes, with only this image and no name."""
    names = {layer: f"{index}.tar" for index, layer in enumerate(image.layers)}
    names[image.config] = f"{image.id.partition(':')[2]}.json"
    entry = {"Config": names[image.config], "Layers": [names[layer] for layer in image.layers]}
    manifest = json.dumps([entry]).encode()
    yield _header("manifest.json", len(manifest)) + manifest + _padding(len(manifest))
    with path.open("rb") as file:
        for member, name in names.items():
            yield _header(name, member.size)
            content = _Section(file, member)
            while chunk := content.read(CHUNK_BYTES):
                yield chunk
            if padding := _padding(member.size):
                yield padding
    yield bytes(2 * _BLOCK)


def _header(name: str, size: int) -> bytes:
    info = tarfile.TarInfo(name)
    info.size = size
    return info.tobuf()


def _padding(size: int) -> bytes:
    return bytes(-size % _BLOCK)


class _Section:
    """A member's content, read as a file."""

    def __init__(self, file: IO[bytes], member: Member) -> None:
        self._descriptor = file.fileno()
        self._position, self._end = member.offset, member.offset + member.size

    def read(self, count: int) -> bytes:
        data = os.pread(self._descriptor, min(count, self._end - self._position), self._position)
        self._position += len(data)
        return data


def _members(file: IO[bytes]) -> dict[str, tarfile.TarInfo]:
    """Return the archive's members by name. Raises InvalidError unless the archive is whole."""
    size = os.fstat(file.fileno()).st_size
    members: dict[str, tarfile.TarInfo] = {}
    try:
        with tarfile.open(fileobj=file, mode="r:") as tar:
            for count, info in enumerate(tar):
                if count == _MAX_MEMBERS or info.size < 0:
                    raise InvalidError(_NO_IMAGES)
                members[posixpath.normpath(info.name)] = info
            end = tar.offset
    except (tarfile.TarError, ValueError) as error:
        # A tar archive has its magic word at this offset.
        file.seek(257)
        raise InvalidError(CUT_SHORT if file.read(5) == b"ustar" else NO_ARCHIVE) from error
    # tarfile takes a missing or broken header for the end. The real one is two blocks of zeros.
    if end + 2 * _BLOCK > size:
        raise InvalidError(CUT_SHORT)
    file.seek(end)
    if any(file.read(2 * _BLOCK)):
        raise damaged(f"there is no tar header at byte {end}")
    return members


class _Contents:
    """The files of an archive, and the images that they describe."""

    def __init__(self, file: IO[bytes]) -> None:
        self._file = file
        self._members = _members(file)
        #: How many OCI manifests and indexes have been read.
        self._manifests = 0

    def images(self) -> Iterator[ArchivedImage]:
        """Yield the archive's images. An image may come twice.

        Docker 25 and later write both formats. Their manifest.json has every image, but only for one
        platform, and their index.json may lack images and layers.
        """
        is_docker = "manifest.json" in self._members
        if is_docker:
            for entry in self._json(self._member("manifest.json")):
                yield self._image(entry["Config"], entry["Layers"] or (), entry.get("RepoTags") or ())
        if "index.json" in self._members:
            for descriptor in self._json(self._member("index.json"))["manifests"] or ():
                # If there is a manifest.json, only an index of several platforms can add images to it.
                if not is_docker or descriptor.get("mediaType") in _INDEX_TYPES:
                    yield from self._described(descriptor, _oci_names(descriptor), depth=0)
        elif not is_docker:
            raise InvalidError(_NO_IMAGES)

    def _described(self, descriptor: Any, names: list[str], *, depth: int) -> Iterator[ArchivedImage]:
        """Yield the images of an OCI manifest or index. `depth` is 0 if index.json itself lists it."""
        self._manifests += 1
        if depth > _MAX_DEPTH or self._manifests > _MAX_IMAGES:
            raise damaged("its indexes are nested too deeply, or have too many manifests")
        manifest = self._json(self._member(_blob(descriptor)))
        if "manifests" in manifest:
            for each in manifest["manifests"]:
                # An index also lists platforms that were not saved.
                if _blob(each) in self._members:
                    yield from self._described(each, names, depth=depth + 1)
        # BuildKit stores attestations as images of the platform unknown/unknown.
        elif descriptor.get("platform", {}).get("os") == "unknown":
            return
        # Of some platforms that were not saved, containerd has the manifest and nothing else. These are
        # skipped, but an image that index.json itself lists must be complete.
        elif depth == 0 or _blob(manifest["config"]) in self._members:
            yield self._image(_blob(manifest["config"]), map(_blob, manifest["layers"]), names)

    def _image(self, config_name: str, layer_names: Iterable[str], names: Iterable[str]) -> ArchivedImage:
        member = self._member(config_name)
        config = self._json(member)
        digest = "sha256:" + hashlib.sha256(_Section(self._file, member).read(member.size)).hexdigest()
        named = "sha256:" + posixpath.basename(member.name).removesuffix(".json").removeprefix("sha256:")
        if DIGEST.fullmatch(named) and named != digest:
            raise damaged(f"the configuration {member.name} does not match its digest")
        layers = tuple(map(self._member, layer_names))
        diff_ids = tuple(map(str, config["rootfs"].get("diff_ids") or ()))
        if len(layers) != len(diff_ids):
            raise damaged(f"an image has {len(layers)} layers, and its configuration lists {len(diff_ids)}")
        platform = f"{config.get('os') or 'linux'}/{config['architecture']}"
        return ArchivedImage(digest, platform, tuple(map(str, names)), member, layers, diff_ids)

    def _member(self, wanted: str) -> Member:
        """Return the file with this name. Links are followed, because `docker save` writes a layer that
        occurs twice only once."""
        name = posixpath.normpath(wanted)
        for _ in range(_MAX_DEPTH):
            info = self._members.get(name)
            if info is None:
                break
            if info.isreg() and not info.issparse():
                return Member(name, info.offset_data, info.size)
            folder = posixpath.dirname(name) if info.issym() else ""
            name = posixpath.normpath(posixpath.join(folder, info.linkname))
        raise InvalidError(f"the archive is incomplete: it is missing the file {wanted[:200]}")

    def _json(self, member: Member) -> Any:
        if member.size > _MAX_JSON_BYTES:
            raise damaged(f"{member.name} is larger than {_MAX_JSON_BYTES >> 20} MiB")
        try:
            return json.loads(_Section(self._file, member).read(member.size))
        except (ValueError, RecursionError) as error:
            raise damaged(f"{member.name} is not JSON") from error


def _blob(descriptor: Any) -> str:
    return "blobs/" + str(descriptor["digest"]).replace(":", "/")


def _oci_names(descriptor: Any) -> list[str]:
    annotations = descriptor.get("annotations") or {}
    if name := annotations.get("io.containerd.image.name"):
        return [name]
    # Podman writes the whole name here, others only the tag.
    name = annotations.get("org.opencontainers.image.ref.name", "")
    return [name] if "/" in name or ":" in name else []
