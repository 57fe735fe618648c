"""The constants of service account tokens, for the components that sign or request them."""

from __future__ import annotations

#: The claim `iss`, and the audience that stands for the cluster's API.
ISSUER = "https://kubernetes.default.svc.cluster.local"
#: Lifetimes, in seconds, as in Kubernetes.
MIN_SECONDS = 600
DEFAULT_SECONDS = 3600
MAX_SECONDS = 2**32
#: No token of a cluster is longer. It has to fit into the metadata of a gRPC call.
MAX_TOKEN_BYTES = 4096
#: The type of Secrets that get a token of a ServiceAccount, and the annotations that name the account.
SECRET_TYPE = "kubernetes.io/service-account-token"
ACCOUNT_NAME_ANNOTATION = "kubernetes.io/service-account.name"
ACCOUNT_UID_ANNOTATION = "kubernetes.io/service-account.uid"
