// The page of claims, snapshots, volumes and storage classes.

import { lastBackupOf, lastBackupView } from "../backups/parts.js";
import { cluster, memoized } from "../cluster/state.js";
import { pageHeader } from "../components/basics.js";
import { h, useStyles } from "../core/dom.js";
import { parseQuantity } from "../core/format.js";
import { route } from "../core/router.js";
import { AGE, NAME, NONE, STATUS, USED_BY, linkTo, namespaceColumn, textColumn } from "../lists/columns.js";
import { copiesOf } from "../lists/copies.js";
import { listing, sectionOf } from "../lists/listing.js";
import { classOf, isDefaultClass, sizeOf } from "../lists/wording.js";
import { SNAPSHOT_COLUMNS } from "../storage/cards.js";
import { groupRemark, keptRemark, withRemark } from "../storage/origins.js";
import { spaceView } from "../storage/space.js";

await useStyles(new URL("../styles/storage.css", import.meta.url));

const SIZE = { title: "Size", class: "number", sort: (object) => parseQuantity(sizeOf(object)), cell: sizeOf };
const CLASS = textColumn("Class", classOf, "extra muted");
const CLAIM = {
  title: "Claim",
  class: "wide list-links",
  sort: ({ spec }) => spec.claimRef?.name ?? "",
  cell: ({ spec: { claimRef } }) => linkTo("PersistentVolumeClaim", claimRef?.name, claimRef?.namespace) || NONE,
};
const COPIES = { title: "Copies", class: "list-copies", cell: (claim) => copiesOf(claim) ?? NONE };
const LAST_BACKUP = {
  title: "Last backup",
  sort: (claim) => -Date.parse(lastBackupOf(claim)?.status.startTime) || 0,
  cell: lastBackupView,
};

const snapshotColumns = () => [
  withRemark(NAME, groupRemark),
  namespaceColumn(),
  STATUS,
  {
    ...CLAIM,
    sort: ({ spec }) => spec.claimName,
    cell: ({ metadata, spec }) => linkTo("PersistentVolumeClaim", spec.claimName, metadata.namespace),
  },
  ...SNAPSHOT_COLUMNS,
];

const classColumns = () => [
  {
    ...NAME,
    cell: (each) => [NAME.cell(each), isDefaultClass(each) && [" ", h("span", { class: "chip" }, "Default")]],
  },
  textColumn("Provisioner", (each) => each.provisioner, "muted"),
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

export default function Storage(_, signal) {
  const spaceOf = spaceView(signal);
  const list = listing({
    what: "storage",
    empty: { icon: "storage", detail: "A claim asks for a volume, whose data outlives the pods that use it." },
    sections: [
      sectionOf("PersistentVolumeClaim", "Claims", () => [
        withRemark(NAME, keptRemark),
        namespaceColumn(),
        STATUS,
        { title: "Space", class: "wide list-copies storage-space", cell: (claim) => spaceOf(claim) ?? NONE },
        COPIES,
        !cluster.isForbidden("ClusterBackup") && LAST_BACKUP,
        { ...USED_BY, class: `extra ${USED_BY.class}` },
        SIZE,
      ]),
      sectionOf("ClaimSnapshot", "Snapshots", snapshotColumns),
      { ...sectionOf("PersistentVolume", "Volumes", () => [NAME, STATUS, CLAIM, CLASS, SIZE, AGE]), objects: volumes },
      sectionOf("StorageClass", "Classes", classColumns),
    ],
  });
  return () =>
    h(
      "div",
      { class: "stack" },
      pageHeader("Storage", "Pods keep their data in claims. Open a claim to grow, replicate or snapshot its volume."),
      list(),
    );
}
