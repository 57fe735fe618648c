"""docs/reference/glossary.md: the words of h9s. Kept by hand."""

from __future__ import annotations

from tools.reference.markdown import document

_TERMS = """\
# Glossary

| term | meaning |
|---|---|
| admission | the checks and changes that an apiserver makes before it stores an object |
| checkpoint | a file in which a daemon keeps what it needs after a restart |
| claim | a PersistentVolumeClaim: a request for a volume that outlives pods |
| Commit | the API's call that writes objects, all or none. A log entry is *committed* when Raft can no \
longer lose it |
| component | a daemon of h9s, such as the scheduler |
| control plane | the apiservers, gateways, schedulers and controller managers |
| controller | a loop that makes the cluster match the objects of one kind |
| diagnosis | what `howbectl why` says of an object: its state, the cause and the next step |
| engine | the Docker Engine |
| fault | a failure that a test causes on purpose |
| feature level | a number that says what a version of h9s understands |
| field error | what validation finds wrong in one field of an object |
| finding | what `howbectl why`, `h9s doctor`, a plan or the web page reports: a cause and a next step |
| howbelet | the daemon that runs the pods of a node; Kubernetes' kubelet |
| kind | a type of object, such as Pod. A *manifest* is an object written as YAML or JSON |
| leader | the replica that decides all writes |
| Lease | an object that works as a lock which expires |
| linearizable | as if each operation took effect at one moment between its call and its answer |
| machine | a computer on which h9s runs. The laboratory calls its machines *hosts* |
| member | a replica as Raft's configuration lists it: a *voter*, or a *learner* without a vote |
| node | a howbelet as the cluster knows it: a place where pods run |
| observed state | the objects on which a controller bases one decision |
| plan | what a change or the loss of a machine would do, tried on a copy of the cluster |
| pod | containers that run together on a node and share an address |
| preemption | ending pods of lower priority, the *victims*, to make room for a pod |
| problem | a message that says what is wrong, such as why a pod is not ready |
| replica | one apiserver with its copy of the store. Kubernetes' field `replicas` is a number of pods |
| revision | the number of a transaction, and of the store's state after it. A *rollout revision* numbers a \
workload's templates |
| runtime | what a howbelet runs containers with: `docker` or `process` |
| server | a machine that runs the control plane |
| snapshot | the store's state at one log entry. A *volume snapshot* is the content of a claim at one \
moment |
| stack | the objects that one Compose project becomes |
| state snapshot | a file with all objects of a cluster. Unlike a *backup*, it has no volumes |
| sync | a Git repository that the cluster follows. A *run* deploys the folders that one commit has changed |
| target | a place outside the cluster that keeps backups. A backup's volumes and image archives are its \
*parts* |
| timeout | how long something is waited for |
| transaction | the guards and changes that a Commit becomes in the log |
| watch | a stream of the changes of objects. An *informer* keeps a cache up to date with one |
| worker | a machine that only runs pods; it runs `h9s agent` |
"""


def page() -> str:
    """The text."""
    return document(_TERMS)
