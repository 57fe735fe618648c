"""The join tokens that the user gives this machine."""

from __future__ import annotations

import random

from h9s.client.machines.join_tokens import JoinTokens
from h9s.errors import UsageError
from h9s.kubelet.nodes.join import find_token
from h9s.machine_parts.settings import MachineSettings

__all__ = ["JoinTokens", "read_token", "read_tokens", "require_token", "with_random_ones"]

TOKEN_VARIABLE = "H9S_TOKEN"


def read_token(file: str, *, variable: str = TOKEN_VARIABLE, prompt: str = "") -> str:
    """Return the token in a file ("-": standard input), else in an environment variable, which is then
    removed, else from a prompt on a terminal; "" if there is none. Without `prompt` nobody is asked. Raises
    UsageError."""
    return find_token(file, variable=variable, prompt=prompt)


def read_tokens(settings: MachineSettings, *, restores: bool = False) -> JoinTokens:
    """Return the tokens for a server: the one that it joins with, or that its new cluster gets, and the one
    for the workers of a new cluster. `restores` says that it needs the token of a state snapshot. Raises
    UsageError."""
    server = read_token(settings.token_file, prompt="Join token" if settings.join or restores else "")
    worker = read_token(settings.agent_token_file, variable="") if settings.agent_token_file else ""
    return JoinTokens(server=server, worker=worker)


def with_random_ones(tokens: JoinTokens, *, rng: random.Random) -> JoinTokens:
    """Return the tokens of a new cluster: a random one for each that the user has not chosen."""
    return JoinTokens(
        server=tokens.server or f"{rng.getrandbits(160):040x}",
        worker=tokens.worker or f"{rng.getrandbits(160):040x}",
    )


def require_token(token: str) -> None:
    """Raise UsageError without a token."""
    if not token:
        raise UsageError(f"joining requires the cluster's token: use --token-file or ${TOKEN_VARIABLE}")
