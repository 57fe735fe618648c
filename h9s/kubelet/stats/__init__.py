"""Measures the usage of the node and its pods, and serves what collectors expect of a kubelet.

Collectors expect links to logs, and usage in the formats of cAdvisor and Kubernetes. That usage is measured
only on request. A value that cannot be measured is None, and is left out of the answers.
"""
