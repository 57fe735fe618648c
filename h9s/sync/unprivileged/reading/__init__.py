"""Fetches a commit, and reads its files without trusting them. Nothing here reaches the cluster.

- `git` fetches the commit, and `search` finds its `folders` with their `options`.
- `folder_files` reads a folder through a `folder_source`, which serves the files of the `checkout`. Only
  `checkout_disk` opens them, and work on them stays within a `budget`.
- `sops` decrypts files, and `encrypted_manifests` keeps their values out of messages.
"""
