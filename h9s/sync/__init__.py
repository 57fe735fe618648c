"""Deploys the stacks and manifests of Git repositories.

Whoever can push to a repository is trusted only as far as the sync's service account is. So the work is split
between two processes:

- `server` runs in a daemon with an administrator's rights. It decides when to poll, hands out the account's
  token, and stores the Sync's status. It never reads a repository.
- `unprivileged` runs in a new process for each poll, which begins in `child`. It fetches the commit, reads
  its files, and deploys them with the rights of the account.

Neither imports the other. `messages` describes all that passes between them.

A *poll* asks the Git server for the branch's commit. A *run* is a poll that goes on to deploy that commit.
Servers keep nothing between two runs: each fetches one commit into memory, and the Sync's status says what
was deployed from it. A folder is recorded as Pending before it is deployed, so a run can be cut off anywhere
and repeated on another server.
"""
