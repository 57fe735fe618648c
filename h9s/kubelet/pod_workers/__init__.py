"""The workers that keep pods as specified, one for each pod: they observe, act and report.

The decisions that they carry out are in `pods`.
"""
