"""What the controllers that create pods do about refusals: word them alike each time, and retry when a
missing service account appears."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable
from typing import Any

from h9s._pb import config_pb2
from h9s.client.informer import Collection, Index, Key, key_of
from h9s.controllers.controller import Watch
from h9s.errors import H9sError

#: The pod's name at the start of a refusal, and that name without its random suffix.
_REFUSED_POD = re.compile(r"""(?:Pod|pods) ["'](?P<name>(?P<prefix>[^"']+-)[a-z0-9]+)["']""")


def stable_message(error: H9sError) -> str:
    """Why a pod with a generated name was refused, with its generateName in place of the name.

    Each attempt has another name. Without it, repeats count up one event and leave the status as it is.
    """
    found = _REFUSED_POD.match(error.message)
    return error.message.replace(found["name"], found["prefix"]) if found else error.message


def watch_service_accounts(
    accounts: Collection[config_pb2.ServiceAccount],
    by_namespace: Index[Any, str],
    is_short: Callable[[Any], bool],
) -> Watch[Key]:
    """Enqueues the workloads in a new service account's namespace that lack pods."""

    def keys(old: config_pb2.ServiceAccount | None, new: config_pb2.ServiceAccount | None) -> Iterable[Key]:
        if old is not None or new is None:
            return ()
        return [key_of(each) for each in by_namespace.get(new.metadata.namespace) if is_short(each)]

    return Watch(accounts, keys)
