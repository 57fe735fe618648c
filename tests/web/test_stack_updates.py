"""Updates on the page: their progress and refusals, checkpoints, and the rollback with data."""

from __future__ import annotations

import json

from playwright.sync_api import expect

from tests.waiting import block_until
from tests.web.locators import confirm, section, submit
from tests.web.stack_editor import RUNNING, click, deploy, editor, review
from tests.web.support import HOSTILE, check_accessibility, check_no_markup, deployment, hello_pod, manifest
from tests.web.volumes import needs_root, note_of, own_objects

WITH_VOLUME = RUNNING + "    volumes: ['data:/mnt']\nvolumes: {data: }\n"
#: Replaces the answer to a request with progress by a stream that the test writes with `say`.
HELD_ANSWER = """
const realFetch = fetch;
window.fetch = async (url, options) => {
  if (!String(url).includes("progress=true")) return realFetch(url, options);
  return new Response(new ReadableStream({ start(stream) {
    window.say = (line) => stream.enqueue(new TextEncoder().encode(JSON.stringify(line) + "\\n"));
    options.signal.onabort = () => { window.wasCancelled = true; stream.error(options.signal.reason); };
  } }));
};
"""
IS_UNPLACED_UNWELL = """import('./cluster/state.js').then(({ cluster }) => {
  const unplaced = cluster.get('Deployment', 'shop--rehearsal-3f9c2d', 'unplaced');
  return ['warning', 'error'].includes(unplaced && cluster.healthOf(unplaced)?.level);
})"""


def say(page, line_type, **fields):
    page.evaluate("(line) => say(line)", {"type": line_type, **fields})


def edited(page, namespace):
    page.goto(f"#/stacks/{namespace}/shop/files")
    editor(page).fill(RUNNING.replace("3600", "3601"))
    expect(section(page, "Check")).to_contain_text("Deployment")
    return review(page)


def test_a_dialog_shows_progress_and_a_refusal_and_cancels_when_it_is_closed(api, namespace, page):
    deploy(api, namespace)
    page.add_init_script(HELD_ANSWER)
    dialog = edited(page, namespace)
    submit(dialog).click()
    steps = dialog.get_by_role("region", name="Progress").get_by_role("listitem")
    expect(steps).to_have_text(["Preparing the update."])
    say(page, "PROGRESS", text="web: 1 of 9 MiB")
    say(page, "PROGRESS", text="web: 5 of 9 MiB")
    expect(steps).to_have_text(["web: 5 of 9 MiB"])
    say(page, "REMARK", text="the nodes have the new images")
    say(page, "REMARK", text="Rehearsing stack shop.")
    expect(steps).to_have_text(["The nodes have the new images", "Rehearsing stack shop."])
    check_accessibility(page)

    refusal = {"step": "Rehearsal", "service": "web", "cause": "it exits with 3", "lastLines": [HOSTILE]}
    say(page, "ERROR", status={"code": 400, "message": "refused", "details": {"refusal": refusal}})
    expect(dialog.get_by_role("alert")).to_contain_text("Service web: it exits with 3")
    expect(dialog.get_by_role("group", name="Last lines of the log")).to_contain_text("<img src=x")
    check_no_markup(page)

    submit(dialog).click()
    expect(steps).to_have_count(1)
    click(dialog, "Cancel")
    expect(page.locator(".toasts")).to_contain_text("The update was cancelled")
    assert page.evaluate("wasCancelled")


def test_rehearse_first_is_refused_where_nothing_isolates_it(api, namespace, page):
    deploy(api, namespace, RUNNING)
    dialog = edited(page, namespace)
    dialog.get_by_label("Rehearse first").check()
    submit(dialog).click()
    expect(dialog.get_by_role("alert")).to_contain_text("The rehearsal has not passed")
    click(dialog, "Cancel")
    expect(page.get_by_role("main")).to_contain_text("The deploy by ada was refused")


def test_the_refusal_of_a_sync_shows_the_end_of_the_saved_log(api, namespace, page):
    deploy(api, namespace)
    pod = hello_pod("rehearsed", {})
    pod["spec"] |= {"restartPolicy": "Never"}
    container = pod["spec"]["containers"][0]
    container["command"] = ["sh", "-c", "echo no such column; exit 3"]
    pod = api.create(pod, namespace)
    block_until(lambda: api.get(pod)["status"]["phase"] == "Failed")
    api.delete(pod)
    refusal = {
        "step": "Rehearsal",
        "service": "web",
        "cause": "in the rehearsal, it has exited with code 3",
        "log": f"rehearsed/{container['name']}",
        "time": pod["metadata"]["creationTimestamp"],
    }
    spec = {"action": "Deploy", "git": {"sync": "site", "commit": "ab" * 20}, "refusal": refusal}
    update = manifest("h9s.io/v1", "StackUpdate", "shop", spec=spec)
    update["metadata"]["labels"] = {"h9s.io/stack": "shop"}
    api.create(update, namespace)

    page.goto(f"#/stacks/{namespace}/shop")

    expect(page.get_by_role("main")).to_contain_text("Commit abababa of sync site was refused")
    expect(page.get_by_role("group", name="Last lines of the log")).to_have_text("no such column")
    check_accessibility(page)


def test_what_fails_in_a_rehearsal_is_no_problem_of_the_cluster(api, namespace, page):
    """Only the cluster creates such a namespace, so the page is told that an ordinary one has its name."""
    api.create(deployment("unplaced", resources={"requests": {"cpu": "1000"}}), namespace)
    page.goto("#/")
    problem = page.get_by_role("link", name="unplaced", exact=True)
    expect(problem.first).to_be_visible()
    page.add_init_script(
        "const parse = JSON.parse; JSON.parse = (text) =>"
        f" parse(text.replaceAll({json.dumps(namespace)}, 'shop--rehearsal-3f9c2d'));"
    )
    page.reload()
    block_until(lambda: page.evaluate(IS_UNPLACED_UNWELL))
    expect(page.locator(".overview-tile").first).to_be_visible()
    expect(section(page, "Needs attention").get_by_role("link", name="unplaced")).to_have_count(0)


@needs_root
def test_data_goes_back_after_a_confirmation_and_what_it_replaces_is_kept(api, namespace, page):
    deploy(api, namespace, WITH_VOLUME)
    page.goto(f"#/stacks/{namespace}/shop/history")
    expect(page.locator(".object-title .status")).to_have_text("Up")
    note_of(api, namespace).write_text("monday")
    deploy(api, namespace, WITH_VOLUME.replace("${TAG:-1}", "2"))
    checkpoints = page.get_by_role("table", name="Checkpoints")
    expect(checkpoints).to_contain_text("Ready")
    note_of(api, namespace).write_text("tuesday")
    name = own_objects(api, "snapshotgroups", namespace)[0]["metadata"]["name"]

    click(page, "Roll back to revision 1")
    dialog = page.get_by_role("dialog")
    dialog.get_by_label("With data").check()
    expect(dialog.get_by_role("region", name="Data")).to_contain_text(f"(checkpoint {name})")
    expect(submit(dialog)).to_have_attribute("aria-disabled", "true")
    check_accessibility(page)
    dialog.get_by_label("to confirm").fill("shop")
    confirm(dialog)

    kept = own_objects(api, "grouprestores", namespace)[0]["status"]["claims"][0]["keptName"]
    expect(page.locator(".toasts")).to_contain_text(f"The replaced data is in {kept}")
    expect(page.get_by_role("table", name="Replaced data")).to_contain_text(kept)
    assert note_of(api, namespace).read_text() == "monday"
    check_accessibility(page)
    page.goto(f"#/storage?namespace={namespace}")
    expect(page.get_by_role("table", name="Claims")).to_contain_text("Keeps the volume that data had")
    expect(page.get_by_role("table", name="Snapshots")).to_contain_text(f"Part of the group {name}")

    page.goto(f"#/stacks/{namespace}/shop/history")
    click(page, f"Delete checkpoint {name}")
    dialog.get_by_label("to confirm").fill(name)
    confirm(dialog)
    expect(checkpoints).to_have_count(0)
