"""Checks of a machine: gathered facts, and pure functions that say what is wrong and what to do.

Start at `examination.examine`, which runs the checks of `h9s doctor`. `preflight` has those that precede an
installation.
"""
