"""Keeps the tokens of a sign-in in a file beside howbectl's configuration file."""

from __future__ import annotations

import json
import os
import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from datetime import datetime
from pathlib import Path
from typing import Any, NamedTuple

from h9s.clock import Clock
from h9s.config import ClientConfig
from h9s.errors import CommandError, UnauthenticatedError
from h9s.files.durable import write_private

#: A token is replaced this long before it expires, but not before three quarters of its lifetime are over.
_MARGIN_SECONDS = 60.0


class Tokens(NamedTuple):
    """The tokens of one sign-in. Times are in seconds since 1970."""

    id_token: str
    refresh_token: str
    refresh_at: float
    expires_at: float


class TokenFile:
    """The file that keeps the tokens of a configuration. All methods block, and raise CommandError."""

    def __init__(self, config: ClientConfig, *, clock: Clock) -> None:
        assert config.path is not None
        self.path = Path(f"{config.path.resolve()}.tokens")
        self._config = config
        self._clock = clock
        self._known: Tokens | None = None

    def current(self) -> Tokens:
        """Return tokens that have not expired. They are refreshed first if that is due."""
        if self._known is None or self._clock.wall() >= self._known.refresh_at:
            with self._locked():
                tokens = self._read()
                self._known = tokens if self._clock.wall() < tokens.refresh_at else self._refreshed(tokens)
        return self._known

    def save(self, answer: Mapping[str, Any]) -> None:
        """Keep the tokens of a gateway's answer."""
        with self._locked():
            self._write(answer)

    def remove(self) -> None:
        """Forget the tokens."""
        with self._locked():
            self.path.unlink(missing_ok=True)

    def _refreshed(self, tokens: Tokens) -> Tokens:
        """Return new tokens from a gateway. If that fails, keep the old ones until they expire, and only then
        raise CommandError."""
        from h9s.cli.login.gateways import Gateways

        try:
            if not tokens.refresh_token:
                raise UnauthenticatedError("the provider did not return a refresh token")
            gateways = Gateways(self._config.login, self._config.ca)
            return self._write(gateways.ask("refresh", code=tokens.refresh_token))
        except (CommandError, UnauthenticatedError) as error:
            if self._clock.wall() < tokens.expires_at:
                return tokens._replace(refresh_at=tokens.expires_at)
            advice = ": run `howbectl login`" if isinstance(error, UnauthenticatedError) else ""
            raise CommandError(f"your token has expired, and {error.message}{advice}") from error

    def _read(self) -> Tokens:
        try:
            return Tokens(**json.loads(self.path.read_bytes()))
        except FileNotFoundError:
            raise CommandError("you are not signed in: run `howbectl login`") from None
        except (TypeError, ValueError) as error:
            raise CommandError(f"{self.path} is damaged: run `howbectl login`") from error

    def _write(self, answer: Mapping[str, Any]) -> Tokens:
        expires_at = datetime.fromisoformat(answer["expiresAt"]).timestamp()
        refresh_at = expires_at - min(_MARGIN_SECONDS, (expires_at - self._clock.wall()) / 4)
        self._known = Tokens(answer["idToken"], answer.get("refreshToken", ""), refresh_at, expires_at)
        write_private(self.path, json.dumps(self._known._asdict()).encode())
        return self._known

    @contextmanager
    def _locked(self) -> Iterator[None]:
        """Lock the file for the block. Two commands at once could otherwise use a refresh token twice, and
        many providers then end the sign-in."""
        try:
            if sys.platform == "win32":
                import msvcrt

                with open(f"{self.path}.lock", "ab") as file:
                    msvcrt.locking(file.fileno(), msvcrt.LK_LOCK, 1)
                    yield
            else:
                import fcntl

                # Lock the folder, because the file may not exist yet.
                folder = os.open(self.path.parent, os.O_RDONLY)
                try:
                    fcntl.flock(folder, fcntl.LOCK_EX)
                    yield
                finally:
                    os.close(folder)
        except OSError as error:
            raise CommandError(f"cannot use {self.path}: {error.strerror}") from error
