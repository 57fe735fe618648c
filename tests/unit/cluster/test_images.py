from __future__ import annotations

import io
import os
import shutil
import struct
import subprocess
import tarfile
from collections.abc import Sequence
from pathlib import Path

import pytest

from cluster.images.published import BUSYBOX, PUBLISHED_IMAGES, own_name, with_own_names
from h9s.machine_parts.images.archive import write_root_archive
from h9s.machine_parts.images.busybox import is_static_elf
from h9s.machine_parts.images.recipes import HELLO


def elf(*header_types: int) -> bytes:
    head = bytearray(64)
    head[:6] = b"\x7fELF\x02\x01"
    struct.pack_into("<Q", head, 32, 64)
    struct.pack_into("<HH", head, 54, 56, len(header_types))
    return bytes(head) + b"".join(struct.pack("<I52x", kind) for kind in header_types)


def test_a_program_without_an_interpreter_is_static():
    assert is_static_elf(elf(1, 1, 2))


def test_a_program_with_an_interpreter_is_not_static():
    assert not is_static_elf(elf(1, 3))


def test_a_script_and_a_truncated_program_are_not_static():
    assert not is_static_elf(b"#!/bin/sh\n")
    assert not is_static_elf(elf(1, 1)[:70])


def archive_of(applets: list[str], packages: Sequence[Path] = ()) -> bytes:
    output = io.BytesIO()
    write_root_archive(output, b"program", applets, HELLO, packages)
    return output.getvalue()


def test_an_archive_holds_busybox_its_applets_and_the_recipes_files():
    with tarfile.open(fileobj=io.BytesIO(archive_of(["sh", "busybox"]))) as archive:
        assert archive.getmember("bin/busybox").mode == 0o755
        assert archive.getmember("bin/sh").linkname == "busybox"
        assert archive.getmember("bin/hello").mode == 0o755
        content = archive.extractfile("bin/hello")
        assert content is not None
        assert b"POD_NAME" in content.read()


@pytest.mark.skipif(shutil.which("busybox") is None, reason="there is no busybox")
def test_printenv_prints_the_variables_that_there_are_and_fails_for_others(tmp_path: Path):
    script = tmp_path / "printenv"
    script.write_text(BUSYBOX.files["bin/printenv"])
    line = ["busybox", "awk", "-f", str(script), "A", "NOT_THERE", "B"]
    done = subprocess.run(line, env={"A": "1", "B": "2", "PATH": os.environ["PATH"]}, capture_output=True)
    assert (done.stdout, done.returncode) == (b"1\n2\n", 1)


def test_an_archive_is_the_same_every_time():
    assert archive_of(["b", "a"]) == archive_of(["a", "b"])


@pytest.mark.skipif(shutil.which("dpkg-deb") is None, reason="there is no dpkg-deb")
def test_a_packages_program_comes_before_busyboxs(tmp_path):
    root = tmp_path / "root"
    for name in ("usr/bin/rev", "usr/share/doc/rev/copyright", "DEBIAN/control"):
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text("real")
    (root / "DEBIAN/control").write_text(
        "Package: rev\nVersion: 1\nArchitecture: all\nMaintainer: a <a@b>\nDescription: rev\n"
    )
    package = tmp_path / "rev.deb"
    subprocess.run(["dpkg-deb", "--build", root, package], check=True, capture_output=True)
    with tarfile.open(fileobj=io.BytesIO(archive_of(["rev", "cat"], [package]))) as archive:
        names = archive.getnames()
    assert {"usr/bin/rev", "bin/cat"} <= set(names)
    assert "bin/rev" not in names
    assert not any(name.startswith("usr/share/doc") for name in names)


def test_every_image_has_a_tag_and_a_label_that_follows_its_recipe():
    for name, recipe in PUBLISHED_IMAGES.items():
        assert ":" in name.rpartition("/")[2]
        assert f"LABEL h9s.recipe={recipe.digest()}" in recipe.changes()


def test_the_stand_ins_are_programs_that_can_be_read():
    for name, recipe in PUBLISHED_IMAGES.items():
        for path, text in recipe.files.items():
            if text.startswith("#!/usr/bin/python3"):
                compile(text, f"{name}:{path}", "exec")


@pytest.mark.parametrize("image", ["nginx:1.15", "nginx", "registry.k8s.io/pause:3.8"])
def test_a_manifest_may_run_the_tests_images_instead(image: str):
    for line in (
        f"    image: {image}\n",
        f"- {{name: web, image: '{image}', ports: []}}",
        f'image: "{image}"',
    ):
        assert with_own_names(line) == line.replace(image, own_name(image))


@pytest.mark.parametrize("image", ["docker.io/nginx:1.15", "docker.io/library/nginx:1.15"])
def test_an_image_is_known_by_its_full_name_too(image: str):
    assert with_own_names(f"image: {image}") == f"image: {own_name('nginx:1.15')}"


@pytest.mark.parametrize("image", ["example.invalid/nothing:1", "h9s-hello:2", "nginx:1.15.1"])
def test_an_image_that_tests_do_not_have_keeps_its_name(image: str):
    assert with_own_names(f"image: {image}") == f"image: {image}"
