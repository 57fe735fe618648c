"""A service's volumes, binds, configs and secrets."""

from __future__ import annotations

import os
import posixpath
import re
from pathlib import Path

from h9s.api import stacks
from h9s.compose import files
from h9s.compose.conversion import tmpfs, volumes
from h9s.compose.conversion.context import Service, metadata_of, object_name
from h9s.compose.conversion.keys import Keys
from h9s.compose.project import Model
from h9s.errors import InvalidError

_PROPAGATIONS = {"rslave": "HostToContainer", "slave": "HostToContainer"}
#: They only keep an empty folder in a repository.
_PLACEHOLDERS = {".gitkeep", ".keep", ".gitignore"}
#: Where a copy is in its volume. Mounted as a subPath, it has none of the volume's own links.
_COPY = "copy"
#: Paths that people mount without `:ro`, although nothing is kept there.
_NO_DATA = re.compile(r"/(?:dev|proc|sys|run|var/run|etc/localtime|etc/timezone)(?:/|$)")


def convert_mounts(service: Service) -> None:
    """Add the volumes to the pod, and their objects to the stack."""
    keys = service.keys
    for entry in keys.entries("volumes"):
        target, kind = posixpath.join("/", entry.take("target")), entry.take("type")
        # It only ever had an effect on macOS.
        entry.take("consistency")
        if kind == "volume":
            _volume(service, entry, target)
        elif kind == "tmpfs":
            tmpfs.convert_entry(service, entry, target)
        elif kind != "bind":
            entry.note("", f"ignored: there are no volumes of type {kind}")
        elif tree := _bind(service, entry, target):
            _copy(service, entry, target, tree)
    tmpfs.convert_keys(service)
    for section, folder in (("configs", "/"), ("secrets", "/run/secrets")):
        for entry in keys.entries(section):
            _file(service, section, entry, folder)


def _mount(
    service: Service, source: Model, target: str, entry: Keys | None = None, **options: object
) -> None:
    """Mounts of the same claim or path share one volume; an emptyDir is always a new one."""
    known = service.pod.setdefault("volumes", [])
    same = [v["name"] for v in known if "emptyDir" not in source and v == {"name": v["name"], **source}]
    name = same[0] if same else f"volume-{len(known)}"
    if not same:
        known.append({"name": name, **source})
    mount = {"name": name, "mountPath": target, "readOnly": bool(entry and entry.boolean("read_only"))}
    service.container.setdefault("volumeMounts", []).append(mount | options)
    data = source.get("persistentVolumeClaim", {}).get("claimName") or source.get("hostPath", {}).get("path")
    if data and not mount["readOnly"] and not _NO_DATA.match(data):
        service.written.add(data)


def _volume(service: Service, entry: Keys, target: str) -> None:
    name, options = entry.take("source"), entry.section("volume")
    source, can_fill = volumes.named_volume(service, name) if name else ({"emptyDir": {}}, True)
    sub_path = options.take("subpath", "")
    _mount(service, source, target, entry, subPath=sub_path)
    if not options.boolean("nocopy") and can_fill and not sub_path:
        paths = [*service.annotations.get(stacks.FILL_FROM_IMAGE, "").splitlines(), target]
        service.annotations[stacks.FILL_FROM_IMAGE] = "\n".join(paths)


def _bind(service: Service, entry: Keys, target: str) -> dict[str, files.File]:
    """Mount a path of the node or a claim; or return the files, if they are to be copied."""
    source, options = entry.take("source"), entry.section("bind")
    shown = files.shown(source)
    must_exist = "create_host_path" in options and not options.boolean("create_host_path")
    options.accept("propagation", "private", "rprivate", *_PROPAGATIONS)
    host_path = {"path": source}
    if entry.take("local"):
        try:
            tree = files.read_tree(Path(source))
        except InvalidError as error:
            advice = f"put it at {source} on a node, and choose that node with a placement constraint"
            entry.note("", f"{shown} is not copied ({error.message}): {advice}")
            # With a type it is not created empty on a machine that lacks it.
            host_path["type"] = (
                "Directory" if os.path.isdir(source) else "File" if os.path.isfile(source) else ""
            )
        else:
            if tree.keys() - _PLACEHOLDERS:
                return tree
            if not os.path.exists(source) and (
                must_exist or entry.boolean("read_only") or _is_file_name(source, target)
            ):
                raise entry.error("", f"{shown} does not exist")
            claim, name = volumes.folder_volume(service, source, in_home=entry.peek("local") == "home")
            entry.note(
                "", f"{shown} has no files: the volume {name} takes its place, on a machine of the cluster"
            )
            _mount(service, claim, target, entry)
            return {}
    elif must_exist:
        options.note("create_host_path", "ignored: a missing path is created as a folder")
    if source.endswith("/docker.sock"):
        entry.note("", "this Docker knows only the containers of the pod's machine, and nothing of services")
    propagation = _PROPAGATIONS.get(options.peek("propagation"), "")
    _mount(service, {"hostPath": host_path}, target, entry, mountPropagation=propagation)
    return {}


def _is_file_name(source: str, target: str) -> bool:
    """Whether both have the same ending, such as `.conf`. A folder in its place is never what is meant."""
    ending = Path(source).suffix
    return ending not in ("", ".d") and ending == Path(target).suffix


def _copy(service: Service, entry: Keys, target: str, tree: dict[str, files.File]) -> None:
    source = entry.take("source")
    if not entry.boolean("read_only"):
        entry.note("", f"the container gets a copy of {files.shown(source)}, which it cannot change")
    elif not Path(source).is_relative_to(service.stack.directory):
        entry.note("", f"{files.shown(source)} is outside of the project, and is copied into a Secret")
    private = [name for name, file in tree.items() if not file.mode & 0o004]
    user = (service.keys.peek("user") or "root").partition(":")[0]
    if private and user not in ("0", "root"):
        path = files.shown(Path(source, private[0]))
        entry.note("", f"the copy of {path} belongs to root, and its mode lets no other user read it")
    items = [
        {"key": f"file-{index}", "path": posixpath.join(_COPY, name).rstrip("/"), "mode": file.mode}
        for index, (name, file) in enumerate(tree.items())
    ]
    contents = {f"file-{index}": file.content for index, file in enumerate(tree.values())}
    # A Secret, since the files may be keys.
    name = service.stack.add_files("Secret", f"{service.object_name}-files", contents, service.keys)
    _mount(service, {"secret": {"secretName": name, "items": items}}, target, subPath=_COPY, readOnly=True)


def _file(service: Service, section: str, entry: Keys, folder: str) -> None:
    """Mount a config or secret."""
    source = entry.take("source")
    definition = service.stack.entry(section, source)
    kind = "ConfigMap" if section == "configs" else "Secret"
    key = definition.take("name", source)
    name = object_name(key)
    if definition.boolean("external"):
        definition.note("external", f"pods wait until the {kind} {name} exists, with the key {key}")
    else:
        key = source
        name = service.stack.add_files(
            kind, name, {key: _content(definition)}, definition, metadata_of(definition)
        )
    mode = _mode(entry)
    for owner in ("uid", "gid"):
        entry.accept(owner, "0")
        if entry.peek(owner) not in (None, "0"):
            mode |= 0o444
    items = [{"key": key, "path": _COPY, "mode": mode}]
    volume = (
        {"configMap": {"name": name, "items": items}}
        if kind == "ConfigMap"
        else {"secret": {"secretName": name, "items": items}}
    )
    target = posixpath.join(folder, entry.take("target", source))
    _mount(service, volume, target, subPath=_COPY, readOnly=True)


def _content(definition: Keys) -> bytes:
    if sum(key in definition for key in ("file", "environment", "content")) != 1:
        raise definition.error("", "it needs exactly one of file, environment, content and external")
    if "file" in definition:
        try:
            return files.read_bytes(definition.take("file"))
        except InvalidError as error:
            raise definition.error("file", error.message) from error
    variable = definition.take("environment")
    text: str | None = definition.take("content", definition.take("environment_value"))
    if text is None:
        raise definition.error("environment", f"the variable {variable} is not set")
    return text.encode(errors="surrogateescape")


def _mode(entry: Keys) -> int:
    written = entry.take("mode", 0o444)
    try:
        mode = int(written, 8) if isinstance(written, str) else int(written)
    except (ValueError, OverflowError):
        mode = -1
    if not 0 <= mode <= 0o777:
        raise entry.error("mode", f"{written!r} is not a mode: write it like 0440")
    return mode
