"""Finds NVIDIA's GPUs in the specifications of the Container Device Interface.

A GPU that comes through CDI is part of the container's configuration. One that NVIDIA's hook adds is unknown
to systemd, which takes the GPU away at `systemctl daemon-reload` if systemd manages the container's cgroup.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

KIND = "nvidia.com/gpu"
GENERATE = "nvidia-ctk cdi generate --output=/etc/cdi/nvidia.yaml"
#: A specification is written in YAML or JSON. These two patterns match either form.
_IS_OF_KIND = re.compile(rf"""\bkind["']?\s*:\s*["']?{re.escape(KIND)}(?![\w.-])""")
_NAME = re.compile(r"""\bname["']?\s*:\s*["']?(GPU-[\w-]+)""")


def described_gpus(folders: Iterable[str]) -> set[str]:
    """Return the UUIDs that are names of devices in the specifications in these folders. The call blocks."""
    found: set[str] = set()
    for folder in map(Path, folders):
        for file in (*folder.glob("*.yaml"), *folder.glob("*.json")):
            # A file may vanish meanwhile: NVIDIA's service replaces its file when the driver changes.
            with suppress(FileNotFoundError):
                text = file.read_text(encoding="utf-8", errors="replace")
                if _IS_OF_KIND.search(text):
                    found.update(_NAME.findall(text))
    return found
