"""`h9s follow-upgrade-order`: started when `h9s upgrade --all` names this machine."""

from __future__ import annotations

import asyncio
from pathlib import Path
from tempfile import TemporaryDirectory

import click

from h9s.errors import H9sError, NotFoundError
from h9s.machine.upgrade.machine import MachineUpgrade, load_upgrade
from h9s.machine.upgrade.upgrade_request import Answer, UpgradeRequest, fetch_wheel, read_request, send_answer


@click.command()
def command() -> None:
    """Upgrade this machine to the wheel named in the cluster's upgrade order, and report the result."""
    upgrade = load_upgrade()
    request = asyncio.run(_begin(upgrade))
    try:
        with TemporaryDirectory() as folder:
            wheel = Path(folder, Path(request.file).name)
            wheel.write_bytes(asyncio.run(_fetch(upgrade, request)))
            name = upgrade.install(str(wheel))
        upgrade.switch(name)
        upgrade.remove_old()
    except Exception as error:
        message = error.message if isinstance(error, H9sError) else f"{type(error).__name__}: {error}"
        asyncio.run(_finish(upgrade, request, message))
        raise
    asyncio.run(_finish(upgrade, request, ""))


async def _begin(upgrade: MachineUpgrade) -> UpgradeRequest:
    async with upgrade.client() as client:
        request = await read_request(client)
        if request is None:
            raise NotFoundError("the upgrade order no longer exists")
        await send_answer(client, request, Answer())
        return request


async def _fetch(upgrade: MachineUpgrade, request: UpgradeRequest) -> bytes:
    async with upgrade.client() as client:
        return await fetch_wheel(client, request)


async def _finish(upgrade: MachineUpgrade, request: UpgradeRequest, error: str) -> None:
    async with upgrade.client() as client:
        await send_answer(client, request, Answer(is_finished=True, error=error))
