"""Image archives as Docker, Podman and BuildKit write them."""

from __future__ import annotations

import gzip
import hashlib
import io
import json
import tarfile
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any


def sha256(content: bytes) -> str:
    """Return the digest of the content, as images name their parts."""
    return f"sha256:{hashlib.sha256(content).hexdigest()}"


def tar(files: Mapping[str, bytes | str]) -> bytes:
    """Return an archive that ends after two blocks of zeros, as Go's do. A text is the target of a link."""
    content = b""
    for name, value in files.items():
        info = tarfile.TarInfo(name)
        if isinstance(value, str):
            info.type, info.linkname, value = tarfile.SYMTYPE, value, b""
        info.size = len(value)
        content += info.tobuf() + value + bytes(-len(value) % 512)
    return content + bytes(1024)


def untar(archive: bytes) -> dict[str, bytes]:
    """Return the contents of the files in an archive, by their names."""
    with tarfile.open(fileobj=io.BytesIO(archive)) as opened:
        return {each.name: archive[each.offset_data : each.offset_data + each.size] for each in opened}


@dataclass(frozen=True)
class Image:
    """The contents of an image for one platform."""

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
    """Return the files that Docker before 25 saves, among which a layer that occurs again is a link."""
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
    """Return the images as `docker save` writes them before Docker 25."""
    return tar(docker_files(*images))


def oci_files(annotations: Mapping[str, str], *images: Image) -> dict[str, bytes | str]:
    """Return the files of an OCI archive with one index for the platforms of these images.

    Its layers are compressed. The index also names an attestation, and platforms that are left out.
    """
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
