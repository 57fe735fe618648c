"""Named volumes of the type `cifs`: the pod names the share, and a Secret has the login."""

from __future__ import annotations

import re
from urllib.parse import unquote

from h9s.api.volumes import smb
from h9s.compose.conversion.context import Stack
from h9s.compose.conversion.keys import Keys
from h9s.compose.files import SOURCE
from h9s.compose.project import Model

SHARE_TYPES = ("cifs", "smb3")
#: In a password, the kernel reads two commas as one.
_OPTION = re.compile(r"pass(?:word)?=(?:[^,]|,,)*|[^,\s][^,]*")
#: Options that people copy from /etc/fstab. They mean nothing to the kernel, and are dropped silently.
_WITHOUT_EFFECT = re.compile(r"defaults|guest|_netdev|nofail|(no)?auto|(no)?users?|x-systemd\..*")
_NO_FILE = "neither Docker nor h9s reads the file that `credentials` names"


def share_volume(stack: Stack, name: str, keys: Keys) -> Model:
    """Return the source of a pod's volume.

    Raises InvalidError. Its message quotes no option, because any of them may be part of a password.
    """
    given = keys.take("driver_opts")
    source = unquote(str(given.get("device", ""))).replace("\\", "/")
    if problem := smb.source_problem(source):
        raise keys.error("driver_opts", f"device {problem}")
    if given.get("size"):
        raise keys.error("driver_opts", "only its server can limit the size of a share: remove `size`")
    login, options = _read_options(str(given.get("o", "")), keys)
    attributes = {smb.SOURCE: source} | ({smb.OPTIONS: ",".join(options)} if options else {})
    if login:
        attributes[smb.SECRET] = stack.add_files("Secret", f"{name}-smb", {"username": b""} | login, keys)
    return {"csi": {"driver": smb.DRIVER, "volumeAttributes": attributes}}


def _read_options(text: str, keys: Keys) -> tuple[dict[str, bytes], list[str]]:
    """Split the mount options `o` into the login, as the data of a Secret, and the other options."""
    login, options, names_file = {}, {}, False
    for number, option in enumerate(_OPTION.findall(text), 1):
        key, has_value, value = option.partition("=")
        if key in smb.LOGIN_KEYS and has_value:
            # In a sync, a placeholder stands for a decrypted value. The login goes into a Secret, so it gets
            # the real one.
            written = SOURCE.get().reveal(value.encode(errors="surrogateescape"))
            login[smb.LOGIN_KEYS[key]] = written.replace(b",,", b",")
        elif key in ("credentials", "cred"):
            names_file = True
        elif not _WITHOUT_EFFECT.fullmatch(option.strip()):
            options[number] = option.strip()
    if problem := smb.login_problem(login) or smb.options_problem(options):
        if "password" in login:
            problem += ". If the password has a comma, write the comma twice"
        raise keys.error("driver_opts", f"o: {problem}")
    if names_file and "username" not in login:
        advice = "write username=${SMB_USER},password=${SMB_PASSWORD}, and set these in .env"
        raise keys.error("driver_opts", f"{_NO_FILE}: {advice}")
    if names_file:
        keys.note("driver_opts", _NO_FILE, harmless=True)
    return login, list(options.values())
