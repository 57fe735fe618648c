"""Compares what a project's files say with the containers that run. Pure, except that links are resolved.

Files are often edited without a `docker compose up`, and a variable may have come from a shell that is long
gone. A deploy of such files would start something else than what has run, perhaps on other data.

No message has the value of a variable, a label or a command, because those may contain passwords.
"""

from __future__ import annotations

import os
import posixpath
import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from h9s.cli.stacks.importing.containers import NO_RESTART, Container, Mount
from h9s.cli.stacks.importing.projects import DockerProject
from h9s.compose import Project
from h9s.compose.conversion.health import has_health_check
from h9s.compose.conversion.keys import Keys
from h9s.compose.project import Model
from h9s.diagnosis.verdict import listed
from h9s.stacks.installation.docker_names import given_names, prefixed_name
from h9s.syntax.image_names import short_name
from h9s.syntax.quantity import byte_count

#: The answers of `docker image inspect` or `docker volume inspect`, by id or name.
Inspected = Mapping[str, Mapping[str, Any]]

#: How the labels begin that Docker's own programs add.
_OWN_LABELS = ("com.docker.", "desktop.docker.io/")
#: Docker names an anonymous volume like this.
_RANDOM_NAME = re.compile(r"[0-9a-f]{64}")
#: Compose's keys that are true or false, each with Docker's name for it in `HostConfig`.
_SWITCHES = {"privileged": "Privileged", "read_only": "ReadonlyRootfs", "init": "Init"}
#: Compose 1 adds this variable when it replaces a container that has volumes.
_AFFINITY = "affinity:container"
_PROXY_VARIABLES = ("HTTP_PROXY", "HTTPS_PROXY", "FTP_PROXY", "NO_PROXY", "ALL_PROXY")
_NAMES_SHOWN = 8


def docker_name(project: Project, section: str, key: str) -> str:
    """Return Docker's name for one of the project's volumes or networks."""
    return given_names(project, section).get(key) or prefixed_name(project.name, key)


def find_differences(
    running: DockerProject, project: Project, images: Inspected, volumes: Inspected
) -> list[str]:
    """Return a sentence for each difference. Raises InvalidError for a value that is wrong in the files."""
    found = list(_services(running, project))
    for name in project.order:
        for container in running.containers_of(name):
            if container.image_id not in images:
                found.append(f"service {name}: Docker no longer has the image of its container")
                continue
            image = images[container.image_id].get("Config") or {}
            found += (f"service {name}: {text}" for text in _of_container(container, image, project, name))
    found += _volume_drivers(project, volumes)
    return list(dict.fromkeys(found))


def anonymous_volumes(container: Container, service: Model, image: Mapping[str, Any]) -> list[Mount]:
    """Return the volumes of a container for which its service names no source. `image` is the image's
    `Config`."""
    entries = service.get("volumes", ())
    with_source = {_target(each) for each in entries if each.get("source")}
    declared = {*map(_target, entries), *map(posixpath.normpath, image.get("Volumes") or ())}
    found = []
    for mount in container.mounts:
        # When Compose replaces a container, the new one keeps a volume at such a path, whatever its name.
        is_anonymous = mount.target in declared or _RANDOM_NAME.fullmatch(mount.volume)
        if mount.volume and is_anonymous and mount.target not in with_source:
            found.append(mount)
    return found


def proxy_variables(container: Container, service: Model) -> list[str]:
    """Return the container's variables that Compose has added from the proxies of `~/.docker/config.json`."""
    written = service.get("file_variables", {}) | service.get("environment", {})
    actual = _variables(container.config)
    return [name for name in actual if name.upper() in _PROXY_VARIABLES and written.get(name) is None]


def has_other_mounts(running: DockerProject, project: Project) -> bool:
    """Return whether the files would put other data at a path at which a container has some now."""
    for name, service in project.services.items():
        written = _written_mounts(project, service)
        for container in running.containers_of(name):
            for mount in container.mounts:
                if mount.target in written and _source(written[mount.target]) != _source(mount):
                    return True
    return False


def _services(running: DockerProject, project: Project) -> Iterator[str]:
    for container in running.containers:
        if container.is_running and container.is_one_off:
            yield f"the container {container.name} of `docker compose run` is still running"
        elif container.is_running and container.service not in project.services:
            yield f"the container {container.name} runs, but the files have no service {container.service}"
    for name, service in project.services.items():
        keys = _keys(project, name)
        wanted = keys.section("deploy").integer("replicas", keys.integer("scale", 1))
        count = len(running.containers_of(name))
        if count != wanted and "provider" not in service:
            yield f"service {name}: the files ask for {wanted} of its containers, and Docker has {count}"


def _volume_drivers(project: Project, volumes: Inspected) -> Iterator[str]:
    """Compose keeps a volume as it was created, even if the files describe it otherwise by now."""
    for key, entry in project.model["volumes"].items():
        name = docker_name(project, "volumes", key)
        if name not in volumes or (entry or {}).get("external"):
            continue
        options = {option: str(value) for option, value in ((entry or {}).get("driver_opts") or {}).items()}
        driver = (entry or {}).get("driver") or "local"
        if (driver, options) != (volumes[name]["Driver"], volumes[name].get("Options") or {}):
            yield f"volume {key}: Docker's volume {name} was created with another driver or other driver_opts"


def _of_container(
    container: Container, image: Mapping[str, Any], project: Project, name: str
) -> Iterator[str]:
    service = project.services[name]
    yield from _image(container, service)
    variables = service.get("file_variables", {}) | service.get("environment", {})
    actual = _variables(container.config)
    for added in (_AFFINITY, *proxy_variables(container, service)):
        actual.pop(added, "")
    yield from _entries("variables", variables, actual, _variables(image))
    labels = {key: value or "" for key, value in service.get("labels", {}).items()}
    yield from _entries(
        "labels", _without_own(labels), _without_own(container.labels), image.get("Labels") or {}
    )
    if _words(container.config.get("Entrypoint"), container.config.get("Cmd")) != _command(service, image):
        yield "the container has another entrypoint or command"
    yield from _mounts(container, image, project, service)
    yield from _networks(container, project, service)
    yield from _ports(container, service)
    yield from _settings(container, image, _keys(project, name))


def _keys(project: Project, name: str) -> Keys:
    return Keys(project.services[name], ("services", name), project.places)


def _image(container: Container, service: Model) -> Iterator[str]:
    written, actual = service.get("image"), container.config["Image"]
    if written and not actual.startswith("sha256:") and short_name(written) != short_name(actual):
        yield f"the container runs the image {actual}, and the files name {written}"


def _variables(config: Mapping[str, Any]) -> dict[str, str]:
    return dict(entry.split("=", 1) for entry in config.get("Env") or () if "=" in entry)


def _without_own(labels: Mapping[str, str]) -> dict[str, str]:
    return {key: value for key, value in labels.items() if not key.startswith(_OWN_LABELS)}


def _entries(
    what: str, written: Mapping[str, str | None], actual: Mapping[str, str], of_image: Mapping[str, str]
) -> Iterator[str]:
    """Compare variables or labels. The container has those of its image, unless the files replace them."""
    wanted = {name: value for name, value in written.items() if value is not None}
    changed = sorted(name for name in wanted if name in actual and actual[name] != wanted[name])
    only_written = sorted(wanted.keys() - actual.keys())
    only_actual = sorted(name for name in actual if name not in wanted and actual[name] != of_image.get(name))
    if changed:
        yield f"these {what} have other values in the container: {listed(changed, _NAMES_SHOWN)}"
    if only_written:
        yield f"the container lacks these {what}: {listed(only_written, _NAMES_SHOWN)}"
    if only_actual:
        yield f"the files lack these {what} of the container: {listed(only_actual, _NAMES_SHOWN)}"


def _command(service: Model, image: Mapping[str, Any]) -> list[str]:
    """Return the entrypoint and the command that Docker would give a new container."""
    entrypoint, command = service.get("entrypoint"), service.get("command")
    if not entrypoint and not command:
        command = image.get("Cmd")
    if entrypoint is None:
        entrypoint = image.get("Entrypoint")
    return _words(entrypoint, command)


def _words(entrypoint: Sequence[str] | None, command: Sequence[str] | None) -> list[str]:
    if entrypoint == [""]:
        entrypoint = None
    return [*(entrypoint or ()), *(command or ())]


def _target(entry: Model) -> str:
    return posixpath.normpath(posixpath.join("/", entry["target"]))


def _mounts(
    container: Container, image: Mapping[str, Any], project: Project, service: Model
) -> Iterator[str]:
    anonymous = anonymous_volumes(container, service, image)
    actual = {each.target: each for each in container.mounts if each not in anonymous}
    for target, wanted in _written_mounts(project, service).items():
        mount = actual.pop(target, None)
        if mount is None:
            yield f"the container does not mount {_described(wanted)} at {target}"
        elif _described(mount) != _described(wanted):
            yield f"at {target}, the container has {_described(mount)}, and the files {_described(wanted)}"
    # The mounts of another service are compared with that service's own entries.
    if not service.get("volumes_from") and not service.get("use_api_socket"):
        for target, mount in sorted(actual.items()):
            yield f"the container mounts {_described(mount)} at {target}, and the files do not"


def _written_mounts(project: Project, service: Model) -> dict[str, Mount]:
    found = []
    for entry in service.get("volumes", ()):
        is_written = not Keys(entry, (), project.places).boolean("read_only")
        if entry["type"] == "bind":
            found.append(Mount(entry["source"], _target(entry), "", is_written))
        elif entry["type"] == "volume" and entry.get("source"):
            found.append(
                Mount("", _target(entry), docker_name(project, "volumes", entry["source"]), is_written)
            )
    for section, folder in (("configs", "/"), ("secrets", "/run/secrets")):
        for entry in service.get(section, ()):
            # Compose mounts a file, and copies any other content into the container.
            if file := project.model[section][entry["source"]].get("file"):
                target = posixpath.normpath(posixpath.join(folder, entry.get("target") or entry["source"]))
                found.append(Mount(file, target, "", is_written=False))
    return {each.target: each for each in found}


def _described(mount: Mount) -> str:
    return _source(mount) if mount.is_written else f"{_source(mount)} (read-only)"


def _source(mount: Mount) -> str:
    return f"the volume {mount.volume}" if mount.volume else os.path.realpath(mount.source)


def _networks(container: Container, project: Project, service: Model) -> Iterator[str]:
    if written_mode := service.get("network_mode"):
        mode = container.host_config.get("NetworkMode") or ""
        if ":" in written_mode and mode.startswith("container:"):
            return
        if mode != written_mode:
            yield f"the container has the network mode {mode}, and the files {written_mode}"
        return
    written = {
        docker_name(project, "networks", key): entry or {} for key, entry in service["networks"].items()
    }
    for name in sorted(container.networks.keys() - written.keys()):
        yield f"the container is on the network {name}, and the files do not put it there"
    for name, entry in written.items():
        if name not in container.networks:
            yield f"the container is not on the network {name}"
        elif lacking := set(entry.get("aliases") or ()).difference(
            container.networks[name].get("Aliases") or ()
        ):
            yield f"on the network {name}, the container lacks the alias {min(lacking)}"


def _ports(container: Container, service: Model) -> Iterator[str]:
    if service.get("network_mode") == "host":
        return
    written = set()
    for port in service.get("ports", ()):
        written.add(_port(port.get("host_ip"), port.get("published"), f"{port['target']}/{port['protocol']}"))
    actual: set[str] = set()
    for target, bindings in (container.host_config.get("PortBindings") or {}).items():
        actual.update(_port(each.get("HostIp"), each.get("HostPort"), target) for each in bindings or ())
    if only_actual := sorted(actual - written):
        yield f"the container publishes {listed(only_actual)}, and the files do not"
    if only_written := sorted(written - actual):
        yield f"the container does not publish {listed(only_written)}"


def _port(address: str | None, published: str | None, target: str) -> str:
    """Return a port in the short syntax, without the parts that say nothing."""
    parts = [each for each in (address, published) if each and each not in ("0", "0.0.0.0")]
    return ":".join([*parts, target])


def _settings(container: Container, image: Mapping[str, Any], keys: Keys) -> Iterator[str]:
    config, host = container.config, container.host_config
    #: By Compose's key: what the files ask for, and what the container has.
    pairs: dict[str, tuple[object, object]] = {
        "user": (str(keys.take("user", "")) or image.get("User") or "", config.get("User") or ""),
        "working_dir": (
            posixpath.normpath(keys.take("working_dir") or image.get("WorkingDir") or "/"),
            posixpath.normpath(config.get("WorkingDir") or "/"),
        ),
        "cap_add": (_capabilities(keys.take("cap_add")), _capabilities(host.get("CapAdd"))),
        "cap_drop": (_capabilities(keys.take("cap_drop")), _capabilities(host.get("CapDrop"))),
        "extra_hosts": (_hosts(keys.take("extra_hosts")), _hosts(host.get("ExtraHosts"))),
    }
    for key, name in _SWITCHES.items():
        pairs[key] = keys.boolean(key), bool(host.get(name))
    for key, actual in (("hostname", config.get("Hostname")), ("container_name", container.name)):
        pairs[key] = keys.take(key, actual), actual
    if "restart_policy" not in keys.section("deploy"):
        pairs["restart"] = keys.take("restart") or NO_RESTART, container.restart_policy
    # Docker keeps the names of CDI elsewhere.
    devices = {each["source"] for each in keys.take("devices", ()) if each["source"].startswith("/")}
    pairs["devices"] = sorted(devices), sorted({each["PathOnHost"] for each in host.get("Devices") or ()})
    memory = keys.section("deploy").section("resources").section("limits").size("memory") or keys.size(
        "mem_limit"
    )
    # An engine whose kernel cannot limit memory drops the limit.
    if host.get("Memory"):
        pairs["mem_limit"] = byte_count(memory or "0"), host["Memory"]
    for key, (written, actual) in pairs.items():
        if written != actual:
            yield f"{key} is {actual!r} in the container, and {written!r} in the files"

    actual_test = (config.get("Healthcheck") or {}).get("Test")
    if has_health_check(keys) and keys.section("healthcheck").take("test") != actual_test:
        yield "the container has another health check"


def _capabilities(names: Sequence[str] | None) -> list[str]:
    return sorted({name.upper().removeprefix("CAP_") for name in names or ()})


def _hosts(entries: Sequence[str] | None) -> list[str]:
    """Return the entries of `extra_hosts` as `NAME=ADDRESS`. Docker writes a colon instead."""
    return sorted({entry if "=" in entry else entry.replace(":", "=", 1) for entry in entries or ()})
