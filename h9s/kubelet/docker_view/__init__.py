"""Gives a container a read-only docker.sock that shows the stacks of the whole cluster.

It answers the calls of Traefik's providers for Docker and Swarm, and of Prometheus' discovery. The answers
come from a *view*: the cluster's nodes and stack services, as an apiserver sends them. A view consists of
*parts*, each identified by a digest of its content.
"""
