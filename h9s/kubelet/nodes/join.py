"""Joins the node to a cluster: exchanges a join token for the node's own certificate.

A token on the command line is visible to all users of the machine. So it may also come from a file, the
environment or a prompt.
"""

from __future__ import annotations

import codecs
import logging
import os
import random
import signal
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

import click

from h9s import pki
from h9s.api.backups import generations
from h9s.client.daemons.configuration import load_checked, with_generation
from h9s.client.joining import JoinClient
from h9s.client.retry import DEFAULT_POLICY, RetryPolicy
from h9s.clock import Clock
from h9s.config import ClientConfig
from h9s.errors import H9sError, UsageError
from h9s.monitoring.certificates import CertificateInfo, date_of

logger = logging.getLogger(__name__)


def config_path(data_dir: Path) -> Path:
    """Return the path of the configuration of a node that has joined."""
    return data_dir / "howbelet.yaml"


async def join(
    addresses: Sequence[str],
    read_token: Callable[[], str],
    *,
    node_name: str,
    data_dir: Path,
    clock: Clock,
    rng: random.Random,
    retry: RetryPolicy = DEFAULT_POLICY,
) -> ClientConfig:
    """Join the cluster at any of these addresses, and return the node's client configuration. Its certificate
    is also the one of the node's own server.

    A node that has joined before keeps its configuration and needs no token, unless its certificate has
    expired: then it joins again, or if that fails, goes on running its pods without the cluster.

    Raises UsageError for a missing or damaged token, or a data directory of another node;
    UnauthenticatedError if the token is not valid (any more), or the answer comes from another cluster
    than the token.
    """
    path = config_path(data_dir)
    if path.exists():
        config = load_checked(path)
        _require_name(config, node_name, path)
        end = CertificateInfo.of(config.certificate).not_after
        if clock.wall() < end:
            logger.info("this node has joined before; its certificate is in %s", path)
            return config
        logger.warning("this node's certificate expired on %s: joining again", date_of(end))
        try:
            return await _join(
                addresses, read_token(), path, node_name=node_name, clock=clock, rng=rng, retry=retry
            )
        except H9sError as error:
            logger.error("cannot join the cluster again; the node's pods keep running: %s", error.message)
            return config
    return await _join(addresses, read_token(), path, node_name=node_name, clock=clock, rng=rng, retry=retry)


async def _join(
    addresses: Sequence[str],
    token_text: str,
    path: Path,
    *,
    node_name: str,
    clock: Clock,
    rng: random.Random,
    retry: RetryPolicy,
) -> ClientConfig:
    if not token_text:
        raise UsageError(
            f"joining requires a token: use --token-file or ${TOKEN_VARIABLE}; `howbectl worker join` prints "
            "a new one"
        )
    client = JoinClient(addresses, clock=clock, rng=rng, retry=retry)
    config = (await client.join_node(token_text, node_name=node_name)).config
    _require_name(config, node_name, path)
    _require_not_replaced(config, path)
    config.save(path)
    logger.info("joined the cluster as node %s", node_name)
    return with_generation(replace(config, path=path))


def _require_not_replaced(config: ClientConfig, path: Path) -> None:
    """Raise UsageError if the new certificate is of an older generation of the cluster than the stored
    one."""
    before = load_checked(path) if path.exists() else config
    if generations.of_certificate(config.certificate) < generations.of_certificate(before.certificate):
        raise UsageError("that cluster was replaced by a restored one: point --join to one of its servers")


def _require_name(config: ClientConfig, node_name: str, path: Path) -> None:
    identity = pki.Identity.of_certificate(config.certificate)
    if identity.name != node_name:
        raise UsageError(
            f"{path} is the certificate of node {identity.name!r}, not of {node_name!r}: "
            "use that --node-name, or another --data-dir"
        )


TOKEN_VARIABLE = "H9S_JOIN_TOKEN"

#: The encoding of a token file, by the byte order mark at its start. A file without one is UTF-8.
_ENCODINGS = {codecs.BOM_UTF8: "utf-8-sig", codecs.BOM_UTF16_LE: "utf-16", codecs.BOM_UTF16_BE: "utf-16"}
#: How many bytes of a token file are read. No token is as long.
_LONGEST = 64 * 1024


def read_token(*, argument: str, file: str) -> str:
    """Return the join token, or "" if there is none. The `file` "-" means standard input. Raises
    UsageError."""
    if argument and file:
        raise UsageError("specify --token or --token-file, not both")
    if argument:
        os.environ.pop(TOKEN_VARIABLE, None)
        logger.warning(
            "all users of this machine can see --token: --token-file and $%s are safer", TOKEN_VARIABLE
        )
        return argument
    return find_token(file, variable=TOKEN_VARIABLE, prompt="Join token")


def find_token(file: str, *, variable: str, prompt: str) -> str:
    """Return the token in a file ("-" means standard input), or else in an environment variable, or else from
    a prompt on a terminal. Return "" if there is none. Without `prompt`, nobody is asked. Raises
    UsageError."""
    # The variable is removed, so that child processes do not inherit the token.
    inherited = os.environ.pop(variable, "")
    if file:
        return _read(file)
    if inherited:
        return inherited.strip()
    if prompt and sys.stdin is not None and sys.stdin.isatty():
        with _interruptible():
            answer = click.prompt(prompt, hide_input=True, default="", show_default=False, err=True)
        return str(answer).strip()
    return ""


@contextmanager
def _interruptible() -> Iterator[None]:
    """Make Ctrl-C in the block raise UsageError. The event loop handles the signal otherwise, and would only
    notice it afterwards."""
    before = signal.signal(signal.SIGINT, signal.default_int_handler)
    try:
        yield
    except (KeyboardInterrupt, click.Abort):
        raise UsageError("no join token was given") from None
    finally:
        signal.signal(signal.SIGINT, before)


def _read(file: str) -> str:
    try:
        if file == "-":
            with _interruptible():
                content = sys.stdin.buffer.read(_LONGEST)
        else:
            with Path(file).open("rb") as opened:
                content = opened.read(_LONGEST)
        encoding = next((name for mark, name in _ENCODINGS.items() if content.startswith(mark)), "utf-8")
        text = content.decode(encoding).strip()
    except OSError as error:
        raise UsageError(f"cannot read the join token from {file}: {error.strerror}") from error
    except UnicodeDecodeError as error:
        raise UsageError(f"{file} holds no join token: it is not text") from error
    if not text:
        raise UsageError(f"there is no join token in {'standard input' if file == '-' else file}")
    return text
