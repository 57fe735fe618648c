"""What a repository, and whoever adds one, can and cannot get."""

from __future__ import annotations

import base64
import json
import re
import select
import socket
from pathlib import Path

from cluster.slowness import scaled
from h9s.programs.runner import run_blocking, run_to_end
from tests.age_keys import AgeKey
from tests.e2e.sync.conftest import HIDDEN, config_map, stack
from tests.landlock import has_landlock
from tests.waiting import block_until

SECRET = "apiVersion: v1\nkind: Secret\nmetadata: {name: %s}\n# a comment\n%s\n"
ONLY_DATA = "--encrypted-regex=^(data|stringData)$"


def assert_failures(site, expected):
    found = {path: it["message"] for path, it in site.folders().items() if it["state"] == "Failed"}
    assert {
        path: expected[path] if expected.get(path, "?!") in text else text for path, text in found.items()
    } == expected


def test_nothing_outside_the_checkout_is_read(site):
    (outside := site.programs / "outside.env").write_text(f"A={HIDDEN}\n")
    climbing = "../" * 12 + str(outside)
    cases = {
        "env-file": stack(env_file=str(outside)),
        "optional": stack(env_file=[{"path": f"{outside}-missing", "required": False}]),
        "own-key": stack(volumes=["../../../ssh-key:/key:ro"]),
        "home": stack(volumes=["~/../ssh-key:/key:ro"]),
        "labels": stack(label_file=climbing),
        "include": stack({"include": [climbing]}),
        "extends": stack(extends={"file": climbing, "service": "a"}),
        "secret": stack({"secrets": {"a": {"file": climbing}}}, secrets=["a"]),
        "volume": stack(volumes=[f"{climbing}:/a"]),
        "linked": stack(volumes=["./link/outside.env:/a:ro"]),
        "dot-env": stack(),
        "named": stack(),
        "option": stack(),
    }
    site.commit({f"{name}/compose.yaml": text for name, text in cases.items()})
    (site.server.tree / "module/inner").mkdir(parents=True)
    site.server.git("update-index", "--add", "--cacheinfo", f"160000,{'1' * 40},module/inner")
    site.commit(
        {
            "linked/link": site.programs,
            "dot-env/.env": outside,
            "named/.env": f"COMPOSE_FILE={outside}",
            "manifest/a.yaml": outside,
            "file/compose.yaml": outside,
            ".h9s.yaml": f"folders: {{option: {{env-file: {outside}}}}}",
            "module/compose.yaml": stack(volumes=["./inner/conf:/a:ro"]),
            "large/compose.yaml": stack(volumes=["./files:/a:ro"]),
            "large/files/a": f"version https://git-lfs.github.com/spec/v1\noid sha256:{'0' * 64}\nsize 1\n",
            "fine/compose.yaml": stack(environment=["A=[$OF_THE_SERVER$HOME$PATH]"], volumes=["~/data:/mnt"]),
            "fine/.env": Path("../shared.env"),
            "shared.env": "HOME=inside",
        }
    )
    site.add(code=1)
    assert_failures(
        site,
        dict.fromkeys([*cases, "manifest", "file"], "points outside the repository")
        | {"module": "is a submodule", "large": "Git LFS"},
    )
    assert site.inside("fine", 'echo "$A"') == "[inside]\n"


def test_a_link_before_two_dots_leads_to_no_file_of_the_server(site):
    (outside := site.programs / "climbed.env").write_text(f"A={HIDDEN}\n")
    # Without its link, this path would end in the sync's home folder.
    path = "link/../../../../home/x"
    for name in ("variables", "named"):
        site.commit({f"{name}/a/b/c/d/.keep": "", f"{name}/link": Path("a/b/c/d"), f"{name}/home/x": outside})
    site.commit(
        {
            "variables/compose.yaml": json.dumps({"include": [{"path": "part.txt", "env_file": path}]}),
            "variables/part.txt": stack(environment=["A"]),
            "named/compose.yaml": stack(),
            "named/.env": f"COMPOSE_FILE={path}",
        }
    )
    site.add(code=1)
    assert_failures(site, dict.fromkeys(("variables", "named"), "points outside the repository"))


def test_no_key_and_no_file_of_the_server_can_be_opened_while_a_repository_is_read(site):
    """A stand-in for sops, which has the rights of the reading code, reports what it finds."""
    (outside := site.programs / "readable").write_text("open\n")
    script = f"""#!/bin/sh
        for last; do :; done
        cd "${{last%/*}}"
        for file in ssh-key .gitconfig git; do [ -e $file ] && found="$found $file"; done
        for file in {outside} /proc/self/environ; do /bin/cat $file >/dev/null && read="$read $file"; done
        echo "FOUND=[$found]"; echo "READ=[$read]"; echo CHECKOUT=$(echo checkout/*/probe/*)
    """
    site.commit({"probe/compose.yaml": stack(env_file=".env"), "probe/.env": site.key.encrypt("A=1\n")})
    sops = site.programs / "sops"
    real = sops.rename(site.programs / "real-sops")
    try:
        sops.write_text(script)
        sops.chmod(0o755)
        site.add()
    finally:
        real.replace(sops)
    found, read, checkout = site.inside("probe", "printenv FOUND READ CHECKOUT").splitlines()
    assert checkout.endswith("/probe/compose.yaml")
    assert found == "[]"
    assert read == "[]" or not has_landlock()


def test_a_folder_that_needs_too_much_fails_alone_until_a_commit_repairs_it(site):
    def services(count, keys_of):
        return json.dumps(
            {"services": {f"s{n}": {"image": "b", "scale": 0} | keys_of(n) for n in range(count)}}
        )

    chain = {f"chain/f{n}.txt": f"include: [f{n + 1}.txt]" for n in range(490)}
    site.commit(
        {
            # Each service borrows the volumes of the two before it.
            "borrowing/compose.yaml": services(
                40, lambda n: {"volumes_from": [f"s{it}" for it in (n - 1, n - 2) if it >= 0]}
            ),
            "chain/compose.yaml": "include: [f0.txt]",
            "chain/f490.txt": stack(),
            "large/compose.yaml": services(100, lambda _: {"env_file": "../large.env"}),
            "large.env": f"A='{'a' * 1000}'\nB={'$A' * 900}",
            "plain/a.yaml": config_map("beside"),
            **chain,
        }
    )
    site.add(code=1)
    assert_failures(site, {"chain": "nested too deeply", "large": "stopped: it grows to more than 64 MiB"})
    assert "beside" in site.names("configmaps")
    assert len(site.names("deployments -n borrowing")) == 40
    site.push({"large/compose.yaml": stack(), "chain/f0.txt": stack(command=["sleep", "999"])})
    assert_failures(site, {})


def test_decrypted_values_reach_the_containers_through_secrets(site):
    encrypt = site.key.encrypt
    password, variables = commit_encrypted_files(site)
    site.add()
    check_the_container_gets_the_decrypted_values(site, password)
    check_encrypted_manifests_become_secrets(site)
    check_encrypting_the_same_values_again_restarts_nothing(site, encrypt, variables)
    check_a_changed_value_reaches_the_container(site, encrypt, variables)


def commit_encrypted_files(site):
    encrypt, password = site.key.encrypt, f'{HIDDEN} $(A) $$ "ü'
    service = stack(
        {"secrets": {"key": {"file": "key.bin"}}, "configs": {"c": {"content": "c=${WORD}"}}},
        image="${IMAGE_unencrypted}",
        command=["sh", "-c", 'echo "$$0" >/srv/argument; exec sleep 1000', "--password=${PASSWORD}"],
        environment=["URL=db://${PASSWORD}@db", "WORD"],
        env_file=["more.env", "plain.env"],
        healthcheck={"test": "test ${WORD} = $$WORD", "interval": "1s"},
        secrets=[{"source": "key", "target": "/srv/key"}],
        configs=[{"source": "c", "target": "/srv/c"}],
        volumes=["./conf:/mnt:ro", "/srv"],
    )
    variables = f"# a comment\nPASSWORD='{password}'\nIMAGE_unencrypted=busybox\nexport WORD={HIDDEN}"
    site.commit(
        {
            "safe/compose.yaml": service,
            "safe/.env": encrypt(f"{variables}1\n"),
            "safe/more.env": encrypt(f"MORE={HIDDEN}\n").replace("\n", "\r\n").encode("utf-16"),
            "safe/plain.env": "DERIVED=${WORD}!",
            "safe/key.bin": encrypt(f"{HIDDEN}\n", "binary"),
            "safe/conf/a.yaml": encrypt(f"a: {HIDDEN}\n", "yaml"),
            "m/part.yaml": encrypt(
                SECRET % ("part", f"stringData: {{a: {HIDDEN}}}")
                + "---\n"
                + config_map("open").replace("data: {}", ""),
                "yaml",
                ONLY_DATA,
            ),
            "m/whole.yaml": encrypt(SECRET % ("whole", f"stringData: {{a: {HIDDEN}}}"), "yaml"),
            "m/json.json": encrypt(
                json.dumps(
                    {
                        "apiVersion": "v1",
                        "kind": "Secret",
                        "metadata": {"name": "json"},
                        "stringData": {"a": HIDDEN},
                    }
                ),
                "json",
            ),
        }
    )
    return password, variables


def check_the_container_gets_the_decrypted_values(site, password):
    assert site.inside(
        "safe", "printenv URL WORD MORE DERIVED; cat /srv/argument /srv/key /mnt/a.yaml /srv/c"
    ).splitlines() == [
        *(f"db://{password}@db", f"{HIDDEN}1", HIDDEN, f"{HIDDEN}1!", f"--password={password}"),
        *(HIDDEN, f"a: {HIDDEN}", f"c={HIDDEN}1"),
    ]


def check_encrypted_manifests_become_secrets(site):
    for name in ("part", "whole", "json"):
        assert base64.b64decode(site.get(f"secret {name}")["data"]["a"]).decode() == HIDDEN


def check_encrypting_the_same_values_again_restarts_nothing(site, encrypt, variables):
    template = site.get("-n safe deploy/web")["spec"]["template"]
    site.push({"safe/.env": encrypt(f"{variables}1\n")})
    assert site.get("-n safe deploy/web")["spec"]["template"] == template


def check_a_changed_value_reaches_the_container(site, encrypt, variables):
    site.push({"safe/.env": encrypt(f"{variables}2\n")})
    assert site.inside("safe", "printenv WORD") == f"{HIDDEN}2\n"
    assert "secret/whole" in site.run("diff --from 1h", code=None)


def test_any_other_use_of_a_decrypted_value_is_refused_without_it(site):
    encrypt = site.key.encrypt
    variables = encrypt(f"A={HIDDEN}\n")
    cases = {
        "image": stack(image="$A"),
        "program": stack(command="$A x"),
        "option": stack(command=["--password=$A"]),
        "reset": stack(entrypoint=[""], command=["$A"]),
        "label": stack(labels=["$A=1"]),
        "port": stack(ports=["$A:80"]),
        "asked": stack(user="${NONE:?$A}"),
        "name": stack({"name": "$A"}),
        "file": stack(env_file="$A"),
        "share": stack(
            {"volumes": {"v": {"driver_opts": {"type": "nfs", "o": "addr=$A", "device": ":/"}}}},
            volumes=["v:/v"],
        ),
    }
    site.commit(
        {
            f"{name}/{file}": it
            for name, text in cases.items()
            for file, it in (("compose.yaml", text), (".env", variables))
        }
    )
    site.commit(
        {
            "volume/compose.yaml": stack(volumes=["./data:/mnt"]),
            "volume/data/a.env": variables,
            "dollar/compose.yaml": stack(),
            "dollar/.env": encrypt(f"A=${{!{HIDDEN}\n"),
            "profile/compose.yaml": stack(),
            "profile/.env": encrypt("COMPOSE_PROFILES=a\n"),
            "quote/compose.yaml": stack(),
            "quote/.env": encrypt(f'A="a"{HIDDEN}=${{\n'),
            "unclosed/compose.yaml": stack(environment=["TZ"]),
            "unclosed/.env": encrypt(f"TZ='UTC\nA={HIDDEN}\nB='\n", "dotenv", "--encrypted-regex=^A$"),
            "wrapped/compose.yaml": stack(env_file="key.env"),
            "wrapped/key.env": encrypt(f"KEY=abc\n{HIDDEN}+2/xyz==\n", "binary"),
            "traefik/compose.yaml": stack(image="traefik", volumes=["./traefik.yml:/traefik.yml:ro"]),
            "traefik/traefik.yml": encrypt("entryPoints: {web: {http: {middlewares: [a@file]}}}", "yaml"),
            "edited/compose.yaml": stack(),
            "edited/.env": f"B_unencrypted=1\n{variables}",
            "map/a.yaml": encrypt(config_map("map", a=HIDDEN), "yaml", ONLY_DATA),
            "whole/a.yaml": encrypt(SECRET % (f"a, labels: {{b: '{HIDDEN}!'}}", ""), "yaml"),
            "base64/a.yaml": encrypt(SECRET % ("a", f"data: {{a: {HIDDEN}}}"), "yaml", ONLY_DATA),
        }
    )
    site.add(code=1)
    others = {
        "volume": "would go into a volume",
        "dollar": "keep a literal $",
        "quote": "keep a literal $",
        "unclosed": "TZ has several lines",
        "wrapped": "a variable of wrapped/key.env",
        "traefik": "traefik.yml is encrypted",
        "profile": "must not be encrypted",
        "edited": "changed after sops",
        "map": "only Secrets",
        "whole": "metadata.labels",
        "base64": "not in base64",
    }
    assert_failures(site, dict.fromkeys(cases, "${A}") | others)


def test_a_deploy_by_hand_says_that_it_does_not_decrypt(site):
    variables, tree = site.key.encrypt("A=1\n"), site.server.tree
    cases = {
        "file": stack(env_file=".env"),
        "variable": stack(command=["echo", "$A"]),
        "mount": stack(volumes=["./.env:/a:ro"]),
        "unused": stack(),
    }
    for name, text in cases.items():
        site.commit({f"{name}/compose.yaml": text, f"{name}/.env": variables})
        said = site.run(f"stack deploy --print -c {tree}/{name}/compose.yaml")
        assert said.count("only a sync can decrypt") == (name != "unused")
    secret = site.key.encrypt(SECRET % ("a", "stringData: {a: b}"), "yaml", ONLY_DATA)
    assert "is encrypted with sops" in site.run("apply -f -", code=1, stdin=secret)


def test_sops_gets_only_the_syncs_key_and_calls_no_service(site, tmp_path):
    other = AgeKey(tmp_path / "other")
    with socket.create_server(("127.0.0.1", 0)) as vault:
        entry = {
            "vault_address": f"http://127.0.0.1:{vault.getsockname()[1]}",
            "engine_path": "a",
            "key_name": "b",
            "created_at": "2026-01-01T00:00:00Z",
            "enc": "c",
        }
        secret = other.encrypt(SECRET % ("vault", "stringData: {a: b}"), "yaml")
        site.commit(
            {
                "vault/compose.yaml": stack(),
                "vault/.env": other.encrypt("A=1\n")
                + "".join(f"sops_hc_vault__list_0__map_{k}={v}\n" for k, v in entry.items()),
                "m/a.yaml": secret.replace("\nsops:\n", f"\nsops:\n    hc_vault: [{json.dumps(entry)}]\n"),
            }
        )
        site.add(code=1)
        assert_failures(site, dict.fromkeys(("vault", "m"), "not encrypted for the sync's age key"))
        assert not select.select([vault], [], [], 0)[0]
    site.sync("set", f"--age-key-file {other.path}")
    assert "will fail: cannot decrypt" in site.sync("set", f"--age-key-file {site.key.path}")


def test_readable_variables_can_be_edited_as_the_manual_says(site):
    variables = site.key.encrypt(
        f"TAG=1\nKEY={HIDDEN}\n", "dotenv", "--mac-only-encrypted", "--encrypted-regex=KEY"
    )
    site.commit(
        {
            "tag/compose.yaml": stack(labels=["tag=$TAG"]),
            "tag/.env": variables.replace("TAG=1", "TAG=2").replace("\n", "\r\n"),
        }
    )
    site.add()
    assert site.get("-n tag deploy/web")["spec"]["template"]["metadata"]["labels"]["tag"] == "2"
    site.push(
        {"tag/.env": site.key.encrypt(f"\ufeffTAG=3\r\nKEY={HIDDEN}\r\n", "dotenv", "--encrypted-regex=KEY")}
    )
    assert site.get("-n tag deploy/web")["spec"]["template"]["metadata"]["labels"]["tag"] == "3"
    site.push({"tag/.env": None}, code=1)
    assert_failures(site, {"tag": "no value for TAG"})


def test_a_sync_has_the_rights_of_an_account_that_its_editor_may_use(site):
    site.commit({"own/compose.yaml": stack(), "foreign/a.yaml": config_map("a, namespace: default")})
    site.run("create namespace team")
    site.run("create clusterrole syncs --verb='*' --resource=syncs,syncs/status")
    site.run("create clusterrolebinding syncs --clusterrole=syncs --user=ann --user=bob")
    site.run("create rolebinding ann -n team --clusterrole=admin --user=ann")
    assert "anything in namespace team" in site.add("-n team --as ann", code=1)
    assert_failures(site, {"foreign": f"system:serviceaccount:team:sync-{site.name}"})
    assert site.names("deployments -n team") == ["web"]
    spec = {"url": site.server.url, "serviceAccount": "h9s-system:default"}
    manifest = json.dumps(
        {"apiVersion": "h9s.io/v1", "kind": "Sync", "metadata": {"name": "more"}, "spec": spec}
    )
    assert "cannot impersonate" in site.run("create -f - --as ann", code=1, stdin=manifest)
    for line in (
        f"sync set {site.name} --branch other",
        f"sync pause {site.name}",
        f"delete sync {site.name}",
    ):
        assert "cannot impersonate" in site.run(f"{line} --as bob", code=1)
    assert "are not allowed to read are not shown" in site.sync("ls", "--as bob")
    site.run(f"delete serviceaccount -n team sync-{site.name}")
    assert "does not exist" in site.sync("now", code=1)


def test_git_runs_without_rights_or_the_servers_variables_and_ends_with_a_pause(site):
    site.commit({"a/a.yaml": config_map("a")})
    site.add()
    with socket.create_server(("127.0.0.1", 0)) as silent:
        silent.settimeout(scaled(30))
        url = f"ssh://git@127.0.0.1:{silent.getsockname()[1]}/a"
        site.run(f"patch sync {site.name} --type merge -p '{json.dumps({'spec': {'url': url}})}'")
        with silent.accept()[0] as connection:
            process = Path("/proc", run_to_end(["pgrep", "-f", f"^git ls-remote.* {url}"]).strip())
            status, scratch = (process / "status").read_text(), (process / "cwd").readlink()
            for line in (
                r"Uid:(\t65534){4}",
                r"Gid:(\t6[01]\d+){4}",
                r"Groups:\s*\n",
                r"CapPrm:\t0+\n",
                r"NoNewPrivs:\t1",
            ):
                assert re.search(line, status)
            assert not re.search("OF_THE_SERVER|AGE-", (process / "environ").read_text())
            assert run_blocking(["ls", str(scratch)], user=65534, group=65534, extra_groups=[]).code
            site.sync("pause")
            block_until(lambda: not (process.exists() or scratch.exists()))
            connection.settimeout(scaled(30))
            assert connection.recv(1000, socket.MSG_WAITALL).startswith(b"SSH-")
            assert connection.recv(1) == b""
