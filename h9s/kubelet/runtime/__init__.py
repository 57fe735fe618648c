"""The contract between the howbelet and its container runtime, and what both drivers share.

`interface` has the operations, `configs` what they are given, and `observed` and `stats` what they report.
The drivers are in `docker` and `process`.
"""
