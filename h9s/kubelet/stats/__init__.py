"""Measures the usage of the node and its pods, and serves what collectors expect of a kubelet.

That is links to logs, and usage in the formats of cAdvisor and Kubernetes.
"""
