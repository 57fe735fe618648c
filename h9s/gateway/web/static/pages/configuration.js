// The page of ConfigMaps, Secrets, service accounts and quotas, with who uses them.

import { usersOf } from "../cluster/relations.js";
import { cluster, memoized } from "../cluster/state.js";
import { pageHeader } from "../components/basics.js";
import { h } from "../core/dom.js";
import { AGE, NAME, STATUS, USED_BY, namespaceColumn, textColumn } from "../lists/columns.js";
import { listing, sectionOf } from "../lists/listing.js";
import { keysOf } from "../lists/wording.js";

const KEYS = textColumn("Keys", (object) => keysOf(object).slice(0, 20).join(", "), "extra muted list-keys");
const LIMITS = textColumn("Limits", ({ spec }) => Object.keys(spec?.hard ?? {}).join(", "), "extra muted list-keys");

const searchText = (object) => [...keysOf(object), ...usersOf(object).map((each) => each.metadata.name)].join(" ");

// What the cluster makes by itself, most of it in every namespace.
const BUILT_IN = new Set([
  "ConfigMap kube-root-ca.crt",
  "ConfigMap extension-apiserver-authentication",
  "ServiceAccount default",
]);
const isBuiltIn = ({ kind, metadata }) => BUILT_IN.has(`${kind} ${metadata.name}`);

function stateOf(object) {
  if (isBuiltIn(object)) return "built-in";
  return object.kind === "ResourceQuota" || usersOf(object).length ? "used" : "unused";
}

function section(kind, title, last) {
  const objects = memoized([kind], () =>
    cluster.list(kind).toSorted((one, other) => Number(isBuiltIn(one)) - Number(isBuiltIn(other))),
  );
  return { title, kinds: [kind], objects, searchText, columns: () => [NAME, namespaceColumn(), USED_BY, last, AGE] };
}

export default function Configuration() {
  const list = listing({
    what: "configuration",
    empty: { icon: "configuration", detail: "ConfigMaps and Secrets give pods their variables and files." },
    states: [
      ["used", "In use"],
      ["unused", "Not used"],
      ["built-in", "Built in"],
    ],
    stateOf,
    sections: [
      section("ConfigMap", "ConfigMaps", KEYS),
      section("Secret", "Secrets", KEYS),
      sectionOf("ResourceQuota", "Quotas", () => [NAME, namespaceColumn(), STATUS, LIMITS, AGE]),
      section("ServiceAccount", "Service accounts"),
    ],
  });
  return () =>
    h(
      "div",
      { class: "stack" },
      pageHeader("Configuration", "Settings, secrets and limits, and the workloads that use them."),
      list(),
    );
}
