"""Loads the modules of a feature when it is first used, so that a daemon without it saves their memory."""

from __future__ import annotations

import asyncio
import importlib
import sys

#: The modules that are being imported. `sys.modules` cannot tell, because it lists a module before its import
#: is complete.
_loading: set[str] = set()


async def load_modules(*names: str) -> None:
    """Import modules in a thread. An import statement for them then does not hold up the event loop."""
    for name in names:
        if name not in sys.modules or name in _loading:
            _loading.add(name)
            await asyncio.to_thread(importlib.import_module, name)
            _loading.discard(name)
