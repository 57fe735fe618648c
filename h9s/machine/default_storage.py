"""The setting `defaultStorage`: makes a built-in class the cluster's one default.

A server applies each value once, and notes that in a file. So a restart of the server does not undo a later
choice that was made by hand or on another server.
"""

from __future__ import annotations

import asyncio
import logging
from functools import partial

from h9s._pb.volumes_pb2 import StorageClass
from h9s.api.volumes import replication, storage
from h9s.client import Client, operations
from h9s.clock import SystemClock
from h9s.config import ClientConfig
from h9s.errors import H9sError, RefusedError
from h9s.files.durable import replace_file
from h9s.kubelet.replication import support
from h9s.machine.pace import await_on_this_machine
from h9s.machine.server_calls import open_client
from h9s.machine_parts.layout import Layout
from h9s.machine_parts.settings import MachineSettings

logger = logging.getLogger(__name__)

_RETRY_SECONDS = 1.0


def require_possible(settings: MachineSettings) -> None:
    """Raise RefusedError if this server runs pods, and could not keep their default volumes. The call
    blocks."""
    if settings.default_storage == replication.CLASS and settings.worker and (problem := support.problem()):
        raise RefusedError(f"--default-storage: this machine cannot store replicated volumes: {problem}")


def is_pending(name: str, layout: Layout) -> bool:
    """Return whether this value of the setting has yet to be applied."""
    note = layout.default_storage_note
    return bool(name) and not (note.exists() and note.read_bytes() == name.encode())


async def apply_now(name: str, layout: Layout) -> None:
    """Make this class the default while a command waits. Raises TimeoutExpiredError with what is missing."""
    async with open_client(ClientConfig.load(layout.admin_config), clock=SystemClock(), name="h9s") as admin:
        await await_on_this_machine(
            partial(_apply, admin, name, layout), what=f"making {name} the default class"
        )


async def apply_once(admin: Client, name: str, layout: Layout) -> None:
    """Make this class the default if that is pending, and keep trying until it is done. The machine
    controller runs this in the background."""
    last_warning = ""
    while is_pending(name, layout) and (missing := await _apply(admin, name, layout)):
        if missing != last_warning:
            logger.warning("%s is not the default class yet: waiting for %s", name, missing)
        last_warning = missing
        await asyncio.sleep(_RETRY_SECONDS)


async def _apply(admin: Client, name: str, layout: Layout) -> str:
    """Change all classes in one commit. Returns what is missing, or ""."""
    try:
        classes = {each.metadata.name: each for each in (await admin.list(StorageClass)).items}
        own = classes.get(replication.CLASS)
        if name == replication.CLASS and own is not None and own.provisioner != replication.PROVISIONER:
            return f"your own StorageClass {name} to be deleted, so that the built-in one gets its name"
        # Wait for local-path too. It is created as the default, so a later creation would give two defaults.
        if absent := {name, storage.LOCAL_PATH_CLASS} - classes.keys():
            return f"the StorageClass {min(absent)}"
        changes = []
        for other, each in classes.items():
            is_default = each.metadata.annotations.get(storage.IS_DEFAULT_CLASS) == "true"
            should_be_default = other == name
            if is_default != should_be_default:
                each.metadata.annotations[storage.IS_DEFAULT_CLASS] = "true" if should_be_default else "false"
                changes.append(operations.update(each))
        if changes:
            await admin.commit(changes)
        replace_file(layout.default_storage_note, name.encode(), mode=0o644)
    except (H9sError, OSError) as error:
        return f"this error to clear: {error}"
    return ""
