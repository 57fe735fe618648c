"""Decides on which node each host folder of a stack is, and ties the folder's services to that node.

The files of a host folder exist on one machine only. A service that starts on another one finds an empty
folder and gives no sign of it. So a deploy refuses rather than guess. `api/volumes/host_folders.py` explains
the claim that records a tie.

The node of a folder is chosen by these rules, in this order:

1. A path that has the same files on all machines is *shared*, and ties nothing (`shared_paths.py`).
2. Paths that lie inside each other are one folder. Only services with one pod are tied to it. A service with
   several pods is *free* to run anywhere (`folders.py`).
3. A service keeps its *home*, the node on which it has had the folder, unless its placement no longer allows
   that node, or somebody has carried the files away while the services were stopped (`homes.py`).
4. The folder stays at the home of a service that writes to it (`decisions.py`).
5. If no writer has a home, the folder is on the node that has its files. If no node has any, it is on one
   where somebody has prepared an empty folder, or else on any node that its services allow (`search.py`).
6. A folder that is only read gets its first tie only if just one of the allowed machines has its files
   (`search.py`). From then on, rules 4 and 5 treat its readers as writers.
7. The other services of the folder *join* it on its node. One that has another home, or that may not run
   there, stays *apart*, and sees the folder of its own machine (`decisions.py`).
8. Folders and volumes that are connected by their services must be on one node, and so must those of
   services that meet at 127.0.0.1. If several nodes will do, the scheduler chooses where it can
   (`groups.py`).

A deploy is refused in these cases:

- A writer must leave its home, no node that it may go to has files, and the user has not accepted that loss
  (`search.py`).
- A node that may have the files does not answer (`search.py`).
- Several nodes have files, each its own (`search.py`).
- The files are on a node that cannot mount the other volumes of their services (`search.py`).
- Folders that must be on one node are on different ones (`groups.py`).
- A service would see the old files of a folder that has been moved into a volume (`services.py`).
- A service begins to write to a path that the user may not mount (`deploy.py`).
- A service begins to write to a path that another stack of the namespace has tied (`conflicts.py`).
- Another claim has the name that the folder's claim needs (`conflicts.py`).

Start reading at `HostFolders.tie` in `deploy.py`. It is the only code here that talks to the cluster, and it
only reads.
"""

from h9s.stacks.host_folders.deploy import HostFolders
from h9s.stacks.host_folders.ties import Ties
from h9s.stacks.host_folders.workloads import written_paths

__all__ = ["HostFolders", "Ties", "written_paths"]
