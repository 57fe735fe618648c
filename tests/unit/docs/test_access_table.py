"""docs/reference/access.md keeps the promises that no change of the code may break.

tests/integration/gateway/access shows that the servers answer as the page says.
"""

from __future__ import annotations

import pytest

from tools.reference.access import page
from tools.reference.access.page import Call, Entry

TABLE = page.parse(page.PAGE.read_text())
READS = {"get", "list", "watch", "Get", "List", "Watch", "Revisions", "Diff", "CHECK"}
#: They show no object and change nothing that is stored, but the caller's own sign-in links.
FOR_EVERY_USER = {
    "CreateSignInLink",
    *("Certificates", "RenewCertificate", "Status", "Resolve", "TokenKeys", "Discover"),
    *("Identify", "ReviewSelf", "ReviewAccess", "ReviewRules"),
    *("replicas.h9s.io", "failovers.h9s.io", "history.h9s.io"),
    # It has only objects that the user may list and watch: see test_changes.py.
    "changes.h9s.io",
    # It has only sections whose sources the user may read: see tests/web/test_settings.py.
    "settinggroups.h9s.io",
    "selfsubjectreviews.authentication.k8s.io",
    "selfsubjectaccessreviews.authorization.k8s.io",
    "selfsubjectrulesreviews.authorization.k8s.io",
}


def allowed(caller: str) -> set[Call]:
    """Without the join port, where no certificate counts."""
    return {
        call for call, outcomes in TABLE.items() if outcomes[caller] == "yes" and call.table != page.JOIN_PORT
    }


def is_public(call: Call) -> bool:
    if call.table == page.PATHS:
        return call.target.split("/")[1] in ("healthz", "livez", "readyz", "ui", "version")
    return call.target in ("Health", "ServerReflection")


def beyond_every_user(caller: str) -> set[Call]:
    return {
        call
        for call in allowed(caller)
        if not (is_public(call) or call.table == page.PATHS or {call.target, call.action} & FOR_EVERY_USER)
    }


def test_versions_of_a_resource_cannot_differ_unseen():
    call = Call(page.NAMESPACED, "pods", "get")
    with pytest.raises(ValueError, match="contradicts"):
        page.blocks(Entry(call, "", (outcome,) * len(page.CALLERS)) for outcome in ("yes", "403"))


@pytest.mark.parametrize("caller", ["foreign", "expired"])
def test_a_bad_certificate_gets_nothing(caller):
    assert allowed(caller) == set()


@pytest.mark.parametrize("caller", ["nobody", "revoked"])
def test_strangers_get_only_what_is_public(caller):
    assert allowed(caller)
    assert [call for call in allowed(caller) if not is_public(call)] == []


def test_no_certificate_replaces_a_join_token():
    wrong = [outcomes for call, outcomes in TABLE.items() if "wrong token" in call.action]
    assert [set(outcomes.values()) for outcomes in wrong] == [{"401"}, {"401"}]


def test_a_viewer_changes_nothing_and_reads_no_secret():
    calls = beyond_every_user("viewer")
    assert Call(page.NAMESPACED, "pods", "list") in calls
    assert {call.action for call in calls} - READS == {
        "Logs",
        "FindSavedLogs",
        "ReadSavedLog",
        "Usage",
        "UsageHistory",
    }
    targets = {call.target for call in calls}
    assert not targets & {"secrets", "Secret", "JoinToken", "*"}
    assert not [each for each in targets if each.endswith(("/exec", "/attach", "/portforward", "/proxy"))]


def test_a_viewer_sees_nothing_outside_its_namespace():
    calls = {call[1:] for call in allowed("viewer") - allowed("editor") if call.table == page.CLUSTER_WIDE}
    assert calls == {("namespaces", "get"), ("namespaces/status", "get")}


def test_an_editor_of_another_namespace_reads_and_changes_nothing_here():
    assert beyond_every_user("editor") == set()


def test_only_an_administrator_kills_the_leader():
    outcomes = TABLE[Call(page.CLUSTER_WIDE, "failovers.h9s.io", "create")]
    assert [caller for caller, outcome in outcomes.items() if outcome == "yes"] == ["admin"]


def test_a_node_gets_no_resource_from_a_gateway_and_only_archives_from_a_howbelet():
    assert not {call.table for call in allowed("node")} & {page.NAMESPACED, page.CLUSTER_WIDE}
    assert {call.action for call in allowed("node") if call.table == page.HOWBELET} == {"FetchArchive"}


def test_a_node_writes_only_events_of_others_and_reads_no_credentials():
    calls = {call for call in allowed("node") if call.table == page.OBJECTS}
    writes = {call[1:] for call in calls if call.action not in READS}
    assert writes == {
        ("Event", "CREATE"),
        ("Event", "UPDATE"),
        ("ImagePull", "UPDATE_STATUS"),
        ("Ingress", "UPDATE_STATUS"),
        ("LoadedImage", "UPDATE_STATUS"),
        ("Maintenance", "UPDATE_STATUS"),
        ("ReplicatedVolume", "UPDATE_STATUS"),
    }
    assert not {call.target for call in calls} & {"Secret", "ConfigMap", "JoinToken", "User"}
    methods = {call.action for call in beyond_every_user("node") if call.table == page.API_PORT}
    # A worker asks for a plan before its upgrade. That names only what it may list.
    assert methods == {
        "Heartbeat",
        "HeartbeatStream",
        "Report",
        "ReportPaths",
        "AwaitWithdrawal",
        "Plan",
        "IssueMetricsCertificate",
        "ReadDockerView",
        "ReviewScrape",
    }


def test_an_administrator_is_refused_only_what_belongs_to_daemons():
    refused = {call for call in TABLE.keys() - allowed("admin") if call.table != page.JOIN_PORT}
    assert {call[1:] for call in refused if call.target not in ("Allocation", "allocations.h9s.io")} == {
        ("Cluster", "AnnounceGateway"),
        ("Access", "IssueFrontProxyCertificate"),
        ("Access", "IssueMetricsCertificate"),
        ("Access", "ReviewScrape"),
        ("ImageArchives", "FetchArchive"),
        ("Snapshots", "FetchSnapshot"),
        ("IdentityProviders", "AskProvider"),
        ("Sessions", "SignIn"),
        ("Sessions", "SignOut"),
        ("/ui/session", "create"),
        ("/ui/session", "delete"),
        ("ClusterNetwork", "DELETE"),
        ("clusternetworks.h9s.io", "delete"),
        ("clusternetworks.h9s.io", "deletecollection"),
    }
