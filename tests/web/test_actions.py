"""The actions on an object's page, and their effects on the cluster."""

from __future__ import annotations

import re

from playwright.sync_api import expect

from tests.web.locators import act, actions, confirm
from tests.web.support import HOSTILE, check_accessibility, check_no_markup, deployment

CHANGE_CAUSE = "kubernetes.io/change-cause"


def image_of(workload) -> str:
    return str(workload["spec"]["template"]["spec"]["containers"][0]["image"])


def stateful_set(**spec):
    made = deployment("db", replicas=0)
    made["kind"] = "StatefulSet"
    made["spec"] |= {"serviceName": "db", **spec}
    return made


def test_a_deployment_is_changed_restarted_paused_rolled_back_and_scaled(page, api, namespace):
    manifest = deployment("web", replicas=0)
    manifest["metadata"]["annotations"] = {CHANGE_CAUSE: HOSTILE}
    web = api.create(manifest, namespace)
    check_a_new_image_makes_a_new_revision(page, api, namespace, web)
    api.patch(web, {"metadata": {"annotations": {CHANGE_CAUSE: "later"}}})

    check_a_restart_needs_rollouts_to_be_resumed(page, api, web)
    check_a_rollback_restores_the_template_and_its_change_cause(page, api, web)
    check_scaling_names_the_autoscaler_and_refuses_a_negative_number(page, api, namespace, web)


def check_a_new_image_makes_a_new_revision(page, api, namespace, web):
    page.goto(f"#/object/Deployment/{namespace}/web/yaml")
    expect(page.locator(".yaml-view")).to_contain_text('revision: "1"')
    dialog = act(page, "Change image", in_menu=True)
    dialog.get_by_label("Image of main").fill("h9s-hello:2")
    confirm(dialog)
    expect(actions(page).get_by_role("button", name="More")).to_be_focused()
    assert image_of(api.get(web)) == "h9s-hello:2"
    expect(page.locator(".yaml-view")).to_contain_text('revision: "2"')


def check_a_restart_needs_rollouts_to_be_resumed(page, api, web):
    act(page, "Pause rollouts", in_menu=True)
    expect(act(page, "Restart")).to_contain_text("Resume it first")
    page.keyboard.press("Escape")
    act(page, "Resume rollouts", in_menu=True)
    confirm(act(page, "Restart"))
    assert "kubectl.kubernetes.io/restartedAt" in api.get(web)["spec"]["template"]["metadata"]["annotations"]


def check_a_rollback_restores_the_template_and_its_change_cause(page, api, web):
    dialog = act(page, "Roll back", in_menu=True)
    dialog.get_by_role("radio", name=re.compile("Version 1.*h9s-hello:1.*Differs in.*restart")).check()
    check_no_markup(page)
    check_accessibility(page)
    confirm(dialog)
    now = api.get(web)
    assert (now["spec"]["template"], now["metadata"]["annotations"][CHANGE_CAUSE]) == (
        web["spec"]["template"],
        HOSTILE,
    )


def check_scaling_names_the_autoscaler_and_refuses_a_negative_number(page, api, namespace, web):
    target = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"}
    spec = {"scaleTargetRef": target, "minReplicas": 1, "maxReplicas": 4}
    autoscaler = {
        "apiVersion": "autoscaling/v2",
        "kind": "HorizontalPodAutoscaler",
        "metadata": {"name": "auto"},
    }
    api.create(autoscaler | {"spec": spec}, namespace)
    dialog = act(page, "Scale")
    expect(dialog).to_contain_text("The autoscaler auto keeps 1 to 4 replicas")
    dialog.get_by_label("Replicas").fill("-1")
    expect(dialog.get_by_role("button", name="Scale")).to_be_disabled()
    dialog.get_by_label("Replicas").fill("2")
    expect(dialog).to_contain_text("2 pods will start")
    confirm(dialog)
    assert api.get(web)["spec"]["replicas"] == 2


def test_a_stateful_set_is_rolled_back_and_its_deletion_names_what_goes_and_stays(page, api, namespace):
    request = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}}
    claims = [{"metadata": {"name": "data"}, "spec": request}]
    db = api.create(stateful_set(replicas=1, volumeClaimTemplates=claims), namespace)
    page.goto(f"#/object/Pod/{namespace}/db-0")
    expect(act(page, "Delete")).to_contain_text("StatefulSet db will create a new one")
    page.goto(f"#/object/StatefulSet/{namespace}/db")
    dialog = act(page, "Change image", in_menu=True)
    dialog.get_by_label("Image of main").fill("h9s-hello:2")
    confirm(dialog)
    dialog = act(page, "Roll back", in_menu=True)
    expect(dialog.get_by_role("radio", name=re.compile("Version 1.*h9s-hello:1"))).to_be_checked()
    confirm(dialog)
    assert api.get(db)["spec"]["template"] == db["spec"]["template"]

    dialog = act(page, "Delete", in_menu=True)
    expect(dialog.get_by_role("region", name="Deleted with it")).to_contain_text("db-0")
    expect(dialog.get_by_role("region", name="Not deleted")).to_contain_text("data-db-0")

    page.set_viewport_size({"width": 360, "height": 700})
    page.goto(f"#/object/Namespace/-/{namespace}")
    dialog = act(page, "Delete")
    expect(dialog).to_contain_text("The data of the claim data-db-0 is deleted for good.")
    expect(dialog.get_by_role("region", name="Deleted with it")).to_contain_text("1 StatefulSetdb")
    expect(dialog.get_by_role("button", name="Delete")).to_be_disabled()
    check_accessibility(page)
    dialog.get_by_role("textbox").fill(namespace)
    confirm(dialog)
    expect(page.get_by_text("This Namespace has been deleted")).to_be_visible()
    assert api.get(db) is None


def test_a_dialog_misses_a_later_object_of_the_same_name(page, api, namespace, console):
    console.allow("status of 409")
    web = api.create(deployment("web", replicas=0), namespace)
    page.goto(f"#/object/Deployment/{namespace}/web")
    for name in ("Scale", "Delete"):
        dialog = act(page, name, in_menu=name == "Delete")
        expect(dialog).to_be_visible()
        api.delete(web)
        web = api.create(deployment("web", replicas=1), namespace)
        dialog.locator("[type=submit]").click()
        expect(dialog.get_by_role("alert")).to_contain_text("has been replaced")
        assert api.get(web)["spec"]["replicas"] == 1
        page.keyboard.press("Escape")


def test_a_cron_job_runs_now_jobs_are_suspended_and_a_node_is_cordoned(page, api, namespace):
    template = deployment("nightly")["spec"]["template"]
    template["spec"]["restartPolicy"] = "Never"
    spec = {"schedule": "0 0 29 2 *", "jobTemplate": {"spec": {"template": template}}}
    manifest = {"apiVersion": "batch/v1", "kind": "CronJob", "metadata": {"name": "nightly"}, "spec": spec}
    nightly = api.create(manifest, namespace)
    page.goto(f"#/object/CronJob/{namespace}/nightly")
    act(page, "Suspend")
    expect(actions(page).get_by_role("button", name="Resume")).to_be_visible()
    assert api.get(nightly)["spec"]["suspend"]
    confirm(act(page, "Run now"))
    expect(page.get_by_role("heading", level=1)).to_contain_text("nightly-manual-")
    confirm(act(page, "Suspend"))
    (job,) = api.request("GET", f"/apis/batch/v1/namespaces/{namespace}/jobs")["items"]
    assert (job["spec"]["suspend"], job["metadata"]["ownerReferences"][0]["name"]) == (True, "nightly")

    page.goto("#/object/Node/-/n2")
    try:
        act(page, "Cordon")
        expect(actions(page).get_by_role("button", name="Uncordon")).to_be_visible()
        assert api.request("GET", "/api/v1/nodes/n2")["spec"]["unschedulable"]
        act(page, "Uncordon")
        expect(actions(page).get_by_role("button", name="Cordon", exact=True)).to_be_visible()
    finally:
        api.request("PATCH", "/api/v1/nodes/n2", {"spec": {"unschedulable": False}})


def test_a_user_is_offered_only_what_the_roles_allow(open_page, api, namespace):
    api.create(deployment("web", replicas=0), namespace)
    rules = [
        {"apiGroups": ["*"], "resources": ["*"], "verbs": ["get", "list", "watch"]},
        {
            "apiGroups": ["apps"],
            "resources": ["deployments/scale"],
            "resourceNames": ["web"],
            "verbs": ["patch"],
        },
    ]
    role = {
        "apiVersion": "rbac.authorization.k8s.io/v1",
        "kind": "ClusterRole",
        "metadata": {"name": namespace},
    }
    api.create(role | {"rules": rules})
    page = open_page(api.create_user(namespace, namespace, namespace))
    page.goto(f"#/object/Deployment/{namespace}/web/yaml")
    expect(actions(page).get_by_role("button")).to_have_text(["Scale"])
    expect(page.get_by_role("button", name="Download")).to_be_visible()
    expect(page.get_by_role("button", name="Edit")).to_have_count(0)
    confirm(act(page, "Scale"))
    page.goto("#/run")
    expect(page.get_by_text("You may not run workloads")).to_be_visible()

    api.patch(role, {"rules": [*rules, {"apiGroups": [""], "resources": ["pods"], "verbs": ["create"]}]})
    page.reload()
    expect(page.get_by_role("link", name="Run", exact=True)).to_be_visible()
    expect(page.get_by_text(f"You may not create Deployments in {namespace}.")).to_be_visible()


def test_scaling_a_stacks_only_writer_warns_before_and_after(page, api, namespace):
    manifest = deployment("db", replicas=0)
    manifest["spec"]["template"]["metadata"]["labels"] |= {"writer.h9s.io/data": "only"}
    api.create(manifest, namespace)
    page.goto(f"#/object/Deployment/{namespace}/db")
    dialog = act(page, "Scale")
    dialog.get_by_role("button", name="One more").click()
    expect(dialog).not_to_contain_text("meant to have one pod")
    dialog.get_by_role("button", name="One more").click()
    expect(dialog).to_contain_text("meant to have one pod")
    confirm(dialog)
    expect(page.get_by_text("scale it back to 1")).to_be_visible()
