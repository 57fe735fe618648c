"""Decides what a restore creates, replaces and keeps. `deliveries` chooses the nodes. Pure.

A restore is for one namespace, or for a stack or claim in it. With `spec.copy_to`, it makes a *copy* in
another namespace. Without `spec.namespace`, it restores all volumes and images that the cluster has lost.

`state` has the objects in the backup, and `present` those in the cluster now. Accordingly, `saved` is an
object from the backup, `current` is the one that has its name now, and `new` is what the restore would write.
A *delivery* is a part of the backup with the node that gets it. A part has data only if it has a `snapshot`.

Two invariants protect the user's data:

- A user's object, or a claim's data, is replaced only through `Draft.may_replace`, which lists it in
  `replaced`, so that the restore can be refused unless the user has asked for that.
- No pod starts on an empty volume or folder in place of data that the backup should have had. Such data is
  listed in `missing`, unless the user accepts what a folder has (`--keep-existing`).

`plan` has the order of the decisions, and `draft` collects them. `object_writes` decides about objects,
`data` about claims and folders, and `revision_records` about the records of Helm's releases and of stacks.
"""
