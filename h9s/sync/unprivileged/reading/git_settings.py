"""Gives git and ssh one sync's keys, and no configuration of the server.

- They speak only HTTPS and SSH, ask no questions, and run no hooks.
- ssh accepts only the sync's host key, and offers only the sync's own key.
- The keys are in files of the scratch folder, and not in a command line or in the environment.
"""

from __future__ import annotations

import base64
import os
import shlex
from collections.abc import Mapping
from pathlib import Path

from h9s.api.stacks import syncs

_KEY_FILES = (syncs.SSH_KEY, syncs.KNOWN_HOSTS, syncs.CA)
#: This file has the token.
_CONFIGURATION = ".gitconfig"
_SSH_OPTIONS = (
    *("BatchMode=yes", "IdentitiesOnly=yes", "IdentityAgent=none", "PreferredAuthentications=publickey"),
    *("StrictHostKeyChecking=yes", "GlobalKnownHostsFile=/dev/null", "UpdateHostKeys=no", "CheckHostIP=no"),
)


def write_settings(scratch: Path, keys: Mapping[str, str]) -> None:
    """Write the keys and git's configuration. `keys` is the data of the sync's Secret."""
    for name in _KEY_FILES:
        file = scratch / name
        file.touch(0o600)
        file.write_text(keys.get(name, "").replace("\r", "").strip() + "\n")
    sections = []
    for setting, value in _configuration(scratch, keys).items():
        section, name = setting.split(".")
        sections.append(f'[{section}]\n{name} = "{value}"\n')
    (scratch / _CONFIGURATION).write_text("".join(sections))


def delete_settings(scratch: Path) -> None:
    """Delete all that `write_settings` has written."""
    for name in (*_KEY_FILES, _CONFIGURATION):
        (scratch / name).unlink()


def environment(scratch: Path, git_folder: Path) -> dict[str, str]:
    """Return all environment variables that git gets."""
    return {
        "PATH": os.environ.get("PATH", os.defpath),
        "HOME": str(scratch),
        "LC_ALL": "C",
        "GIT_DIR": str(git_folder),
        "GIT_ALLOW_PROTOCOL": "https:ssh",
        "GIT_TERMINAL_PROMPT": "0",
        "GIT_SSH_COMMAND": _ssh_command(scratch),
        "GIT_ATTR_NOSYSTEM": "1",
        "GIT_CONFIG_NOSYSTEM": "1",
    }


def _configuration(scratch: Path, keys: Mapping[str, str]) -> dict[str, str]:
    settings = {
        "core.hooksPath": os.devnull,
        # All objects stay in one file, so the limit on a file's size holds for the whole download.
        "fetch.unpackLimit": "1",
        "pack.threads": "1",
        # The token must not go to another server.
        "http.followRedirects": "false",
    }
    if syncs.CA in keys:
        settings["http.sslCAInfo"] = str(scratch / syncs.CA)
    if syncs.TOKEN in keys:
        login = f"{keys.get(syncs.USERNAME, 'git').strip()}:{keys[syncs.TOKEN].strip()}"
        settings["http.extraHeader"] = f"Authorization: Basic {base64.b64encode(login.encode()).decode()}"
    return settings


def _ssh_command(scratch: Path) -> str:
    options = [
        *_SSH_OPTIONS,
        f'IdentityFile="{scratch / syncs.SSH_KEY}"',
        f'UserKnownHostsFile="{scratch / syncs.KNOWN_HOSTS}"',
    ]
    return shlex.join(["ssh", "-F", os.devnull, *(f"-o{option}" for option in options)])
