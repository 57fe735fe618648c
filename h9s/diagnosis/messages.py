"""Puts the messages of the scheduler, the howbelet and admission into plain words, with the next step."""

from __future__ import annotations

import re

from h9s._pb.core_pb2 import ContainerStateWaiting
from h9s.api.kinds import ApiObject, find_kind
from h9s.diagnosis.verdict import command, count, listed, one_line

#: What the scheduler says about nodes, and the same for one node and for several.
_REJECTIONS = (
    ("Insufficient ", "has too little free ", "have too little free "),
    ("Too many pods", "is full of pods", "are full of pods"),
    ("were unschedulable", "is cordoned", "are cordoned"),
    ("were ", "is ", "are "),
    ("had untolerated taint ", "has the taint ", "have the taint "),
    ("didn't match nodeSelector ", "lacks the label ", "lack the label "),
    (
        "didn't have free ports for the requested pod ports",
        "has its host port in use",
        "have their host port in use",
    ),
    ("didn't ", "does not ", "do not "),
    ("", "", ""),
)
_LOAD = "put the image on the nodes with `howbectl image load`"
#: A pattern of the reason and the message, the cause, and the next step.
_PULLS = (
    ("^InvalidImageName", "“{}” is not a valid image name", "correct the name of the image"),
    ("^ErrImageNeverPull", "the image {} is not on the node, and its pull policy is Never", _LOAD),
    (
        "process runtime has no images",
        "the process runtime has no program for the image {}",
        "give the container a command, or run the node with Docker",
    ),
    (
        "no such host|dial tcp|did not answer|sent nothing|connection refused|timeout",
        "the registry of the image {} cannot be reached",
        f"check the registry's name and the node's way to it, or {_LOAD}",
    ),
    (
        "this revision runs(?!.*(?:denied|unauthorized|forbidden|auth credentials|toomanyrequests))",
        "the node cannot get the version of {} that the other pods of this revision have run",
        f"{_LOAD}, or take what the name means today with `howbectl rollout restart`",
    ),
    (
        "toomanyrequests|too many requests",
        "the registry of the image {} limits how often this node may pull",
        f"wait, name a login in imagePullSecrets, or {_LOAD}",
    ),
    (
        "manifest unknown|not found",
        "the image {} does not exist in its registry",
        f"correct the image's name or tag, or {_LOAD}",
    ),
    (
        "denied|unauthorized|forbidden",
        "the image {} does not exist, or its registry wants a login",
        "correct the image's name, or name a login in imagePullSecrets",
    ),
)
#: Who refuses a pod, and its kind.
_GUARDS = (
    (r"resource quota \"([\w.-]+)\"", "resourcequota"),
    (r"ValidatingAdmissionPolicy '([\w.-]+)'", "validatingadmissionpolicy"),
)


def unschedulable(message: str) -> str:
    """`0/3 nodes are available: 3 Insufficient cpu.` becomes `all 3 nodes have too little free cpu`."""
    message = one_line(message.partition(" preemption: ")[0])
    match = re.fullmatch(r"0/(\d+) nodes are available: (.*?)\.?", message)
    if not match or not re.match(r"\d+ ", match[2]):
        return match[2] if match else message
    clauses = []
    for part in re.split(r", (?=\d+ )", match[2]):
        number, _, reason = part.replace("node(s) ", "").partition(" ")
        said, one, many = next(each for each in _REJECTIONS if reason.startswith(each[0]))
        nodes = count(int(number), "node")
        if number == match[1]:
            nodes = {"1": "the only node", "2": "both nodes"}.get(number, f"all {nodes}")
        clauses.append(f"{nodes} {one if number == '1' else many}{reason.removeprefix(said)}")
    return listed(clauses)


def missing(message: str) -> tuple[str, str] | None:
    """For a message such as `volume 'a': configmap 'b' not found`."""
    kinds, problems = "configmap|secret|persistentvolume(?:claim)?", "not found|has no key .*|is not bound.*"
    match = re.search(rf"(?ai)\b({kinds}) ['\"]([^'\"]+)['\"] ({problems})", one_line(message))
    if not match:
        return None
    what = f"the {find_kind(match[1]).kind} “{match[2]}”"
    if match[3] == "not found":
        return f"{what} does not exist", f"create {what}, or correct its name in the pod's spec"
    return f"{what} {match[3]}", f"add that key to {what}" if "key" in match[3] else f"give {what} a volume"


def failed_pull(image: str, waiting: ContainerStateWaiting) -> tuple[str, str]:
    """Without the chain of calls that a runtime reports."""
    said = f"{waiting.reason} {waiting.message.replace(image, '')}"
    for pattern, cause, next_step in _PULLS:
        if re.search(pattern, said, re.IGNORECASE):
            return cause.format(image), next_step
    cause = re.sub(r"^back-off after \d+ attempts: ", "", waiting.message)
    return cause or f"the image {image} cannot be pulled", f"check the image's name, or {_LOAD}"


def refusal(message: str, owner: ApiObject) -> tuple[str, str]:
    """Why a controller may not create a pod or a Job."""
    message = re.sub(r"^(Error creating( job)?|create in StatefulSet \S+ failed): ", "", one_line(message))
    if match := re.search(r'resource quota "([^"]+)" would be exceeded.*limited to (.+)', message):
        edit = command("edit", owner, f"resourcequota/{match[1]}")
        return f"the quota “{match[1]}” allows only {match[2]}", f"ask for less, or raise the quota: {edit}"
    rules = [f"{kind}/{found[1]}" for pattern, kind in _GUARDS if (found := re.search(pattern, message))]
    if "violates" in message:
        rules.append(f"namespace/{owner.metadata.namespace}")
    if "webhook" in message and "denied" not in message:
        return message, "bring the webhook's Service back, or remove the webhook from its configuration"
    shown = f"; {command('describe', owner, rules[0])} shows the rule" if rules else ""
    return message, f"change the pod template so that it is admitted{shown}"


def failed_probe(message: str) -> str:
    """What a probe met, without the pod's address."""
    if match := re.search(r"(?i):(\d+)(?:/\S*)?: .*connection refused", message := one_line(message)):
        return f"nothing listens on port {match[1]}"
    return re.sub(r"^\w+ (probe|check) failed:? ?|\[Errno \d+\] ", "", message)


def failed_command(message: str) -> str:
    """Why a container's program does not start."""
    match = re.search(r'exec: \\?"([^"\\]+)\\?": .*(?:not found|no such file)', message := one_line(message))
    return f"the command “{match[1]}” is not in its image" if match else message.partition(" (back-off ")[0]
