// Bars that show how far a rollout or a Job has come.

import { healthOf, isUnwell } from "../cluster/health.js";
import { cluster } from "../cluster/state.js";
import { revisionOf, rolloutOf } from "../cluster/status.js";
import { h } from "../core/dom.js";
import { integer } from "../core/format.js";

/** `parts` are `[class, amount]` pairs. The figures stand beside the bar as text. */
export function bar(parts, total) {
  const rest = total - parts.reduce((sum, [, amount]) => sum + amount, 0);
  const part = ([name, amount]) => amount > 0 && h("span", { class: name, style: { "flex-grow": amount } });
  return h("span", { class: "progress", "aria-hidden": true }, [...parts, ["missing", total ? rest : 1]].map(part));
}

/** Pods of the current template that are ready, those that are not, and pods of earlier templates. */
export function rolloutBar(workload) {
  const { wanted, ready, updated, old } = rolloutOf(workload);
  const current =
    workload.kind === "Deployment" &&
    cluster.ownedBy(workload).find((each) => revisionOf(each) === revisionOf(workload));
  // Other controllers do not say which pods are ready. They replace a pod only while the others are.
  const readyNew = Math.min(current ? (current.status?.readyReplicas ?? 0) : Math.max(ready - old, 0), updated);
  return bar(
    [
      ["done", readyNew],
      [isUnwell(healthOf(workload)) ? "missing" : "begun", updated - readyNew],
      ["old", old],
    ],
    wanted,
  );
}

export function rolloutCell(workload) {
  const { wanted, ready, updated, old } = rolloutOf(workload);
  return [
    h("span", { class: "progress-line" }, rolloutBar(workload), `${integer(ready)}/${integer(wanted)}`),
    old > 0 && h("p", { class: "list-cause" }, `${integer(updated)} new, ${integer(old)} old`),
  ];
}

export function completionsCell({ spec, status: { succeeded = 0, active = 0 } = {} }) {
  const wanted = spec.completions ?? 1;
  return h(
    "span",
    { class: "progress-line" },
    bar(
      [
        ["done", succeeded],
        ["begun", active],
      ],
      wanted,
    ),
    `${integer(succeeded)}/${integer(wanted)}`,
  );
}
