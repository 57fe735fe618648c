import pytest

from h9s._pb import core_pb2
from h9s.kubelet.containers.container_config import container_config, grace_seconds, sandbox_config, spec_hash
from h9s.kubelet.containers.run_options import ContainerConfigError
from h9s.kubelet.docker.engine_requests import user_of
from h9s.kubelet.runtime.configs import Mount, PortMapping
from tests.unit.kubelet.world import assigned_pod


def configure(container, env=None):
    return container_config(
        assigned_pod(container),
        container,
        attempt=2,
        sandbox_id="box",
        image_id="sha256:1",
        env=env or {},
    )


def test_commands_name_variables():
    container = core_pb2.Container(
        name="main", command=["run", "--name=$(NAME)"], args=["$(GREETING)", "$(NO)"]
    )
    config = configure(container, {"NAME": "web", "GREETING": "hello"})
    assert (config.command, config.args) == (("run", "--name=web"), ("hello", "$(NO)"))
    assert config.env == (("NAME", "web"), ("GREETING", "hello"))


def test_quantities_become_numbers_and_a_limit_stands_in_for_a_request():
    container = core_pb2.Container(name="main", image="app:1")
    container.resources.limits.update({"cpu": "1500m", "memory": "64Mi"})
    config = configure(container)
    assert (config.cpu_limit_millis, config.cpu_request_millis) == (1500, 1500)
    assert config.memory_limit_bytes == 64 << 20
    container.resources.requests["cpu"] = "0.25"
    assert configure(container).cpu_request_millis == 250


def test_an_invalid_quantity_is_a_config_error_that_names_the_container():
    container = core_pb2.Container(name="main", image="app:1")
    container.resources.limits["cpu"] = "much"
    with pytest.raises(ContainerConfigError, match=r"container main: .*much"):
        configure(container)


def test_the_hash_tells_specs_apart():
    container = core_pb2.Container(name="main", image="app:1")
    before = spec_hash(container)
    assert spec_hash(container) == before
    container.image = "app:2"
    assert spec_hash(container) != before


def test_a_sandbox_has_the_host_name_and_the_ports_of_the_machine():
    container = core_pb2.Container(
        name="main",
        image="app:1",
        ports=[
            core_pb2.ContainerPort(container_port=80, host_port=8080, protocol="TCP"),
            core_pb2.ContainerPort(container_port=53, host_port=53, host_ip="127.0.0.1", protocol="UDP"),
            core_pb2.ContainerPort(container_port=9000),
        ],
    )
    config = sandbox_config(assigned_pod(container, name="n" * 62 + "-x"), attempt=1)
    assert config.hostname == "n" * 62
    assert config.ports == (PortMapping(80, 8080, "", "TCP"), PortMapping(53, 53, "127.0.0.1", "UDP"))
    assert sandbox_config(assigned_pod(hostname="db"), attempt=0).hostname == "db"


def test_the_grace_period_is_the_deletions_then_the_specs_then_thirty_seconds():
    pod = assigned_pod()
    assert grace_seconds(pod) == 30
    pod.spec.termination_grace_period_seconds = 5
    assert grace_seconds(pod) == 5
    pod.metadata.deletion_grace_period_seconds = 0
    assert grace_seconds(pod) == 0


def configure_annotated(annotations, container, mounts=()):
    pod = assigned_pod(container)
    pod.metadata.annotations.update(annotations)
    return container_config(pod, container, attempt=0, sandbox_id="box", image_id="1", env={}, mounts=mounts)


def test_only_named_mounts_that_may_be_written_are_filled_from_the_image():
    mounts = (Mount("/v/1", "/a"), Mount("/v/2", "/b", read_only=True), Mount("/v/3", "/c"))
    config = configure_annotated({"h9s.io/fill-from-image": "/a\n/b"}, core_pb2.Container(name="m"), mounts)
    assert [mount.fill_from_image for mount in config.mounts] == [True, False, False]


def test_a_named_user_replaces_the_images_but_overrides_no_security_context():
    def user(container):
        config = configure_annotated({"h9s.io/user": "root:staff"}, container)
        return user_of(config.security, image_user=config.image_user)

    container = core_pb2.Container(name="main")
    assert user(container) == "root:staff"
    container.security_context.run_as_non_root = True
    with pytest.raises(ContainerConfigError, match="runAsNonRoot"):
        user(container)
    container.security_context.run_as_user = 7
    assert user(container) == "7"
