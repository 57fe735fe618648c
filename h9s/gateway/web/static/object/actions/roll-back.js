// Returns a workload to the pod template of an earlier revision, as `howbectl rollout undo` does.

import { may } from "../../cluster/permissions.js";
import { controllerOf } from "../../cluster/relations.js";
import { RESOURCES, apiPath, describeResource } from "../../cluster/resources.js";
import { revisionOf } from "../../cluster/status.js";
import { age, errorState, loadingState, notice, text } from "../../components/basics.js";
import { confirmAction } from "../../components/overlays.js";
import { request } from "../../core/api.js";
import { query } from "../../core/async.js";
import { h } from "../../core/dom.js";
import { pairsOf } from "../../core/objects.js";
import { RESTARTED_AT, ROLLED_OUT, pausedNotice, rolloutEffect } from "./workloads.js";

const CONTROLLER_REVISIONS = describeResource("apps/v1", "ControllerRevision", "controllerrevisions");
const CHANGE_CAUSE = "kubernetes.io/change-cause";
const POLL_MS = 1000;
const FIELD_NAMES = new Map([
  ["env", "variables"],
  [RESTARTED_AT, "the last restart"],
  ["h9s.io/config-change", "the last change of a ConfigMap or Secret"],
]);
// The next apply takes over what this manager has written, so a manifest stays the whole truth.
const UNDO_MANAGER = "howbectl-rollout-undo";

export function rollBack(target) {
  if (!target.is(...ROLLED_OUT) || !target.may("patch")) return null;
  const revisionResource = target.is("Deployment") ? RESOURCES.get("ReplicaSet") : CONTROLLER_REVISIONS;
  if (!may("list", revisionResource, { namespace: target.object.metadata.namespace })) return null;
  return { label: "Roll back", icon: "undo", run: () => askRevision(target, revisionResource) };
}

/** The newest first. */
async function loadRevisions({ metadata, spec }, revisionResource, signal) {
  const labelSelector = pairsOf(spec.selector.matchLabels).join(",");
  const { items } = await request(apiPath(revisionResource, metadata.namespace), { query: { labelSelector }, signal });
  const own = items.filter((each) => controllerOf(each)?.uid === metadata.uid).map(describeRevision);
  return own.filter((each) => each.number > 0).sort((a, b) => b.number - a.number);
}

function describeRevision({ metadata, revision, data, spec }) {
  const template = structuredClone((data?.spec ?? spec).template);
  if (!data) delete template.metadata?.labels?.["pod-template-hash"];
  const number = revision ?? revisionOf({ metadata });
  return { number, template, cause: metadata.annotations?.[CHANGE_CAUSE], time: metadata.creationTimestamp };
}

/** The names of the fields of a pod or its containers in which two templates differ. */
function differences(one, other, name = "") {
  if (typeof one !== "object" && typeof other !== "object") return one === other ? [] : [name];
  const isOutline = ["", "metadata", "spec", "annotations", "container"].includes(name);
  if (name === "containers" && one.length !== other.length) return [name];
  const nameOf = (key) => (name === "containers" ? "container" : isOutline ? (FIELD_NAMES.get(key) ?? key) : name);
  return Object.keys({ ...one, ...other }).flatMap((key) => differences(one?.[key], other?.[key], nameOf(key)));
}

function askRevision(target, revisionResource) {
  /** @type {Partial<Query>} */
  let revisions = {};
  let picked = null;
  const chosen = () => revisions.value?.slice(1).find((each) => picked === null || each.number === picked);

  function option(revision, index) {
    const { number, template, cause, time } = revision;
    const input = { type: "radio", name: "revision", checked: revision === chosen(), disabled: index === 0 };
    const differing = [...new Set(differences(template, revisions.value[0].template))];
    return h(
      "label",
      { key: number },
      h("input", { ...input, onchange: () => (picked = number), ref: (made) => input.checked && made.focus() }),
      h(
        "span",
        null,
        h(
          "span",
          { class: "row" },
          h("span", { class: "strong" }, `Version ${number}`),
          index === 0 && h("span", { class: "chip" }, "Current"),
        ),
        template.spec.containers.map((each) => h("code", null, text(each.image))),
        cause && h("span", { class: "small" }, text(cause)),
        differing.length > 0 && h("span", { class: "muted small" }, "Differs in ", text(differing.join(", "))),
      ),
      h("span", { class: "muted small" }, age(time, " ago")),
    );
  }

  // The controller may not have recorded the latest change yet.
  function Revisions(_, signal) {
    revisions = query(() => loadRevisions(target.object, revisionResource, signal), signal, { every: POLL_MS });
    return () => h("div", { class: "stack" }, content());
  }

  function content() {
    if (target.object.spec.paused) return pausedNotice();
    if (!revisions.value) return revisions.error ? errorState(revisions.error) : loadingState();
    if (revisions.value.length < 2) return notice("info", "There is no earlier version to go back to.");
    return [
      h(
        "div",
        { class: "actions-revisions", role: "radiogroup", "aria-label": "Version" },
        revisions.value.map(option),
      ),
      h("p", { class: "muted" }, "The whole pod template returns, not only the image. ", rolloutEffect(target.object)),
    ];
  }

  async function action() {
    const { number, template, cause } = chosen();
    const changes = {
      metadata: { annotations: { [CHANGE_CAUSE]: cause ?? null } },
      spec: { template: { ...template, $patch: "replace" } },
    };
    await target.patch(changes, { fieldManager: UNDO_MANAGER });
    return `Rolling ${target.name} back to version ${number}`;
  }

  const isReady = () => Boolean(chosen()) && !target.object.spec.paused;
  confirmAction({ title: `Roll back ${target.title}`, label: "Roll back", body: () => h(Revisions), action, isReady });
}
