"""What a Node's status still says only because released versions read it."""

from __future__ import annotations

#: The features that every supported howbelet has. Released versions of howbectl, and servers of 0.4.0, take a
#: node that does not declare one for too old. This version goes by the version that a node reports instead.
DECLARED_FEATURES = (
    "ServiceAccountTokens",
    "LoadedImages",
    "NodePressure",
    "ContainerRuntimeReady",
    "ComposeServices",
    "ReplicatedVolumes",
    "SMBVolumes",
    "Backups",
    "ClientAddresses",
    "HostFolders",
    "DockerSocket",
    "PodLevelResources",
)
