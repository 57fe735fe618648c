"""What roles and bindings allow users."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from typing import Any

import pytest

from h9s._pb import access_pb2, api_pb2, cluster_pb2, config_pb2, core_pb2, log_pb2, rbac_pb2
from h9s._pb.cluster_settings_pb2 import ClusterSettings, ClusterSettingsSpec, RebootWindow
from h9s._pb.coordination_pb2 import Lease
from h9s._pb.maintenance_pb2 import Maintenance, MaintenanceSpec
from h9s._pb.meta_pb2 import ObjectMeta
from h9s.api.kinds import RBAC_GROUP, kind_of
from h9s.api.machines.maintenance import UPGRADE_LEVEL
from h9s.api.machines.upgrades import NAMESPACE, RESERVATION, UPGRADE
from h9s.api.objects import encode, object_key
from h9s.apiserver.auth.attributes import Attributes
from h9s.apiserver.auth.gateway_requests import needs
from h9s.apiserver.auth.methods import METHODS
from h9s.apiserver.auth.rules import Grants, Rule
from h9s.apiserver.system_objects.roles import SystemRoles
from h9s.client import operations
from h9s.client.operations import check, create, delete, update, update_owners, update_status
from h9s.errors import ForbiddenError, InvalidError, RefusedError, UnavailableError
from h9s.pki import ROLE_COMPONENT, ROLE_GATEWAY, ROLE_USER, Identity
from tests.builders.access import binding, granted, role, rule
from tests.builders.metadata import meta, namespace
from tests.builders.pods import pod
from tests.builders.workloads import replica_set
from tests.unit.apiserver.auth.roles import ALICE, WRITES_ROLES, asks, behind_gateway, cluster_with
from tests.unit.apiserver.support import ADMIN, NODE_1, OPERATOR, REPLICA, virtual

CONTROLLERS = Identity("controller-manager", ROLE_COMPONENT)


def settings(name="settings", **fields):
    return config_pb2.ConfigMap(metadata=meta(name, "default", **fields), data={"password": "hunter2"})


@pytest.mark.parametrize(
    ("given", "wanted", "is_allowed"),
    [
        (rule("get", "pods"), asks("get", "pods", "a"), True),
        (rule("get", "pods"), asks("list", "pods"), False),
        (rule("get", "pods"), asks("get", "pods/log", "a"), False),
        (rule("get", "pods"), asks("get", "pods", group="metrics.k8s.io"), False),
        (rule("get", "pods/log"), asks("get", "pods", "a"), False),
        (rule("get", "pods/*"), asks("get", "pods/log", "a"), False),
        (rule("*", "*", "*"), asks("patch", "deployments/scale", "a", group="apps"), True),
        (rule("get", "*/scale", "apps"), asks("get", "deployments/scale", "a", group="apps"), True),
        (rule("get", "*/scale", "apps"), asks("get", "deployments", "a", group="apps"), False),
        (rule("get list", "pods", names="a"), asks("list", "pods", "a"), True),
        (rule("get list", "pods", names="a"), asks("list", "pods"), False),
        (rule("get list", "pods", names="a"), asks("get", "pods", "b"), False),
        (rule("get", "pods"), asks("*", "pods"), False),
        (rule("*", "*", "*"), Attributes("get", path="/healthz"), False),
        (
            rbac_pb2.PolicyRule(verbs=["get"], non_resource_urls=["/a/*"]),
            Attributes("get", path="/a/b"),
            True,
        ),
        (rbac_pb2.PolicyRule(verbs=["get"], non_resource_urls=["/a"]), Attributes("get", path="/a/b"), False),
    ],
)
def test_a_rule_allows_what_it_names(given, wanted, is_allowed):
    assert Grants([Rule.of(given)]).allows(wanted) is is_allowed


@virtual
async def test_bindings_grant_to_their_subjects_in_their_scope():
    cluster, authorizer = await cluster_with(
        role("reader", rule("get", "pods nodes namespaces"), ns=""),
        binding("here", "reader", kind="ClusterRole"),
        binding("account", "reader", kind="ClusterRole", subject="ServiceAccount/robot"),
        binding("everywhere", "reader", ns="", subject="Group/auditors"),
    )
    node, own_namespace = (
        Attributes.of_kind("get", kind_of(cls), "default", "default")
        for cls in (core_pb2.Node, core_pb2.Namespace)
    )
    wanted = [asks("get", "pods"), asks("get", "pods", ns="other"), node, own_namespace]

    def answers(name, *groups):
        return [authorizer.allows(Identity(name, ROLE_USER, groups=groups), each) for each in wanted]

    assert answers("alice") == answers("system:serviceaccount:default:robot") == [True, False, False, True]
    assert answers("bob", "auditors") == answers("bob", "system:masters") == [True] * 4
    assert answers("auditors") == answers("system:serviceaccount:other:robot") == [False] * 4
    await cluster.commit(delete(rbac_pb2.RoleBinding, "here", "default"))
    assert answers("alice") == [False] * 4
    await cluster.commit(update(role("reader", rule("get", "nodes"), ns="")))
    assert answers("bob", "auditors") == [False, False, True, False]


@virtual
async def test_a_refusal_names_the_permission_and_missing_roles():
    _, authorizer = await cluster_with(binding("b", "gone"))
    assert authorizer.denial(ALICE, asks("get", "pods", "x")) == (
        'pods "x" is forbidden: User "alice" cannot get resource "pods" in API group "" in the namespace '
        '"default": RBAC: role.rbac.authorization.k8s.io "gone" not found'
    )
    assert authorizer.denial(ALICE, asks("list", "jobs", group="batch", ns="")) == (
        'jobs.batch is forbidden: User "alice" cannot list resource "jobs" in API group "batch" at the '
        "cluster scope"
    )


@virtual
async def test_thousands_of_bindings_are_read_over_several_turns():
    cluster, authorizer = await cluster_with(role("reader", rule("get", "pods")))
    transaction = log_pb2.Transaction()
    for number in range(2000):
        each = binding(f"b{number}", "reader", subject=f"User/u{number}")
        transaction.mutations.add(key=object_key(kind_of(each), "default", f"b{number}"), value=encode(each))
    await cluster.store.propose(transaction, timeout=1)
    user = Identity("u1234", ROLE_USER)
    with pytest.raises(UnavailableError, match="still reading"):
        authorizer.allows(user, asks("get", "pods"))
    await asyncio.sleep(0.01)
    assert authorizer.allows(user, asks("get", "pods"))
    await cluster.commit(delete(rbac_pb2.RoleBinding, "b1234", "default"), create(binding("new", "reader")))
    assert not authorizer.allows(user, asks("get", "pods"))
    assert authorizer.allows(ALICE, asks("get", "pods"))


@virtual
async def test_a_refusal_is_confirmed_behind_a_read_barrier(monkeypatch):
    cluster, authorizer = await cluster_with()

    async def catch_up(*, timeout):
        await cluster.commit(*map(create, granted(rule("get", "pods"))))

    monkeypatch.setattr(cluster.store, "read_barrier", catch_up)
    await authorizer.confirmed(ALICE, lambda: authorizer.authorize(ALICE, asks("get", "pods")), timeout=1)


@virtual
async def test_each_operation_needs_its_permission_whether_or_not_the_object_exists():
    cluster, _ = await cluster_with(pod("web"))
    for name in ("web", "missing"):
        patch, eviction = update(pod(name)), delete(core_pb2.Pod, name, "default")
        patch.patch, eviction.verb = True, api_pb2.Operation.EVICT
        for operation, needed in (
            (create(pod(name)), 'create resource "pods"'),
            (update(pod(name)), 'update resource "pods"'),
            (patch, 'patch resource "pods"'),
            (update_owners(pod(name)), 'patch resource "pods"'),
            (update_status(pod(name)), 'update resource "pods/status"'),
            (delete(core_pb2.Pod, name, "default"), 'delete resource "pods"'),
            (eviction, 'create resource "pods/eviction"'),
            (check(core_pb2.Pod, name, "default"), 'get resource "pods"'),
        ):
            with pytest.raises(ForbiddenError, match=f"cannot {needed}"):
                await cluster.commit(operation, caller=ALICE)


@virtual
async def test_scale_changes_only_the_replicas_and_shows_nothing_else():
    cluster, _ = await cluster_with(replica_set(), *granted(rule("update", "replicasets/scale", "apps")))
    scaled = cluster.get(replica_set())
    scaled.spec.replicas = 3
    operation = update(scaled)
    operation.subresource = "scale"
    assert not (await cluster.commit_one(operation, caller=ALICE)).HasField("spec")
    changed = cluster.get(replica_set())
    assert changed.spec.replicas == 3
    changed.spec.template.spec.containers[0].image = "other"
    operation.object.Pack(changed)
    for caller in (ALICE, ADMIN):
        with pytest.raises(InvalidError, match="cannot change other fields"):
            await cluster.commit(operation, caller=caller)


@virtual
async def test_answers_show_no_object_that_the_user_may_not_get():
    cluster, _ = await cluster_with(settings(), *granted(rule("create delete", "configmaps")))
    first = cluster.request(create(settings("own")))
    assert b"hunter2" in (await cluster.send(first, caller=ALICE)).SerializeToString()
    # The same request id with other operations: the answer is read at the first one's revision.
    first.operations[0].CopyFrom(create(config_pb2.ConfigMap(metadata=meta("settings", "default"))))
    replay = await cluster.send(first, caller=ALICE)
    assert replay.replayed
    assert b"hunter2" not in replay.SerializeToString()
    first.operations.append(check(config_pb2.ConfigMap, "settings", "default"))
    with pytest.raises(ForbiddenError, match="cannot get"):
        await cluster.send(first, caller=ALICE)
    deleted = await cluster.commit_one(delete(config_pb2.ConfigMap, "settings", "default"), caller=ALICE)
    assert (deleted.metadata.name, deleted.data) == ("settings", {})


@virtual
async def test_a_user_grants_only_what_it_holds():
    cluster, _ = await cluster_with(
        *granted(WRITES_ROLES, rule("get", "pods"), rule("list", "pods"), rule("get", "secrets", names="a")),
        role("strong", rule("get", "secrets"), ns=""),
    )
    held = role("held", rule("get list", "pods"), rule("get", "secrets", names="a"))
    await cluster.commit(create(held), create(binding("held", "held", subject="User/bob")), caller=ALICE)
    for more in (
        rule("get", "secrets"),
        rule("*", "pods"),
        rule("get", "pods/log"),
        rule("get", "pods", "*"),
    ):
        with pytest.raises(ForbiddenError, match="attempting to grant RBAC permissions not currently held"):
            await cluster.commit(update(role("held", more)), caller=ALICE)
    strong = create(binding("strong", "strong", kind="ClusterRole"))
    with pytest.raises(
        ForbiddenError, match=r'\{APIGroups:\[""\], Resources:\["secrets"\], Verbs:\["get"\]\}'
    ):
        await cluster.commit(strong, caller=ALICE)
    with pytest.raises(ForbiddenError, match='"later" not found'):
        await cluster.commit(create(binding("early", "later")), caller=ALICE)
    exceptions = (rule("bind", "clusterroles", RBAC_GROUP, "strong"), rule("escalate", "roles", RBAC_GROUP))
    await cluster.commit(*map(create, granted(*exceptions, name="exceptions")))
    await cluster.commit(strong, update(role("held", rule("*", "*", "*"))), caller=ALICE)


@virtual
async def test_labels_aggregation_and_groups_do_not_escalate():
    strong = role("strong", rule("get", "secrets"), ns="")
    cluster, _ = await cluster_with(strong, *granted(WRITES_ROLES, rule("create", "users", "h9s.io"), ns=""))
    strong.metadata.annotations["note"] = "harmless"
    await cluster.commit(update(strong), caller=ALICE)
    strong.metadata.labels[f"{RBAC_GROUP}/aggregate-to-view"] = "true"
    collector = role("collector", ns="")
    collector.aggregation_rule.cluster_role_selectors.add()
    user = access_pb2.User(metadata=meta("eve"), spec=access_pb2.UserSpec(groups=["system:masters"]))
    for operation in (update(strong), create(collector), create(user)):
        with pytest.raises(ForbiddenError, match=r"not currently held|cannot impersonate"):
            await cluster.commit(operation, caller=ALICE)


@virtual
async def test_a_huge_role_is_refused_without_comparing_all_of_it():
    verbs, resources = (" ".join(f"{letter}{number}" for number in range(50)) for letter in "vr")
    halves = [rule(" ".join(verbs.split()[start::2]), resources) for start in (0, 1)]
    cluster, _ = await cluster_with(*granted(WRITES_ROLES, *halves))
    with pytest.raises(ForbiddenError, match="more than 2000 combinations"):
        await cluster.commit(create(role("huge", rule(verbs, resources))), caller=ALICE)


@virtual
async def test_the_order_to_upgrade_needs_a_permission_of_its_own():
    cluster, _ = await cluster_with(namespace(NAMESPACE), *granted(rule("*", "configmaps"), ns=NAMESPACE))
    with pytest.raises(ForbiddenError, match='cannot create resource "upgrades"'):
        await cluster.commit(create(config_pb2.ConfigMap(metadata=meta(UPGRADE, NAMESPACE))), caller=ALICE)


@virtual
async def test_only_administrators_write_the_order_or_the_wheel_of_an_upgrade():
    cluster, _ = await cluster_with(namespace(NAMESPACE), *granted(rule("*", "configmaps"), ns=NAMESPACE))
    await cluster.commit(*map(create, granted(rule("*", "*", "h9s.io"), ns="", name="own")))
    for name in (UPGRADE, f"{UPGRADE}-wheel-0", f"{UPGRADE}.upgrade-1.0"):
        with pytest.raises(ForbiddenError, match="only administrators may upgrade machines"):
            await cluster.commit(create(config_pb2.ConfigMap(metadata=meta(name, NAMESPACE))), caller=ALICE)


@virtual
async def test_the_right_to_write_leases_is_not_enough_to_block_upgrades():
    may = granted(rule("*", "leases", "coordination.k8s.io"), ns=NAMESPACE)
    cluster, _ = await cluster_with(namespace(NAMESPACE), *may)
    for number, caller in enumerate((ALICE, OPERATOR)):
        await cluster.commit(create(Lease(metadata=meta(f"other-{number}", NAMESPACE))), caller=caller)
        for name in (UPGRADE, RESERVATION):
            with pytest.raises(ForbiddenError):
                await cluster.commit(create(Lease(metadata=meta(name, NAMESPACE))), caller=caller)
    with pytest.raises(ForbiddenError):
        await cluster.commit(create(Lease(metadata=meta(RESERVATION, NAMESPACE))), caller=NODE_1)


@virtual
async def test_only_administrators_order_reboots_and_a_node_answers_only_for_itself():
    cluster, _ = await cluster_with(*granted(rule("*", "*", "h9s.io"), ns=""))
    order = Maintenance(metadata=ObjectMeta(name="a"), spec=MaintenanceSpec(action="Reboot"))
    window = ClusterSettings(
        metadata=ObjectMeta(name="cluster"),
        spec=ClusterSettingsSpec(reboot_window=RebootWindow(schedule="@weekly")),
    )
    for caller in (ALICE, OPERATOR, CONTROLLERS, NODE_1):
        for each in (order, window):
            with pytest.raises(ForbiddenError, match=r"only administrators|may not"):
                await cluster.commit(create(each), caller=caller)
    await cluster.commit(*map(create, granted(rule("*", "*", "*"), ns="", name="all")))
    await cluster.commit(create(order), create(window), caller=ALICE)
    order.status.remaining[:] = [NODE_1.name, "other"]
    await cluster.commit(operations.update_status(order))
    order.status.answers[NODE_1.name].returned = True
    await cluster.commit(operations.update_status(order), caller=NODE_1)
    more: Any
    for more in ({"step": "Rebooting"}, {"answers": {"other": {"returned": True}}}):
        (changed := Maintenance(status=more)).MergeFrom(order)
        with pytest.raises(ForbiddenError, match="only give its own answer"):
            await cluster.commit(operations.update_status(changed), caller=NODE_1)


def upgrade_order():
    wheel: Any = {"file": "h9s-2.0-py3-none-any.whl", "sha256": "0" * 64, "parts": 1}
    return Maintenance(metadata=ObjectMeta(name="a"), spec=MaintenanceSpec(action="Upgrade", wheel=wheel))


@virtual
async def test_the_right_to_write_maintenances_is_not_enough_to_order_or_change_an_upgrade():
    may = rule("*", "maintenances maintenances/status upgrades", "h9s.io")
    cluster, _ = await cluster_with(*granted(may, ns=""))
    with pytest.raises(ForbiddenError, match="only administrators"):
        await cluster.commit(create(upgrade_order()), caller=ALICE)
    await cluster.commit(create(upgrade_order()))
    other_wheel, other_step = upgrade_order(), upgrade_order()
    other_wheel.spec.wheel.sha256, other_step.status.step = "1" * 64, "Restarting"
    for caller in (ALICE, OPERATOR, CONTROLLERS, NODE_1):
        for change in (update(other_wheel), operations.update_status(other_step)):
            with pytest.raises(ForbiddenError):
                await cluster.commit(change, caller=caller)
    with pytest.raises(InvalidError, match=r"spec\.wheel"):
        await cluster.commit(update(other_wheel))


@virtual
async def test_no_upgrade_is_stored_while_a_server_could_take_it_for_a_reboot(monkeypatch):
    cluster, _ = await cluster_with()
    monkeypatch.setattr(cluster.store, "cluster_level", lambda: UPGRADE_LEVEL - 1)
    with pytest.raises(RefusedError, match="until every server has been started with this version"):
        await cluster.commit(create(upgrade_order()))


@virtual
async def test_components_only_release_and_delete_what_gives_permissions():
    cluster, authorizer = await cluster_with(role("r", rule("get", "pods"), finalizers=["example.com/x"]))
    user = access_pb2.User(metadata=meta("eve"))
    granting = create(binding("b", "r")), update(role("r", rule("*", "*")))
    for operation in (*granting, create(user)):
        with pytest.raises(ForbiddenError, match="may not"):
            await cluster.commit(operation, caller=CONTROLLERS)
    with pytest.raises(ForbiddenError, match="may not"):
        await cluster.commit(create(user), caller=OPERATOR)
    # Other programs with a component's certificate keep this right.
    await cluster.commit(*granting, caller=OPERATOR)
    await cluster.commit(update_owners(role("r")), delete(rbac_pb2.Role, "r", "default"), caller=CONTROLLERS)
    assert cluster.get(role("r")) is None
    for caller in (NODE_1, REPLICA):
        assert not authorizer.allows(caller, asks("list", "users", group="h9s.io", ns=""))
    assert not authorizer.allows(CONTROLLERS, asks("get", "secrets", "a"))


@pytest.mark.parametrize(
    ("request_", "call", "is_needed"),
    [
        (asks("patch", "pods", "a"), asks("get", "pods", "a"), True),
        (asks("patch", "pods", "a"), asks("get", "pods", "b"), False),
        (asks("patch", "pods", "a"), asks("get", "pods", "a", ns="other"), False),
        (asks("patch", "pods", "a"), asks("create", "pods", "a"), False),
        (asks("patch", "pods", "a"), asks("patch", "pods/status", "a"), False),
        (asks("get", "pods", "a"), asks("get", "secrets", "a"), False),
        (asks("watch", "pods"), asks("list", "pods"), True),
        (asks("list", "pods"), asks("list", "pods", ns=""), False),
        (asks("deletecollection", "pods"), asks("delete", "pods", "a"), True),
        (asks("update", "pods/status", "a"), asks("update", "pods/status", "a"), True),
        (asks("update", "pods/status", "a"), asks("update", "pods", "a"), False),
        (asks("get", "pods/status", "a"), asks("update", "pods/status", "a"), False),
        (asks("create", "bindings"), asks("create", "pods/binding", "a"), True),
        (asks("create", "events", group="events.k8s.io"), asks("create", "events"), True),
        (asks("create", "pods/exec", "a"), asks("create", "pods/exec", "a"), True),
        (asks("get", "pods/exec", "a"), asks("create", "pods/exec", "a"), False),
        (asks("get", "pods/log", "a"), asks("create", "pods/exec", "a"), False),
        (asks("get", "services/proxy", "s"), asks("create", "pods/portforward", "a"), True),
        (asks("get", "services/proxy", "s"), asks("create", "pods/exec", "a"), False),
        (asks("list", "pods", group="metrics.k8s.io"), asks("list", "pods"), True),
    ],
)
def test_a_request_covers_the_calls_that_it_needs(request_, call, is_needed):
    assert needs(request_, call) is is_needed


@virtual
async def test_methods_are_closed_until_they_are_listed():
    _, authorizer = await cluster_with(*granted(rule("*", "*", "*"), ns=""))
    for name in METHODS:
        authorizer.authorize_method(ALICE, name)
    for caller in (ALICE, Identity("g1", ROLE_GATEWAY)):
        with pytest.raises(ForbiddenError, match="may not call Heartbeat"):
            authorizer.authorize_method(caller, "Heartbeat")
    with pytest.raises(ForbiddenError, match=r'cannot create resource "backups" in API group "h9s\.io"'):
        authorizer.authorize_method(Identity("bob", ROLE_USER), "Backup")


@virtual
async def test_nothing_that_makes_a_machine_passes_a_gateway():
    cluster, authorizer = await cluster_with(*granted(rule("*", "*", "*"), ns=""))
    for caller in (replace(ADMIN, gateway="g1"), behind_gateway("get", "pods")):
        for name in ("Backup", "CreateJoinToken", "AddReplica", "RemoveReplica"):
            with pytest.raises(ForbiddenError, match="through a gateway"):
                authorizer.authorize_method(caller, name)
        with pytest.raises(ForbiddenError, match="through a gateway"):
            await cluster.commit(create(cluster_pb2.JoinToken(metadata=meta("abc"))), caller=caller)


@virtual
async def test_the_default_roles_build_on_each_other_and_take_in_labelled_roles():
    cluster, authorizer = await cluster_with(
        *(
            binding(name, name, kind="ClusterRole", subject=f"User/{name}")
            for name in ("view", "edit", "admin")
        )
    )
    keeper = SystemRoles(cluster.store, cluster.committer)

    async def who_may(wanted):
        await keeper.check()
        return [
            name for name in ("view", "edit", "admin") if authorizer.allows(Identity(name, ROLE_USER), wanted)
        ]

    assert await who_may(asks("list", "pods")) == ["view", "edit", "admin"]
    assert (
        await who_may(asks("get", "secrets"))
        == await who_may(asks("create", "pods/exec"))
        == ["edit", "admin"]
    )
    assert await who_may(asks("create", "rolebindings", group=RBAC_GROUP)) == ["admin"]
    assert await who_may(asks("update", "resourcequotas")) == await who_may(asks("update", "endpoints")) == []
    assert authorizer.allows(ALICE, Attributes("get", path="/apis/apps/v1"))
    widgets = asks("get", "widgets", group="example.com")
    labels = {f"{RBAC_GROUP}/aggregate-to-edit": "true"}
    await cluster.commit(create(role("widgets", rule("get", "widgets", "example.com"), ns="", labels=labels)))
    assert await who_may(widgets) == ["edit", "admin"]
    await cluster.commit(delete(rbac_pb2.ClusterRole, "widgets"))
    assert await who_may(widgets) == []
    revision = cluster.store.revision
    await SystemRoles(cluster.store, cluster.committer).check()
    assert cluster.store.revision == revision


@virtual
async def test_default_roles_leave_the_roles_of_others():
    own = role("view", rule("get", "pods"), ns="")
    cluster, _ = await cluster_with(own)
    keeper = SystemRoles(cluster.store, cluster.committer)
    await keeper.check()
    assert cluster.get(own).rules == own.rules
    await cluster.commit(
        update(role("cluster-admin", ns="", labels=cluster.get(role("edit", ns="")).metadata.labels))
    )
    await SystemRoles(cluster.store, cluster.committer).check()
    assert len(cluster.get(role("cluster-admin", ns="")).rules) == 2
