"""Creates the ClusterNetwork, the system namespaces and the system's PriorityClasses of a new cluster, and
completes those of an upgraded one.

The *permanent* objects are the system namespaces and PriorityClasses, which cannot be deleted.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Sequence

from h9s._pb import core_pb2, network_pb2
from h9s.api.kinds import ApiObject, kind_of
from h9s.api.objects import object_key
from h9s.api.scheduling.priorities import SYSTEM_CLASSES
from h9s.apiserver.admission.priority import system_class
from h9s.apiserver.commit.committer import Committer
from h9s.apiserver.commit.object_metadata import FIRST_NAMESPACES, SYSTEM_NAMESPACES
from h9s.apiserver.system_objects.old_formats import NetworkLists
from h9s.client import operations
from h9s.concurrency.periods import sleep_until_next
from h9s.errors import AlreadyExistsError, H9sError
from h9s.store.protocol import Store

logger = logging.getLogger(__name__)

#: How often a starting replica checks whether the system objects exist.
_LOOK_SECONDS = 0.05
#: How often the objects of an earlier release are checked.
_UPGRADE_LOOK_SECONDS = 2.0


async def create_system_objects(
    store: Store, committer: Committer, *, network: network_pb2.ClusterNetwork
) -> None:
    """Return once this replica sees the network and the first namespaces. Create them if this replica leads.

    The network comes first: objects in the namespaces need it.
    """
    wanted: list[ApiObject] = [network, *(_namespace(name) for name in FIRST_NAMESPACES)]
    while missing := _missing(store, wanted):
        leads = store.leadership().ready
        if not (leads and await _create(missing[0], committer)):
            await asyncio.sleep(_LOOK_SECONDS)


async def create_permanent_objects(store: Store, committer: Committer) -> None:
    """Create the system namespaces and PriorityClasses that are missing, if this replica leads. Those of
    users stay as they are."""
    if store.leadership().ready:
        for each in _missing(
            store, [*map(_namespace, SYSTEM_NAMESPACES), *map(system_class, SYSTEM_CLASSES)]
        ):
            await _create(each, committer)


async def keep_permanent_objects(store: Store, committer: Committer) -> None:
    """Repair what an earlier release has stored, until cancelled. That release may have begun to delete a
    permanent object, which is created again once it is gone. Its confined namespaces also lack the list of
    the shared networks that they use."""
    network_lists = NetworkLists(store, committer)
    while True:
        await sleep_until_next(_UPGRADE_LOOK_SECONDS)
        await create_permanent_objects(store, committer)
        await network_lists.add_missing()


def _namespace(name: str) -> core_pb2.Namespace:
    namespace = core_pb2.Namespace()
    namespace.metadata.name = name
    return namespace


def _missing(store: Store, wanted: Sequence[ApiObject]) -> list[ApiObject]:
    view = store.view()
    return [each for each in wanted if view.get(object_key(kind_of(each), "", each.metadata.name)) is None]


async def _create(message: ApiObject, committer: Committer) -> bool:
    """Create the object, and return whether it exists now."""
    what = f"{kind_of(message).singular} {message.metadata.name}"
    try:
        await committer.commit_own(operations.create(message))
    except AlreadyExistsError:
        return True
    except H9sError as error:
        logger.warning("cannot create %s yet: %s", what, error.message)
        return False
    logger.info("created %s", what)
    return True
