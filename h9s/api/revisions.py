"""What revisions tell about a restored backup of the cluster."""

#: The revisions of a restored cluster continue this much higher. Even a cluster that does nothing but write
#: makes fewer revisions in a day.
REVISION_GAP = 10**9


def may_be_restored(*, earlier: int, now: int) -> bool:
    """Return whether a backup may have been restored between two revisions that one client has seen."""
    return now < earlier or now // REVISION_GAP != earlier // REVISION_GAP
