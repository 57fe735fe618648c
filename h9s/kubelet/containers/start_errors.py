"""Keeps the values of Secrets out of the reason why a container cannot start. The functions are pure.

A runtime's error quotes the program that it cannot run, and whoever may see the pod or its events can read
that. The name cannot be cut out reliably, because each runtime escapes it in its own way. So the whole reason
is left out if the program's name may come from a Secret.
"""

from __future__ import annotations

from h9s._pb.core_pb2 import Container
from h9s.kubelet.containers.environment import names_in


def discreet_reason(container: Container) -> str:
    """Return what to say in place of the runtime's reason, or "" if that may be shown."""
    # The first argument is the program if the image has no entrypoint.
    program = next(iter(container.command or container.args), "")
    if not _has_secret(program, container):
        return ""
    return (
        "the container cannot start. The runtime's reason is not shown, because it may quote the first word "
        f"of the command, {program}, whose value may come from a Secret: check that the command begins with "
        "a program"
    )


def _has_secret(text: str, container: Container) -> bool:
    """Return whether a text refers to a Secret's value, directly or through other variables."""
    is_secret: dict[str, bool] = {}
    has_whole_secret = any(source.HasField("secret_ref") for source in container.env_from)

    def refers_to_secret(value: str) -> bool:
        # A variable that `env` has not defined so far may come from a Secret in `envFrom`.
        return any(is_secret.get(name, has_whole_secret) for name in names_in(value))

    for variable in container.env:
        is_secret[variable.name] = variable.value_from.HasField("secret_key_ref") or refers_to_secret(
            variable.value
        )
    return refers_to_secret(text)
