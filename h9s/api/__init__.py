"""The API's objects, and what all components agree on about them.

The loose modules and the folders `kinds`, `manifests`, `rules`, `advice`, `patch`, `managed_fields`, `facts`,
`kubernetes` and `custom_resources` serve objects of every kind. Each other folder has one subject, such as
`stacks`, `volumes` or `machines`. It holds the names, labels and rules that more than one component needs.

All functions are pure: they do no I/O, read no clock, and get randomness only from the caller.
"""
