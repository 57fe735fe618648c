// The page of what keeps pods running, with the progress of its rollouts.

import { healthOf, isUnwell } from "../cluster/health.js";
import { WORKLOAD_KINDS, isManaged } from "../cluster/relations.js";
import { cluster, memoized } from "../cluster/state.js";
import { rolloutOf } from "../cluster/status.js";
import { card, objectLink, pageHeader, runLink, text } from "../components/basics.js";
import { h } from "../core/dom.js";
import { count } from "../core/format.js";
import { AGE, IMAGE, KIND, NAME, STATUS, linkTo, namespaceColumn, numberColumn, textColumn } from "../lists/columns.js";
import { listing, sectionOf } from "../lists/listing.js";
import { rolloutCell } from "../lists/progress.js";

const place = ({ metadata }) => `${metadata.namespace} ${metadata.name}`;

const workloads = memoized(WORKLOAD_KINDS, () =>
  WORKLOAD_KINDS.flatMap(cluster.list)
    .filter((each) => !isManaged(each))
    .sort((one, other) => (place(one) < place(other) ? -1 : 1)),
);

const STACK = "h9s.io/stack";
const stackOf = ({ metadata }) => metadata.labels?.[STACK];
const stackPlace = (each) => `${each.metadata.namespace} ${stackOf(each)}`;

/** A stack has no object of its own: it is the workloads with its label. */
const stacks = memoized([...WORKLOAD_KINDS, "Job"], () => {
  const members = [...new Set([...workloads(), ...cluster.list("Job")])].filter(stackOf);
  return [...Map.groupBy(members, stackPlace)].sort(([one], [other]) => (one < other ? -1 : 1)).map(([, each]) => each);
});

function stackRow(members) {
  const [name, { namespace }] = [stackOf(members[0]), members[0].metadata];
  const unwell = members.filter((each) => isUnwell(healthOf(each))).length;
  const links = members.map((each) => [" · ", objectLink(each)]);
  const state = unwell > 0 && `, ${unwell} not well`;
  const title = [h("span", { class: "strong" }, text(name)), " in ", text(namespace)];
  return h("li", { key: stackPlace(members[0]) }, title, `: ${count(members.length, "service")}`, state, links);
}

const stackList = () =>
  stacks().length > 0 && card({ title: "Stacks" }, h("ul", { "aria-label": "Stacks" }, stacks().map(stackRow)));

const READY = { title: "Ready", sort: (workload) => rolloutOf(workload).ready, cell: rolloutCell };

const autoscalerColumns = () => [
  NAME,
  namespaceColumn(),
  STATUS,
  {
    title: "Scales",
    class: "optional wide list-links",
    cell: ({ metadata, spec: { scaleTargetRef: target } }) => linkTo(target.kind, target.name, metadata.namespace),
  },
  textColumn("Range", ({ spec }) => `${spec.minReplicas ?? 1}–${spec.maxReplicas}`),
  numberColumn("Pods", ({ status }) => status?.currentReplicas ?? 0),
  AGE,
];

export default function Workloads() {
  const list = listing({
    what: "workloads",
    empty: {
      icon: "workloads",
      detail: "A workload keeps a number of pods running, and replaces them when you change it.",
      action: runLink,
    },
    sections: [
      {
        title: "Workloads",
        kinds: WORKLOAD_KINDS,
        objects: workloads,
        columns: () => [NAME, namespaceColumn(), STATUS, READY, KIND, IMAGE, AGE],
      },
      sectionOf("HorizontalPodAutoscaler", "Autoscalers", autoscalerColumns),
    ],
  });
  return () =>
    h(
      "div",
      { class: "stack" },
      pageHeader("Workloads", "What keeps your pods running, and how far each rollout has come."),
      list(),
      stackList(),
    );
}
