"""`h9s setup`: turns machines into a cluster over SSH, by running the commands that a user would type there.

`facts` finds out what each machine has, `plan` decides what is missing, and `steps` does that. Nothing
records how far a run has come. The next run looks at the machines again, and so continues it.
"""
