// What the pages of a backup, a target and a restore show.

import { cluster } from "../cluster/state.js";
import { age, button, card, facts, notice, text } from "../components/basics.js";
import { Table } from "../components/table.js";
import { h } from "../core/dom.js";
import { bytes, count, dateTime, integer, listed } from "../core/format.js";
import { NONE, linkTo, textColumn } from "../lists/columns.js";
import { scheduleText } from "../lists/wording.js";
import { sentence } from "../storage/forms.js";
import { isClaim, isForeign, storedParts, totalBytes } from "./parts.js";
import { askRestore, mayRestore, scopeOf, stepList } from "./restore.js";
import { stepsOf } from "./previous-release.js";

const moment = (time) => time && [age(time, " ago"), h("p", { class: "muted small" }, dateTime(time))];

function partName(part) {
  if (part.type === "Image") return `Image archive ${part.name.slice(7, 19)}`;
  return `${isClaim(part) ? "Claim" : "Volume"} ${part.namespace}/${part.name}`;
}

function pauseOf({ type, live, frozenMilliseconds = 0 }) {
  return type === "Claim" && !live ? `${(frozenMilliseconds / 1000).toFixed(2)}s` : NONE;
}

function holds(backup) {
  const rows = storedParts(backup);
  const restoreButton = (part) =>
    isClaim(part) &&
    button("Restore", {
      "aria-label": `Restore ${part.namespace}/${part.name}`,
      onclick: () => askRestore(backup, { scope: "claimName", namespace: part.namespace, name: part.name }),
    });
  const columns = [
    { title: "Data", class: "wide list-name", sort: partName, cell: (part) => text(partName(part)) },
    textColumn("Node", (part) => part.nodeName),
    { title: "Size", class: "number", sort: (part) => totalBytes([part]), cell: (part) => bytes(totalBytes([part])) },
    { title: "Pods paused", class: "number", cell: pauseOf },
    mayRestore(backup) && { title: "Action", cell: restoreButton },
  ];
  const data = rows.length ? "It also holds the data below." : "It holds no volumes or images.";
  const objects = `It holds the cluster's keys and ${count(Number(backup.status.objects ?? 0), "object")}, such as workloads, Services and Secrets.`;
  return card(
    { title: "What it holds", flush: true },
    h("p", { class: "card-body" }, `${objects} ${data}`),
    h(Table, { label: "What it holds", rows, columns, rowKey: partName, pageSize: 15 }),
  );
}

function lacks({ status: { parts = [], notCovered = [] } }) {
  const missing = Map.groupBy(
    parts.filter((part) => !part.snapshot),
    (part) => part.problem,
  );
  const failure = ([problem, own]) =>
    notice(
      "error",
      h("p", { class: "strong" }, text(`${listed(own.map(partName), Infinity)} could not be backed up.`)),
      sentence(problem ?? ""),
    );
  return card(
    { title: "What it lacks" },
    h(
      "div",
      { class: "stack" },
      [...missing].map(failure),
      h(
        "p",
        null,
        missing.size
          ? "It also leaves these out on purpose:"
          : "Nothing that it should hold is missing. It leaves these out on purpose:",
      ),
      h(
        "ul",
        { class: "backup-lines" },
        notCovered.map((each) => h("li", null, sentence(each))),
      ),
    ),
  );
}

const warningsOf = ({ status }) => (status?.warnings ?? []).map((each) => notice("warning", sentence(each)));

export const backupCards = (backup) =>
  backup.status?.snapshot ? [warningsOf(backup), holds(backup), lacks(backup)] : [];

/** @param {ApiObject} backup */
function trialOf({ spec, status: { trial } }) {
  if ((spec.trial ?? 0) !== (trial?.number ?? 0)) return "Requested";
  return trial?.time ? [trial.problem ? "Failed " : "Passed ", age(trial.time, " ago")] : "None";
}

export function backupFacts(backup) {
  const { spec, status = {} } = backup;
  const parts = storedParts(backup);
  return [
    ["Target", linkTo("BackupTarget", spec.targetName)],
    ["Started", moment(status.startTime)],
    [
      "Made",
      isForeign(backup)
        ? "By another cluster, or before this one was restored"
        : spec.scheduled
          ? "By the schedule"
          : "On request",
    ],
    ["Size", status.snapshot && bytes(totalBytes(parts))],
    ["New data", status.snapshot && bytes(totalBytes(parts, "addedBytes"))],
    ["Trial restore", status.snapshot && trialOf(backup)],
    ["h9s version", status.version && text(status.version)],
  ];
}

export const scheduleOf = ({ spec }) =>
  spec.schedule === "never" ? "None" : scheduleText({ ...spec, timeZone: spec.timeZone ?? "UTC" });

export function targetCard(target) {
  const { spec, status = {} } = target;
  const kept = `${integer(spec.keepDaily)} daily, ${integer(spec.keepWeekly)} weekly and ${integer(spec.keepMonthly)} monthly backups. Manual backups are never deleted automatically.`;
  const backups = cluster.all("ClusterBackup").filter((each) => each.spec.targetName === target.metadata.name);
  return card(
    { title: "Target" },
    facts([
      ["Location", text(spec.url)],
      ["Schedule", text(scheduleOf(target))],
      ["Keeps", spec.appendOnly ? "All backups, because it is append-only." : kept],
      ["Trial restore", spec.trialDays ? `Every ${count(spec.trialDays, "day")}` : "Only on request"],
      ["Backups", !cluster.isForbidden("ClusterBackup") && integer(backups.length)],
      ["Last complete backup", moment(status.lastCompleteTime) ?? "None yet"],
      ["Last proven backup", moment(status.lastProvenTime) ?? "None yet"],
    ]),
  );
}

/** @param {ApiObject} restore */
export const restoreFacts = ({ spec }) => [
  ["Backup", linkTo("ClusterBackup", spec.backupName)],
  ["Restores", text(scopeOf(spec))],
  ["Into", linkTo("Namespace", spec.copyTo ?? spec.namespace)],
  ["What exists", { Replace: "Is replaced", Keep: "Is kept" }[spec.existing]],
];

export function restoreCard(restore) {
  const steps = stepsOf(restore.status);
  const title = restore.status?.phase === "Succeeded" ? "What was restored" : "Plan";
  return steps.length > 0 && card({ title }, stepList(steps));
}
