// The page of all pods, or of those below the object that the parameter `of` names as `Kind/name`.

import { cluster, podsOf } from "../cluster/state.js";
import { button, pageHeader, runLink } from "../components/basics.js";
import { h } from "../core/dom.js";
import { route, setParams } from "../core/router.js";
import { AGE, NAME, NONE, READY, RESTARTS, STATUS, linkTo, namespaceColumn } from "../lists/columns.js";
import { listing } from "../lists/listing.js";

const NODE = {
  title: "Node",
  class: "extra",
  sort: (pod) => pod.spec.nodeName ?? "",
  cell: (pod) => linkTo("Node", pod.spec.nodeName) || NONE,
};

function owner() {
  const [kind, name] = route.params.of?.split("/") ?? [];
  return name && cluster.get(kind, route.params.namespace, name);
}

function pods() {
  const below = owner() && new Set(podsOf(owner()));
  return below ? cluster.list("Pod").filter((pod) => below.has(pod)) : cluster.list("Pod");
}

function header() {
  const found = owner();
  if (!found) return pageHeader("Pods", "A pod is one or more containers that run together on a node.");
  const subtitle = ["Of the ", found.kind, " ", linkTo(found.kind, found.metadata.name, found.metadata.namespace), "."];
  return pageHeader("Pods", subtitle, button("Show all pods", { onclick: () => setParams({ of: null }) }));
}

export default function Pods() {
  const list = listing({
    what: "pods",
    empty: {
      icon: "pods",
      detail: "Workloads and Jobs make pods.",
      action: runLink,
    },
    sections: [
      {
        title: "Pods",
        kinds: ["Pod"],
        objects: pods,
        columns: () => [NAME, namespaceColumn(), STATUS, NODE, READY, RESTARTS, AGE],
      },
    ],
  });
  return () => h("div", { class: "stack" }, header(), list());
}
