"""A service's volumes, binds, configs and secrets.

A `Keys` is one mapping of the Compose file. `take` returns a value and marks it as converted, while `peek`
only returns it. `note` warns that a key works otherwise than in Docker, and `lose` that its function is lost.
In these warnings and in `error`, the key "" stands for the whole mapping.
"""

from __future__ import annotations

import json
import posixpath
import re
import sys
from collections.abc import Collection
from pathlib import Path

from h9s.api.stacks import stack_labels, stack_volumes
from h9s.api.stacks.stack_names import digest, object_name
from h9s.api.volumes import smb
from h9s.compose import files
from h9s.compose.conversion import tmpfs, volumes
from h9s.compose.conversion.borrowed_volumes import Holdings, Loan
from h9s.compose.conversion.context import Service, metadata_of
from h9s.compose.conversion.docker_view_mounts import convert_socket
from h9s.compose.conversion.host_folder_claims import DATA_ENDINGS, Folder, Folders, shared_ending
from h9s.compose.conversion.keys import Keys
from h9s.compose.conversion.traefik.proxy import is_socket
from h9s.compose.project import Model
from h9s.errors import InvalidError

#: The name under which copied files lie in a Secret or ConfigMap volume. Mounting this subPath hides the
#: volume's own symbolic links from the container.
_COPY = "copy"


def convert_mounts(service: Service, holdings: Holdings, folders: Folders) -> None:
    """Add the volumes to the pod, and their objects to the stack."""
    keys = service.keys
    service.own_targets = {posixpath.normpath(each["target"]) for each in keys.peek("volumes") or ()}
    _add_loans(service, holdings.loans)
    for entry, owner, read_only in holdings.mounts.values():
        target = posixpath.join("/", entry.take("target"))
        kind = entry.take("type")
        # This key only ever had an effect on macOS.
        entry.take("consistency")
        if kind == "volume":
            _volume(service, entry, owner, target, read_only=read_only)
        elif kind == "tmpfs":
            tmpfs.convert_entry(service, entry, target)
        elif kind == "bind":
            _bind(service, entry, target, folders, read_only=read_only)
        else:
            entry.lose("", "ignored: there are no volumes of this type; use a named volume", about=kind)
    tmpfs.convert_keys(service)
    for section, folder in (("configs", "/"), ("secrets", "/run/secrets")):
        for entry in keys.entries(section):
            _file(service, section, entry, folder)


def _add_loans(service: Service, loans: Collection[Loan]) -> None:
    """Give the pod the claims of its lenders, the services that `volumes_from` names. The howbelet mounts the
    unnamed volumes that are in these claims."""
    lines = []
    for claim, lender, is_read_only in loans:
        _add_volume(service, volumes.unnamed_volume(service, claim))
        mode = ":ro" if is_read_only else ""
        lines.append(f"{claim}/{object_name(lender)}{mode}")
    if lines:
        service.annotations[stack_volumes.VOLUMES_FROM] = "\n".join(dict.fromkeys(lines))


def _add_volume(service: Service, source: Model) -> str:
    """Add a volume to the pod, and return its name.

    Mounts of the same claim or path share one volume, but an emptyDir is always a new one.
    """
    known = service.pod.setdefault("volumes", [])
    identity = json.dumps(source, sort_keys=True)
    if "emptyDir" in source or identity not in service.volume_names:
        service.volume_names[identity] = f"volume-{len(known)}"
        known.append({"name": service.volume_names[identity], **source})
    return service.volume_names[identity]


def _mount(service: Service, source: Model, target: str, *, read_only: bool, **options: object) -> None:
    """Mount a volume in the container, and record in `service.written` which lasting data it may write to."""
    mount = {"name": _add_volume(service, source), "mountPath": target, "readOnly": read_only}
    service.container.setdefault("volumeMounts", []).append(mount | options)
    claim = source.get("persistentVolumeClaim", {}).get("claimName")
    path = source.get("hostPath", {}).get("path")
    if not read_only and (claim or stack_volumes.may_hold_data(path)):
        service.written.add(claim or path)
    elif not read_only and "csi" in source:
        service.written.add(f"smb-{digest(source['csi']['volumeAttributes'][smb.SOURCE])}")


def _volume(service: Service, entry: Keys, owner: str, target: str, *, read_only: bool) -> None:
    """Mount a named or an anonymous volume. `owner` is the service in which the entry is written."""
    name = entry.take("source")
    options = entry.section("volume")
    sub_path = options.take("subpath", "")
    can_fill = not sub_path
    if name:
        source, may_be_filled = volumes.named_volume(service, name)
        service.stack.volume_sources.setdefault(name, []).append(source)
        can_fill &= may_be_filled
    elif claim := volumes.unnamed_claim(service.stack, owner):
        source = volumes.unnamed_volume(service, claim)
        sub_path = stack_volumes.folder_in_claim(object_name(owner), target)
    else:
        source = {"emptyDir": {}}
        text = "as in Swarm, each new pod starts with an empty volume: give it a name to keep its data"
        entry.note("target", text, about=target)
    _mount(service, source, target, read_only=read_only, subPath=sub_path)
    # As in Docker, an empty volume gets the files that the image has at this path.
    if not options.boolean("nocopy") and can_fill:
        earlier = service.annotations.get(stack_labels.FILL_FROM_IMAGE)
        service.annotations[stack_labels.FILL_FROM_IMAGE] = f"{earlier}\n{target}" if earlier else target


def _bind(service: Service, entry: Keys, target: str, folders: Folders, *, read_only: bool) -> None:
    """Mount a bind: as the cluster's docker.sock, from the user's own files, or as a host path."""
    if sys.platform == "win32":
        raise entry.error("", "howbectl cannot convert bind mounts on Windows: run it in WSL")
    source = entry.take("source")
    options = entry.section("bind")
    must_exist = "create_host_path" in options and not options.boolean("create_host_path")
    propagation = _propagation(service, options, is_local=bool(entry.peek("local")))
    if is_socket(source) and convert_socket(service, entry, target):
        entry.take("local")
        return
    host_path = {"path": source}
    if entry.take("local"):
        path = Path(source)
        if folders.is_new(path) and not files.disk().exists(path):
            if entry.peek("local") == "host":
                raise entry.error(
                    "", f"{source} does not exist here: use --copy-files on the machine that has it"
                )
            if path in folders.missing_files and not must_exist:
                _missing_file(service, entry, target, folders, read_only=read_only)
                return
            if must_exist or shared_ending(source, target):
                raise entry.error("", f"{files.shown(source)} does not exist: create the file or folder")
        if _local(service, entry, target, folders, read_only=read_only):
            return
        advice = "put it at that path on a node, and choose that node with a placement constraint"
        if folders.stays_on_node(path):
            advice = "the service keeps using this path on its machine, as it was deployed"
        entry.note("", f"it is not copied: {advice}", about=source)
        # With a type it is not created empty on a machine that lacks it.
        if files.disk().is_folder(source):
            host_path["type"] = "Directory"
        elif files.disk().is_file(source):
            host_path["type"] = "File"
    elif must_exist:
        options.note("create_host_path", "ignored: a missing path is created as a folder")
    _mount(service, {"hostPath": host_path}, target, read_only=read_only, mountPropagation=propagation)


def _propagation(service: Service, options: Keys, *, is_local: bool) -> str:
    """Return the `mountPropagation` of a bind: in which directions the mounts below it are passed on."""
    written = options.take("propagation", "")
    if written in ("slave", "rslave"):
        return "HostToContainer"
    if written not in ("shared", "rshared"):
        return ""
    if not service.is_like_docker:
        options.lose("propagation", "ignored until the service changes: it keeps an earlier release's pods")
        return ""
    security = service.container["securityContext"]
    if is_local:
        options.lose("propagation", "ignored: the service gets a copy of the folder; use its absolute path")
        return ""
    if security.get("privileged"):
        return "Bidirectional"
    # A container without these capabilities cannot mount anything, so it has nothing to pass on.
    if {"SYS_ADMIN", "ALL"} & {*security.get("capabilities", {}).get("add", ())}:
        options.lose("propagation", "its own mounts reach the machine only with privileged: true")
    return "HostToContainer"


def _local(service: Service, entry: Keys, target: str, folders: Folders, *, read_only: bool) -> bool:
    """Mount a folder or file of the user from a claim or a copy. Return False if it has to be on the node."""
    path = Path(entry.peek("source"))
    shown = files.shown(path)
    is_global = service.deploy.peek("mode") == "global"
    if folders.stays_on_node(path) or files.is_special(path):
        return False
    # `outer` is the folder with a claim that is or contains the path, and `inner` are those below the path.
    outer = folders.holding(path)
    inner = folders.below(path)
    if outer is not None:
        _mount_folder(service, outer, folders, target, path, read_only=read_only)
        text = "it is replaced by a cluster volume, which starts with its content"
        entry.note("", text, about=f"{shown} is in {outer.claim}", harmless=True)
    else:
        try:
            tree = folders.tree(path)
            # `tree` is None if the files do not fit into a Secret. They then go into a claim, which is on one
            # machine and so is of no use to a global service.
            if tree is None and is_global:
                return False
            if tree is None:
                for hole in (each.path for each in inner):
                    # A file that is mounted inside the copy must exist, or its mount point would be a folder.
                    if hole in folders.missing_files and folders.is_new(hole):
                        raise InvalidError(f"{files.shown(hole)} does not exist: create the file")
                copy = folders.copy(path, {"local": entry.peek("local")})
                _mount_folder(service, copy, folders, target, path, read_only=True)
                text = "it is copied into a volume, so the service runs only where that volume is"
                entry.note("", text, about=shown)
            else:
                _copy(service, entry, target, tree, read_only=read_only)
        except InvalidError as error:
            raise entry.error("", error.message) from error
    # The folders inside that have claims of their own are mounted on top.
    for folder in inner:
        # `is_earlier` means that the claim is from a version of h9s that gave nested folders separate claims.
        if outer is not None and folders.is_earlier(outer) and folders.is_earlier(folder):
            text = "it stays a separate volume from its parent folder, as it was deployed"
            entry.note("", text, about=files.shown(folder.path))
        else:
            inside = posixpath.join(target, folder.path.relative_to(path))
            if inside not in service.own_targets:
                _mount_folder(service, folder, folders, inside, folder.path, read_only=read_only)
    return True


def _mount_folder(
    service: Service, folder: Folder, folders: Folders, target: str, path: Path, *, read_only: bool
) -> None:
    """Mount the part of a folder's claim that stands for the local `path`, at `target`."""
    folders.used[folder.claim] = folder
    marks = {stack_volumes.IS_COPY: folder.is_copy, stack_volumes.IS_FILE: folder.is_file}
    annotations = {stack_volumes.FOLDER: folder.name} | {key: "true" for key, is_so in marks.items() if is_so}
    source = volumes.folder_volume(service, folder.claim, {} if folders.is_earlier(folder) else annotations)
    part = stack_volumes.FILE if folder.is_file else "/".join(path.relative_to(folder.path).parts)
    _mount(service, source, target, read_only=read_only, subPath=part)


def _missing_file(service: Service, entry: Keys, target: str, folders: Folders, *, read_only: bool) -> None:
    """Mount an empty file. Docker makes a folder, which is never what is meant."""
    path = Path(entry.peek("source"))
    shown = files.shown(path)
    folder = folders.holding(path)
    if folders.has_content(service.object_name, target):
        raise entry.error(
            "", f"{shown} does not exist, but the deployed service has {target}: put the file back"
        )
    # This function is called only for paths without content in the cluster, so such a claim is not filled
    # yet.
    if folder and folders.has_claim(folder):
        raise entry.error("", f"{shown} does not exist, and its last push has not finished: provide the file")
    if folder:
        _mount_folder(service, folder, folders, target, path, read_only=read_only)
    else:
        name = service.stack.add_files("Secret", f"{service.object_name}-empty", {_COPY: b""}, service.keys)
        _mount(service, {"secret": {"secretName": name}}, target, subPath=_COPY, read_only=True)
    advice = "send it with `howbectl volume push`" if folder else "create it and deploy again"
    text = f"it does not exist, so the service starts with an empty file: if it needs content, {advice}"
    if folder and path.suffix in DATA_ENDINGS:
        # The program probably fills this file itself.
        entry.note("", text, about=shown)
    else:
        entry.lose("", text, about=shown)


def _copy(service: Service, entry: Keys, target: str, content: files.Tree, *, read_only: bool) -> None:
    """Mount a read-only copy of a small folder or file, from a Secret."""
    source, tree = entry.take("source"), content.files
    if not files.disk().exists(source):
        entry.note("", "it does not exist, so the container gets an empty folder", about=files.shown(source))
    elif not read_only:
        entry.lose(
            "",
            "a global service gets a copy, which it cannot change: add :ro, or use a named volume",
            about=files.shown(source),
        )
    elif not Path(source).is_relative_to(service.stack.directory):
        entry.note("", "it is outside of the project, and is copied into a Secret", about=files.shown(source))
    unreadable_by_others = [name for name, file in tree.items() if not file.mode & 0o004]
    user = (service.keys.peek("user") or "root").partition(":")[0]
    if unreadable_by_others and user not in ("0", "root"):
        path = files.shown(Path(source, unreadable_by_others[0]))
        entry.lose(
            "", "its copy belongs to root, and its mode lets no other user read it: use chmod o+r", about=path
        )
    items = [
        {"key": f"file-{index}", "path": posixpath.join(_COPY, name).rstrip("/"), "mode": file.mode}
        for index, (name, file) in enumerate(tree.items())
    ]
    contents = {f"file-{index}": file.content for index, file in enumerate(tree.values())}
    if tree:
        # A Secret, since the files may be keys.
        name = service.stack.add_files("Secret", f"{service.object_name}-files", contents, service.keys)
        _mount(
            service, {"secret": {"secretName": name, "items": items}}, target, subPath=_COPY, read_only=True
        )
    # A Secret cannot hold an empty folder, so each one is mounted as an emptyDir.
    empty = [posixpath.join(target, name) for name in content.empty_folders]
    empty = [path for path in empty if path not in service.own_targets]
    mounted = {each["mountPath"] for each in service.container.get("volumeMounts", ())}
    if not tree:
        empty.insert(0, target)
    for path in empty:
        if path not in mounted:
            _mount(service, {"emptyDir": {}}, path, read_only=True)


def _file(service: Service, section: str, entry: Keys, folder: str) -> None:
    """Mount a config or secret."""
    source = entry.take("source")
    definition = service.stack.entry(section, source)
    kind = "ConfigMap" if section == "configs" else "Secret"
    key = definition.take("name", source)
    name = object_name(key)
    if definition.boolean("external"):
        if (section, source) not in service.stack.externals:
            about = f"{name} with the key {key}"
            definition.note("external", f"pods wait until its {kind} exists", about=about)
    else:
        key, content = source, _content(definition)
        # Decrypted content and the values of variables may only go into a Secret.
        text = definition.peek("content") or definition.peek("environment_value")
        if files.SOURCE.get().reveal(content) != content:
            kind = "Secret"
        elif kind == "ConfigMap" and service.hides(text):
            kind, name = "Secret", f"{name}-config"
        name = service.stack.add_files(kind, name, {key: content}, definition, metadata_of(definition))
    mode = _mode(entry)
    for owner in ("uid", "gid"):
        entry.accept(owner, "0")
        if entry.peek(owner) not in (None, "0"):
            # The file belongs to root, so the user that it is meant for needs the right of others to read
            # it.
            mode |= 0o444
    items = [{"key": key, "path": _COPY, "mode": mode}]
    volume = (
        {"configMap": {"name": name, "items": items}}
        if kind == "ConfigMap"
        else {"secret": {"secretName": name, "items": items}}
    )
    target = posixpath.join(folder, entry.take("target", source))
    _mount(service, volume, target, subPath=_COPY, read_only=True)


def _content(definition: Keys) -> bytes:
    if sum(key in definition for key in ("file", "environment", "content")) != 1:
        raise definition.error("", "it needs exactly one of file, environment, content and external")
    if path := definition.take("file"):
        try:
            return files.read_bytes(path)
        except InvalidError as error:
            advice = "mount it under volumes, with :ro" if files.disk().exists(path) else "create it"
            is_forbidden = isinstance(error.__cause__, PermissionError)
            raise definition.error(
                "file", error.message if is_forbidden else f"{error.message}: {advice}"
            ) from error
    variable = definition.take("environment")
    text: str | None = definition.take("content", definition.take("environment_value"))
    if text is None:
        raise definition.error(
            "environment", f"the variable {variable} is not set: set it, for example in .env"
        )
    return text.encode(errors="surrogateescape")


def _mode(entry: Keys) -> int:
    """Return the permissions of a config or secret, and warn of a decimal number that was meant as octal."""
    written = entry.take("mode", 0o444)
    try:
        mode = int(written, 8) if isinstance(written, str) else int(written)
    except (ValueError, OverflowError):
        mode = -1
    if not 0 <= mode <= 0o7777:
        raise entry.error("mode", f"{written!r} is not a mode: use a value such as 0440")
    if isinstance(written, int) and mode > 0o777 and re.fullmatch(r"[0-7]{3}", str(mode)):
        entry.note("mode", f"it is read as octal, which Compose does not do: write 0{mode}")
        return int(str(mode), 8)
    # These decimal numbers are valid modes, so they are kept, although they were probably meant as octal.
    if written in (400, 440, 444, 500):
        entry.note("mode", f"as in Compose, the number {mode} is the mode 0{mode:o}: did you mean 0{mode}?")
    elif mode > 0o777:
        entry.note("mode", "the setuid, setgid and sticky bits are ignored")
    return mode & 0o777
