"""`howbectl stack import`: moves the Compose projects that run on this machine into the cluster.

Two rules hold at every moment, also after a crash. The old containers and the stack's pods never run at the
same time, and Docker's volumes are only read.

The plan (`plan.py`) changes nothing:

1. `projects.py` finds the projects by the labels of their containers, and reads their files.
2. `differences.py` refuses a project whose files do not reproduce its containers.
3. `selection.py` judges them together, and `groups.py` finds those that reach each other. Docker's containers
   cannot resolve the names of pods, so such a *group* moves together, or not at all.
4. `images.py`, `volumes.py` and `host_folders.py` decide what is carried over, and a dry run of the deploy
   asks the cluster (`project_plan.py`).

The move (`move.py`) takes one group after another:

5. While the containers run, it hands their images to the nodes, and copies their volumes (`copying.py`).
6. It turns their restart policies off, stops them, and copies the changes.
7. It deploys the stacks, and waits until they are up. If they do not come up, the group goes back
   (`going_back.py`), as it does with `--undo`.

From step 6 on, a file on this machine says how far each project is (`records.py`).
"""
