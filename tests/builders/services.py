"""Services, their endpoints, and the network of a cluster."""

from __future__ import annotations

from typing import Any

from h9s._pb import meta_pb2, network_pb2, services_pb2
from h9s.api.network.replacements import NOTICE
from h9s.apiserver.settings import default_network
from tests.builders.metadata import meta


def port(name="", number=80, protocol="TCP"):
    """Return a port of a Service."""
    return services_pb2.ServicePort(name=name, port=number, protocol=protocol)


def service(name="web", *, namespace="default", ip="10.96.0.7", ports=(), **spec):
    """Return a Service that has its address. Further keywords are fields of its spec."""
    return services_pb2.Service(
        metadata=meta_pb2.ObjectMeta(name=name, namespace=namespace),
        spec=services_pb2.ServiceSpec(
            cluster_ip=ip, ports=ports or [port()], type=spec.pop("type", "ClusterIP"), **spec
        ),
    )


def endpoint(*addresses, hostname="", ready=None):
    """Return an endpoint. By default, it does not say whether it is ready."""
    conditions = services_pb2.EndpointConditions()
    if ready is not None:
        conditions.ready = ready
    return services_pb2.Endpoint(addresses=addresses, hostname=hostname, conditions=conditions)


def endpoint_slice(*endpoints, of="web", namespace="default", name="", ports=(), kind="IPv4"):
    """Return an EndpointSlice of the Service `of`. By default, it has the port 8080."""
    ports = ports or [services_pb2.EndpointSlicePort(port=8080, protocol="TCP")]
    return services_pb2.EndpointSlice(
        metadata=meta_pb2.ObjectMeta(
            name=name or f"{of}-1", namespace=namespace, labels={"kubernetes.io/service-name": of}
        ),
        address_type=kind,
        endpoints=endpoints,
        ports=ports,
    )


def notice(*replaced, of="web"):
    """Return the slice which says that a replacement is on its way for the pods with these uids."""
    made = endpoint_slice(of=of, name=f"{of}-waiting")
    made.ClearField("ports")
    made.metadata.annotations[NOTICE] = ",".join(replaced)
    return made


def services(*many):
    """Return a dictionary of Services by their namespace and name."""
    return {(one.metadata.namespace, one.metadata.name): one for one in many}


def cluster_network(**fields: Any) -> network_pb2.ClusterNetwork:
    """Return the default network of a cluster, with these fields of its spec replaced."""
    made = default_network()
    for name, value in fields.items():
        if isinstance(value, list):
            getattr(made.spec, name)[:] = value
        else:
            setattr(made.spec, name, value)
    return made


def service_with_ports(
    name: str = "web", ns: str = "default", *ports: int, **spec: Any
) -> services_pb2.Service:
    """Return a Service as a user writes it, without an address. Its ports have names such as `p80`."""
    made = services_pb2.Service(metadata=meta(name, ns))
    for number in ports or (80,):
        made.spec.ports.add(name=f"p{number}", port=number)
    for field, value in spec.items():
        setattr(made.spec, field, value)
    return made


def small_network() -> network_pb2.ClusterNetwork:
    """Return a network with so few addresses and ports that a test can use them up."""
    network = default_network()
    spec = network.spec
    spec.pod_cidr, spec.service_cidr, spec.node_port_range = "10.244.0.0/23", "10.96.0.0/27", "30000-30005"
    spec.load_balancer_addresses[:] = ["192.0.2.0/31"]
    return network


def cluster_ip_service(
    name: str, *ports: tuple[str, int, str], ip: str = "10.96.0.9", namespace: str = "default", **spec
) -> services_pb2.Service:
    """Return a Service that has its address, and only the ports given as name, number and protocol."""
    made = services_pb2.Service(
        metadata=meta_pb2.ObjectMeta(name=name, namespace=namespace),
        spec=services_pb2.ServiceSpec(cluster_ip=ip, type="ClusterIP", **spec),
    )
    for port, number, protocol in ports:
        made.spec.ports.add(name=port, port=number, protocol=protocol)
    return made
