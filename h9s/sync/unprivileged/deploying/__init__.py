"""Brings the cluster to a commit. Begin with `run`.

A folder's *record* is what the Sync's status says about it (`records`). A folder is *due* if this run is to
deploy it (`selection`, `due_folder`). `folder_deploy` has the steps for one such folder. Nobody watches a
sync, so these check more than an ordinary deploy does: see `conflicts`, `second_copies`, `variables` and
`takeover`. After the deploys comes `pruning`.
"""
