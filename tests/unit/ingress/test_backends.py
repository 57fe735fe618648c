from h9s._pb import networking_pb2, services_pb2
from h9s.api.ingress.ingress_backends import find_port
from h9s.api.stacks.stack_labels import ALL_PORTS
from h9s.ingress.backends import Address, backend_of
from tests.builders.services import endpoint, endpoint_slice, port, service


def ports(**numbers):
    return [services_pb2.EndpointSlicePort(name=name, port=number) for name, number in numbers.items()]


def hosts(backend):
    return [address.host for address in backend.addresses]


def test_requests_go_to_ready_endpoints_at_the_port_of_that_name():
    of = service(ports=[port("http", 80), port("admin", 81)])
    one = endpoint_slice(
        endpoint("10.0.0.1", ready=True),
        endpoint("10.0.0.2", ready=False),
        endpoint("10.0.0.3"),
        ports=ports(http=8080, admin=9090),
    )
    assert backend_of(of, 81, [one]).addresses == (Address("10.0.0.1", 9090), Address("10.0.0.3", 9090))
    assert backend_of(of, 82, [one]).addresses == ()


def test_a_udp_port_with_the_same_number_is_ignored():
    quic, https = port("quic", 443, "UDP"), port("https", 443)
    https.app_protocol = "https"
    of = service(ports=[quic, https])
    assert find_port(of, networking_pb2.ServiceBackendPort(number=443)) == https
    assert find_port(of, networking_pb2.ServiceBackendPort(name="quic")) is None
    found = backend_of(of, 443, [endpoint_slice(endpoint("10.0.0.1"), ports=ports(quic=1443, https=8443))])
    assert (found.addresses, found.protocol) == ((Address("10.0.0.1", 8443),), "https")


def test_slices_without_the_port_are_ignored():
    of = service(ports=[port("http", 80)])
    slices = [
        endpoint_slice(endpoint("10.0.0.1"), ports=ports(http=8080)),
        endpoint_slice(endpoint("10.0.0.2"), ports=ports(http=8081)),
        endpoint_slice(endpoint("10.0.0.3"), ports=ports(other=8081)),
    ]
    assert backend_of(of, 80, slices).addresses == (Address("10.0.0.1", 8080), Address("10.0.0.2", 8081))


def test_terminating_endpoints_are_used_if_no_other_is_ready():
    ending = endpoint("10.0.0.1", ready=False)
    ending.conditions.serving = ending.conditions.terminating = True
    assert hosts(backend_of(service(), 80, [endpoint_slice(ending)])) == ["10.0.0.1"]
    both = endpoint_slice(ending, endpoint("10.0.0.2", ready=True))
    assert hosts(backend_of(service(), 80, [both])) == ["10.0.0.2"]


def test_the_protocol_and_affinity_come_from_the_service():
    grpc = port("grpc", 50051)
    grpc.app_protocol = "kubernetes.io/h2c"
    of = service(ports=[grpc], session_affinity="ClientIP")
    assert backend_of(of, 50051, []).static_options == (True, "h2")
    assert backend_of(service(), 80, []).static_options == (False, "http")


def test_addresses_that_haproxy_cannot_parse_are_ignored():
    odd = endpoint_slice(endpoint("fe80::1%eth0"), endpoint("10.0.0.1\n    server x"), endpoint("10.0.0.2"))
    assert hosts(backend_of(service(), 80, [odd])) == ["10.0.0.2"]


def test_the_service_of_a_stack_has_every_port_by_its_number():
    of = service(ports=[port("http", 80)])
    of.metadata.annotations[ALL_PORTS] = "true"
    slices = [endpoint_slice(endpoint("10.0.0.1"), ports=ports(http=8080))]
    assert backend_of(of, 80, slices).addresses == (Address("10.0.0.1", 8080),)
    assert backend_of(of, 3000, slices).addresses == (Address("10.0.0.1", 3000),)
    assert find_port(of, networking_pb2.ServiceBackendPort(name="admin")) is None
