"""The coordinator of backups to a target. One server runs it; nodes move their own volumes.

A *job* is a call in which the coordinator has a howbelet upload or download data. The call carries the
target's keys, and the job ends if the coordinator falls silent.

The target is the source of truth. ClusterBackup objects only mirror it, and damage is noted on the target
too. A restore creates a ClaimRestore for each claim, and lets them switch volumes only when all have their
data.

A *part* is one volume, folder or image archive of a backup. It has *arrived* if its `snapshot` is set. Its
name is that of its claim, POD/VOLUME for a folder that a pod mounts without a claim, or the digest of an
archive. A restore whose spec has no namespace is for the *whole cluster*: it brings back only data that is
lost. A *copy* is a restore into another namespace, `spec.copy_to`.

Each restic snapshot has the *owner* as its host name. That is the name of the cluster that made it, and not
that of a machine.
"""

import os

# uvloop forks to start restic, and gRPC's handlers abort some of the children. gRPC reads this when imported.
os.environ.setdefault("GRPC_ENABLE_FORK_SUPPORT", "0")
