"""Runs nft commands through libnftables, without a process for each change.

The library is loaded with ctypes and stays open. Changing one element then takes well under a millisecond,
while starting `nft` takes 5 ms.
"""

from __future__ import annotations

import ctypes
import json
import threading
from typing import Any

from h9s.errors import H9sError

_LIBRARY = "libnftables.so.1"
_JSON_OUTPUT = 1 << 4
_TERSE_OUTPUT = 1 << 11
#: The library has state that all contexts share. For example, it lists sets with strtok(3), and aborts the
#: process if two threads do that at once.
_LOCK = threading.Lock()


class NftablesError(H9sError):
    """The library is missing, or a transaction failed; then nothing of it was applied."""


class Nftables:
    """A libnftables context in the network namespace of the thread that creates it.

    Any thread may use it. Calls block, one at a time in the whole process, and release the GIL meanwhile.
    """

    def __init__(self) -> None:
        """Create the context. Raises NftablesError if the library is missing."""
        library = _load()
        self._library = library
        with _LOCK:
            self._handle: int | None = library.nft_ctx_new(0)
        if not self._handle:
            raise NftablesError("libnftables cannot be used here")
        library.nft_ctx_buffer_output(self._handle)
        library.nft_ctx_buffer_error(self._handle)

    def run(self, commands: str) -> str:
        """Run nft commands as one transaction. Returns their output. Raises NftablesError."""
        with _LOCK:
            return self._run(commands)

    def check(self, commands: str) -> None:
        """Check whether library and kernel accept these commands. Raises NftablesError."""
        with _LOCK:
            self._library.nft_ctx_set_dry_run(self._handle, True)
            try:
                self._run(commands)
            finally:
                self._library.nft_ctx_set_dry_run(self._handle, False)

    def list_json(self, command: str, *, terse: bool = False) -> list[dict[str, Any]]:
        """Return what a `list` command finds, as nft's JSON objects (`{"map": {...}}`).

        With `terse`, the elements of sets and maps are left out. Raises NftablesError.
        """
        with _LOCK:
            self._library.nft_ctx_output_set_flags(
                self._handle, _JSON_OUTPUT | (_TERSE_OUTPUT if terse else 0)
            )
            try:
                # `_JSON_OUTPUT` also lets the library accept JSON as input, but plain commands still work.
                text = self._run(command)
            finally:
                self._library.nft_ctx_output_set_flags(self._handle, 0)
        found: list[dict[str, Any]] = json.loads(text)["nftables"] if text else []
        return found

    def close(self) -> None:
        """Free the context."""
        with _LOCK:
            if self._handle:
                self._library.nft_ctx_free(self._handle)
            self._handle = None

    def _run(self, commands: str) -> str:
        if self._handle is None:
            raise NftablesError("this handle of libnftables is closed")
        failed = self._library.nft_run_cmd_from_buffer(self._handle, commands.encode())
        output: bytes = self._library.nft_ctx_get_output_buffer(self._handle) or b""
        errors: bytes = self._library.nft_ctx_get_error_buffer(self._handle) or b""
        if failed:
            raise NftablesError(f"nftables refuses: {errors.decode(errors='replace').strip()}")
        return output.decode(errors="replace")


def _load() -> ctypes.CDLL:
    try:
        library = ctypes.CDLL(_LIBRARY)
    except OSError as error:
        raise NftablesError(f"nftables is not installed ({_LIBRARY}: {error})") from error
    context, text = ctypes.c_void_p, ctypes.c_char_p
    signatures: dict[str, tuple[Any, list[Any]]] = {
        "nft_ctx_new": (context, [ctypes.c_uint32]),
        "nft_ctx_free": (None, [context]),
        "nft_ctx_buffer_output": (ctypes.c_int, [context]),
        "nft_ctx_buffer_error": (ctypes.c_int, [context]),
        "nft_ctx_get_output_buffer": (text, [context]),
        "nft_ctx_get_error_buffer": (text, [context]),
        "nft_ctx_output_set_flags": (None, [context, ctypes.c_uint]),
        "nft_ctx_set_dry_run": (None, [context, ctypes.c_bool]),
        "nft_run_cmd_from_buffer": (ctypes.c_int, [context, text]),
    }
    for name, (result, arguments) in signatures.items():
        function = getattr(library, name)
        function.restype, function.argtypes = result, arguments
    return library
