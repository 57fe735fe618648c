"""docs/reference/settings.md. The files' settings are described by the comments of their messages."""

from __future__ import annotations

import re
import tomllib
from collections.abc import Iterator

from google.protobuf.descriptor import Descriptor

from h9s._pb.apiserver_pb2 import ApiserverConfiguration
from h9s._pb.machine_pb2 import MachineConfiguration
from tools.reference.markdown import document, plain, table
from tools.reference.programs import command_in, sections
from tools.reference.sources import ROOT, commented

_HEAD = """\
# Settings

Most clusters need only the [settings of a machine](#settings-of-a-machine), from which `h9s server` and `h9s
agent` derive the rest. The configuration of an apiserver and the options of the daemons are for those who
[start the processes themselves](../installing.md).

## Settings of a machine

The file is `/etc/h9s/config.yaml`, and every setting is optional. The [options](commands.md#h9s-server) of
`h9s server` and `h9s agent` are saved there. Paths are relative to the file. After a change, run `systemctl
reload h9s`.
"""
_APISERVER = """\
## Configuration of an apiserver

This is the YAML file of `howbe-apiserver --config`. Addresses have the form `host:port`, and paths are
relative to the file.
"""
_AUDIT = """\
### The audit log

The settings `audit.*` above are for the [audit log](../security.md#audit-log). This is one of its lines:

```json
{"time":"2026-03-02T09:14:07.741Z","user":"alice","role":"h9s:user","groups":["shop"],\
"gateway":"m1","source":"10.0.0.7","outcome":"OK","revision":1841,"verb":"patch","apiGroup":"apps",\
"resource":"deployments","namespace":"shop","name":"web"}
```

`outcome` is `OK` or the error's reason; after `Unavailable`, a write may have been carried out. Where they
apply, a line also has `message` (why it was refused), `impersonator`, `userAgent`, `subresource`, `path`,
`method`, `dryRun`, `replayed` (the answer to a retry), `history`, `metadataOnly`, and the `annotations` of
policies and webhooks.
"""
#: Names, who reads them, and their meaning.
VARIABLES = (
    (("H9S_CONFIG",), "howbectl", "Its configuration file, unless `--config` names one."),
    (("H9S_WEBHOOK",), "howbectl notify", "The URL of the webhook."),
    (("KUBE_EDITOR", "VISUAL", "EDITOR"), "howbectl edit", "The editor."),
    (("COMPOSE_FILE",), "howbectl stack deploy", "The Compose files, unless `-c` names them."),
    (("H9S_TOKEN",), "h9s server, h9s agent", "The token to join with, unless `--token-file` is given."),
    (("KUBECONFIG",), "h9s up, h9s server", "The files of which one gets the cluster's context."),
    (("DOCKER_HOST",), "h9s, howbelet", "The address of the Docker Engine."),
    (
        ("DOCKER_*", "HTTP_PROXY", "HTTPS_PROXY", "ALL_PROXY", "NO_PROXY"),
        "h9s server, h9s agent",
        "`--install` saves them for the service.",
    ),
    (("H9S_LOG_LEVEL",), "all daemons", "debug, info (the default), warning or error."),
    (("H9S_JOIN_TOKEN",), "howbelet", "The token to join with."),
    (("H9S_LOG_DIR",), "howbelet", "As `--log-dir`."),
    (("H9S_IMAGE_GC_SCOPE",), "howbelet", "As `--image-gc-scope`."),
)


def page() -> str:
    """The text."""
    variables = (("`" + "`, `".join(names) + "`", reader, meaning) for names, reader, meaning in VARIABLES)
    return document(
        _HEAD,
        table(("setting", "type", "meaning"), _settings(MachineConfiguration.DESCRIPTOR)),
        "## Environment variables",
        table(("variable", "read by", "meaning"), variables),
        _APISERVER,
        table(("setting", "type", "meaning"), _settings(ApiserverConfiguration.DESCRIPTOR)),
        _AUDIT,
        *_daemons(),
    )


def _daemons() -> Iterator[str]:
    scripts = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))["project"]["scripts"]
    for name, entry in scripts.items():
        if name not in ("howbectl", "h9s"):
            yield from sections(command_in(entry.partition(":")[0]), name)


def _settings(message: Descriptor, prefix: str = "") -> Iterator[tuple[str, str, str]]:
    source = (ROOT / "proto" / message.file.name).read_text(encoding="utf-8")
    body = source.partition(f"\nmessage {message.name} {{\n")[2].partition("\n}")[0]
    for comment, line in commented(body, "//", r"(?:optional |repeated )?(map<.*>|\S+) (\w+) = \d"):
        field = message.fields_by_name[line[2]]
        path = prefix + field.json_name
        if line[1].startswith("map<"):
            yield f"`{path}`", "mapping", plain(comment)
        elif field.message_type is not None:
            yield f"`{path}`", "list" if field.is_repeated else "mapping", plain(comment)
            yield from _settings(field.message_type, f"{path}{'[]' * field.is_repeated}.")
        else:
            single = {"string": "text", "bool": "true or false"}.get(
                line[1], re.sub(r"int\d+", "number", line[1])
            )
            yield f"`{path}`", "list" if field.is_repeated else single, plain(comment)
