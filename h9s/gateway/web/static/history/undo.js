// Undo: asks the cluster what would change, shows that, and does it after a confirmation.

import { may } from "../cluster/permissions.js";
import { resourceOf } from "../cluster/resources.js";
import { loadingState, notice, text } from "../components/basics.js";
import { confirmAction } from "../components/overlays.js";
import { query } from "../core/async.js";
import { h } from "../core/dom.js";
import { capitalized, count, integer } from "../core/format.js";
import { setParams } from "../core/router.js";
import { undo } from "./api.js";
import { changeTitle, fieldList, verbMark } from "./changes.js";

/** The API's limit for one transaction. */
export const MAX_OBJECTS = 100;
const PLANS = { changed: "Change", created: "Create again:", unchanged: "Leave as it is:" };

/** Whether the user may write the object of a change. For a kind that the page does not know, the cluster decides. */
export function mayRestore(change) {
  const resource = resourceOf(change);
  const { namespace, name } = change;
  // It says which copies have the data now.
  if (change.kind === "ReplicatedVolume" && (change.apiVersion ?? "h9s.io/v1") === "h9s.io/v1") return false;
  if (!resource) return true;
  return change.verb === "deleted"
    ? may("create", resource, { namespace })
    : may("update", resource, { namespace, name });
}

/** Whether a change has an earlier state that undo can restore. The status is never restored. */
export function canUndo(change) {
  const isStatus = change.verb === "changed" && !change.fields?.some(({ path }) => !/^status\b/.test(path));
  return change.verb !== "created" && !isStatus && !["Event", "Lease"].includes(change.kind) && mayRestore(change);
}

/** Offer to make the objects of `changes` as they were at `revision`. Afterwards the page shows the present. */
export function confirmUndo(changes, revision, onDone) {
  const plan = query((signal) => undo(changes, revision, { dryRun: true, signal }), new AbortController().signal);
  const isReady = () => plan.value?.objects.some((each) => each.verb !== "unchanged") ?? false;
  const what = changes.length === 1 ? `${changes[0].kind} ${changes[0].name}` : count(changes.length, "object");
  confirmAction({
    title: `Restore ${what} to revision ${integer(revision)}?`,
    label: "Restore",
    isReady,
    body: () => preview(plan, isReady()),
    async action() {
      await undo(changes, revision);
      setParams({ at: null });
      onDone?.();
      return `Restored ${what} to revision ${integer(revision)}.`;
    },
  });
}

function preview({ value, error }, hasEffect) {
  if (error) return notice("error", text(capitalized(error.message)));
  if (!value) return loadingState("Asking what would change");
  if (!hasEffect)
    return notice("info", "Nothing would change: labels, annotations and spec are already as they were then.");
  const together = value.objects.length > 1 ? " All objects are restored, or none." : "";
  return [
    h("ul", { class: "history-plan", "aria-label": "What will change" }, value.objects.map(planned)),
    h(
      "p",
      { class: "muted small" },
      `This takes back all changes since then, as a new change. Data in volumes is not restored.${together}`,
    ),
  ];
}

function planned(change) {
  const isManaged = change.controller && change.verb !== "unchanged";
  const managed = isManaged ? [`${change.controller.replace("/", " ")} manages it, and may change it again`] : [];
  return h(
    "li",
    { class: "history-change" },
    verbMark(change.verb),
    h(
      "div",
      null,
      changeTitle(change, { verb: PLANS[change.verb], hasNamespace: true }),
      fieldList(change, 8),
      [...(change.remarks ?? []), ...managed].map((remark) =>
        h("p", { class: "muted small" }, text(`${capitalized(remark)}.`)),
      ),
    ),
  );
}
