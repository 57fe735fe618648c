"""The coordinator of backups to a target. One server runs it; nodes move their own volumes."""

import os

# uvloop forks to start restic, and gRPC's handlers abort some of the children. gRPC reads this when imported.
os.environ.setdefault("GRPC_ENABLE_FORK_SUPPORT", "0")
