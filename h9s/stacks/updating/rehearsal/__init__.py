"""Starts a stack's next revision on copies of its data, and refuses the update if it does not come up.

1. `services` chooses the services that are started, and finds out what each one needs.
2. `obstacles` refuses a rehearsal whose verdict would mean nothing.
3. `volumes` decides for each volume whether it is copied, starts empty, or is only read.
4. `request` has the cluster prepare the isolated namespace and the copies.
5. `objects` turns the stack's objects into those of the rehearsal.
6. `verdict` judges the pods.

`run` takes these steps. `api/stacks/rehearsals.py` says what the cluster does for a rehearsal.
"""

from h9s.stacks.updating.rehearsal.run import Fill, RehearsalFailedError, rehearse

__all__ = ["Fill", "RehearsalFailedError", "rehearse"]
