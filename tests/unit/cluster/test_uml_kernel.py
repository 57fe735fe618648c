"""Which kernel the guests get."""

import lzma
from pathlib import Path

import pytest

from cluster.lab.bare import system
from cluster.lab.guests import uml_kernel
from cluster.lab.machines import MachineError

OPTIONS = Path(uml_kernel.__file__).with_name("uml.config").read_text()


@pytest.fixture
def packed(tmp_path: Path, monkeypatch) -> Path:
    """Where the shared folder may have a kernel. A build only writes the word `built`."""
    monkeypatch.setattr(system, "CACHE", tmp_path / "cache")
    monkeypatch.setattr(uml_kernel, "_build", lambda folder, smb: (folder / "linux").write_text("built"))
    monkeypatch.setenv("H9S_SHARED", str(tmp_path))
    (tmp_path / "uml").mkdir()
    return tmp_path / "uml/linux.xz"


def kernel_with(options: str, version: str = f"{uml_kernel.LINUX_RELEASE}.1") -> bytes:
    script = f"#!/bin/sh\n[ $1 = --version ] && exec echo {version}\ncat <<'END'\n{options}END\n"
    return lzma.compress(script.encode())


def test_a_shared_kernel_saves_the_build_until_somebody_asks_for_one(packed):
    packed.write_bytes(kernel_with(OPTIONS))
    assert uml_kernel.provide_kernel().read_text().startswith("#!")
    assert uml_kernel.build_kernel() == uml_kernel.provide_kernel()


@pytest.mark.parametrize("is_there", [False, True])
def test_it_is_built_if_the_shared_one_is_absent_or_lacks_an_option(packed, is_there):
    if is_there:
        packed.write_bytes(kernel_with(OPTIONS.replace("CONFIG_BLK_DEV_DRBD=y\n", "")))
    assert uml_kernel.provide_kernel().read_text() == "built"


def test_a_kernel_with_smb_is_built_only_for_those_who_ask_for_it(packed):
    packed.write_bytes(kernel_with(OPTIONS))
    assert uml_kernel.provide_kernel(smb=True).read_text() == "built"
    assert uml_kernel.provide_kernel().read_text().startswith("#!")


def test_a_damaged_shared_kernel_is_named(packed):
    packed.write_bytes(kernel_with(OPTIONS)[:-20])
    with pytest.raises(MachineError, match=r"cannot unpack .*linux\.xz"):
        uml_kernel.provide_kernel()


@pytest.mark.parametrize("version", ["99.0.1", f"{uml_kernel.LINUX_RELEASE}0.1"])
def test_a_shared_kernel_of_another_release_is_refused(packed, version):
    packed.write_bytes(kernel_with(OPTIONS, version))
    with pytest.raises(MachineError, match=f"is Linux {version}, but guests need"):
        uml_kernel.provide_kernel()


def test_a_kernel_that_was_built_for_another_release_is_not_used(packed, monkeypatch):
    earlier = uml_kernel.build_kernel()
    monkeypatch.setattr(uml_kernel, "LINUX_RELEASE", "99.0")
    assert uml_kernel.provide_kernel() != earlier
