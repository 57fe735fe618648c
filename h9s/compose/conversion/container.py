"""A service's process: command, variables, user, privileges, health check and resources."""

from __future__ import annotations

import re

from h9s.api.nodes.devices import GPU, SHARE_GPUS
from h9s.api.stacks import stack_labels
from h9s.compose.conversion import extras
from h9s.compose.conversion.context import Service
from h9s.compose.conversion.health import convert_health_check
from h9s.compose.conversion.hidden_values import SECRET_KEY, HiddenValues
from h9s.compose.conversion.keys import Keys
from h9s.compose.project import FromVariable, Model, Reference
from h9s.syntax.durations import DAY

_PULL_POLICIES = {"always": "Always", "never": "Never"}
#: The names of signals by their numbers on Linux. This machine may number them differently.
_SIGNALS = {
    str(number): name
    for number, name in enumerate(
        (
            *("HUP", "INT", "QUIT", "ILL", "TRAP", "ABRT", "BUS", "FPE", "KILL", "USR1", "SEGV", "USR2"),
            *("PIPE", "ALRM", "TERM", "STKFLT", "CHLD", "CONT", "STOP", "TSTP", "TTIN", "TTOU", "URG"),
            *("XCPU", "XFSZ", "VTALRM", "PROF", "WINCH", "IO", "PWR", "SYS", "32", "33", "RTMIN"),
            *(f"RTMIN+{offset}" for offset in range(1, 16)),
        ),
        start=1,
    )
}
#: The printable ASCII characters except `=`.
_VARIABLE_NAME = re.compile(r"[ -<>-~]+")
_SWARM_TEMPLATE = re.compile(r"\{\{ *\.(?:Service|Node|Task)\.")


def convert_container(service: Service) -> None:
    """Fill in the container, and what belongs to it in the pod."""
    keys, container = service.keys, service.container
    _pull_policy(service)
    convert_process(service)
    _privileges(service)
    convert_health_check(service)
    _lifecycle(service)
    _resources(service)
    extras.convert_ulimits(service)
    extras.convert_devices(service)
    extras.note_logging(service)
    if keys.boolean("use_api_socket"):
        # Reading the project has added the mount of the socket.
        keys.note("use_api_socket", "the container gets Docker's socket, but not your logins to registries")
    container |= {"stdin": keys.boolean("stdin_open"), "tty": keys.boolean("tty")}


def convert_process(service: Service) -> None:
    """Fill in the container's variables, command, user and working directory."""
    hidden = HiddenValues()
    _environment(service, hidden)
    _command(service, hidden)
    hidden.add_secrets(service)
    _user(service)
    service.container["workingDir"] = service.keys.take("working_dir", "")


def _pull_policy(service: Service) -> None:
    keys = service.keys
    policy = keys.take("pull_policy", "")
    service.container["imagePullPolicy"] = _PULL_POLICIES.get(policy, "IfNotPresent")
    # This key only says how often the policy `refresh` pulls.
    keys.take("pull_refresh_after")
    if policy in ("daily", "weekly", "refresh") or policy.startswith("every_"):
        keys.note(
            "pull_policy", "a deploy looks for a newer image only with --pull, however old the image is"
        )


def _literal(text: str) -> str:
    """Escape a text, because the howbelet reads `$(NAME)` as a variable and `$$` as `$`."""
    # A Reference is meant to be read as a variable.
    if isinstance(text, Reference):
        return str(text)
    return text.replace("$", "$$") if "$(" in text or "$$" in text else text


def _command(service: Service, hidden: HiddenValues) -> None:
    keys = service.keys
    entrypoint = keys.take("entrypoint")
    command = keys.take("command")
    # An empty entrypoint turns off that of the image. A pod can do that only by replacing it, so the command
    # takes its place.
    if entrypoint in ([], [""]):
        if not command:
            keys.lose("entrypoint", "ignored: an empty entrypoint needs a command")
        entrypoint, command = command, None
    elif command == [] and not entrypoint:
        keys.lose("command", "ignored: an empty command needs an entrypoint")
    for field, words in (("command", entrypoint), ("args", command)):
        service.container[field] = []
        for index, word in enumerate(words or ()):
            if service.hides(word):
                # The howbelet replaces `$(NAME)` with the value of that variable of the container.
                variable = f"_H9S_{field.upper()}_{index}"
                service.container["env"].append(hidden.variable(variable, word))
                service.container[field].append(f"$({variable})")
            else:
                service.container[field].append(_literal(word))


def _environment(service: Service, hidden: HiddenValues) -> None:
    keys = service.keys
    given = keys.take("environment", {})
    from_files = {name: value for name, value in keys.take("file_variables", {}).items() if name not in given}
    # People keep passwords in env files, so these variables go into a Secret.
    if as_keys := {name: value.encode() for name, value in from_files.items() if SECRET_KEY.fullmatch(name)}:
        secret = service.stack.add_files("Secret", f"{service.object_name}-env", as_keys, keys)
        service.container["envFrom"] = [{"secretRef": {"name": secret}}]
    # Each of the other variables gets an entry of its own.
    entries: dict[str, str] = {}
    for name, value in from_files.items():
        if name not in as_keys:
            entries[name] = FromVariable(value)
    entries |= {name: value for name, value in given.items() if value is not None}
    for name in list(entries):
        if not _VARIABLE_NAME.fullmatch(name):
            keys.lose(
                "environment",
                "the variable is skipped: a name can contain only ASCII characters, and no =",
                about=repr(name),
            )
            del entries[name]
    service.container["env"] = []
    for name, value in sorted(entries.items()):
        if service.hides(value):
            service.container["env"].append(hidden.variable(name, value))
        else:
            service.container["env"].append({"name": name, "value": _literal(value)})
    for name, value in entries.items():
        if _SWARM_TEMPLATE.search(value):
            keys.lose(
                "environment",
                "the text is kept as it is: Swarm's templates are not expanded, so set the value directly",
                about=name,
            )


def _is_id(text: object) -> bool:
    return re.fullmatch(r"[0-9]{1,10}", str(text)) is not None


def _user(service: Service) -> None:
    keys = service.keys
    user = keys.take("user", "")
    ids = user.split(":", 1)
    if all(map(_is_id, ids)):
        service.container["securityContext"] = dict(
            zip(("runAsUser", "runAsGroup"), map(int, ids), strict=False)
        )
    elif user:
        service.annotations[stack_labels.USER] = user
    for group in keys.take("group_add", ()):
        if _is_id(group):
            service.pod.setdefault("securityContext", {}).setdefault("supplementalGroups", []).append(
                int(group)
            )
        elif re.fullmatch(r"[^\s,:]+", str(group)):
            extras.annotate(service, stack_labels.GROUPS, str(group))
        else:
            raise keys.error("group_add", f"{group!r} is neither the name nor the number of a group")


def _privileges(service: Service) -> None:
    keys, pod = service.keys, service.pod
    security = service.container.setdefault("securityContext", {})
    for key, name in (("privileged", "privileged"), ("read_only", "readOnlyRootFilesystem")):
        if keys.boolean(key):
            security[name] = True
    for key, name in (("cap_add", "add"), ("cap_drop", "drop")):
        if wanted := keys.take(key):
            security.setdefault("capabilities", {})[name] = [c.upper().removeprefix("CAP_") for c in wanted]
    for option in keys.take("security_opt", ()):
        match re.split("[:=]", option, maxsplit=1):
            case ["no-new-privileges"] | ["no-new-privileges", "true"] if not _may_escalate(security):
                security["allowPrivilegeEscalation"] = False
            case ["seccomp", "unconfined"]:
                security["seccompProfile"] = {"type": "Unconfined"}
            case ["seccomp", "builtin"] | ["no-new-privileges", "false"]:
                # These are Docker's defaults.
                pass
            case ["seccomp", _]:
                text = "ignored: if the program needs more than Docker's own profile, use seccomp=unconfined"
                keys.lose("security_opt", text, about=option)
            case ["systempaths", "unconfined"] if "privileged" not in security:
                text = "ignored: only a privileged container sees all of /proc and /sys"
                keys.lose("security_opt", text, about=option)
            case ["apparmor", "unconfined"]:
                security["appArmorProfile"] = {"type": "Unconfined"}
            case ["apparmor", profile]:
                security["appArmorProfile"] = {"type": "Localhost", "localhostProfile": profile}
            case _:
                keys.note("security_opt", "this option is ignored: it has no equivalent in h9s", about=option)
    if sysctls := keys.take("sysctls"):
        listed = [{"name": name, "value": value or ""} for name, value in sysctls.items()]
        pod.setdefault("securityContext", {})["sysctls"] = listed
    keys.accept("pid", "host")
    keys.accept("ipc", "host", "private", "shareable")
    pod |= {"hostPID": keys.peek("pid") == "host", "hostIPC": keys.peek("ipc") == "host"}
    if keys.boolean("init") and service.is_like_docker:
        service.annotations[stack_labels.INIT] = "true"
    # This is for nodes of 0.4.0, which ignore that annotation, and for pods that lack it. With a shared
    # process namespace, the pod's sandbox is process 1 and reaps orphans.
    if keys.boolean("init") and not pod["hostPID"]:
        pod["shareProcessNamespace"] = True


def _may_escalate(security: Model) -> bool:
    """Return whether the container is privileged or has SYS_ADMIN.

    The API refuses `allowPrivilegeEscalation: false` for such a container.
    """
    return "privileged" in security or "SYS_ADMIN" in security.get("capabilities", {}).get("add", ())


def _lifecycle(service: Service) -> None:
    keys = service.keys
    lifecycle: Model = {}
    for key, name in (("post_start", "postStart"), ("pre_stop", "preStop")):
        for index, hook in enumerate(keys.entries(key)):
            if index == 0:
                lifecycle[name] = {"exec": {"command": hook.take("command")}}
            else:
                hook.lose(
                    "command", "ignored: a container can have only one such hook, so combine them with sh -c"
                )
    if signal := keys.take("stop_signal", "").upper():
        lifecycle["stopSignal"] = "SIG" + _SIGNALS.get(signal, signal).removeprefix("SIG")
        # Kubernetes accepts a stop signal only in a pod that names its operating system.
        service.pod["os"] = {"name": "linux"}
    service.container["lifecycle"] = lifecycle
    # In Docker, a negative grace period means no limit.
    is_endless = keys.take("stop_grace_period", "").startswith("-")
    if is_endless:
        keys.note("stop_grace_period", "the container gets one day to stop, not unlimited time")
    service.pod["terminationGracePeriodSeconds"] = (
        DAY if is_endless else keys.seconds("stop_grace_period", 10)
    )


def _resources(service: Service) -> None:
    keys, resources = service.keys, service.deploy.section("resources")
    limited = resources.section("limits")
    reserved = resources.section("reservations")
    mem_limit = keys.size("mem_limit")
    mem_reservation = keys.size("mem_reservation")
    cpu_limit = limited.number("cpus", keys.number("cpus"))
    cpu_reservation = reserved.number("cpus")
    limits = {"cpu": _cpu(cpu_limit), "memory": limited.size("memory") or mem_limit}
    # Docker lets a service reserve more processor time than it may use.
    requests = {
        "cpu": _cpu(min(cpu_reservation, cpu_limit or cpu_reservation)),
        "memory": reserved.size("memory") or mem_reservation,
    }
    # A missing request would default to the limit. Docker reserves nothing in that case, so request 0.
    requests = {name: value or "0" for name, value in requests.items() if value or limits[name]}
    limits = {name: value for name, value in limits.items() if value}
    gpus = sum(map(_gpus, (*keys.entries("gpus"), *reserved.entries("devices"))))
    if keys.peek("runtime") == "nvidia":
        keys.take("runtime")
        gpus = gpus or 1
    for entry in reserved.entries("generic_resources"):
        wanted = entry.section("discrete_resource_spec")
        kind = wanted.take("kind", "")
        count = wanted.integer("value", 1)
        if kind.lower() in ("gpu", "nvidia-gpu"):
            gpus += count
        else:
            limits[kind if "/" in kind else f"h9s.io/{kind}"] = str(count)
    if gpus:
        # Under Docker, any number of containers can use the same GPU.
        service.annotations[SHARE_GPUS] = "true"
    service.container["resources"] = {
        "limits": limits | ({GPU: str(gpus)} if gpus else {}),
        "requests": requests,
    }


def _cpu(cores: float) -> str:
    """Return a number of cores as a quantity of at least `1m`, or "" for 0."""
    return f"{max(round(cores * 1000), 1)}m" if cores else ""


def _gpus(keys: Keys) -> int:
    """Return how many GPUs an entry of `gpus` or of the reserved `devices` asks for."""
    driver = keys.take("driver", "")
    capabilities = keys.take("capabilities") or ["gpu"]
    count = keys.take("count", "all")
    ids = keys.take("device_ids")
    is_nvidia_gpu = driver == "nvidia" or (not driver and "gpu" in capabilities)
    if not is_nvidia_gpu:
        # The empty key stands for the whole entry.
        keys.lose("", "ignored: only NVIDIA GPUs can be requested here; list others under devices")
        return 0
    if ids:
        keys.note(
            "device_ids", f"the container gets {len(ids)} of its machine's least used GPUs, not specific ones"
        )
        return len(ids)
    if str(count).lower() in ("all", "-1"):
        keys.note("count", "the container gets one GPU, not all of them: specify a number")
        return 1
    return keys.integer("count")
