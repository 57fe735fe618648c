"""Converts `network_mode: service:NAME`.

The service, called the *guest*, becomes a further container in the pod of the service NAME, its *host*.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from h9s.api.stacks import stack_labels
from h9s.compose.conversion.context import Service, label_value
from h9s.compose.conversion.placement import REQUIRED
from h9s.compose.project import Model
from h9s.syntax.suggestions import suggestion

_PREFIX = "service:"
#: Keys that only the host may have. Docker refuses them in a container without a network of its own.
_OF_THE_HOST = ("ports", "networks", "hostname", "dns", "extra_hosts")
#: The fields of a pod that hold for all of its containers.
_SHARED = ("hostPID", "hostIPC", "shareProcessNamespace", "os", "tolerations", "serviceAccountName")


def join_pods(services: Mapping[str, Service], tasks: set[str]) -> dict[str, Service]:
    """Move each guest into its host's pod, and return the services that still have a pod of their own.

    `tasks` are the services that end, which keep their own pods. Call this when containers, Services and
    dependencies are converted.
    """
    hosts = {name: host_of(service, services) for name, service in services.items()}
    for name, host in hosts.items():
        service = services[name]
        if host is not service and {name, host.name} & tasks:
            service.keys.lose("network_mode", "ignored: a task cannot share a pod; use the service's name")
            hosts[name] = service
        # A guest without replicas must not run, so it keeps a workload of its own.
        elif host is not service and not service.replicas:
            hosts[name] = service
    owners = {name: service for name, service in services.items() if hosts[name] is service}
    if len(owners) == len(services):
        return owners
    awaited = _redirect_dependencies(services, hosts)
    for host in owners.values():
        if guests := [each for name, each in services.items() if hosts[name] is host and each is not host]:
            # The host's annotations must not apply to the containers of its guests.
            _own_annotations(host, host)
            for guest in guests:
                _join(guest, host)
            # Containers whose health another one waits for become sidecars, because the next container
            # starts only when a sidecar has passed its health check.
            early = [each for each in (host, *guests) if each.name in awaited]
            late = [each for each in (host, *guests) if each.name not in awaited]
            host.pod["initContainers"] = _init_containers(early, late)
            host.pod["containers"] = [each.container for each in late]
            host.annotations["kubectl.kubernetes.io/default-container"] = host.object_name
    return owners


def _init_containers(early: Sequence[Service], late: Sequence[Service]) -> list[Model]:
    """Return the sidecars of the `early` services, and the steps of each service's `pre_start` before it."""
    containers = []
    for service in early:
        containers += [
            *service.pod.get("initContainers", ()),
            service.container | {"restartPolicy": "Always"},
        ]
    for service in late:
        containers += service.pod.get("initContainers", ())
    return containers


def host_of(service: Service, services: Mapping[str, Service]) -> Service:
    """Return the service whose network this one uses, which is itself in most cases."""
    seen = {service.name}
    while (mode := service.keys.peek("network_mode") or "").startswith(_PREFIX):
        name = mode.removeprefix(_PREFIX)
        if name not in services:
            raise service.keys.error("network_mode", f"no service {name!r} runs{suggestion(name, services)}")
        if name in seen:
            raise service.keys.error("network_mode", f"{name} would use its own network")
        seen.add(name)
        service = services[name]
    return service


def _redirect_dependencies(services: Mapping[str, Service], hosts: Mapping[str, Service]) -> set[str]:
    """Turn the dependencies between services into dependencies between the pods that they run in.

    A dependency that would close a cycle is dropped, with a warning. Returns the services whose health
    another service in the same pod waits for.
    """
    by_label = {label_value(name): name for name in services}
    # For each pod, the pods that it waits for, each with the condition. A pod has the name of its host.
    waits: dict[str, dict[str, str]] = {name: {} for name in services}
    # The reverse of `waits`: for each pod, those that wait for it.
    waiters: dict[str, set[str]] = {name: set() for name in services}
    awaited = set()
    for name, service in services.items():
        # These pods wait for this service's pod, directly or not. Waiting for one of them would close a
        # cycle.
        waiting_for_own = _reached(waiters, hosts[name].name)
        service.pod.pop("schedulingGates", None)
        for entry in filter(None, service.annotations.pop(stack_labels.DEPENDS_ON, "").split(",")):
            label, _, condition = entry.partition("=")
            own, other = hosts[name].name, hosts[by_label[label]].name
            if own == other:
                if condition == stack_labels.HEALTHY:
                    awaited.add(by_label[label])
            elif other in waiting_for_own:
                text = "it does not wait for a service that waits for its pod"
                service.keys.note("depends_on", text, about=by_label[label])
            # If several services of a pod wait for the same other pod, waiting for its health wins.
            elif waits[own].get(other) != stack_labels.HEALTHY:
                waits[own][other] = condition
                waiters[other].add(own)
    for name, wanted in waits.items():
        if entries := sorted(f"{label_value(other)}={condition}" for other, condition in wanted.items()):
            services[name].annotations[stack_labels.DEPENDS_ON] = ",".join(entries)
            services[name].pod["schedulingGates"] = [{"name": stack_labels.DEPENDS_ON}]
    return awaited


def _reached(edges: Mapping[str, set[str]], start: str) -> set[str]:
    """Return all names that can be reached from `start` along the edges."""
    found = set[str]()
    left = [start]
    while left:
        new = edges[left.pop()] - found
        found |= new
        left += new
    return found


def _own_annotations(service: Service, host: Service) -> None:
    """Move a service's annotations to the host's pod, in the form that applies only to its own container.

    Annotations that can only apply to a whole pod keep their names.
    """
    own, service.annotations = service.annotations, {}
    own[stack_labels.SERVICE_LABEL] = label_value(service.name)
    if numbers := service.pod.get("securityContext", {}).pop("supplementalGroups", None):
        own[stack_labels.GROUPS] = ",".join(filter(None, [*map(str, numbers), own.get(stack_labels.GROUPS)]))
    for key, value in own.items():
        is_shared = key in (stack_labels.DEPENDS_ON, stack_labels.REACH_UNREADY) or not key.startswith(
            "h9s.io/"
        )
        host.annotations[key if is_shared else stack_labels.for_container(key, service.object_name)] = value


def _join(guest: Service, host: Service) -> None:
    """Merge the guest's pod into the host's, and point the guest's Services at the host's pod."""
    keys, pod = guest.keys, host.pod
    for key in _OF_THE_HOST:
        if keys.peek(key):
            raise keys.error(key, f"the service uses the network of {host.name}: set this on that service")
    keys.take("network_mode")
    if keys.take("restart") not in ("always", "unless-stopped"):
        keys.note("restart", "in the pod of another service, it is restarted whenever it exits")
    if guest.is_for_swarm or "scale" in keys:
        keys.note("network_mode", "it uses the replicas and update settings of that service")
    guest.annotations.pop(stack_labels.RESTART, None)
    _own_annotations(guest, host)
    host.labels = guest.metadata_of(keys)["labels"] | guest.labels | host.labels
    host.annotations = guest.metadata_of(keys)["annotations"] | host.annotations
    host.written |= guest.written
    host.local_volumes |= guest.local_volumes
    _join_volumes(guest, host)
    for key in _SHARED:
        if guest.pod.get(key):
            pod[key] = guest.pod[key]
    if pod["hostPID"]:
        pod.pop("shareProcessNamespace", None)
    for key in ("pid", "ipc"):
        if (keys.peek(key) == "host") != (host.keys.peek(key) == "host"):
            keys.note(key, "host applies to all services that share a network")
    grace = "terminationGracePeriodSeconds"
    pod[grace] = max(pod[grace], guest.pod[grace])
    for key, part in (("securityContext", "sysctls"), ("dnsConfig", "searches"), ("dnsConfig", "options")):
        for entry in guest.pod.get(key, {}).get(part, ()):
            known = pod.setdefault(key, {}).setdefault(part, [])
            if entry not in known:
                known.append(entry)
    if wanted := guest.pod["affinity"].get("nodeAffinity"):
        terms = pod["affinity"].setdefault("nodeAffinity", wanted)[REQUIRED]["nodeSelectorTerms"][0]
        more = wanted[REQUIRED]["nodeSelectorTerms"][0]["matchExpressions"]
        terms["matchExpressions"] += [each for each in more if each not in terms["matchExpressions"]]
    for (kind, _), (manifest, _) in guest.stack.manifests.items():
        if kind == "Service" and manifest["spec"].get("selector") == guest.stack.selector(guest.name):
            manifest["spec"]["selector"] = host.stack.selector(host.name)
    routed = [{"port": port, "protocol": "TCP"} for port, is_open in guest.routed_ports.items() if is_open]
    if routed and (policy := host.stack.manifests.get(("NetworkPolicy", host.object_name))):
        policy[0]["spec"]["ingress"].append({"ports": routed})


def _join_volumes(guest: Service, host: Service) -> None:
    """Add the guest's volumes to the host's pod, and rename them in the guest's mounts."""
    volumes, names = host.pod.setdefault("volumes", []), {}
    for volume in guest.pod.get("volumes", ()):
        # If the host's pod has the same volume under any name, it is reused. An emptyDir is never shared.
        same = [v for v in volumes if "emptyDir" not in v and v == volume | {"name": v["name"]}]
        if same:
            names[volume["name"]] = same[0]["name"]
        else:
            names[volume["name"]] = f"joined-{len(volumes)}"
            volumes.append(volume | {"name": names[volume["name"]]})
    for mount in guest.container.get("volumeMounts", ()):
        mount["name"] = names[mount["name"]]
