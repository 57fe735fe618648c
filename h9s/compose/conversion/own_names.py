"""The names by which a container knows itself: `hostname`, `domainname`, and those that lead to its own
address."""

from __future__ import annotations

import re

from h9s.api.stacks import stack_labels
from h9s.api.stacks.stack_names import object_name
from h9s.compose.conversion.context import Service
from h9s.syntax import names

#: A name that both the kernel and /etc/hosts can hold.
_NAME = re.compile(r"[\w.-]{1,64}", re.ASCII)


def convert_own_names(service: Service) -> None:
    """Set the pod's host name and domain, and the further names of its address."""
    keys = service.keys
    _hostname(service)
    is_guest = (keys.peek("network_mode") or "").startswith("service:")
    if not service.is_like_docker or is_guest:
        return
    if _NAME.fullmatch(keys.peek("domainname") or ""):
        service.annotations[stack_labels.DOMAIN_NAME] = keys.take("domainname")
    # Programs such as Kafka listen at the address of one of their names. For others, these names stand for
    # the Service, whose address the pod does not have.
    if service.replicas == 1 and service.deploy.peek("mode") != "global" and not keys.peek("network_mode"):
        found = {service.name, keys.peek("container_name") or ""}
        for network in (keys.peek("networks") or {}).values():
            found.update((network or {}).get("aliases") or ())
        found -= {service.pod.get("hostname"), "localhost"}
        if further := sorted(filter(_NAME.fullmatch, found)):
            service.annotations[stack_labels.OWN_NAMES] = ",".join(further)


def _hostname(service: Service) -> None:
    keys, pod = service.keys, service.pod
    hostname = keys.take("hostname", "")
    if "{{" in hostname:
        keys.note("hostname", "ignored: Swarm's templates are not expanded")
    elif hostname:
        is_label = not names.dns_label_problem(hostname)
        pod["hostname"] = hostname if is_label else object_name(hostname.partition(".")[0])
        # The pod's field holds only a DNS label, and has no effect in the machine's network.
        needs_annotation = not is_label or keys.peek("network_mode") == "host"
        if needs_annotation and service.is_like_docker and _NAME.fullmatch(hostname):
            service.annotations[stack_labels.HOST_NAME] = hostname
        elif not is_label:
            keys.note(
                "hostname", "the container uses this simplified name as its host name", about=pod["hostname"]
            )
    elif "scale" not in keys and "replicas" not in service.deploy and service.deploy.peek("mode") != "global":
        pod["hostname"] = service.object_name
