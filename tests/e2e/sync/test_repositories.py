"""Repositories that cannot be read give one message with the cause."""

from __future__ import annotations

import random
import shutil
import socket

import pytest

from h9s.sync.unprivileged.reading.git import MAX_BYTES, MAX_FILES
from tests.e2e.sync.conftest import HIDDEN, config_map, stack
from tests.git_over_https import serving_https
from tests.waiting import block_until

FILES = {"a/a.yaml": config_map("a")}


def error_of(output):
    (line,) = (each for each in output.splitlines() if not each.startswith(("The sync acts", "sync s")))
    return line


def test_keys_branches_and_servers(site, tmp_path):
    assert "the repository is empty" in error_of(site.add(code=1))
    site.commit(FILES)
    host = (tmp_path / "known-hosts").read_text().split()[0]
    (tmp_path / "changed").write_text(f"{host} {(tmp_path / 'deploy-key.pub').read_text()}")
    (tmp_path / "unknown").write_text(f"other.test {(tmp_path / 'host-key.pub').read_text()}")
    (tmp_path / "saved").write_text((tmp_path / "deploy-key").read_text().strip(), "utf-16", newline="\r\n")
    for options, code, cause in (
        (f"--key-file {tmp_path}/host-key", 1, "127.0.0.1 rejected the SSH key"),
        (f"--key-file {tmp_path}/deploy-key.pub", 2, "must have a private SSH key"),
        (f"--known-hosts {tmp_path}/changed", 1, "the host key of 127.0.0.1 has changed"),
        (f"--known-hosts {tmp_path}/unknown", 1, "the host key of 127.0.0.1 is not known"),
        ("--branch other", 1, "has no branch other"),
        ("--path other", 1, "has no folder other"),
    ):
        assert cause in error_of(site.add(options, code))
    assert site.names("syncs") == []
    site.add(f"--key-file {tmp_path}/saved")
    with socket.create_server(("127.0.0.1", 0)) as silent:
        said = site.sync(
            "set", f"--url ssh://git@127.0.0.1:{silent.getsockname()[1]}/a --git-timeout 1s", code=1
        )
        assert "did not finish responding within 1 s" in error_of(said)
    assert "Connection refused" in error_of(site.sync("set", "--git-timeout 1m", code=1))


@pytest.mark.parametrize(("hash_function", "default"), [("sha256", "sha1"), ("sha1", "sha256")])
def test_the_hash_function_of_the_repository_need_not_be_the_default_of_git(site, hash_function, default):
    shutil.rmtree(site.server.tree / ".git")
    site.server.git("init", "--initial-branch=main", f"--object-format={hash_function}")
    site.commit(FILES)
    git = site.programs / "git"
    git.write_text(f'#!/bin/sh\nGIT_DEFAULT_HASH={default} exec {shutil.which("git")} "$@"\n')
    git.chmod(0o755)
    try:
        assert "a: deployed" in site.add()
        # With two commits at once, the sync also has to fetch older ones.
        site.commit({"a/a.yaml": config_map("a", step="1")})
        site.push({"a/a.yaml": config_map("a", step="2")})
    finally:
        git.unlink()
    assert site.get("configmap a")["data"] == {"step": "2"}


@pytest.mark.parametrize("case", ["packed", "unpacked", "files", "folders"])
def test_limits(site, case):
    if case in ("packed", "unpacked"):
        site.commit(
            FILES | {"large": (random.Random(1).randbytes if case == "packed" else bytes)(MAX_BYTES + 1)}
        )
    else:
        site.commit(
            {f"{it}/compose.yaml": "" for it in range(501 if case == "folders" else MAX_FILES // 2 + 1)}
        )
    limit = {"files": "20,000 files", "folders": "500 folders"}.get(case, "100 MiB")
    assert f"more than {limit}" in error_of(site.add(code=1))


@pytest.mark.skipif(bool(shutil.which("sops")), reason="this machine's own sops cannot be hidden")
def test_a_server_says_which_program_it_needs(site):
    site.commit(FILES | {"needy/compose.yaml": stack(), "needy/.env": site.key.encrypt("A=1\n")})
    (site.programs / "sops").chmod(0o644)
    try:
        site.add(code=1)
        site.await_states(needy="Failed")
        assert "needs sops" in site.folders()["needy"]["message"]
        block_until(lambda: "go-sops" in site.sync("ls"))
    finally:
        (site.programs / "sops").chmod(0o755)
    site.sync("now")
    block_until(lambda: "sops" not in site.sync("ls"))


@pytest.fixture
def https_url(tmp_path):
    with serving_https(tmp_path, {f"ann:{HIDDEN}"}) as server:
        yield server.url


def test_https(site, https_url, tmp_path):
    site.commit(FILES)
    (tmp_path / "token").write_text(f"{HIDDEN}\r\n", "utf-8-sig")
    adding = f"{https_url}/stacks --create-service-account -y --token-file {tmp_path}/token"
    assert "is not trusted" in error_of(site.sync("add", adding, code=1))
    denial = error_of(site.sync("add", f"{adding} --ca-file {tmp_path}/ca", code=1))
    assert "denied access" in denial
    assert "add --username" in denial
    assert "a: deployed" in site.sync("add", f"{adding} --ca-file {tmp_path}/ca --username ann")
    assert "redirects" in error_of(site.sync("set", f"--url {https_url}/moved", code=1))
    assert "not contain a user or password" in site.sync(
        "set", f"--url {https_url.replace('//', f'//ann:{HIDDEN}@')}/stacks", code=2
    )
