"""Keeps a confined namespace off the shared networks that are not listed for it. Pure.

The *list* is an annotation of the namespace, with the names of the networks that its pods may join.
`api/stacks/shared_networks.py` has the rule.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator

from h9s._pb.meta_pb2 import ObjectMeta
from h9s.api.objects import decode
from h9s.api.stacks.shared_networks import (
    JOINING_KINDS,
    NO_SHARED_NETWORKS,
    SHARED_NETWORKS,
    lacks_list,
    listed_networks,
    networks_in_use,
)
from h9s.api.stacks.stack_names import SHARED_NETWORK
from h9s.apiserver.commit.read_write_set import ReadWriteSet
from h9s.errors import FieldError

_NETWORK_NAME = re.compile(r"[\w.-]{1,255}", re.ASCII)
#: The most missing networks that one message names.
_MAX_NAMED = 20


def annotation_errors(namespace: ObjectMeta) -> Iterator[FieldError]:
    """Yield an error for the first entry of the list that cannot be the name of a network."""
    for name in listed_networks(namespace):
        if not _NETWORK_NAME.fullmatch(name):
            yield FieldError(
                f"metadata.annotations[{SHARED_NETWORKS}]",
                f"Invalid value: {name[:80]!r}: must be names of networks, separated by commas",
            )
            return


def keep_list(new: ObjectMeta, old: ObjectMeta) -> str:
    """Give a confined namespace that is written without a list its old list, or an empty one, in place.

    A manifest or a revision from before the upgrade has no list, and must not cut off running pods. Return a
    warning if the old list was put back and is not empty, and otherwise ""."""
    new.annotations.pop(NO_SHARED_NETWORKS, None)
    if not lacks_list(new):
        return ""
    if lacks_list(old):
        # The previous release has confined this namespace. An empty list would cut off its pods.
        return ""
    if not listed_networks(old):
        new.annotations[NO_SHARED_NETWORKS] = "true"
        return ""
    new.annotations[SHARED_NETWORKS] = old.annotations[SHARED_NETWORKS]
    return (
        f"the annotation {SHARED_NETWORKS} stays as it is while the namespace is confined: to empty the list,"
        f" run `howbectl annotate namespace {new.name} --overwrite {SHARED_NETWORKS}=`"
    )


def stored_networks(keys: ReadWriteSet, namespace: str) -> list[str]:
    """Return the shared networks that the stored pods and workloads of a namespace use."""
    # Only objects whose stored bytes contain this text are decoded.
    mark = SHARED_NETWORK.encode()
    return networks_in_use(
        decode(kind, value, mod_revision=0)
        for kind in JOINING_KINDS
        for _, value in keys.scan_unguarded(kind, namespace)
        if mark in value
    )


def not_listed(namespace: str, listed: Collection[str], missing: Collection[str]) -> str:
    """Return the text that names the missing networks, and the command that adds them to the list."""
    named = sorted(missing)[:_MAX_NAMED]
    subject = f"the shared network {named[0]} is"
    if len(named) > 1:
        subject = f"the shared networks {', '.join(named)} are"
    return (
        f"{subject} not listed for this namespace: an administrator can allow that with `howbectl annotate"
        f" namespace {namespace} --overwrite {SHARED_NETWORKS}={','.join([*listed, *named])}`"
    )
