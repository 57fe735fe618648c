"""What a command runs with: the cluster, the namespace, the clock.

Commands reach the cluster only through `Session.run`, so tests can pass a client that works in memory. This
module must not import grpc before a command asks for the cluster.
"""

from __future__ import annotations

import math
import os
import random
from collections.abc import Callable, Coroutine
from contextlib import AbstractAsyncContextManager
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, Protocol, TypeVar

from h9s.client.short_lived import explaining_connection_errors, open_client
from h9s.clock import Clock, SystemClock, system_random
from h9s.errors import UsageError
from h9s.syntax.caches import cached_property

if TYPE_CHECKING:
    from asyncio import Runner

    from h9s.cli.login.tokens import TokenFile
    from h9s.client.client import Client
    from h9s.client.objects.discovery import Discovery
    from h9s.config import ClientConfig

T = TypeVar("T")

CONFIG_VARIABLE = "H9S_CONFIG"
DEFAULT_CONFIG = "~/.h9s/howbectl.yaml"
#: The administrator's configuration on a server of `h9s server`, which only root can read.
SERVER_CONFIG = "/etc/h9s/howbectl.yaml"
#: How long to retry requests, in seconds: long enough for several failovers.
DEFAULT_REQUEST_TIMEOUT = 10.0


class ClientOpener(Protocol):
    """Opens a client whose requests fail after `deadline` seconds."""

    def __call__(
        self, config: ClientConfig, *, clock: Clock, rng: random.Random, deadline: float
    ) -> AbstractAsyncContextManager[Client]:
        """Return the client. It connects when it is first used."""
        ...


class Session:
    """The settings of one command line. Global options set them, the command uses them."""

    def __init__(
        self,
        *,
        clock: Clock | None = None,
        rng: random.Random | None = None,
        open_client: ClientOpener = open_client,
        config: ClientConfig | None = None,
    ) -> None:
        """Begin with the default settings. If `config` is given, no configuration file is read."""
        self.clock = clock or SystemClock()
        self.rng = rng or system_random()
        self._open_client = open_client
        #: Values of --config, --context, --server and -n; None if not given.
        self.config_path: str | None = None
        self.context: str | None = None
        self.server: str | None = None
        self.explicit_namespace: str | None = None
        #: Values of --as, --as-group and --as-uid.
        self.as_user = ""
        self.as_groups: tuple[str, ...] = ()
        self.as_uid = ""
        #: In seconds; 0 means no limit.
        self.request_timeout = DEFAULT_REQUEST_TIMEOUT
        #: Whether the command prints a plan. Exit code 2 then means that the plan has changes, so all errors
        #: exit with 1.
        self.plans = False
        #: Values of -R and --skip-unknown, which concern the manifests of -f.
        self.recursive = False
        self.skip_unknown = False
        self.show_managed_fields = False
        #: The manager of the fields that the command writes, such as `howbectl-scale`.
        self.field_manager = "howbectl"
        self._config = config
        self._tokens: TokenFile | None = None

    @property
    def config(self) -> ClientConfig:
        """The configuration of the cluster, read once. Raises UsageError."""
        if self._config is None:
            self._config = self._load_config()
        return self._config

    @property
    def has_config(self) -> bool:
        """Whether a configuration is named, or is in one of the usual places."""
        try:
            self.find_config()
        except UsageError:
            return self._config is not None
        return True

    @cached_property
    def kinds(self) -> Discovery:
        """The kinds of the cluster."""
        from h9s.cli.reporter import TerminalReporter
        from h9s.client.objects.discovery import Discovery

        return Discovery(self.run if self.has_config else None, TerminalReporter())

    @property
    def impersonates(self) -> bool:
        """Whether the command acts as somebody else."""
        return bool(self.as_user or self.as_groups or self.as_uid)

    @property
    def namespace(self) -> str:
        """The namespace of -n, else of the configuration."""
        return self.explicit_namespace or self.config.namespace

    @property
    def now(self) -> float:
        """The present time, in seconds since 1970."""
        return self.clock.wall()

    def require_tokens(self) -> TokenFile:
        """Return the tokens of `howbectl login`. Raises UsageError for another kind of configuration."""
        if not self.config.login or self._tokens is None:
            raise UsageError(
                "the current configuration has a certificate, so it was not created by `howbectl login`"
            )
        return self._tokens

    def named_config(self) -> Path:
        """Return the path of the user's configuration file, which need not exist."""
        return Path(self.config_path or os.environ.get(CONFIG_VARIABLE) or DEFAULT_CONFIG).expanduser()

    def find_config(self) -> Path:
        """Return the path of the configuration file. Raises UsageError if there is none."""
        path = self.named_config()
        if not (self.config_path or os.environ.get(CONFIG_VARIABLE) or path.exists()):
            if os.access(SERVER_CONFIG, os.R_OK):
                return Path(SERVER_CONFIG)
            raise UsageError(
                f"no cluster configuration: {path} does not exist. Start a cluster with `h9s up` or "
                f"`h9s setup`, or specify a configuration file with --config or {CONFIG_VARIABLE}"
            )
        return path

    def _load_config(self) -> ClientConfig:
        from h9s.cli.contexts import load_config

        config = load_config(self.find_config(), self.context)
        if config.login:
            from h9s.cli.login.tokens import TokenFile

            tokens = self._tokens = TokenFile(config, clock=self.clock)
            config = replace(config, id_token=lambda: tokens.current().id_token)
        # With --server, the configuration is no longer that of its file, so it gets no path.
        return replace(config, servers=tuple(self.server.split(",")), path=None) if self.server else config

    def run(self, work: Callable[[Client], Coroutine[Any, Any, T]], runner: Runner | None = None) -> T:
        """Run `work` with a client of the cluster.

        A command that calls this again after a watch must pass the same `runner` each time. gRPC may report
        the end of the watch late, and prints a traceback if its event loop is closed by then.

        Raises what `work` raises. A connection error becomes a CommandError with the addresses that were
        tried.
        """
        import asyncio

        return (runner or asyncio).run(self._with_client(work))

    async def _with_client(self, work: Callable[[Client], Coroutine[Any, Any, T]]) -> T:
        config = self.config
        if config.id_token is not None:
            # Get the token now, so that a failed sign-in is reported even by commands that ignore errors of
            # single calls.
            config.id_token()
        deadline = self.request_timeout or math.inf
        async with self._open_client(config, clock=self.clock, rng=self.rng, deadline=deadline) as client:
            return await explaining_connection_errors(work(self._impersonating(client)), client)

    def _impersonating(self, client: Client) -> Client:
        if not self.impersonates:
            return client
        if not self.as_user:
            raise UsageError("--as-group and --as-uid require --as with the name of a user")
        from h9s._pb.access_pb2 import Delegation, UserInfo

        user = UserInfo(username=self.as_user, groups=self.as_groups, uid=self.as_uid)
        return client.delegated(Delegation(impersonate=user))
