"""Warns of services that know other containers by the addresses that Docker gave them. Pure.

Docker's networks are in 172.16.0.0/12, and pods are not. An application that trusts a proxy by such an
address no longer trusts it, and the firewall of a VPN client no longer lets other containers through.

Without such a variable, a VPN client leaves open the network of its own interface. Under Docker all its
neighbors are in that one, but the addresses of Services are not.
"""

from __future__ import annotations

import re

from h9s.compose.conversion.context import Service
from h9s.compose.conversion.programs import program_of, variables_of
from h9s.compose.project import Model

#: The names of variables that list trusted proxies, or the networks that a VPN client leaves open.
_ADMITTING = re.compile(
    r"trust.*prox|prox.*(trust|allow)|real_?ip_from|forwarded_allow_ips|(lan|local)_network|outbound_subnets",
    re.IGNORECASE,
)
#: The whole range, an address in it, or a pattern such as `172.*`. Docker's own choice begins at 172.17, so a
#: part of 172.16 is more likely the user's own network.
_OF_DOCKER = re.compile(
    r"(?<![\w.])172(?:\.16\.0\.0/12|\.(?:1[7-9]|2[0-9]|3[01])(?:\.[0-9*]{1,3}){1,2}(?:/[0-9]{1,2})?|[\\.]+\*)"
)
#: What has the default range of pods in it.
_OF_PODS = re.compile(r"(?<![\w.])(?:10\.0\.0\.0/8|10\.244\.|10[\\.]+\*|0\.0\.0\.0/0)")
_VPN_CLIENTS = re.compile(r"gluetun|.*wireguard-pia|nordlynx|nordvpn|transmission-openvpn|arch-.*vpn")
_CLUSTER_RANGES = "the ranges of pods and Services, which are 10.244.0.0/16 and 10.96.0.0/16 by default"


def admitted_docker_ranges(service: Model) -> dict[str, str]:
    """Return the variables that let in Docker's containers but no pods, each with its first such range."""
    ranges = {}
    for name, value in variables_of(service).items():
        match = _OF_DOCKER.search(value)
        if match and _ADMITTING.search(name) and not _OF_PODS.search(value):
            ranges[name] = match[0]
    return ranges


def note_docker_ranges(service: Service) -> None:
    """Report each such variable as a lost function, and warn of a VPN client that names no range."""
    model = service.keys.peek_all()
    ranges = admitted_docker_ranges(model)
    for name, docker_range in ranges.items():
        service.keys.lose(
            "",
            f"{name} lets in other containers by Docker's addresses {docker_range}, which pods do not have:"
            f" add {_CLUSTER_RANGES}",
        )
    names_cluster = any(map(_OF_PODS.search, variables_of(model).values()))
    if _VPN_CLIENTS.fullmatch(program_of(model)) and not ranges and not names_cluster:
        service.keys.note(
            "",
            "the firewall of this VPN client may block connections to and from other services: if it needs"
            f" them, let through {_CLUSTER_RANGES}",
        )
