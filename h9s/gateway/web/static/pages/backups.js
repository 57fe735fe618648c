// The page of backups, their targets, and restores.

import { backUpButton } from "../backups/actions.js";
import { scheduleOf } from "../backups/cards.js";
import { isForeign, newestFirst, storedParts, totalBytes } from "../backups/parts.js";
import { scopeOf } from "../backups/restore.js";
import BackupSummary from "../backups/summary.js";
import { addTargetButton } from "../backups/target-actions.js";
import { cluster } from "../cluster/state.js";
import { age, pageHeader, text } from "../components/basics.js";
import { h } from "../core/dom.js";
import { bytes } from "../core/format.js";
import { AGE, NAME, NONE, STATUS, textColumn } from "../lists/columns.js";
import { listing, sectionOf } from "../lists/listing.js";

const KINDS = ["BackupTarget", "BackupRestore", "ClusterBackup"];

const ageColumn = (title, field, otherwise) => ({
  title,
  class: "number",
  sort: ({ status }) => -Date.parse(status?.[field]) || 0,
  cell: ({ status }) => (status?.[field] ? age(status[field]) : otherwise),
});
const sizeOf = (backup) => totalBytes(storedParts(backup));
const originOf = (backup) => (isForeign(backup) ? "Another cluster" : backup.spec.scheduled ? "Scheduled" : "Manual");

const targetColumns = () => [
  NAME,
  STATUS,
  textColumn("Location", ({ spec }) => spec.url, "extra muted"),
  textColumn("Schedule", scheduleOf),
  ageColumn("Last complete", "lastCompleteTime", "Never"),
  ageColumn("Last proven", "lastProvenTime", "Never"),
];
const backupColumns = () => [
  NAME,
  STATUS,
  textColumn("Target", ({ spec }) => spec.targetName),
  textColumn("Origin", originOf, "muted"),
  {
    title: "Size",
    class: "number",
    sort: sizeOf,
    cell: (each) => (each.status?.snapshot ? bytes(sizeOf(each)) : NONE),
  },
  // The object of a backup that was found in its target is younger than the backup.
  ageColumn("Age", "startTime", NONE),
];
const restoreColumns = () => [
  NAME,
  STATUS,
  { title: "Restores", class: "wide", cell: ({ spec }) => text(scopeOf(spec)) },
  textColumn("Backup", ({ spec }) => spec.backupName),
  AGE,
];

export default function Backups() {
  const list = listing({
    what: "backups",
    empty: { icon: "backups" },
    sections: [
      sectionOf("BackupTarget", "Targets", targetColumns),
      sectionOf("BackupRestore", "Restores", restoreColumns),
      {
        ...sectionOf("ClusterBackup", "Backups", backupColumns),
        objects: () => newestFirst(cluster.all("ClusterBackup")),
      },
    ],
  });
  return () =>
    h(
      "div",
      { class: "stack" },
      pageHeader(
        "Backups",
        "A backup holds the objects, keys and volumes of the whole cluster.",
        addTargetButton(!cluster.all("BackupTarget").length),
        backUpButton(),
      ),
      h(BackupSummary),
      // The summary says what to do if there is no target.
      (cluster.isForbidden("BackupTarget") || KINDS.some((kind) => cluster.all(kind).length)) && list(),
    );
}
