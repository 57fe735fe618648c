"""The feature levels at which the state machine changed how it applies an entry.

A log can still have entries from below these levels: those of an old release, and the first ones of a new or
restored cluster. Every replica must apply them as they were first applied, so the old rules stay.
"""

#: Below this level there is only the clock `ids_ms`, which stands still while it is ahead.
TWO_CLOCKS_LEVEL = 3
#: Below this level, each renewal of a Lease gets a revision of its own.
RENEWALS_LEVEL = 14
