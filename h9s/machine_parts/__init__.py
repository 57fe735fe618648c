"""The processes, files, ports and settings of a machine.

`h9s server`, `h9s agent`, `h9s up` and the test laboratory all build their machines from this description.
"""
