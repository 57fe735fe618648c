"""Keeps a cluster's context in the user's kubeconfig."""
