"""The pods that this node must run, by uid, with a checkpoint on disk.

A howbelet that starts while the control plane is unavailable runs the pods from the checkpoint. As soon as
the apiservers answer, only their list counts.

A pod can be resized while it runs. Its sizes are the resources that this node has granted it, and those that
its containers have at the moment. Both may differ from what its spec asks for.
"""

from __future__ import annotations

import logging
import operator
from collections.abc import Callable
from functools import partial
from pathlib import Path

from h9s._pb import core_pb2, meta_pb2
from h9s.api.workloads import resize
from h9s.files.checkpoint import Checkpoint
from h9s.kubelet.pods import sizes
from h9s.kubelet.pods.sizes import PodSizes
from h9s.kubelet.runtime.observed import ObservedContainer

logger = logging.getLogger(__name__)


class PodCheckpoint:
    """The pods of a node on disk. Each has one file, named by its uid, and another once it is resized. If a
    write is lost in a crash, the next list of pods from the apiservers corrects that."""

    def __init__(self, folder: Path, *, run: Callable[[Callable[[], None]], object] = operator.call) -> None:
        """Open the folder. `run` executes the writes, in order. It should use a thread, because a slow disk
        must not block the event loop."""
        self._folder = folder
        self._run = run
        self._saved: dict[str, bytes] = {}
        folder.mkdir(parents=True, exist_ok=True, mode=0o700)

    def save(self, pod: core_pb2.Pod) -> None:
        """Save the pod with its status: a container that has completed must not run again, even if the
        runtime has nothing left of it."""
        saved = core_pb2.Pod()
        saved.CopyFrom(pod)
        # Without the version, a pod whose content is unchanged is not written again.
        saved.metadata.resource_version = ""
        content = saved.SerializeToString(deterministic=True)
        if self._saved.get(pod.metadata.uid) == content:
            return
        self._saved[pod.metadata.uid] = content
        self._run(partial(self._write, pod.metadata.uid, content))

    def remove(self, uid: str) -> None:
        """Delete the files of a pod that is gone."""
        self._saved.pop(uid, None)
        self._run(partial(self._delete, uid))

    def load(self) -> list[core_pb2.Pod]:
        """Return all saved pods. A damaged file is logged and ignored."""
        pods = (self._file(path.stem).load() for path in sorted(self._folder.glob("*.pod")))
        # Earlier versions did not sync: after a power loss, their file may be empty.
        return [pod for pod in pods if pod is not None and pod.metadata.uid]

    def save_sizes(self, uid: str, value: PodSizes) -> None:
        """Save the sizes of a pod. Without them, the next howbelet would restart the containers that were
        resized."""
        self._run(partial(self._write_sizes, uid, value))

    def load_sizes(self) -> dict[str, PodSizes]:
        """Return the sizes of all pods that were resized, by uid. A damaged file is logged and ignored."""
        found = {path.stem: self._sizes_file(path.stem).load() for path in self._folder.glob("*.sizes")}
        return {uid: value for uid, value in found.items() if value is not None}

    def _sizes_file(self, uid: str) -> Checkpoint[PodSizes]:
        return Checkpoint(self._folder / f"{uid}.sizes", sizes.decode, sizes.encode)

    def _write_sizes(self, uid: str, value: PodSizes) -> None:
        self._sizes_file(uid).try_save(value, f"the sizes of pod {uid}")

    def _file(self, uid: str) -> Checkpoint[core_pb2.Pod]:
        return Checkpoint(self._folder / f"{uid}.pod", core_pb2.Pod.FromString)

    def _write(self, uid: str, content: bytes) -> None:
        if not self._file(uid).try_save(content, f"pod {uid}"):
            self._saved.pop(uid, None)

    def _delete(self, uid: str) -> None:
        try:
            self._sizes_file(uid).path.unlink(missing_ok=True)
            self._file(uid).path.unlink(missing_ok=True)
        except OSError as error:
            logger.warning("cannot delete the file of pod %s: %s", uid, error)


class DesiredPods:
    """The pods that this node must run. The handler of an informer updates them, and they are kept while the
    apiservers are unavailable."""

    def __init__(
        self,
        checkpoint: PodCheckpoint,
        *,
        on_change: Callable[[str], None],
        has_known_status: Callable[[core_pb2.Pod], bool] = lambda _: False,
    ) -> None:
        """Create the object. `on_change` is called with the uid of every pod that was added, changed or
        deleted. It is not called if only the status has changed and `has_known_status` returns True: this
        node has written that status itself."""
        self._checkpoint = checkpoint
        self._on_change = on_change
        self._has_known_status = has_known_status
        #: The pods as the API has them.
        self._asked: dict[str, core_pb2.Pod] = {}
        #: The same pods, with the granted resources in place of those that they ask for.
        self._pods: dict[str, core_pb2.Pod] = {}
        self._sizes = checkpoint.load_sizes()
        #: Pods that the API has dropped, until their containers are gone too.
        self._departed: dict[str, core_pb2.Pod] = {}
        #: Whether the apiservers have listed all pods. Only then may other pods on this node be removed.
        self.complete = False

    def get(self, uid: str) -> core_pb2.Pod | None:
        """Return the pod, with the resources that the node has granted. The caller must not change it."""
        return self._pods.get(uid)

    def last_known(self, uid: str) -> core_pb2.Pod | None:
        """Return the pod, also if the API has dropped it, until `forget` is called."""
        return self._pods.get(uid) or self._departed.get(uid)

    def forget(self, uid: str) -> None:
        """Forget a pod that the API has dropped, once nothing of it is left on this node."""
        self._departed.pop(uid, None)

    def resize_request(self, uid: str) -> core_pb2.Pod | None:
        """Return the pod as the API has it, if it asks for other resources than are granted."""
        asked = self._asked.get(uid)
        # `_put` stores the very same object twice if the pod asks for what is granted.
        return None if asked is self._pods.get(uid) else asked

    def sizes(self, uid: str) -> PodSizes:
        """Return what is granted to the pod, and what its containers have."""
        return self._sizes.get(uid) or PodSizes()

    def set_sizes(self, uid: str, value: PodSizes) -> None:
        """Change the sizes of a pod that is known."""
        self._sizes[uid] = value
        self._checkpoint.save_sizes(uid, value)
        self._put(self._asked[uid])
        self._on_change(uid)

    def note_resized(self, uid: str, run: ObservedContainer) -> None:
        """Note that the run now has what is granted. Its pod may be gone meanwhile."""
        if uid in self._asked:
            self.set_sizes(uid, self._sizes[uid].after_resize(run))

    def find(self, namespace: str, name: str) -> core_pb2.Pod | None:
        """Return the pod with this name."""
        for pod in self._pods.values():
            if pod.metadata.namespace == namespace and pod.metadata.name == name:
                return pod
        return None

    def uids(self) -> set[str]:
        """Return the uids of all pods."""
        return set(self._pods)

    def update(self, old: core_pb2.Pod | None, new: core_pb2.Pod | None) -> None:
        """Apply a change of a pod, as a handler for `Informer.add_handler`. A pod with the same name but
        another uid is another pod."""
        if old is not None and (new is None or new.metadata.uid != old.metadata.uid):
            self._remove(old.metadata.uid)
        if new is not None:
            self._put(new)
            self._checkpoint.save(new)
            if old is None or not _differs_only_in_status(old, new) or not self._has_known_status(new):
                self._on_change(new.metadata.uid)

    def finish_list(self, listed: set[str]) -> None:
        """Remove all pods but those whose uids the apiservers have `listed`, also from the checkpoint."""
        self.complete = True
        saved = {pod.metadata.uid: pod for pod in self._checkpoint.load()}
        self._departed.update((uid, saved[uid]) for uid in saved.keys() - listed)
        for uid in sorted((self._sizes.keys() | saved.keys()) - listed):
            self._remove(uid)

    def restore(self) -> int:
        """Use the pods in the checkpoint while the apiservers are unavailable. Return the number of pods."""
        for pod in self._checkpoint.load():
            if pod.metadata.uid not in self._pods:
                self._put(pod)
                self._on_change(pod.metadata.uid)
        return len(self._pods)

    def _put(self, pod: core_pb2.Pod) -> None:
        uid = pod.metadata.uid
        if uid not in self._sizes:
            self._sizes[uid] = sizes.first_sizes(pod)
        self._asked[uid], self._pods[uid] = pod, resize.with_resources(pod, self._sizes[uid].granted)

    def _remove(self, uid: str) -> None:
        if uid in self._pods:
            self._departed[uid] = self._pods[uid]
        for known in (self._asked, self._pods, self._sizes):
            known.pop(uid, None)
        self._checkpoint.remove(uid)
        self._on_change(uid)


def _differs_only_in_status(old: core_pb2.Pod, new: core_pb2.Pod) -> bool:
    metadata = meta_pb2.ObjectMeta()
    metadata.CopyFrom(old.metadata)
    metadata.resource_version = new.metadata.resource_version
    return metadata == new.metadata and old.spec == new.spec
