"""Applies manifests, for howbectl and for syncs.

`manifests` parses and checks the files, and `apply` merges each manifest into its object and commits them.
"""
