"""What collectors expect of a kubelet: links to logs, and usage in cAdvisor's and Kubernetes' formats.

Usage is measured only on request. A value that cannot be measured is None, and is left out of the answers.
"""
