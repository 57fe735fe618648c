"""Cluster membership: the configuration, its changes, and the versions of the members.

A replica votes for a candidate that lists it as a voter, even if its own log does not yet; otherwise a
half-finished change could leave nobody to elect. The leader never removes itself. The last 100 removed
members stay listed, so that they learn of it and stop.
"""
