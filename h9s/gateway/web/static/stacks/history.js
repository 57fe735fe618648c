// A stack's revisions, what was changed without one, and the warnings of its last deploy.

import { cluster } from "../cluster/state.js";
import { age, button, card, emptyState, notice, status, text, withCode } from "../components/basics.js";
import { Table } from "../components/table.js";
import { h } from "../core/dom.js";
import { capitalized, listed } from "../core/format.js";
import { NONE } from "../lists/columns.js";
import { stackHref } from "./api.js";
import { confirmRedeploy, confirmRollback, mayDeploy } from "./changes.js";
import { checkpointsCard, keptClaimsCard } from "./checkpoints.js";

const MOST_DIFFERENCES = 10;
const OUTCOMES = { Up: { level: "ok", label: "Up" }, NotUp: { level: "warning", label: "Not up" } };

/** What was changed since the last revision. A removed stack differs in everything, so it gets no notice. */
export function differencesNotice(stack) {
  const { differences = [], revision, services } = stack.status;
  if (!differences.length || !services.length) return null;
  const changes = listed(
    differences.map(({ object, change }) => `${object} ${change}`),
    MOST_DIFFERENCES,
  );
  // Scaling by hand is a usual thing to do.
  const level = differences.every((each) => each.change === "was scaled") ? "info" : "warning";
  return notice(
    level,
    h(
      "div",
      { class: "stacks-differences" },
      h(
        "div",
        null,
        h("p", { class: "strong" }, `The stack is no longer as revision ${revision} left it.`),
        h("p", null, text(changes), ". The files do not have this, so the next deploy can undo it."),
      ),
      mayDeploy(stack) && button("Redeploy", { onclick: () => confirmRedeploy(stack) }),
    ),
  );
}

/** The way back from a last revision that is not up. */
export function rollbackButton(stack) {
  const { history = [], revision, rollbackRevision } = stack.status;
  const last = history.find((each) => each.number === revision);
  if (last?.outcome !== "NotUp" || !rollbackRevision || !mayDeploy(stack)) return null;
  const onclick = () => confirmRollback(stack, rollbackRevision);
  return h("p", null, button("Roll back", { icon: "undo", title: `To revision ${rollbackRevision}`, onclick }));
}

export function warningsCard({ status: { warnings = [], revision } }) {
  const row = (each) => h("li", null, status({ level: "warning", label: withCode(each) }));
  return (
    warnings.length > 0 &&
    card({ title: `Warnings of revision ${revision}` }, h("ul", { class: "maintenance-plan" }, warnings.map(row)))
  );
}

function origin({ action, author, sync, commit, folder }) {
  const person = author ? text(author) : NONE;
  if (!commit) return [person, folder && h("p", { class: "list-cause" }, "From the folder ", text(folder))];
  const shortCommit = h("code", null, text(commit.slice(0, 7)));
  if (action === "Deploy") return [shortCommit, h("p", { class: "list-cause" }, "Sync ", text(sync))];
  // A person can roll back, redeploy or pull a stack from Git too.
  return [person, h("p", { class: "list-cause" }, "Commit ", shortCommit)];
}

function changesOf({ action, restored, changes = [], gap = [] }) {
  const title = { Rollback: `Rolled back to revision ${restored}`, Redeploy: "Deployed again", Pull: "Pulled images" }[
    action
  ];
  return [
    title && h("p", { class: "strong" }, title),
    changes.map((each) => h("p", null, text(each.replace(" -> ", " → ")))),
    !title && !changes.length && NONE,
    gap.length > 0 && h("p", { class: "list-cause" }, "Before it, without a revision: ", text(gap.join(", "))),
  ];
}

function noHistory({ metadata, status: { historyProblem } }) {
  if (historyProblem) {
    return emptyState({
      icon: "warning",
      title: "The history cannot be shown",
      detail: withCode(capitalized(historyProblem)),
    });
  }
  return emptyState({
    icon: "history",
    title: "This stack has no history yet",
    detail: "Its next deploy stores its files as the first revision.",
    action:
      mayDeploy({ metadata }) && h("a", { class: "button", href: stackHref(metadata, "files") }, "Go to its files"),
  });
}

export function historyTab(stack) {
  const { history, revision, rollbackRevision } = stack.status;
  if (!history.length) return [card({}, noHistory(stack)), checkpointsCard(stack)];
  // A rollback to the current revision takes back a change by hand.
  const canRollBack = history.length > 1 || rollbackRevision > 0;
  const rollBack = ({ number }) =>
    (number !== revision || number === rollbackRevision) &&
    button("Roll back", {
      icon: "undo",
      kind: number === rollbackRevision ? "primary" : undefined,
      "aria-label": `Roll back to revision ${number}`,
      onclick: () => confirmRollback(stack, number),
    });
  const number = (each) => [
    h("span", { class: "strong" }, each.number),
    each.number === revision && [" ", h("span", { class: "chip" }, "Current")],
  ];
  const columns = [
    { title: "Revision", cell: number },
    { title: "Outcome", cell: (each) => (OUTCOMES[each.outcome] ? status(OUTCOMES[each.outcome]) : NONE) },
    { title: "Deployed", class: "muted", cell: (each) => age(each.time, " ago") },
    { title: "By", class: "wide", cell: origin },
    { title: "Changes", class: "wide stacks-changes", cell: changesOf },
    mayDeploy(stack) && canRollBack && { title: "Actions", class: "stacks-buttons", cell: rollBack },
  ];
  return [
    card(
      { title: "Revisions", flush: true },
      h(Table, { label: "Revisions", rows: history, rowKey: (each) => each.number, columns }),
    ),
    !cluster.isPast &&
      mayDeploy(stack) === false &&
      h(
        "p",
        { class: "muted small" },
        "To roll back, your role must be allowed to deploy the stack and to read Secrets.",
      ),
    checkpointsCard(stack),
    keptClaimsCard(stack),
  ];
}
