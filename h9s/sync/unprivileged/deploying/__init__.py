"""Brings the cluster to a commit."""
