"""The resourceVersions of the REST API.

Kubernetes' clients resume a watch from the resourceVersion of the last event that they have read. So each
event needs its own, but one transaction of h9s changes many objects at one revision. Therefore a REST
resourceVersion is the revision followed by eight digits, the object's position within that revision. The
position is a hash of the object's name, so every gateway computes the same.

A *plain revision* is a revision without these eight digits, as howbectl prints it.

Two names of one transaction share a position with a chance of 1 in 10⁸, and a watch that breaks exactly
between them would miss the second.
"""

from __future__ import annotations

import zlib

_POSITIONS = 10**8
#: The position that comes after all objects of a revision.
_END = _POSITIONS - 1
#: A number up to this far beyond the latest revision is a plain revision that has not come yet.
_AHEAD = 10**5


def of_object(revision: int, namespace: str, name: str) -> int:
    """Return the resourceVersion of an object that was written at `revision`."""
    return revision * _POSITIONS + zlib.crc32(f"{namespace}/{name}".encode()) % _END


def of_collection(revision: int) -> int:
    """Return the resourceVersion of a list or bookmark that includes all changes of `revision`."""
    return revision * _POSITIONS + _END


def normalized(version: int) -> int:
    """Return a positive number as a REST resourceVersion.

    A number that is too small to be one is taken for a plain revision. A larger one may be that too: see
    `is_plain_revision`.
    """
    return version if version >= _POSITIONS else of_collection(version)


def is_plain_revision(number: int, *, latest: int) -> bool:
    """Return whether a number is a plain revision in a cluster whose revision is `latest`.

    A restore raises the revision so much that no fixed limit tells the two kinds of numbers apart. So a
    number up to about `latest` counts as a plain revision. Read as a REST resourceVersion, it would belong to
    a revision that was compacted long ago.
    """
    return number < max(_POSITIONS, latest + _AHEAD)


def revision_of(version: int) -> int:
    """Return the revision that a REST resourceVersion belongs to."""
    return version // _POSITIONS


def last_complete_revision(version: int) -> int:
    """Return the last revision that a watcher has read completely when it is at this REST resourceVersion."""
    # That is the version's own revision at the position `_END`, and otherwise the revision before.
    return (version + 1) // _POSITIONS - 1


def object_revision(version: int, namespace: str, name: str) -> int:
    """Return the revision in an object's resourceVersion of either API: a manifest that kubectl printed may
    be given to howbectl, and the other way round."""
    # It is a REST resourceVersion if its position matches the object's name, and otherwise a plain revision.
    revision = revision_of(version)
    return revision if revision and version == of_object(revision, namespace, name) else version
