"""What components agree on so that a Service's pods see the addresses of its clients."""

from __future__ import annotations

#: How the name of the client tunnel's device begins. Firewalls treat it like the pods' overlay, `h9v-…`.
DEVICE_PREFIX = "h9v-k"

#: A node declares this feature if it also sets up the tunnel for `client-address-optional`, unlike 0.4.0.
OPTIONAL_FEATURE = "OptionalClientAddresses"
