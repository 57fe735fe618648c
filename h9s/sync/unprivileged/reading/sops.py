"""Recognizes the files that sops has encrypted, and decrypts them with an age key.

- A file names the services that hold its key, and sops would call them: a Vault at any URL, or a cloud's
  metadata address. So sops only gets a copy whose metadata has nothing but age.
- sops gets the key in its environment, and no PATH with which it could start a plugin.
- No error quotes the file or sops, because both may show decrypted content.
"""

from __future__ import annotations

import json
import os
import re
import shutil
import tempfile
from contextlib import suppress
from typing import Any, NamedTuple

import yaml

from h9s.api.manifests import text_encoding, yaml_text
from h9s.api.stacks.syncs import SOPS_MARK
from h9s.errors import InvalidError
from h9s.programs.runner import run_blocking

_CHECKSUM = re.compile(
    rb"""(?:^sops_|^ *|")mac"? *[=:] *["']?ENC\[AES256_GCM,data:[\w+/=]{100,}""", re.MULTILINE
)
#: The keys of sops' metadata that the copy keeps.
_AGE_METADATA = re.compile(
    r"age(__list_\d{1,3}__map_(enc|recipient))?|lastmodified|mac|mac_only_encrypted|version"
    r"|(un)?encrypted_(suffix|regex|comment_regex)"
)
_SECONDS = 30
_DAMAGED = "it was changed after sops had encrypted it: restore it, and edit it with sops"
_WRAPPED = "the server's sops must be the program itself, not a script that starts it"
#: With these options, the comments of a YAML file tell sops which values to decrypt.
_COMMENT_OPTION = re.compile(r"^ +((?:un)?encrypted_comment_regex):", re.MULTILINE)
#: What sops' exit codes mean.
_CAUSES = {
    128: "it is not encrypted for the sync's age key",
    **dict.fromkeys((24, 25, 51, 52), _DAMAGED),
    # These are a shell's: Landlock closes the program, or it is not found without a PATH.
    **dict.fromkeys((126, 127), _WRAPPED),
}


def is_encrypted(content: bytes) -> bool:
    """Return whether the content has sops' checksum, in any of its formats and also in UTF-16."""
    content = content.replace(b"\0", b"")
    return SOPS_MARK.encode() in content and bool(_CHECKSUM.search(content))


def decrypt(content: bytes, name: str, age_key: str) -> bytes:
    """Return the plain content of the file `name`. A YAML file loses its comments. Raises InvalidError."""
    try:
        return _decrypt(content, name, age_key)
    except InvalidError as error:
        raise InvalidError(f"cannot decrypt {name}: {error.message}") from None


def _decrypt(content: bytes, name: str, age_key: str) -> bytes:
    if not age_key:
        raise InvalidError("the sync has no key for it: provide one with --age-key-file")
    program = shutil.which("sops")
    if program is None:
        raise InvalidError("the server that runs the sync needs sops, in a folder such as /usr/local/bin")
    as_saved = content.decode(errors="replace")
    cleaned = text_encoding.decode(content, name).replace("\r\n", "\n")
    # In a file of variables, a byte-order mark and line ends count for the checksum if the file had them when
    # it was encrypted. They do not if an editor has added them since, so both forms are tried.
    if as_saved != cleaned and "\nsops_mac=" in as_saved:
        with suppress(InvalidError):
            return _run(program, _only_with_age(as_saved, name), age_key)
    return _run(program, _only_with_age(cleaned, name), age_key)


class _Copy(NamedTuple):
    """An encrypted file whose metadata has nothing but age."""

    #: sops' name for its format.
    format: str
    text: str


def _run(program: str, copy: _Copy, age_key: str) -> bytes:
    formats = (f"--input-type={copy.format}", f"--output-type={copy.format}")
    with tempfile.NamedTemporaryFile() as encrypted, tempfile.TemporaryFile() as output:
        encrypted.write(copy.text.encode())
        encrypted.flush()
        finished = run_blocking(
            [program, f"--config={os.devnull}", "--decrypt", *formats, encrypted.name],
            seconds=_SECONDS,
            error=InvalidError,
            stdout=output,
            env={"SOPS_AGE_KEY": age_key, "HOME": "/nonexistent", "PATH": "/nonexistent"},
            cwd="/",
        )
        if finished.code in _CAUSES:
            raise InvalidError(_cause(finished.code, copy))
        if finished.code:
            raise InvalidError(
                f"sops failed with code {finished.code}; run `sops --decrypt` on your machine to see why"
            )
        output.seek(0)
        return output.read()


def _cause(code: int, copy: _Copy) -> str:
    """Return what one of the exit codes in `_CAUSES` means for this file."""
    option = _COMMENT_OPTION.search(copy.text)
    # The copy has lost its comments, so to sops an intact file looks changed.
    if _CAUSES[code] == _DAMAGED and copy.format == "yaml" and option:
        return (
            f"a sync does not support sops' option {option[1]} in YAML: choose the values by their keys, and "
            "encrypt the file again with --encrypted-regex"
        )
    return _CAUSES[code]


def _only_with_age(text: str, name: str) -> _Copy:
    """Return the copy for sops. Raises InvalidError for a file whose metadata cannot be cleaned."""
    if "BEGIN AGE ENCRYPTED FILE" not in text or re.search(r"(?m)^(sops_|[ \t]+\"?)key_groups", text):
        raise InvalidError("a sync reads only files that are encrypted with age, without key groups")
    if re.search(r"(?m)^\[sops\]", text):
        raise InvalidError(
            "a sync does not read sops' INI format: encrypt it with --input-type binary --output-type binary"
        )
    if re.search(r"(?m)^sops_mac=", text):
        return _dotenv_copy(text)
    if text.lstrip().startswith("{"):
        return _json_copy(text, name)
    return _yaml_copy(text)


def _dotenv_copy(text: str) -> _Copy:
    kept = []
    for line in text.split("\n"):
        key = line.partition("=")[0].strip()
        if not key.startswith("sops_") or _AGE_METADATA.fullmatch(key.removeprefix("sops_")):
            kept.append(line)
    return _Copy("dotenv", "\n".join(kept))


def _json_copy(text: str, name: str) -> _Copy:
    """sops also stores a file of any other format as JSON, with its content under the key `data`."""
    try:
        document = json.loads(text)
        metadata = {key: value for key, value in document["sops"].items() if _AGE_METADATA.fullmatch(key)}
    except (ValueError, KeyError, AttributeError, RecursionError):
        raise InvalidError(_DAMAGED) from None
    # Go matches the keys of JSON in any case.
    body = {key: value for key, value in document.items() if key.casefold() != "sops"}
    is_binary = body.keys() == {"data"} and isinstance(body["data"], str) and not name.endswith(".json")
    return _Copy("binary" if is_binary else "json", json.dumps(body | {"sops": metadata}))


def _yaml_copy(text: str) -> _Copy:
    documents = yaml_text.built_documents(text, _clean_yaml_document, source="", max_alias_bytes=0)
    return _Copy("yaml", yaml.serialize_all(list(documents), allow_unicode=True, width=2**30))


def _clean_yaml_document(_loader: Any, document: yaml.Node) -> yaml.Node:
    for key, value in _plain_pairs(document):
        if key.value.casefold() == "sops":
            metadata = _plain_pairs(value)
            value.value = [(name, item) for name, item in metadata if _AGE_METADATA.fullmatch(name.value)]
    return document


def _plain_pairs(node: yaml.Node) -> list[tuple[yaml.Node, yaml.Node]]:
    """Return the keys and values of a mapping. Raises InvalidError unless all keys are plain texts, because
    a merge key or a key in base64 could bring other metadata in."""
    if not isinstance(node, yaml.MappingNode):
        raise InvalidError(_DAMAGED)
    for key, _ in node.value:
        if not isinstance(key, yaml.ScalarNode):
            raise InvalidError(_DAMAGED)
        if key.value == "<<" or key.tag.endswith((":merge", ":binary")):
            raise InvalidError(_DAMAGED)
    return list(node.value)
