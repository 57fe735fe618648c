// The page of ConfigMaps, Secrets, service accounts and quotas, with who uses them.

import { usersOf } from "../cluster/relations.js";
import { pageHeader } from "../components/basics.js";
import { h } from "../core/dom.js";
import { AGE, NAME, STATUS, USED_BY, namespaceColumn, textColumn } from "../lists/columns.js";
import { listing, sectionOf } from "../lists/listing.js";
import { keysOf } from "../lists/wording.js";

const KEYS = textColumn("Keys", (object) => keysOf(object).slice(0, 20).join(", "), "extra muted list-keys");
const LIMITS = textColumn("Limits", ({ spec }) => Object.keys(spec?.hard ?? {}).join(", "), "extra muted list-keys");

const searchText = (object) => [...keysOf(object), ...usersOf(object).map((each) => each.metadata.name)].join(" ");
const section = (kind, title, last) => ({ ...sectionOf(kind, title, () => [NAME, namespaceColumn(), USED_BY, last, AGE]), searchText });

export default function Configuration() {
  const list = listing({
    what: "configuration",
    empty: { icon: "configuration", detail: "ConfigMaps and Secrets give pods their variables and files." },
    states: [["used", "In use"], ["unused", "Not used"]],
    stateOf: (object) => (object.kind === "ResourceQuota" || usersOf(object).length ? "used" : "unused"),
    sections: [
      section("ConfigMap", "ConfigMaps", KEYS),
      section("Secret", "Secrets", KEYS),
      sectionOf("ResourceQuota", "Quotas", () => [NAME, namespaceColumn(), STATUS, LIMITS, AGE]),
      section("ServiceAccount", "Service accounts"),
    ],
  });
  return () => h("div", { class: "stack" }, pageHeader("Configuration", "Settings, secrets and limits, and the workloads that use them."), list());
}
