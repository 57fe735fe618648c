"""Checks whether this howbelet can connect pods itself. Changes nothing."""

from __future__ import annotations

import os
import socket
import struct

from h9s.api.network.cluster_network import NODE_FEATURES, VXLAN, WIREGUARD
from h9s.kubelet.kernel.linux_mounts import CAP_NET_ADMIN, CAP_SYS_ADMIN, has_capability
from h9s.network import wireguard
from h9s.network.nftables import Nftables, NftablesError

#: The answer to SO_PEERCRED: a pid, a uid and a gid.
_CREDENTIALS = struct.Struct("=3i")


def unavailable_reason(engine_address: str) -> str:
    """Return why the howbelet cannot connect pods itself, or "" if it can. It needs root, nftables, and an
    engine on the same host with the same process and network namespaces."""
    if not has_capability(CAP_NET_ADMIN) or not has_capability(CAP_SYS_ADMIN):
        return "the howbelet is not root"
    try:
        Nftables().close()
    except NftablesError as error:
        return error.message
    scheme, _, path = engine_address.partition("://")
    if scheme != "unix":
        return f"the engine at {engine_address} may be on another machine"
    return _namespace_problem(path)


def transport_features() -> list[str]:
    """Return the features by which the node declares the transports that it can use."""
    features = [NODE_FEATURES[VXLAN]]
    if not wireguard.unavailable_reason():
        features.append(NODE_FEATURES[WIREGUARD])
    return features


def _namespace_problem(path: str) -> str:
    """Return why the engine behind this Unix socket may not share this process's PID and network namespaces,
    or "" if it does."""
    try:
        with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as probe:
            probe.connect(path)
            answer = probe.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _CREDENTIALS.size)
        process_id, _, _ = _CREDENTIALS.unpack(answer)
        for kind, name in (("pid", "processes"), ("net", "network")):
            if not process_id or not os.path.samefile(
                f"/proc/{process_id}/ns/{kind}", f"/proc/self/ns/{kind}"
            ):
                return f"the engine has {name} of its own"
    except OSError as error:
        return f"the engine cannot be inspected: {error}"
    return ""
