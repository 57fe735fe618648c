"""Image archives as Docker, Podman and BuildKit write them, and an engine in memory that loads them."""

from __future__ import annotations

import gzip
import hashlib
import io
import json
import tarfile
from collections.abc import AsyncIterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from h9s.kubelet.runtime.interface import RuntimeFailureError


def sha256(content: bytes) -> str:
    return f"sha256:{hashlib.sha256(content).hexdigest()}"


def tar(files: Mapping[str, bytes | str]) -> bytes:
    """A text is the target of a link. Ends after two blocks of zeros, as Go's archives do."""
    content = b""
    for name, value in files.items():
        info = tarfile.TarInfo(name)
        if isinstance(value, str):
            info.type, info.linkname, value = tarfile.SYMTYPE, value, b""
        info.size = len(value)
        content += info.tobuf() + value + bytes(-len(value) % 512)
    return content + bytes(1024)


def untar(archive: bytes) -> dict[str, bytes]:
    with tarfile.open(fileobj=io.BytesIO(archive)) as opened:
        return {each.name: archive[each.offset_data : each.offset_data + each.size] for each in opened}


@dataclass(frozen=True)
class Image:
    names: Sequence[str] = ("shop:1",)
    layers: Sequence[bytes] = (tar({"version": b"1"}),)
    architecture: str = "amd64"
    command: Sequence[str] = ()

    @property
    def config(self) -> bytes:
        rootfs = {"type": "layers", "diff_ids": [*map(sha256, self.layers)]}
        fields = {"os": "linux", "architecture": self.architecture, "config": {"Cmd": self.command}}
        return json.dumps({**fields, "rootfs": rootfs}).encode()

    @property
    def id(self) -> str:
        return sha256(self.config)


def docker_files(*images: Image) -> dict[str, bytes | str]:
    """As Docker before 25 saves them: a layer that occurs again is a link."""
    files: dict[str, bytes | str] = {}
    first: dict[bytes, str] = {}
    manifest = []
    for image in images:
        paths = []
        for layer in image.layers:
            paths.append(path := f"{len(files):064x}/layer.tar")
            files[path] = layer if first.setdefault(layer, path) == path else f"../{first[layer]}"
        files[config := f"{image.id[7:]}.json"] = image.config
        manifest.append({"Config": config, "RepoTags": image.names or None, "Layers": paths})
    return {**files, "manifest.json": json.dumps(manifest).encode()}


def docker_archive(*images: Image) -> bytes:
    return tar(docker_files(*images))


def oci_files(annotations: Mapping[str, str], *images: Image) -> dict[str, bytes | str]:
    """One index for several platforms, with compressed layers, an attestation and platforms left out."""
    files: dict[str, bytes | str] = {"oci-layout": b'{"imageLayoutVersion":"1.0.0"}'}

    def blob(content: Any) -> dict[str, Any]:
        data = content if isinstance(content, bytes) else json.dumps(content).encode()
        files[f"blobs/sha256/{sha256(data)[7:]}"] = data
        return {"digest": sha256(data), "size": len(data)}

    manifests = [
        blob({"config": blob(image.config), "layers": [blob(gzip.compress(each)) for each in image.layers]})
        for image in images
    ]
    attestation = blob({"config": blob({}), "layers": []}) | {"platform": {"os": "unknown"}}
    absent = {"digest": sha256(b"left out")}
    index = blob({"manifests": [*manifests, attestation, absent, blob({"config": absent, "layers": []})]})
    index["mediaType"] = "application/vnd.oci.image.index.v1+json"
    return {
        **files,
        "index.json": json.dumps({"manifests": [{**index, "annotations": annotations}]}).encode(),
    }


class MemoryEngine:
    """An `ImageLoader`. `refusal`: what every load fails with."""

    def __init__(self) -> None:
        self.ids: set[str] = set()
        self.names: dict[str, str] = {}
        self.loads = 0
        self.refusal = ""

    async def find(self, image: str) -> str | None:
        return image if image in self.ids else self.names.get(image)

    async def load(self, archive: AsyncIterable[bytes]) -> str:
        files = untar(b"".join([chunk async for chunk in archive]))
        if self.refusal:
            raise RuntimeFailureError(self.refusal)
        (entry,) = json.loads(files["manifest.json"])
        self.ids.add(image_id := sha256(files[entry["Config"]]))
        self.loads += 1
        return image_id

    async def tag(self, image_id: str, name: str) -> None:
        self.names[name] = image_id

    async def untag(self, name: str) -> None:
        await self.remove_if_unused(self.names.pop(name))

    async def remove_if_unused(self, image_id: str) -> None:
        if image_id not in self.names.values():
            self.ids.discard(image_id)
