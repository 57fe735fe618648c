"""A file in which a daemon keeps what it needs after a restart, even without the apiservers.

It is replaced as a whole, and only its owner may read it. A missing or damaged one never stops a daemon. Each
daemon chooses the encoding of its checkpoint, which other versions of h9s must be able to read too.
"""

from __future__ import annotations

import json
import logging
import threading
from collections.abc import Callable
from pathlib import Path
from typing import Any, Generic, TypeVar

from google.protobuf.message import DecodeError

from h9s.errors import H9sError
from h9s.files.durable import Sync, replace_file

logger = logging.getLogger(__name__)

T = TypeVar("T")


class Checkpoint(Generic[T]):
    """A file that holds one value.

    It is for one process at a time, and any of its threads. Its methods block.
    """

    def __init__(
        self,
        path: Path,
        decode: Callable[[bytes], T],
        encode: Callable[[Any], bytes] = bytes,
        *,
        sync: Sync = "all",
    ) -> None:
        self.path = path
        self._encode = encode
        self._decode = decode
        self._sync: Sync = sync
        self._lock = threading.Lock()

    def load(self) -> T | None:
        """Return the saved value, or None if there is no file or a damaged one, which is logged."""
        try:
            return self._decode(self.path.read_bytes())
        except FileNotFoundError:
            return None
        except (OSError, ValueError, TypeError, KeyError, AttributeError, DecodeError, H9sError) as error:
            logger.warning("ignoring %s, which is damaged: %r", self.path, error)
            return None

    def save(self, value: object) -> None:
        """Replace the saved value. Raises OSError."""
        with self._lock:
            replace_file(self.path, self._encode(value), sync=self._sync)

    def try_save(self, value: object, what: str) -> bool:
        """Save, or log that `what` is not saved and return False: a full disk is no reason to stop."""
        try:
            self.save(value)
        except OSError as error:
            logger.warning("cannot save %s: %s", what, error)
            return False
        return True


def json_checkpoint(path: Path, parse: Callable[[Any], T], *, sync: Sync = "all") -> Checkpoint[T]:
    """Return a checkpoint in JSON. Values that JSON lacks, such as addresses, are saved as text."""
    return Checkpoint(
        path,
        lambda data: parse(json.loads(data)),
        lambda value: json.dumps(value, default=str).encode(),
        sync=sync,
    )
