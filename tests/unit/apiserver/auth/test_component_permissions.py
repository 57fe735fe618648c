"""h9s's own components, and nodes, may do what they are there for."""

import pytest

from h9s._pb import api_pb2, apps_pb2, cluster_pb2, config_pb2, coordination_pb2, core_pb2
from h9s.api.kinds import kind_of
from h9s.apiserver.auth.authorization import (
    authorize_pod_access,
    authorize_read,
    authorize_write,
    hidden_kinds,
)
from h9s.client.operations import create, update
from h9s.errors import ForbiddenError
from h9s.pki import ROLE_COMPONENT, Identity
from tests.builders.nodes import node
from tests.unit.apiserver.support import NODE_1, OPERATOR, CommitPath

Op = api_pb2.Operation
MANAGER = Identity("controller-manager", ROLE_COMPONENT)
POD, NODE, SECRET, CONFIG_MAP, LEASE, EVENT, DEPLOYMENT, TOKEN = (
    kind_of(cls)
    for cls in (
        core_pb2.Pod,
        core_pb2.Node,
        config_pb2.Secret,
        config_pb2.ConfigMap,
        coordination_pb2.Lease,
        core_pb2.Event,
        apps_pb2.Deployment,
        cluster_pb2.JoinToken,
    )
)


def allowed(check, *args):
    try:
        check(*args)
    except ForbiddenError:
        return False
    return True


def verbs(caller, kind):
    return {
        Op.Verb.Name(verb)
        for verb in (Op.CREATE, Op.UPDATE, Op.UPDATE_STATUS, Op.DELETE)
        if allowed(authorize_write, caller, verb, kind, "x", None)
    }


@pytest.mark.parametrize("name", ["scheduler", "howbe-scheduler", "m1.scheduler"])
def test_a_scheduler_reads_no_secrets_and_binds_pods(name):
    caller = Identity(name, ROLE_COMPONENT)
    for kind in (SECRET, CONFIG_MAP, TOKEN):
        assert not allowed(authorize_read, caller, kind)
        assert kind in hidden_kinds(caller)
        assert not allowed(authorize_write, caller, Op.CHECK, kind, "x", None)
    for kind in (POD, NODE, LEASE, DEPLOYMENT):
        assert allowed(authorize_read, caller, kind)
    assert verbs(caller, POD) == {"UPDATE", "UPDATE_STATUS", "DELETE"}
    assert verbs(caller, EVENT) == {"CREATE", "UPDATE"}
    assert verbs(caller, LEASE) == {"CREATE", "UPDATE", "DELETE"}
    for kind in (NODE, DEPLOYMENT, SECRET):
        assert verbs(caller, kind) == set()
    assert not allowed(authorize_pod_access, caller, "run commands in")


def test_a_controller_manager_makes_everything_but_secrets():
    assert verbs(MANAGER, DEPLOYMENT) == {"CREATE", "UPDATE", "UPDATE_STATUS", "DELETE"}
    assert verbs(MANAGER, SECRET) == {"DELETE"}
    assert SECRET in hidden_kinds(MANAGER)
    assert allowed(authorize_pod_access, MANAGER, "measure")
    assert not allowed(authorize_pod_access, MANAGER, "read the logs of")


def test_somebody_elses_client_keeps_its_rights():
    assert allowed(authorize_read, OPERATOR, SECRET)
    assert verbs(OPERATOR, SECRET) == {"CREATE", "UPDATE", "UPDATE_STATUS", "DELETE"}
    assert allowed(authorize_pod_access, OPERATOR, "read the logs of")


FORBIDDEN = [
    "node-role.kubernetes.io/control-plane",
    "kubernetes.io/role",
    "node-restriction.kubernetes.io/pci",
    "eu.node-restriction.kubernetes.io/x",
    "x.k8s.io/y",
]
ALLOWED = [
    "kubernetes.io/hostname",
    "topology.kubernetes.io/zone",
    "node.kubernetes.io/anything",
    "x.node.kubernetes.io/anything",
    "example.com/disk",
    "plain",
]


@pytest.mark.parametrize("label", FORBIDDEN)
def test_a_node_gives_itself_no_label_that_pods_are_led_by(label):
    world = CommitPath()
    with pytest.raises(ForbiddenError, match=label):
        world.commit(create(node(labels={label: ""})), caller=NODE_1)
    world.commit(create(node(labels={label: "x"})))
    # It may write its object with the label that somebody else gave it, and not without.
    world.commit(update(node(labels={label: "x", "plain": "y"})), caller=NODE_1)
    with pytest.raises(ForbiddenError, match=label):
        world.commit(update(node()), caller=NODE_1)


def test_a_node_sets_its_own_labels():
    world = CommitPath()
    world.commit(create(node(labels=dict.fromkeys(ALLOWED, "x"))), caller=NODE_1)
    world.commit(update(node(labels=dict.fromkeys(ALLOWED, "y"))), caller=NODE_1)


def test_a_node_begins_with_taints_and_does_not_change_them():
    tainted = node()
    tainted.spec.taints.add(key="dedicated", value="db", effect="NoSchedule")
    world = CommitPath()
    world.commit(create(tainted), caller=NODE_1)
    world.commit(update(tainted), caller=NODE_1)
    with pytest.raises(ForbiddenError, match="taints"):
        world.commit(update(node()), caller=NODE_1)
