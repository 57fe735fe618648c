"""The coordinator of backups to a target. One server runs it; nodes move their own volumes.

A *job* is a call in which the coordinator has a howbelet upload or download data. The call carries the
target's keys, and the job ends if the coordinator falls silent.

The target is the source of truth. ClusterBackup objects only mirror it, and damage is noted on the target
too. A restore creates a ClaimRestore for each claim, and lets them switch volumes only when all have their
data.
"""

import os

# uvloop forks to start restic, and gRPC's handlers abort some of the children. gRPC reads this when imported.
os.environ.setdefault("GRPC_ENABLE_FORK_SUPPORT", "0")
