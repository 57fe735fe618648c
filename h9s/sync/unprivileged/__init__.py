"""The part of a sync that runs in the child, as the user nobody and with the token of the sync's account.

`orders` confines the process and begins a run. `reading` turns a commit into folders and files, and never
reaches the cluster. `deploying` brings the cluster to that commit.
"""
