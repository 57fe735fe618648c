"""The howbelet, h9s's kubelet: runs the pods that are bound to its node, and reports their status.

Its packages form layers. A package may import only those on lower lines, and none on its own line.
import-linter checks this contract, which is in `pyproject.toml`.

    __main__                                the program
    arguments  howbelet                     its options; builds and connects all parts
    runtime_choice                          chooses a driver, and is the only module that knows one
    docker  process  server                 the two drivers of `runtime`; the gRPC and metrics servers
    backups  stats                          uploads and downloads of volumes; measured usage
    eviction  nodes  replication
      volume_snapshots                      what stops, freezes or watches the workers of pods
    pod_workers                             one worker for each pod, which carries out the decisions
    devices  docker_view  images
      probes  saved_logs  status            what a worker uses for its pod
    context                                 what the parts of one howbelet share
    network  pods  volumes                  the pod network; decisions about pods; their volumes
    containers                              from a pod's spec to the configuration of its containers
    metrics  rpc  runtime  settings         counters; gRPC helpers; the runtime's interface; settings
    kernel                                  cgroups, mounts, processes and counters of Linux

A lower layer that needs something of a higher one takes a callback or a protocol, which `howbelet` supplies.
"""

import os

# The howbelet starts processes while gRPC's threads run. gRPC's own fork handling sometimes aborts the child
# before it runs the new program. The child does not need it, since it only calls exec.
os.environ.setdefault("GRPC_ENABLE_FORK_SUPPORT", "0")
