"""Rewrites a valid file in the long syntax, with absolute paths, so that files can be merged."""

from __future__ import annotations

import os
import posixpath
import re
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

from h9s.api.stacks.stack_labels import STARTED
from h9s.compose.files import SOURCE, admitted
from h9s.compose.project import SECTIONS, FromVariable, KeyPath, Model, Places
from h9s.compose.reading import short_syntax as short
from h9s.compose.reading.document import InWorkingDirectory
from h9s.compose.reading.variables import PROJECT_NAME
from h9s.errors import InvalidError

_MAX_PORTS = 2000
#: Compose takes the values of `restart` for Swarm's conditions too.
_CONDITIONS = {"always": "any", "unless-stopped": "any", "no": "none"}
_REMOTE = re.compile(r"[a-z][a-z0-9+-]*://|git@|github\.com/")


class LongSyntax:
    """A rewriter for one file, whose paths are relative to `directory`."""

    def __init__(self, directory: Path, variables: Mapping[str, str], places: Places) -> None:
        self._warnings: list[str] = []
        #: The path of the value that is being rewritten, for warnings.
        self._at: KeyPath = ()
        self._directory = directory
        self._variables = variables
        self._places = places
        self._port_count = 0
        #: The functions that rewrite the whole value of a service's key.
        self._of_values: dict[str, Callable[[Any], Any]] = {
            "annotations": short.mapping,
            "build": self._build,
            "command": self._command,
            "depends_on": _dependencies,
            "deploy": _deploy,
            "entrypoint": self._command,
            "environment": self._resolved,
            "extends": lambda value: {"service": value} if isinstance(value, str) else value,
            "extra_hosts": short.hosts,
            "gpus": lambda value: [{"count": -1}] if value == "all" else value,
            "healthcheck": _health_check,
            "labels": short.mapping,
            "networks": lambda value: dict.fromkeys(value) if isinstance(value, list) else value,
            "sysctls": short.mapping,
        }
        #: The functions that rewrite one entry of a list. One entry may become several, or none.
        self._of_entries: dict[str, Callable[[Any], list[Any]]] = {
            "configs": _reference,
            "devices": lambda entry: [short.device(entry) if isinstance(entry, str) else entry],
            "dns": lambda entry: [entry] if entry else [],
            "dns_search": lambda entry: [entry.lower()],
            "env_file": self._env_file,
            "expose": self._exposed,
            "label_file": lambda entry: [self.path(entry)],
            "ports": self._ports,
            "post_start": self._hook,
            "pre_start": self._step,
            "pre_stop": self._hook,
            "secrets": _reference,
            "tmpfs": short.listed,
            "volumes": self._volume,
        }

    def rewrite(self, model: Model) -> list[str]:
        """Change the model in place, and return warnings. Raises InvalidError for a malformed entry."""
        for name, service in model.get("services", {}).items():
            for key, value in service.items():
                service[key] = self._value(("services", name, key), value)
        # The sections after `services` are `networks`, `volumes`, `configs` and `secrets`.
        for section in SECTIONS[1:]:
            entries = model.get(section, {})
            for name, entry in entries.items():
                entries[name] = self._checked((section, name), self._resource, entry or {})
        for name, volume in model.get("volumes", {}).items():
            options = volume.get("driver_opts") or {}
            if volume.get("driver") == "local" and options.get("o") == "bind" and options.get("device"):
                options["device"] = self._checked(("volumes", name), self._device, str(options["device"]))
        return self._warnings

    def path(self, text: str) -> str:
        """Return the absolute form of a path in the file."""
        return os.path.normpath(self._directory / SOURCE.get().expand_home(text))

    def _device(self, text: str) -> str:
        """Return the absolute path of the folder that a volume binds with `driver_opts.device`."""
        if text.startswith("/"):
            return text
        self._warn(
            f"{self.path(text)} has to exist on a node: to copy it, mount {text} in the service itself"
        )
        return self.path(text)

    def _value(self, path: KeyPath, value: Any) -> Any:
        key = str(path[-1])
        if key in self._of_values:
            return self._checked(path, self._of_values[key], value)
        if key in self._of_entries:
            entries = enumerate(short.listed(value))
            return [e for i, one in entries for e in self._checked((*path, i), self._of_entries[key], one)]
        return value

    def _checked(self, path: KeyPath, rewrite: Callable[[Any], Any], value: Any) -> Any:
        """Return `rewrite(value)`. Its warnings and errors are reported at `path`."""
        self._at = path
        try:
            return rewrite(value)
        except ValueError as error:
            raise self._places.error(path, str(error)) from error
        except InvalidError as error:
            raise self._places.error(path, error.message) from error

    def _warn(self, message: str) -> None:
        self._warnings.append(self._places.describe(self._at, message))

    def _command(self, value: Any) -> Any:
        words = short.command(value, self._warn)
        return _marked_words(words, value.written) if isinstance(value, FromVariable) else words

    def _hook(self, entry: Model) -> list[Model]:
        return [entry | {"command": self._command(entry.get("command"))}]

    def _step(self, entry: Model) -> list[Model]:
        keys = [key for key in ("command", "entrypoint", "environment") if key in entry]
        return [entry | {key: self._of_values[key](entry[key]) for key in keys}]

    def _resolved(self, value: Any) -> dict[str, str | None]:
        """Return variables as a mapping. A name without a value gets the value of the project's variable."""
        if isinstance(value, dict):
            marked = {name for name, item in value.items() if isinstance(item, FromVariable)}
        else:
            marked = {entry.partition("=")[0] for entry in value if isinstance(entry, FromVariable)}
        resolved: dict[str, str | None] = {}
        for name, written in short.mapping(value).items():
            item = self._variables.get(name) if written is None else written
            is_passed_on = written is None and name != PROJECT_NAME
            resolved[name] = FromVariable(item) if item and (is_passed_on or name in marked) else item
        return resolved

    def _build(self, value: Any) -> Model:
        build: Model = {"context": value} if isinstance(value, str) else _with_labels(value)
        if "context" in build and not _REMOTE.match(build["context"]):
            build["context"] = self.path(build["context"])
        if "args" in build:
            build["args"] = self._resolved(build["args"])
        if "extra_hosts" in build:
            build["extra_hosts"] = short.hosts(build["extra_hosts"])
        return build | {
            key: short.mapping(build[key]) for key in ("ssh", "additional_contexts") if key in build
        }

    def _ports(self, entry: Any) -> list[Model]:
        ports = short.ports(entry)
        self._port_count += len(ports)
        if self._port_count > _MAX_PORTS:
            raise ValueError(
                f"a file can have at most {_MAX_PORTS} ports; network_mode: host opens all ports"
            )
        return ports

    def _exposed(self, entry: Any) -> list[str]:
        outside, _, port = str(entry).rpartition(":")
        if outside:
            self._warn(f"only {port} is used: to publish it, move the entry to ports")
        return [port]

    def _env_file(self, entry: Any) -> list[Model]:
        long = {"path": entry} if isinstance(entry, str) else entry
        return [{**long, "path": admitted(self.path(long["path"]))}]

    def _volume(self, entry: Any) -> list[Model]:
        long = short.volume(entry, self._warn) if isinstance(entry, str) else entry
        if not long.get("target"):
            raise ValueError("a volume needs a target")
        long["target"] = posixpath.normpath(long["target"])
        if long["type"] == "bind":
            if not (written := long.get("source")):
                raise ValueError("a bind needs a source")
            long["source"] = self.path(written)
            # An absolute path means a file of a node. Any other path means the user's own files, and is
            # marked as `local`. So is one that was written with `${PWD}`, although it is absolute by now.
            began_with_pwd = any(isinstance(text, InWorkingDirectory) for text in (entry, written))
            if written[0] != "/" or began_with_pwd:
                long["local"] = "home" if written[0] == "~" else True
                # This raises InvalidError if the project may not use the path.
                admitted(long["source"])
        return [long]

    def _resource(self, entry: Model) -> Model:
        """Return a top-level network, volume, config or secret in the long syntax."""
        # `external: {name: NAME}` is the old form of `external: true` with `name: NAME`.
        if isinstance(external := entry.get("external"), dict):
            entry |= {**external, "external": True}
        if "file" in entry:
            entry["file"] = admitted(self.path(entry["file"]))
        if "environment" in entry and entry["environment"] in self._variables:
            entry["environment_value"] = FromVariable(self._variables[entry["environment"]])
        return _with_labels(entry)


def _marked_words(words: list[str], written: str) -> list[str]:
    """Return the words of a command, with those marked that may have come from a variable.

    A value can have spaces and quotes, so it can become several words. Only the words before the first
    variable and after the last one are certain to be the file's own.
    """
    try:
        written_words = short.command(written, lambda _: None)
    except ValueError:
        written_words = []
    start = _equal_words(words, written_words)
    end = len(words) - _equal_words(words[start:][::-1], written_words[::-1])
    return [*words[:start], *map(FromVariable, words[start:end]), *words[end:]]


def _equal_words(words: list[str], written_words: list[str]) -> int:
    """Return how many words at the start are the same in both lists."""
    count = 0
    for word, written_word in zip(words, written_words, strict=False):
        if word != written_word:
            break
        count += 1
    return count


def _with_labels(value: Model | None) -> Model:
    value = value or {}
    return value | ({"labels": short.mapping(value["labels"])} if "labels" in value else {})


def _deploy(value: Model | None) -> Model:
    policy = (value or {}).get("restart_policy", {})
    if policy.get("condition") in _CONDITIONS:
        policy["condition"] = _CONDITIONS[policy["condition"]]
    return _with_labels(value)


def _dependencies(value: Model | list[str]) -> Model:
    return (
        {name: {"condition": STARTED, "required": True} for name in value}
        if isinstance(value, list)
        else value
    )


def _health_check(value: Model) -> Model:
    return value | ({"test": ["CMD-SHELL", value["test"]]} if isinstance(value.get("test"), str) else {})


def _reference(entry: Any) -> list[Model]:
    if isinstance(entry, dict) and "source" not in entry:
        raise ValueError("it needs a source")
    return [{"source": entry} if isinstance(entry, str) else entry]
