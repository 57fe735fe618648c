"""Contexts: the clusters and namespaces that howbectl can work in, by name.

They are in howbectl's configuration file, which is also the configuration of one cluster. A context for
another cluster names the file of that cluster, so renewed certificates and new addresses need no copying. A
file without contexts has one context, `default`: its own cluster and namespace.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path

from h9s.config import ClientConfig, Context
from h9s.errors import CommandError, UsageError

DEFAULT = "default"


def load_config(path: Path, name: str | None) -> ClientConfig:
    """Load the configuration of a context. Raises UsageError.

    If `name` is None or "", the current context is used. There is one exception: if `howbectl login` has
    written the file, "" means the file's own cluster.
    """
    config = ClientConfig.load(path)
    if name == "" and config.login:
        return config
    context = find_context(config, name or current_context(config))
    if context.config:
        config = ClientConfig.load(path.parent / Path(context.config).expanduser())
    return replace(config, namespace=context.namespace or config.namespace)


def list_contexts(config: ClientConfig) -> Mapping[str, Context]:
    """Return all contexts. There is at least one."""
    return config.contexts or {DEFAULT: Context()}


def current_context(config: ClientConfig) -> str:
    """Return the name of the current context, or "" if it was deleted."""
    return config.current_context if config.contexts else DEFAULT


def find_context(config: ClientConfig, name: str) -> Context:
    """Return a context. Raises UsageError with the names that exist."""
    contexts = list_contexts(config)
    if name not in contexts:
        known = ", ".join(contexts)
        if not name:
            raise UsageError(f"no context is in use: choose one with `howbectl config use-context`: {known}")
        raise UsageError(f"there is no context {name!r}; the contexts are: {known}")
    return contexts[name]


def set_context(config: ClientConfig, name: str, changes: Mapping[str, str]) -> ClientConfig:
    """Return the configuration with a context added or changed."""
    # Only the namespace of the implicit context changes, so the file needs no list of contexts.
    if not config.contexts and name == DEFAULT and "config" not in changes:
        return replace(config, namespace=changes.get("namespace") or config.namespace)
    contexts = dict(list_contexts(config))
    contexts[name] = replace(contexts.get(name, Context()), **changes)
    return replace(config, contexts=contexts, current_context=current_context(config))


def delete_context(config: ClientConfig, name: str) -> ClientConfig:
    """Return the configuration without a context. Raises UsageError if there is no such context,
    CommandError if it is the only one."""
    find_context(config, name)
    contexts = {other: context for other, context in list_contexts(config).items() if other != name}
    if not contexts:
        raise CommandError(f"{name!r} is the only context")
    now = current_context(config)
    return replace(config, contexts=contexts, current_context="" if now == name else now)


def rename_context(config: ClientConfig, old: str, new: str) -> ClientConfig:
    """Return the configuration with a context renamed. Raises UsageError if there is no such context, or
    the new name is taken."""
    find_context(config, old)
    if new in list_contexts(config):
        raise UsageError(f"the context {new!r} already exists")
    contexts = {new if name == old else name: each for name, each in list_contexts(config).items()}
    now = current_context(config)
    return replace(config, contexts=contexts, current_context=new if now == old else now)
