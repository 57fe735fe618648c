"""The states of objects as metrics, with the names and labels of kube-state-metrics 2.

The port that serves them has no authentication. So they contain no labels, annotations or messages of
objects, and nothing is read from Secrets.
"""
