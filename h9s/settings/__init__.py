"""The settings of the whole cluster. This package is pure; `h9s.client.cluster.settings` reads and writes for
it.

`table` describes every setting in the terms of `schema`. A daemon that follows a setting imports only these
two, so keep their imports small. The other modules are for howbectl and the gateway.
"""
