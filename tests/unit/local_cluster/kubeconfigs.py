"""A local cluster's credentials, and a kubeconfig that its user already has."""

from __future__ import annotations

from h9s.config import ClientConfig

ADMIN = ClientConfig(("127.0.0.1:7400",), b"ca", b"certificate", b"key")
ADDRESS = "127.0.0.1:7443"
THEIRS = """\
# Zürich
apiVersion: v1
clusters:
  - name: work  # careful
    cluster: {server: "https://work.example"}

# Who I am
users:
- name: "y"
  user:
    token: "1e3"
    expiry: 2030-01-02T03:04:05Z
    pin: 0123
    note: |
      # text
contexts:
- context: {cluster: work, user: "y"}
  name: work
current-context: work
kind: Config
"""
