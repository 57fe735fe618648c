"""Limits the CPU time that a server spends on a user's Compose files.

howbectl has no such limit, because it runs on the user's own computer.
"""

#: The limit for reading a project, and again for converting it. The largest stacks need about a fifth of
#: it.
CPU_SECONDS = 20


def over_budget(cause: str) -> str:
    """Return the message about work that was stopped. `cause` is the message of its WorkerLimitError."""
    return f"reading the YAML was {cause}. Simplify it, or split it into smaller parts"
