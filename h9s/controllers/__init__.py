"""The controller manager: one control loop for each kind of object that has a desired state.

Each controller has a pure function `decide`, from an immutable view to one atomic commit, and a `Controller`
class that watches objects and takes the views. A view is the observed state: the objects on which one
decision is based, in a class named `Observed...`. `controller.py` has the loop that runs a controller, and
`manager.py` lists them all.

A commit checks the objects that the decision relies on. So a second copy of a controller, or a stale cache,
does no harm: the commit fails, and the controller decides again.
"""
