"""Deploys the stacks and manifests of Git repositories.

`coordinator`, `follower` and `process` run on the servers with an administrator's rights, and never read a
repository. All other modules run in the unprivileged process that `child` begins, with the rights of the
sync's account.

Servers keep nothing between two runs: each fetches one commit into memory, and the Sync's status says what
was deployed from it. A folder is recorded as Pending before it is deployed, so a run can be cut off anywhere
and repeated on another server.
"""
