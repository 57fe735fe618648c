"""DNS names in server certificates. Clients check these instead of addresses, so addresses may change."""

APISERVER_NAME = "h9s-apiserver"
HOWBELET_NAME = "h9s-howbelet"
METRICS_NAME = "h9s-metrics"


def apiserver_name(generation: int) -> str:
    """Return the name by which daemons know the apiservers of their generation. The generation is 0 for a
    cluster that was never restored, and rises with each restore (`api.backups.generations`)."""
    return f"{APISERVER_NAME}-{generation}" if generation else APISERVER_NAME
