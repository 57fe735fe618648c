"""Which releases of h9s may run in one cluster: this one and the previous one. Pure.

No code supports running servers or nodes of an older release. They are refused or reported instead:

- An upgrade that would skip a release does not start (`machine/upgrade/skipped_releases.py`).
- Replicas do not connect to an older replica (`raft/members/feature_levels.py`).
- An older node gets no new pods, and its diagnosis says why (`placement/filters.py`, `diagnosis/nodes.py`).

The rule is only about what runs. What any release has stored still opens, and its clients keep working.

The installer imports this module before any library is installed.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from h9s._pb.core_pb2 import Node

#: The version and the feature level of the previous release.
PREVIOUS_VERSION = "0.4.0"
PREVIOUS_LEVEL = 15
#: What to tell somebody who is about to skip a release.
HOW_TO_GO_ON = f"First upgrade every machine to h9s {PREVIOUS_VERSION}, and then to this version"

_MAJOR_AND_MINOR = re.compile(r"v?(\d{1,9})\.(\d{1,9})")
_VERSION = re.compile(r"v?(?P<numbers>\d{1,9}(?:\.\d{1,9})+)(?P<early>a|b|rc|\.dev)?")


def is_too_old(version: str) -> bool:
    """Return whether a version, such as `0.3.0`, `v0.3.0` or `0.3.0-5f1c0d9e`, is older than the previous
    release.

    A text without a version number is not too old: a source tree that was never installed has no number.
    """
    given = _numbers(version)
    previous = _numbers(PREVIOUS_VERSION)
    return bool(given) and given < previous


def version_order(version: str) -> tuple[tuple[int, ...], bool] | tuple[()]:
    """Return a key that sorts later versions last, and `0.5.0rc1` before `0.5.0`. It is empty for a text
    without a version number."""
    match = _VERSION.match(version)
    if match is None:
        return ()
    return tuple(map(int, match["numbers"].split("."))), match["early"] is None


def node_problem(node: Node) -> str:
    """Return why the node's version is not supported, or "". The text has no subject: "runs h9s ..."."""
    version = node.status.node_info.kubelet_version
    if not is_too_old(version):
        return ""
    return f"runs h9s {version.removeprefix('v')}, but this cluster needs {PREVIOUS_VERSION} or later"


def _numbers(version: str) -> tuple[int, ...]:
    """Return the major and the minor number of a version, or () if the text does not begin with them."""
    match = _MAJOR_AND_MINOR.match(version)
    return (int(match[1]), int(match[2])) if match else ()
