// The page of claims, snapshots, backups, volumes and storage classes.

import { cluster, memoized } from "../cluster/state.js";
import { age, pageHeader } from "../components/basics.js";
import { h } from "../core/dom.js";
import { bytes, parseQuantity } from "../core/format.js";
import { route } from "../core/router.js";
import { AGE, NAME, NONE, STATUS, USED_BY, linkTo, namespaceColumn, textColumn } from "../lists/columns.js";
import { copiesOf } from "../lists/copies.js";
import { listing, sectionOf } from "../lists/listing.js";
import { classOf, isDefaultClass, sizeOf } from "../lists/wording.js";

const SIZE = { title: "Size", class: "number optional", sort: (object) => parseQuantity(sizeOf(object)), cell: sizeOf };
const CLASS = textColumn("Class", classOf, "extra muted");
const CLAIM = {
  title: "Claim",
  class: "optional wide list-links",
  sort: ({ spec }) => spec.claimRef?.name ?? "",
  cell: ({ spec: { claimRef } }) => linkTo("PersistentVolumeClaim", claimRef?.name, claimRef?.namespace) || NONE,
};
const COPIES = { title: "Copies", class: "list-copies", cell: (claim) => copiesOf(claim) ?? NONE };

const archiveSize = ({ status }) => Number(status?.sizeBytes ?? 0);
const keepers = ({ spec, status }) =>
  status?.phase === "Ready" ? [...new Set([status.nodeName, spec.nodeName])].filter(Boolean).join(", ") : "";

const snapshotColumns = () => [
  NAME,
  namespaceColumn(),
  STATUS,
  {
    ...CLAIM,
    sort: ({ spec }) => spec.claimName,
    cell: ({ metadata, spec }) => linkTo("PersistentVolumeClaim", spec.claimName, metadata.namespace),
  },
  textColumn("Nodes", keepers),
  { ...SIZE, sort: archiveSize, cell: (each) => (archiveSize(each) ? bytes(archiveSize(each)) : NONE) },
  AGE,
];

const ageColumn = (title, field, otherwise) => ({
  title,
  class: "number",
  sort: ({ status }) => -Date.parse(status?.[field]) || 0,
  cell: ({ status }) => (status?.[field] ? age(status[field]) : otherwise),
});
const targetColumns = () => [
  NAME,
  STATUS,
  textColumn("URL", ({ spec }) => spec.url, "extra muted"),
  ageColumn("Last complete", "lastCompleteTime", "Never"),
  ageColumn("Last proven", "lastProvenTime", "Never"),
];
// The object of a backup that was found in its target is younger than the backup.
const backupColumns = () => [
  NAME,
  STATUS,
  textColumn("Target", ({ spec }) => spec.targetName),
  ageColumn("Age", "startTime", NONE),
];
const restoreColumns = () => [NAME, STATUS, textColumn("Backup", ({ spec }) => spec.backupName), AGE];

const classColumns = () => [
  {
    ...NAME,
    cell: (each) => [NAME.cell(each), isDefaultClass(each) && [" ", h("span", { class: "chip" }, "Default")]],
  },
  textColumn("Provisioner", (each) => each.provisioner, "optional muted"),
  { title: "Reclaim policy", cell: (each) => each.reclaimPolicy },
  AGE,
];

// A volume has no namespace. Its claim has.
const volumes = memoized(["PersistentVolume"], () => {
  const { namespace } = route.params;
  return cluster
    .all("PersistentVolume")
    .filter(({ spec }) => !namespace || !spec.claimRef || spec.claimRef.namespace === namespace);
});

export default function Storage() {
  const list = listing({
    what: "storage",
    empty: { icon: "storage", detail: "A claim asks for a volume, whose data outlives the pods that use it." },
    sections: [
      sectionOf("PersistentVolumeClaim", "Claims", () => [
        NAME,
        namespaceColumn(),
        STATUS,
        COPIES,
        { ...USED_BY, class: `optional ${USED_BY.class}` },
        CLASS,
        SIZE,
        AGE,
      ]),
      sectionOf("ClaimSnapshot", "Snapshots", snapshotColumns),
      sectionOf("BackupTarget", "Backup targets", targetColumns),
      sectionOf("ClusterBackup", "Backups", backupColumns),
      sectionOf("BackupRestore", "Restores", restoreColumns),
      { ...sectionOf("PersistentVolume", "Volumes", () => [NAME, STATUS, CLAIM, CLASS, SIZE, AGE]), objects: volumes },
      sectionOf("StorageClass", "Classes", classColumns),
    ],
  });
  return () =>
    h(
      "div",
      { class: "stack" },
      pageHeader("Storage", "Pods use claims, claims get volumes, and classes make volumes."),
      list(),
    );
}
