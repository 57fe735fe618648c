"""The part of a sync that runs in a daemon, with an administrator's rights. It never reads a repository.

`coordinator` chooses the server that follows the syncs. There, `follower` polls each of them at the times
that `schedule` allows, in a process that `child_process` starts.
"""
