// What a stack's page says about an update that is rehearsed or was refused, whoever has asked for it.

import { may } from "../cluster/permissions.js";
import { RESOURCES } from "../cluster/resources.js";
import { cluster } from "../cluster/state.js";
import { age, notice, text } from "../components/basics.js";
import { query } from "../core/async.js";
import { h } from "../core/dom.js";
import { lastLinesView } from "../logs/last-lines.js";
import { lastSavedLines } from "../logs/saved.js";
import { FAILED_STEPS, refusalCause } from "./progress.js";

const LINES = 10;
/** A node saves the log a moment after the refusal, when the rehearsal's pod is removed. */
const LOOK_MS = 5000;

/** Props: `namespace`, `pod` and `container`. They must not change. */
function SavedLines({ namespace, pod, container }, signal) {
  let found = null;
  const load = async () => (found ??= await lastSavedLines(namespace, pod, container, LINES, signal));
  const lines = query(load, signal, { every: LOOK_MS });
  return () => h("div", null, lastLinesView(lines.value));
}

function origin({ action = "Update", author, sync, commit }) {
  // A person can roll back, redeploy or pull a stack from Git too.
  if (commit && action === "Deploy")
    return ["Commit ", h("code", null, text(commit.slice(0, 7))), " of sync ", text(sync)];
  return [`The ${action.toLowerCase()}`, author && [" by ", text(author)]];
}

/** `advice` says what to do next, if that is known. */
export function refusalNotice({ metadata: { namespace }, status: { refusal } }, advice) {
  if (!refusal) return null;
  const { step, time, pod, container } = refusal;
  const showsLog = pod && !cluster.isPast && may("get", RESOURCES.get("Pod"), { namespace, subresource: "log" });
  return notice(
    "warning",
    h(
      "p",
      { class: "strong" },
      origin(refusal),
      " was refused ",
      age(time, " ago"),
      ". ",
      FAILED_STEPS[step] && `${FAILED_STEPS[step]}.`,
    ),
    refusalCause(refusal),
    showsLog && h(SavedLines, { key: pod, namespace, pod, container }),
    h("p", null, "The update has changed nothing. This notice stays until the next one is carried out."),
    advice,
  );
}

export const rehearsalNotice = ({ status: { rehearsing } }) =>
  rehearsing && notice("busy", "An update is being rehearsed on copies of the data. The stack runs on as it is.");
