"""A stack's numbered revisions.

A *revision* is what one deploy has made of a stack. Its summary is in the stack's history, which viewers may
read. Its *content*, the files and variables, is in Secrets. A deploy writes both in the transaction that
writes the stack's objects, with the user's own rights.

`storage` reads and writes them, `revisions` works out the next one, and `outcome` judges whether one was up.
`h9s.api.stacks.stack_history` has the format.
"""
