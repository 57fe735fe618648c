"""SMB shares as volumes of pods. They are written as for Kubernetes' SMB driver, but howbelets mount them.

No message here repeats its input, since that may have a password in the wrong place.
"""

from __future__ import annotations

import re
from typing import NamedTuple

from h9s._pb import core_pb2, volumes_pb2

DRIVER = "smb.csi.k8s.io"
#: The keys of `volumeAttributes`.
SOURCE, SECRET, OPTIONS = ATTRIBUTES = ("source", "secretName", "mountOptions")
#: The keys of the Secret, by the mount options that stand for them.
LOGIN_KEYS = {
    **dict.fromkeys(("username", "user"), "username"),
    **dict.fromkeys(("domain", "dom", "workgroup"), "domain"),
    **dict.fromkeys(("password", "pass"), "password"),
}

#: The first limit is for the source, and for all options together. The second is for each of the user, the
#: domain and the password. The options and the login must fit into the 4096 bytes that the kernel reads.
_MAX_LENGTH, _MAX_LOGIN_BYTES = 1024, 512
_SOURCE = re.compile(r"//(\w[\w.-]*|\[[0-9a-fA-F:.]+\])/[^/\x00-\x1f][^\x00-\x1f]*", re.ASCII)
#: Linux's mount options, without the ones that sign in with the node's own keys: Kerberos and `multiuser`.
_OPTION = re.compile(
    r"""ro|rw|a?sync|dirsync|strictatime|sec=(none|ntlm\w*)
    |(no)?(acl|atime|autotune|blocksend|brl|case|cifsacl|delete|dev|dfs|diratime|dynperm|exec|force[ug]id
        |handlecache|hard|intr|lease|linux|mand|mapchars|mapposix|multichannel|nativesocket|nbsessinit|perm
        |persistenthandles|posix|posixpaths|relatime|resilienthandles|serverino|setuids|sfu|sharesock|soft
        |sparse|strictsync|suid|tcpnodelay|unicode|unix|user_xattr)
    |compress|domainauto|forcemand|forcemandatorylock|fsc|idsfromsid|ignorecase|locallease|mfsymlinks
    |modefromsid|noac|rdma|rwpidforward|seal|sign|signloosely|sloppy
    |(acdirmax|acregmax|actimeo|(backup)?[ug]id|(b|e|r|ra|w)size|closetimeo|dir_?mode|echo_interval|file_mode
        |handletimeout|max_cached_dirs|max_channels|max_credits|port|retrans|snapshot)=\d+
    |(addr|cache|context|iocharset|ip|netbiosname|reparse|servern|srcaddr|symlink|vers?)=[\w.:-]+""",
    re.ASCII | re.VERBOSE,
)


class Share(NamedTuple):
    """The share that a volume names. `source` is `//server/share/folder`. Without a `secret`, the pod is a
    guest."""

    source: str
    secret: str
    options: tuple[str, ...]
    read_only: bool


def share_of(volume: volumes_pb2.Volume) -> Share:
    """Return the share of a volume. All its fields are empty for a volume of another type."""
    source, secret, text = (volume.csi.volume_attributes.get(key, "") for key in ATTRIBUTES)
    options = tuple(each.strip() for each in text.split(",") if each.strip())
    return Share(source, secret, options, volume.csi.read_only or "ro" in options)


def has_shares(spec: core_pb2.PodSpec) -> bool:
    """Return whether one of the pod's volumes is a share. Validation allows no other CSI driver."""
    return any(volume.HasField("csi") for volume in spec.volumes)


def source_problem(source: str) -> str:
    """Return why the text is not the address of a share, or "" if it is."""
    if len(source) > _MAX_LENGTH:
        return f"must have at most {_MAX_LENGTH} characters"
    return "" if _SOURCE.fullmatch(source) else "must be //SERVER/SHARE[/FOLDER], without a user or a port"


def options_problem(options: dict[int, str]) -> str:
    """Return why a share cannot be mounted with these options, or "" if it can. `options` maps the
    position of each option to its text, and the answer names an option by that position."""
    if len(",".join(options.values())) > _MAX_LENGTH:
        return f"the options must have at most {_MAX_LENGTH} characters"
    for number, option in options.items():
        if key := LOGIN_KEYS.get(option.partition("=")[0]):
            return f"the {key} belongs in the Secret that {SECRET} names"
        if option.startswith(("sec=krb5", "cruid=", "multiuser")):
            return "Kerberos and multiuser are not supported: sign in with a user name and a password"
        if not _OPTION.fullmatch(option):
            return f"option number {number} is not an SMB mount option, or has an invalid value"
    return ""


def login_problem(login: dict[str, bytes]) -> str:
    """Return why the kernel cannot be given these keys of a Secret; "" if it can."""
    for key, value in login.items():
        if len(value) > _MAX_LOGIN_BYTES or b"\0" in value:
            return f"the {key} must have at most {_MAX_LOGIN_BYTES} bytes, and no null byte"
        if key != "password" and b"," in value:
            return f"the {key} must not have a comma"
    return ""
