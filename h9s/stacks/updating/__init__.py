"""What happens before an update of a stack is committed. Deploys, rollbacks and pulls take these steps.

1. `placement` asks the leader for a plan, and refuses an update whose new pods could not start.
2. `images` has the nodes get the new images.
3. `rehearsal` starts the new revision on copies of the data, if that was asked for.
4. `checkpoint` has the nodes copy the volumes ahead. For a rollback with data, `data_rollback` has them fill
   the new volumes instead.

Nothing that runs is changed until then. If a step fails, `refusals` records why, for `why` and the web page.

The commit of the update also ends the pause of its SnapshotGroup or GroupRestore. From there on, controllers
do the rest (`controllers/stacks/holds.py`), so the update does not depend on the program that has begun it.

`update` describes what is updated, and `steps` runs the steps in their order.
"""
