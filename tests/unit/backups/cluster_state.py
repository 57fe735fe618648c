"""The objects of a cluster, from which a test takes the inventory of a backup."""

from __future__ import annotations

from tests.builders.backups import backup_node


class State:
    """The given objects, on the ready nodes n1 and n2 and the lost node `dead`."""

    def __init__(self, *objects):
        self.all = [backup_node("n1"), backup_node("n2"), backup_node("dead", ready="Unknown"), *objects]

    def of(self, cls):
        return [each for each in self.all if isinstance(each, cls)]

    def find(self, cls, _namespace, name):
        return next((each for each in self.of(cls) if each.metadata.name == name), None)
