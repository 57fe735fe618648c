"""Makes Ingresses of Traefik's labels.

If an Ingress cannot protect a router as its labels ask, the router is *closed*: all its requests get
status 403. It is never served without the protection.
"""
