"""What the server and the child of one poll say to each other. Each message is a line of JSON.

1. The server sends a `Job`.
2. If the child has fetched a commit, it sends `{"commit": ID}`. The server answers with an `Order`. So a
   poll that finds nothing new never gets a credential for the cluster.
3. While it deploys, the child sends `{"status": SyncStatus in hex}` any number of times. The server answers
   with `null` when it has stored the status.
4. The child sends `{"end": ERROR}`, with an empty text if all went well.

The child ends when the server closes its input.
"""

from __future__ import annotations

from typing import TypedDict


class Job(TypedDict):
    """What to poll. `child_process` adds the keys `group` and `modules`, with which the child starts."""

    url: str
    branch: str
    #: How long the Git server may take, in seconds.
    timeout: int
    #: The data of the sync's Secret.
    keys: dict[str, str]
    #: The commit that needs no run, or "" if any commit gets one.
    known: str


class Order(TypedDict):
    """What the child needs to deploy the commit that it has fetched."""

    #: All Syncs in hex, with the child's own first.
    syncs: list[str]
    #: The folder with the cluster's keys, which the child closes to itself.
    private: str
    #: The addresses of the apiservers.
    servers: list[str]
    #: The cluster's CA, a certificate that has no rights without the token, and that certificate's key.
    credential: list[str]
    #: The token of the sync's service account.
    token: str
