"""No decrypted value gets to a place that a status or an event quotes."""

import json
import subprocess
from pathlib import Path
from unittest.mock import Mock

import pytest

from h9s import compose
from h9s.api.manifests import yaml_text
from h9s.api.manifests.codec import to_dict
from h9s.compose.disk import Disk
from h9s.compose.files import SOURCE
from h9s.compose.reading.encrypted import move_to_secrets
from h9s.errors import InvalidError
from h9s.sync.unprivileged.reading import sops
from h9s.sync.unprivileged.reading.encrypted_manifests import checked_manifests
from h9s.sync.unprivileged.reading.folder_source import FolderSource
from tests.unit.compose.projects import write

VALUE = "made-up-secret"
ENCRYPTED = "ENC[AES256_GCM,data:YQ==,type:str]"
CHECKSUM = f"sops_mac=ENC[AES256_GCM,data:{'A' * 100},type:str]\n"


def container_of(service, *, plain=f"PASSWORD={VALUE}\n", stored=f"PASSWORD={ENCRYPTED}\n"):
    """Convert a service as a sync does, with a `.env` that decrypts to `plain`."""
    checkout = Mock(disk=Disk(), prefix="sopsx", root=Path.cwd(), decrypt=lambda *_: plain.encode())
    checkout.name = lambda path: Path(path).name
    source = FolderSource(checkout)
    write(
        {
            ".env": stored + CHECKSUM,
            "compose.yaml": json.dumps({"services": {"web": {"image": "a", **service}}}),
        }
    )
    token = SOURCE.set(source)
    try:
        project = compose.read_project(["compose.yaml"], environment={})
        move_to_secrets(project, source)
        conversion = compose.convert(project, stack="shop", namespace="shop")
    finally:
        SOURCE.reset(token)
    (deployment,) = (each for each in map(to_dict, conversion.objects) if each["kind"] == "Deployment")
    assert VALUE not in json.dumps([deployment, *conversion.warnings])
    return deployment["spec"]["template"]["spec"]["containers"][0]


@pytest.mark.parametrize(
    "service",
    [
        {"command": ["--password=${PASSWORD}"]},
        {"command": "-p${PASSWORD} x"},
        {"command": ["${PASSWORD}"], "entrypoint": [""]},
        {"command": ["-${PASSWORD}"], "entrypoint": []},
        {"command": ["-${PASSWORD}"], "entrypoint": ""},
        {"entrypoint": ["--password=${PASSWORD}"]},
    ],
)
def test_a_value_is_refused_in_a_word_that_may_be_the_program(service):
    with pytest.raises(InvalidError, match=r"\$\{PASSWORD\} is encrypted, and must not be in the first word"):
        container_of(service)


@pytest.mark.parametrize(
    ("service", "last"),
    [
        ({"command": ["--verbose", "--password=${PASSWORD}"]}, "--password=$(_ENCRYPTED_COMMAND_1)"),
        ({"command": "redis-server --requirepass ${PASSWORD}"}, "$(_ENCRYPTED_COMMAND_2)"),
        ({"command": ["${PASSWORD}"], "entrypoint": ["app"]}, "$(_ENCRYPTED_COMMAND_0)"),
        ({"command": ["app", "${PASSWORD}"], "entrypoint": [""]}, "$(_ENCRYPTED_COMMAND_1)"),
    ],
)
def test_a_value_works_as_an_argument(service, last):
    container = container_of(service)
    assert [*container.get("command", ()), *container.get("args", ())][-1] == last


def test_a_health_check_or_hook_that_reads_an_encrypted_variable_has_no_output():
    failing = ["sh", "-c", "echo $$KEY; echo $${KEY} >&2; exit 3"]
    container = container_of(
        {
            "environment": {"KEY": "${PASSWORD}", "OPEN": "a"},
            "healthcheck": {"test": ["CMD", *failing]},
            "post_start": [{"command": failing}],
            "pre_stop": [{"command": ["sh", "-c", "echo $$OPEN"]}],
        }
    )
    assert container["readinessProbe"]["exec"]["command"][-1].endswith(">/dev/null 2>&1")
    hook = container["lifecycle"]["postStart"]["exec"]["command"]
    done = subprocess.run(hook, env={"KEY": VALUE, "PATH": "/bin"}, capture_output=True, check=False)
    assert (done.returncode, done.stdout, done.stderr) == (3, b"", b"")
    assert container["lifecycle"]["preStop"]["exec"]["command"] == ["sh", "-c", "echo $OPEN"]


def test_a_hook_without_a_shell_gets_none():
    hook = {"command": ["/app", "--variable", "$$KEY"]}
    container = container_of({"environment": {"KEY": "${PASSWORD}"}, "post_start": [hook]})
    assert container["lifecycle"]["postStart"]["exec"]["command"] == ["/app", "--variable", "$KEY"]


def test_a_sops_that_cannot_start_its_program_gets_a_cause(monkeypatch):
    write({"sops": "#!/bin/sh\nexec /dev/null\n"})
    Path("sops").chmod(0o755)
    monkeypatch.setenv("PATH", str(Path.cwd()))
    stored = f"{CHECKSUM}sops_age__list_0__map_enc=BEGIN AGE ENCRYPTED FILE\n"
    with pytest.raises(InvalidError, match="must be the program itself"):
        sops.decrypt(stored.encode(), ".env", "key")


@pytest.mark.parametrize("line", [f"{VALUE}+2/x=", f"7{VALUE}=", f"{VALUE}ü="])
def test_a_line_of_an_encrypted_key_does_not_become_the_name_of_a_variable(line):
    with pytest.raises(InvalidError, match="has no valid name") as raised:
        container_of({"env_file": ".env"}, plain=f"KEY=abc\n{line}\n", stored="")
    assert VALUE not in raised.value.message


def wholly_encrypted(value):
    if isinstance(value, dict):
        return {key: wholly_encrypted(each) for key, each in value.items()}
    return [wholly_encrypted(each) for each in value] if isinstance(value, list) else ENCRYPTED


def checked(fields, encrypt=wholly_encrypted):
    (secret,) = yaml_text.documents(f"{{apiVersion: v1, kind: Secret, {fields}}}")
    return list(checked_manifests(json.dumps(encrypt(secret)), json.dumps(secret), "a.yaml"))


@pytest.mark.parametrize(
    ("fields", "path"),
    [
        ("metadata: {name: a, labels: {b: 'VALUE!'}}", "metadata.labels"),
        ("metadata: {name: a, labels: VALUE}", "metadata.labels"),
        ("metadata: {name: 'VALUE!'}", "metadata.name"),
        ("metadata: {name: a, namespace: 'VALUE!'}", "metadata.namespace"),
        ("metadata: {name: a, finalizers: ['VALUE!']}", "metadata.finalizers"),
        ("metadata: {name: a, creationTimestamp: VALUE}", "metadata.creationTimestamp"),
        ("metadata: {name: a, uid: VALUE}", "metadata.uid"),
        ("metadata: VALUE", "metadata"),
        ("metadata: {name: a}, immutable: VALUE", "immutable"),
        ("metadata: {name: a}, type: [VALUE]", "type"),
        ("metadata: {name: a}, password: VALUE", "password"),
    ],
)
def test_a_wrong_field_of_an_encrypted_secret_is_named_without_its_value(fields, path):
    with pytest.raises(InvalidError, match=f"^a.yaml: {path}") as raised:
        checked(fields.replace("VALUE", VALUE))
    assert VALUE not in raised.value.message


def test_a_key_is_not_named_if_the_file_was_encrypted_as_a_whole():
    with pytest.raises(InvalidError, match="a field of a Secret must be a string"):
        checked(f"metadata: {{name: a}}, stringData: {{{VALUE}: null}}", lambda _: {"data": ENCRYPTED})


def test_a_wholly_encrypted_secret_as_kubectl_prints_it_is_accepted():
    fields = "metadata: {name: a, labels: {b: c}, creationTimestamp: null}, type: Opaque, data: {a: YQ==}"
    assert json.loads(checked(fields)[0])["data"] == {"a": "YQ=="}
