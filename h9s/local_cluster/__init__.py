"""A whole cluster as processes of this machine: three apiservers, scheduler, controller manager, and workers.

`h9s up` and `h9s down`, the end-to-end tests, the failover demonstration and the benchmarks use
`LocalCluster`, which starts and stops the processes. Everything else goes through the API of the cluster.
"""

import os

# Processes are started while gRPC's threads run. gRPC's own fork handling would only warn that it cannot work
# then.
os.environ.setdefault("GRPC_ENABLE_FORK_SUPPORT", "0")
