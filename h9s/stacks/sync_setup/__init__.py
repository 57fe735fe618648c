"""Adds, changes and removes syncs, for howbectl and the gateway. It runs with its user's own rights.

This only writes objects. A server reads the repository (`h9s.sync`), and reports in the Sync's status.

- `keys` checks a sync's credentials, and `accounts` describes the service account that can be created for it.
- `writes` has the transactions. A sync is created and deleted together with its keys and its account.
- `trials` tests a repository or new keys with a sync that only plans, and removes that sync again.
"""
