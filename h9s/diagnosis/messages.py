"""The cause and the next step for the faults that components report. Any other fault is quoted."""

from __future__ import annotations

from h9s._pb.core_pb2 import ContainerStateWaiting
from h9s.api.details import Details, Fault
from h9s.api.kinds import ApiObject
from h9s.diagnosis.verdict import Verdict, command

_LOAD = "load the image onto the nodes with `howbectl image load`"
#: The next step if an image lacks the architecture of a node.
FOR_ARCHITECTURE = (
    "build the image for that architecture too and deploy it under a new tag, or let the pod run on nodes of "
    "another architecture"
)
#: The cause and the next step for a failed pull, by the container's waiting reason or else by the fault.
_PULLS = {
    "InvalidImageName": ("“{}” is not a valid image name", "fix the image name"),
    "ErrImageNeverPull": ("the image {} is not on the node, and its pull policy is Never", _LOAD),
    Fault.NO_PROGRAM: (
        "the process runtime has no program for the image {}",
        "set a command for the container, or run the node with Docker",
    ),
    Fault.REGISTRY_UNREACHABLE: (
        "the registry of the image {} cannot be reached",
        f"check the registry's name and that the node can reach it, or {_LOAD}",
    ),
    Fault.PINNED_IMAGE_GONE: (
        "the node cannot get the version of {} that the other pods of this revision have run",
        f"{_LOAD}, or run `howbectl rollout restart` to use the image that the tag points to now",
    ),
    Fault.WRONG_PLATFORM: ("the image {} is not built for the node's architecture", FOR_ARCHITECTURE),
    Fault.RATE_LIMITED: (
        "the registry of the image {} is rate limiting pulls from this node",
        f"wait, add credentials to imagePullSecrets, or {_LOAD}",
    ),
    Fault.REGISTRY_FAILING: (
        "the registry of the image {} is failing at present",
        f"wait, because the node tries again by itself, or {_LOAD}",
    ),
    Fault.IMAGE_NOT_FOUND: (
        "the image {} does not exist in its registry",
        f"fix the image name or tag, or {_LOAD}",
    ),
    Fault.PULL_DENIED: (
        "the image {} does not exist, or its registry requires a login",
        "fix the image name, or add credentials to imagePullSecrets",
    ),
}


def missing(details: Details) -> Verdict | None:
    """Return the verdict on a pod that refers to a missing object, or None if the details are about something
    else."""
    what = f"the {details.kind} “{details.name}”"
    match details.fault:
        case Fault.NOT_FOUND:
            step = f"create {what}, or fix its name in the pod's spec"
            return Verdict("error", "Cannot start", f"{what} does not exist", step)
        case Fault.KEY_NOT_FOUND:
            cause = f"{what} has no key {details.value!r}"
            return Verdict("error", "Cannot start", cause, f"add that key to {what}")
        case Fault.NOT_BOUND:
            return Verdict(
                "warning", "Cannot start", f"{what} is not bound yet", f"provide a volume for {what}"
            )
    return None


def failed_pull(image: str, waiting: ContainerStateWaiting, details: Details) -> tuple[str, str]:
    """Return the cause of a failed pull and the next step, without the chain of calls that a runtime
    reports."""
    if known := _PULLS.get(waiting.reason) or _PULLS.get(details.fault):
        return known[0].format(image), known[1]
    cause = details.text or waiting.message or f"the image {image} cannot be pulled"
    return cause, f"check the image name and that the node can pull it, or {_LOAD}"


def refusal(message: str, details: Details, owner: ApiObject) -> tuple[str, str]:
    """Return why the apiserver refuses to create an object for `owner`, and the next step."""
    cause = details.text or message
    rule = f"{details.kind.lower()}/{details.name}"
    match details.fault:
        case Fault.QUOTA_EXCEEDED:
            step = f"request fewer resources, or increase the quota: {command('edit', owner, rule)}"
            return f"the quota “{details.name}” allows only {details.value}", step
        case Fault.WEBHOOK_FAILED:
            return cause, "bring the webhook's Service back, or remove the webhook from its configuration"
        case Fault.NOT_ADMITTED:
            shown = command("describe", owner, rule)
            return cause, f"change the pod template so that it is admitted; {shown} shows the rule"
    return cause, "change the pod template so that it is admitted, or fix the cause of the rejection"


def failed_start(message: str, details: Details) -> str:
    """Return why a container's program does not start."""
    if details.fault == Fault.COMMAND_NOT_FOUND:
        return f"the command “{details.value}” was not found in its image"
    return details.text or message
