"""A docker.sock for a container that shows the stacks of the whole cluster, and changes nothing.

It answers the calls of Traefik's providers for Docker and Swarm, and of Prometheus' discovery.
"""
