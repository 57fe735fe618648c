"""What a server spends on somebody's files. howbectl has no such budget: it runs on its user's computer."""

#: For reading a project, and again for converting it. The largest stacks need about a fifth of it.
CPU_SECONDS = 20


def over_budget(cause: str) -> str:
    """Return the message about work that was stopped. `cause` is the message of its WorkerLimitError."""
    return f"reading the YAML was {cause}. Simplify it, or split it into smaller parts"
