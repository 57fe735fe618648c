// The page of claims, volumes and storage classes.

import { cluster, memoized } from "../cluster/state.js";
import { pageHeader } from "../components/basics.js";
import { h } from "../core/dom.js";
import { parseQuantity } from "../core/format.js";
import { route } from "../core/router.js";
import { AGE, NAME, NONE, STATUS, USED_BY, linkTo, namespaceColumn, textColumn } from "../lists/columns.js";
import { listing, sectionOf } from "../lists/listing.js";
import { isDefaultClass, sizeOf } from "../lists/wording.js";

const SIZE = { title: "Size", class: "number optional", sort: (object) => parseQuantity(sizeOf(object)), cell: sizeOf };
const CLASS = textColumn("Class", ({ spec }) => spec.storageClassName, "extra muted");
const CLAIM = {
  title: "Claim",
  class: "optional wide list-links",
  sort: ({ spec }) => spec.claimRef?.name ?? "",
  cell: ({ spec: { claimRef } }) => linkTo("PersistentVolumeClaim", claimRef?.name, claimRef?.namespace) || NONE,
};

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
        { ...USED_BY, class: `optional ${USED_BY.class}` },
        CLASS,
        SIZE,
        AGE,
      ]),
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
