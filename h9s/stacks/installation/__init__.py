"""Judges all stacks below a folder together, and without a cluster. This is `howbectl stack check`.

- `search.py` finds and reads the stacks. `namesakes.py` renames those that have the same name.
- `check.py` converts them as one deploy after another would, and gives each its verdict.
- `assumptions.py` finds what a stack takes for granted of the machine that it comes from.
- `sharing.py` finds what stacks share in Docker, and no longer share in a cluster.
- `dependencies.py` finds which stacks call and need each other. It uses `docker_names.py`, `sign_in.py`, and
  the files that `configuration.py` reads.
- `survival.py` says whether a stack would survive its machine, by the rules in `service_ties.py` and
  `data_ties.py`. `findings.py` has what these rules work on.
"""
