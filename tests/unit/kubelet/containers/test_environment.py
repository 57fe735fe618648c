import pytest
from hypothesis import given
from hypothesis import strategies as st

from h9s._pb import config_pb2, core_pb2
from h9s.api.workloads.pods import references_in
from h9s.kubelet.containers.environment import Referenced, environment, expand
from h9s.kubelet.containers.resource_fields import Allocatable
from h9s.kubelet.containers.run_options import ContainerConfigError
from tests.unit.kubelet.world import assigned_pod


def from_field(name, path):
    variable = core_pb2.EnvVar(name=name)
    variable.value_from.field_ref.field_path = path
    return variable


def from_config_map(variable, name, key, **fields):
    found = core_pb2.EnvVar(name=variable)
    found.value_from.config_map_key_ref.CopyFrom(core_pb2.ConfigMapKeySelector(name=name, key=key, **fields))
    return found


def from_secret(variable, name, key, **fields):
    found = core_pb2.EnvVar(name=variable)
    found.value_from.secret_key_ref.CopyFrom(core_pb2.SecretKeySelector(name=name, key=key, **fields))
    return found


def from_resource(variable, resource, **fields):
    found = core_pb2.EnvVar(name=variable)
    selector = found.value_from.resource_field_ref
    selector.resource = resource
    for name, value in fields.items():
        setattr(selector, name, value)
    return found


def all_of_config_map(name, prefix="", **fields):
    source = core_pb2.EnvFromSource(prefix=prefix)
    source.config_map_ref.CopyFrom(core_pb2.ConfigMapEnvSource(name=name, **fields))
    return source


def all_of_secret(name, prefix="", **fields):
    source = core_pb2.EnvFromSource(prefix=prefix)
    source.secret_ref.CopyFrom(core_pb2.SecretEnvSource(name=name, **fields))
    return source


REFERENCED = Referenced(
    {"settings": config_pb2.ConfigMap(data={"COLOUR": "red", "size": "xl"}, binary_data={"raw": b"\xff"})},
    {"login": config_pb2.Secret(data={"user": b"bob", "word": b"hush $(COLOUR)", "raw": b"\xff"})},
)


def resolve(*env, pod=None, env_from=(), referenced=REFERENCED, container=None):
    container = container or core_pb2.Container(name="main", image="app:1")
    container.env.extend(env)
    container.env_from.extend(env_from)
    return environment(
        pod or assigned_pod(container),
        container,
        referenced,
        pod_ip="10.0.0.2",
        host_ip="192.0.2.1",
        allocatable=Allocatable(4000, 8 << 30),
    )


def variables(*env, **fields):
    return dict(resolve(*env, **fields).variables)


@pytest.mark.parametrize(
    ("text", "expanded"),
    [
        ("plain", "plain"),
        ("$(A)", "1"),
        ("x$(A)y$(B)z", "x1y2z"),
        ("$(NONE)", "$(NONE)"),
        ("$$(A)", "$(A)"),
        ("$$$(A)", "$1"),
        ("$$", "$"),
        ("$", "$"),
        ("$A", "$A"),
        ("$(A", "$(A"),
        ("$()", "$()"),
        ("$(A)$", "1$"),
        ("100$%", "100$%"),
    ],
)
def test_references_to_variables_are_expanded_as_kubernetes_does(text, expanded):
    assert expand(text, {"A": "1", "B": "2"}) == expanded


@given(st.text())
def test_a_text_whose_dollars_are_doubled_expands_to_itself(text):
    assert expand(text.replace("$", "$$"), {"A": "1", "": "2"}) == text


def test_the_environment_sees_the_pods_own_fields_and_earlier_variables():
    pod = assigned_pod(service_account_name="robot")
    pod.metadata.labels["app"] = "shop"
    pod.metadata.annotations["note"] = "x y"
    found = variables(
        from_field("NAME", "metadata.name"),
        from_field("IP", "status.podIP"),
        from_field("IPS", "status.podIPs"),
        from_field("NODE", "spec.nodeName"),
        from_field("HOST", "status.hostIP"),
        from_field("HOSTS", "status.hostIPs"),
        from_field("ROLE", "spec.serviceAccountName"),
        from_field("APP", "metadata.labels['app']"),
        from_field("NOTE", "metadata.annotations['note']"),
        from_field("NONE", "metadata.labels['none']"),
        core_pb2.EnvVar(name="GREETING", value="hello $(NAME) at $(IP), not $(LATER)"),
        core_pb2.EnvVar(name="LATER", value="z"),
        pod=pod,
    )
    assert found == {
        "NAME": "web",
        "IP": "10.0.0.2",
        "IPS": "10.0.0.2",
        "NODE": "n1",
        "HOST": "192.0.2.1",
        "HOSTS": "192.0.2.1",
        "ROLE": "robot",
        "APP": "shop",
        "NOTE": "x y",
        "NONE": "",
        "GREETING": "hello web at 10.0.0.2, not $(LATER)",
        "LATER": "z",
    }
    assert pod.status.pod_ip == ""


def test_a_field_that_pods_do_not_have_is_a_config_error_that_names_it():
    with pytest.raises(ContainerConfigError, match=r"container main: .*spec\.nonsense"):
        resolve(from_field("X", "spec.nonsense"))


def test_single_keys_come_from_config_maps_and_secrets():
    found = variables(
        from_config_map("A", "settings", "COLOUR"),
        from_secret("B", "login", "word"),
        core_pb2.EnvVar(name="C", value="$(A)/$(B)"),
    )
    # Values that come from elsewhere are not looked into.
    assert found == {"A": "red", "B": "hush $(COLOUR)", "C": "red/hush $(COLOUR)"}


@pytest.mark.parametrize(
    ("variable", "message"),
    [
        (from_config_map("X", "none", "a"), "configmap 'none' not found"),
        (from_config_map("X", "settings", "none"), "configmap 'settings' has no key 'none'"),
        (from_config_map("X", "settings", "raw"), "configmap 'settings' has no key 'raw'"),
        (from_secret("X", "none", "a"), "secret 'none' not found"),
        (from_secret("X", "login", "none"), "secret 'login' has no key 'none'"),
        (from_secret("X", "login", "raw"), "key 'raw' of secret 'login' is not text"),
    ],
)
def test_what_is_missing_is_a_config_error_that_names_it(variable, message):
    with pytest.raises(ContainerConfigError, match=message):
        resolve(variable)


def test_what_is_optional_may_be_missing():
    found = variables(
        from_config_map("A", "none", "a", optional=True),
        from_config_map("B", "settings", "none", optional=True),
        from_secret("C", "none", "a", optional=True),
        from_secret("D", "login", "none", optional=True),
        env_from=[all_of_config_map("none", optional=True), all_of_secret("none", optional=True)],
    )
    assert found == {}
    for source in (all_of_config_map("none"), all_of_secret("none")):
        with pytest.raises(ContainerConfigError, match="'none' not found"):
            resolve(env_from=[source])


def test_whole_objects_come_first_and_later_ones_win():
    other = Referenced(
        {"one": config_pb2.ConfigMap(data={"A": "1", "B": "1"})}, {"two": config_pb2.Secret(data={"B": b"2"})}
    )
    sources = [all_of_config_map("one"), all_of_secret("two"), all_of_secret("two", "P_")]
    found = variables(core_pb2.EnvVar(name="A", value="mine, was $(A)"), env_from=sources, referenced=other)
    assert found == {"A": "mine, was 1", "B": "2", "P_B": "2"}


def test_keys_that_are_no_variable_names_are_skipped_with_a_warning():
    other = Referenced({"one": config_pb2.ConfigMap(data={"1st.key": "1"})})
    found = resolve(env_from=[all_of_config_map("one"), all_of_config_map("one", "a=")], referenced=other)
    assert found.variables == {"1st.key": "1"}
    (notice,) = found.warnings
    assert notice.reason == "InvalidVariableNames"
    assert "a=1st.key" in notice.message


def test_resources_are_divided_and_rounded_up():
    container = core_pb2.Container(name="main")
    container.resources.requests.update({"cpu": "125m", "memory": "32Mi"})
    container.resources.limits.update({"cpu": "1500m", "memory": "100Mi"})
    other = core_pb2.Container(name="other")
    found = variables(
        from_resource("CPU", "limits.cpu"),
        from_resource("ASKED", "requests.cpu"),
        from_resource("MILLIS", "requests.cpu", divisor="1m"),
        from_resource("BYTES", "requests.memory"),
        from_resource("MEGA", "limits.memory", divisor="1Mi"),
        from_resource("NO_LIMIT", "limits.cpu", container_name="other"),
        from_resource("ALL", "limits.memory", container_name="other", divisor="1Gi"),
        from_resource("NOTHING", "requests.memory", container_name="other"),
        container=container,
        pod=assigned_pod(container, other),
    )
    assert found == {
        "CPU": "2",
        "ASKED": "1",
        "MILLIS": "125",
        "BYTES": str(32 << 20),
        "MEGA": "100",
        "NO_LIMIT": "4",
        "ALL": "8",
        "NOTHING": "0",
    }


def test_an_unknown_resource_or_container_is_a_config_error():
    for variable in (
        from_resource("X", "limits.love"),
        from_resource("X", "limits.cpu", container_name="no"),
    ):
        with pytest.raises(ContainerConfigError):
            resolve(variable)


def test_what_a_container_refers_to_is_known_before_it_is_read():
    container = core_pb2.Container(
        env=[
            from_config_map("A", "a", "x"),
            from_secret("B", "b", "x"),
            core_pb2.EnvVar(name="C", value="c"),
        ],
        env_from=[all_of_config_map("d"), all_of_secret("e")],
    )
    assert references_in([container]) == ({"a", "d"}, {"b", "e"})
