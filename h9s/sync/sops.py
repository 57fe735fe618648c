"""Recognizes the files that sops has encrypted, and decrypts them with an age key.

A file names the services that hold its key, and sops would call them: a Vault at any URL, or a cloud's
metadata address. So sops only gets a copy whose metadata has nothing but age.
"""

from __future__ import annotations

import json
import os
import re
import shutil
import tempfile
from contextlib import suppress
from typing import Any

import yaml

from h9s.api.manifests import text_encoding, yaml_text
from h9s.api.stacks.syncs import SOPS_MARK
from h9s.errors import InvalidError
from h9s.programs.runner import run_blocking

_MAC = re.compile(rb"""(?:^sops_|^ *|")mac"? *[=:] *["']?ENC\[AES256_GCM,data:[\w+/=]{100,}""", re.MULTILINE)
_KEPT = re.compile(
    r"age(__list_\d{1,3}__map_(enc|recipient))?|lastmodified|mac|mac_only_encrypted|version"
    r"|(un)?encrypted_(suffix|regex|comment_regex)"
)
_SECONDS = 30
_DAMAGED = "it was changed after sops had encrypted it: restore it, and edit it with sops"
_WRAPPED = "the server's sops must be the program itself, not a script that starts it"
#: By sops' exit codes. Its own messages may quote the content.
_CAUSES = {
    128: "it is not encrypted for the sync's age key",
    **dict.fromkeys((24, 25, 51, 52), _DAMAGED),
    # These are a shell's: Landlock closes the program, or it is not found without a PATH.
    **dict.fromkeys((126, 127), _WRAPPED),
}


def is_encrypted(content: bytes) -> bool:
    """Whether it has sops' checksum, in any of its formats and also in UTF-16."""
    content = content.replace(b"\0", b"")
    return SOPS_MARK.encode() in content and bool(_MAC.search(content))


def decrypt(content: bytes, name: str, age_key: str) -> bytes:
    """Return the plain content. A YAML file loses its comments. Raises InvalidError, which quotes none of
    it."""
    try:
        if not age_key:
            raise InvalidError("the sync has no key for it: provide one with --age-key-file")
        if (program := shutil.which("sops")) is None:
            raise InvalidError("the server that runs the sync needs sops, in a folder such as /usr/local/bin")
        saved, cleaned = (
            content.decode(errors="replace"),
            text_encoding.decode(content, name).replace("\r\n", "\n"),
        )
        # A byte-order mark and line ends count for the checksum if the file had them when it was encrypted.
        if saved != cleaned and "\nsops_mac=" in saved:
            with suppress(InvalidError):
                return _run(program, *_only_with_age(saved, name), age_key)
        return _run(program, *_only_with_age(cleaned, name), age_key)
    except InvalidError as error:
        raise InvalidError(f"cannot decrypt {name}: {error.message}") from None


def _run(program: str, kind: str, text: str, age_key: str) -> bytes:
    command = [
        program,
        f"--config={os.devnull}",
        "--decrypt",
        f"--input-type={kind}",
        f"--output-type={kind}",
    ]
    with tempfile.NamedTemporaryFile() as given, tempfile.TemporaryFile() as output:
        given.write(text.encode())
        given.flush()
        # Without a PATH, it can start no plugin.
        environment = {"SOPS_AGE_KEY": age_key, "HOME": "/nonexistent", "PATH": "/nonexistent"}
        done = run_blocking(
            [*command, given.name],
            seconds=_SECONDS,
            error=InvalidError,
            stdout=output,
            env=environment,
            cwd="/",
        )
        if done.code:
            raise InvalidError(
                _CAUSES.get(
                    done.code,
                    f"sops failed with code {done.code}; run `sops --decrypt` on your machine to see why",
                )
            )
        output.seek(0)
        return output.read()


def _only_with_age(text: str, name: str) -> tuple[str, str]:
    """Return sops' name for the format, and the copy."""
    if "BEGIN AGE ENCRYPTED FILE" not in text or re.search(r"(?m)^(sops_|[ \t]+\"?)key_groups", text):
        raise InvalidError("a sync reads only files that are encrypted with age, without key groups")
    if re.search(r"(?m)^\[sops\]", text):
        raise InvalidError(
            "a sync does not read sops' INI format: encrypt it with --input-type binary --output-type binary"
        )
    if re.search(r"(?m)^sops_mac=", text):
        keys = ((line, line.partition("=")[0].strip()) for line in text.split("\n"))
        return "dotenv", "\n".join(
            line for line, key in keys if not key.startswith("sops_") or _KEPT.fullmatch(key[5:])
        )
    if not text.lstrip().startswith("{"):
        nodes = yaml_text.built_documents(text, _yaml_with_age, source="", max_alias_bytes=0)
        return "yaml", yaml.serialize_all(list(nodes), allow_unicode=True, width=2**30)
    try:
        document = json.loads(text)
        metadata = {key: value for key, value in document["sops"].items() if _KEPT.fullmatch(key)}
    except (ValueError, KeyError, AttributeError, RecursionError):
        raise InvalidError(_DAMAGED) from None
    # Go matches the keys of JSON in any case.
    rest = {key: value for key, value in document.items() if key.casefold() != "sops"}
    is_binary = rest.keys() == {"data"} and isinstance(rest["data"], str) and not name.endswith(".json")
    return "binary" if is_binary else "json", json.dumps(rest | {"sops": metadata})


def _yaml_with_age(_loader: Any, document: yaml.Node) -> yaml.Node:
    for key, value in _plain_pairs(document):
        if key.value.casefold() == "sops":
            value.value = [pair for pair in _plain_pairs(value) if _KEPT.fullmatch(pair[0].value)]
    return document


def _plain_pairs(node: yaml.Node) -> list[tuple[yaml.Node, yaml.Node]]:
    """A merge key, or a key in base64, could bring other metadata in."""
    if not isinstance(node, yaml.MappingNode) or any(
        not isinstance(key, yaml.ScalarNode) or key.value == "<<" or key.tag.endswith((":merge", ":binary"))
        for key, _ in node.value
    ):
        raise InvalidError(_DAMAGED)
    return list(node.value)
