"""The symbolic links through which collectors find the logs of containers, named as a kubelet names them.

    containers/POD_NAMESPACE_CONTAINER-ID.log -> pods/NAMESPACE_POD_UID/CONTAINER/ATTEMPT.log -> the log

Other nodes and clusters may use the same directory. So a node records its links before it makes them, and
removes only those that still have the recorded target.
"""

from __future__ import annotations

import hashlib
import os
import re
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

from h9s.files.checkpoint import json_checkpoint
from h9s.kubelet.runtime.observed import ObservedContainer, PodIdentity

_NAME_MAX = 255
_ID = re.compile(r"[0-9a-f]{64}")


def links_of(log_dir: Path, pod: PodIdentity, container: ObservedContainer, log: Path) -> dict[str, str]:
    """Return the targets of a container's two links, by their paths."""
    # Collectors accept only 64 hexadecimal digits, which the ids of the process runtime are not.
    digits = (
        container.id if _ID.fullmatch(container.id) else hashlib.sha256(container.id.encode()).hexdigest()
    )
    folder = _fitted(f"{pod.namespace}_", pod.name, f"_{pod.uid}")
    by_pod = log_dir / "pods" / folder / container.name / f"{container.attempt}.log"
    flat = log_dir / "containers" / _fitted("", pod.name, f"_{pod.namespace}_{container.name}-{digits}.log")
    return {str(by_pod): str(log), str(flat): str(by_pod)}


def _fitted(before: str, pod_name: str, after: str) -> str:
    """Join the parts to a file name that is not too long. Only the pod's name is cut, so that the rest stays
    unique and can be parsed."""
    return before + pod_name[: _NAME_MAX - len(before) - len(after)].rstrip("-.") + after


class LinkFiles:
    """The links of one node. The methods block, and are for one thread at a time."""

    def __init__(self, data_dir: Path) -> None:
        self._record = json_checkpoint(data_dir / "log-links.json", dict[str, str], sync="nothing")
        #: The target of each link in the record on disk.
        self._recorded = self._record.load() or {}
        #: The target of each link that this process has made.
        self._made: dict[str, str] = {}

    @property
    def has_links(self) -> bool:
        """Whether any links are recorded."""
        return bool(self._recorded)

    def update(self, wanted: Mapping[str, str], *, mend: bool = False) -> None:
        """Make these links, and remove all others. With `mend`, also check those that were made before.
        Raises the first OSError, after it has done all that it can."""
        problems = []
        recorded = dict(wanted)
        for link, target in self._recorded.items():
            if wanted.get(link) != target:
                self._made.pop(link, None)
                try:
                    _remove(Path(link), target)
                except OSError as error:
                    problems.append(error)
                    recorded.setdefault(link, target)
        if recorded != self._recorded:
            self._record.save(recorded)
            self._recorded = recorded
        for link, target in wanted.items():
            if mend or link not in self._made:
                try:
                    _make(Path(link), target)
                    self._made[link] = target
                except OSError as error:
                    problems.append(error)
        if problems:
            raise problems[0]


def remove_all_links(data_dir: Path, log_dir: Path | None) -> None:
    """Remove a node's links, and the two directories unless others have links there. Raises OSError."""
    LinkFiles(data_dir).update({})
    if log_dir is None:
        return
    for folder in (log_dir / "containers", log_dir / "pods"):
        with suppress(OSError):
            folder.rmdir()


def _make(link: Path, target: str) -> None:
    """Make a link, unless something has this name already."""
    if not os.path.lexists(link):
        link.parent.mkdir(parents=True, exist_ok=True)
        link.symlink_to(target)


def _remove(link: Path, target: str) -> None:
    if link.is_symlink() and str(link.readlink()) == target:
        link.unlink(missing_ok=True)
    # A link below `pods` has folders of its own, for the container and the pod. It is recognized by its name,
    # which has no underscore.
    if "_" not in link.name:
        # The folders stay while they contain other links.
        with suppress(OSError):
            link.parent.rmdir()
            link.parent.parent.rmdir()
