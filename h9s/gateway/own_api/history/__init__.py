"""Time travel: the resources history, revisions, diffs and undos."""
