"""h9s ("howbernetes"): a container orchestrator whose control plane does not go down."""

import os

# gRPC's core writes its own lines to stderr about every failed handshake, although callers get the same as
# exceptions. This turns them off, and has to happen before anything imports gRPC.
os.environ.setdefault("GRPC_VERBOSITY", "NONE")

__version__: str


def __getattr__(name: str) -> str:
    # Looked up when asked for: reading package metadata takes longer than all else that
    # `howbectl --help` does.
    if name != "__version__":
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    from importlib.metadata import PackageNotFoundError, version

    try:
        found = version("h9s")
    except PackageNotFoundError:  # run from a source tree that was not installed
        found = "0+unknown"
    # Python calls `__getattr__` only for missing names, so the lookup happens once.
    globals()[name] = found
    return found
