// A card with the age of the last proven backup, and the state of each target.

import { healthOf, isUnwell } from "../cluster/health.js";
import { cluster } from "../cluster/state.js";
import { age, card, facts, objectLink, status, text } from "../components/basics.js";
import { h } from "../core/dom.js";
import { capitalized } from "../core/format.js";
import { href, route } from "../core/router.js";

/** The latest of the targets' timestamps in this field; undefined if none has one. */
const latest = (targets, field) =>
  targets
    .map((each) => each.status?.[field])
    .filter(Boolean)
    .sort()
    .at(-1);

function targetState(target) {
  const health = healthOf(target);
  return h(
    "div",
    { key: target.metadata.uid },
    h("p", { class: "row" }, objectLink(target), status(health)),
    isUnwell(health) && h("p", { class: "muted small" }, text(capitalized(health.cause))),
  );
}

function ages(targets) {
  const [proven, complete] = [latest(targets, "lastProvenTime"), latest(targets, "lastCompleteTime")];
  const provenText = [
    h("p", { class: "strong" }, proven ? age(proven, " ago") : "None yet"),
    h("p", { class: "muted small" }, "A backup is proven when a trial restore has read all of it."),
  ];
  return facts([
    ["Last proven backup", provenText],
    ["Last complete", complete ? age(complete, " ago") : "None yet"],
    // The page of backups has a table of the targets.
    [targets.length > 1 ? "Targets" : "Target", !isOwnPage() && targets.map(targetState)],
  ]);
}

const isOwnPage = () => route.segments[0] === "backups";

const whereToAdd = () =>
  isOwnPage()
    ? "An administrator can add one on this page."
    : ["An administrator can add one under ", h("a", { href: href("/backups") }, "Backups"), "."];

const withoutTarget = () => [
  h("p", { class: "strong" }, "Nothing is backed up, because there is no backup target."),
  h("p", { class: "muted" }, "A target is S3 storage, an SFTP or REST server, or a shared folder. ", whereToAdd()),
];

/** Shows nothing to a user who may not list backup targets. */
export default function BackupSummary() {
  return () => {
    if (cluster.isForbidden("BackupTarget")) return null;
    const targets = cluster.all("BackupTarget");
    const aside = h("a", { class: "link small", href: href("/backups") }, "All backups");
    return card(isOwnPage() ? {} : { title: "Backups", aside }, targets.length ? ages(targets) : withoutTarget());
  };
}
