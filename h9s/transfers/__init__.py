"""Moves files to and from containers and claims, for howbectl and for deploys.

- `archives` streams a tar archive over an exec call.
- `transfer` pushes to a claim and pulls from it, through a helper pod.
- `reading` lists a folder of a claim and streams single files, for the web page.
- `leftovers` finds the old files that a transfer leaves at its destination.
"""
