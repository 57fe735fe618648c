"""Compares the answers of the gateway with those of a Kubernetes apiserver."""
