// The page of one object of any kind: its header, its tabs, and what to show when it is not there.

import { healthOf } from "../cluster/health.js";
import { mayOn } from "../cluster/permissions.js";
import { WITH_PODS, ownersOf, referenceTo } from "../cluster/relations.js";
import { RESOURCES, objectHref, resourceOf } from "../cluster/resources.js";
import { cluster, podsOf } from "../cluster/state.js";
import {
  emptyState,
  errorState,
  loadingState,
  nextStep,
  notice,
  objectLink,
  status,
  tabs,
  text,
} from "../components/basics.js";
import { icon } from "../components/icons.js";
import { lazy } from "../components/lazy.js";
import { h, useStyles } from "../core/dom.js";
import { href, route } from "../core/router.js";
import { lastLines } from "../logs/last-lines.js";
import Events from "../object/events.js";
import { listHref, locate } from "../object/locate.js";
import Summary from "../object/summary.js";
import { mayReadFiles } from "../storage/file-rights.js";

await useStyles(new URL("../styles/object.css", import.meta.url));

// After these, a container's own words say most.
const ENDINGS = ["Crashing", "Restarting", "Failed", "Retrying", "Last run failed"];
const Actions = lazy(() => import("../object/actions.js"));
const History = lazy(() => import("../object/history.js"));
// Without `kinds`, every kind has the tab. A tab that is not offered has no link, and explains why if it is opened.
/** @type {{path: string, label: string, component: Component, kinds?: string[], isOffered?(object): boolean}[]} */
const TABS = [
  { path: "", label: "Summary", component: Summary },
  { path: "events", label: "Events", component: Events },
  { path: "logs", label: "Logs", component: lazy(() => import("../object/logs.js")), kinds: WITH_PODS },
  {
    path: "terminal",
    label: "Terminal",
    component: lazy(() => import("../object/terminal.js")),
    isOffered: mayOpenTerminal,
    kinds: WITH_PODS.slice(0, -1),
  },
  { path: "usage", label: "Usage", component: lazy(() => import("../object/usage.js")), kinds: [...WITH_PODS, "Node"] },
  {
    path: "files",
    label: "Files",
    component: lazy(() => import("../storage/files.js")),
    kinds: ["PersistentVolumeClaim"],
    isOffered: (claim) => !cluster.isPast && mayReadFiles(claim),
  },
  { path: "yaml", label: "YAML", component: lazy(() => import("../object/yaml.js")) },
  { path: "history", label: "History", component: History },
];

function breadcrumbs(object, resource) {
  const { namespace } = object.metadata;
  const steps = [
    h("a", { href: resource ? listHref(resource) : href("/resources") }, text(object.kind)),
    namespace && h("span", null, "in ", objectLink({ kind: "Namespace", metadata: { name: namespace } })),
    ownersOf(object)
      .slice(0, 1)
      .map((owner) => h("span", null, "of ", text(owner.kind), " ", objectLink(owner))),
  ];
  return h("p", { class: "object-place" }, steps);
}

function header(object, resource, health, actions) {
  const title = h(
    "div",
    { class: "object-title" },
    h("h1", null, text(object.metadata.name)),
    health && status(health),
  );
  return h("header", { class: "page-header" }, h("div", null, breadcrumbs(object, resource), title), actions);
}

function tabLinks(object, offered, current) {
  const link = (tab) => ({ label: tab.label, href: objectHref(object, tab.path), isCurrent: tab === current });
  return tabs("Parts of this object", offered.map(link));
}

function evidenceOf({ chain = [], evidence = [], nodes = [], unseen = [] }) {
  const step = (each, index) => [
    index > 0 && " › ",
    text(each.kind),
    " ",
    objectLink(referenceTo(each, each.namespace)),
  ];
  const lines = [
    chain.length > 0 && chain.map(step),
    ...evidence.map(text),
    ...nodes.map(({ name, fails }) => text(`${name}: ${fails.join("; ")}`)),
    unseen.length > 0 && text(`Not seen, since you may not list them: ${unseen.join(", ")}`),
  ];
  const items = lines.filter(Boolean).map((line) => h("li", null, line));
  return items.length > 0 && h("details", null, h("summary", null, "Evidence"), h("ul", null, items));
}

function cause(object, health, tab) {
  const hasLogs = ENDINGS.includes(health.label) && WITH_PODS.includes(resourceOf(object)?.kind);
  const link = hasLogs && tab.path !== "logs" && [" ", h("a", { href: objectHref(object, "logs") }, "Read the logs")];
  const lines = tab.path !== "logs" && lastLines(object, health);
  return h(
    "div",
    { class: ["notice object-cause", health.level], role: "status" },
    icon(health.level),
    h("div", null, h("p", null, text(health.cause), link), lines, nextStep(health), evidenceOf(health)),
  );
}

function mayOpenTerminal(object) {
  const mayExec = (metadata) => mayOn("create", RESOURCES.get("Pod"), { metadata }, "exec");
  // A role may allow it only for some pods, by their names.
  return mayExec({ namespace: object.metadata.namespace }) || podsOf(object).some((pod) => mayExec(pod.metadata));
}

function present(object, resource) {
  const health = healthOf(object);
  // An object without a uid, such as a measurement, is computed: it can only be read.
  const isStored = Boolean(object.metadata.uid);
  const fits = ({ path, kinds = null }) => (isStored ? !kinds || kinds.includes(resourceOf(object)?.kind) : !path);
  const fitting = TABS.filter(fits);
  const tab = fitting.find(({ path }) => path === route.segments[4]) ?? fitting[0];
  // Whoever follows a link to a tab gets it, and it says why it cannot be used.
  const offered = fitting.filter((each) => each === tab || !each.isOffered || each.isOffered(object));
  const actions =
    isStored && !cluster.isPast && h("div", { class: "object-actions" }, h(Actions, { object, resource }));
  return [
    header(object, resource, health.hasState && health, actions),
    health.cause && cause(object, health, tab),
    tabLinks(object, offered, tab),
    h(tab.component, { key: `${tab.path} ${object.metadata.uid}`, object, resource }),
  ];
}

function absent({ reference, resource, last }) {
  const isDeleted = last && !cluster.isPast;
  const label = cluster.isPast ? "Not there" : isDeleted ? "Deleted" : "Not found";
  const paths = ["", "events", "history", ...(WITH_PODS.includes(resourceOf(reference)?.kind) ? ["logs"] : [])];
  const offered = TABS.filter(({ path }) => paths.includes(path));
  const tab = offered.find(({ path }) => path === route.segments[4]) ?? offered[0];
  const [owner] = last ? ownersOf(last) : [];
  const state = emptyState({
    icon: isDeleted ? "trash" : "search",
    title: text(
      `This ${reference.kind} ${cluster.isPast ? "did not exist at this revision" : isDeleted ? "has been deleted" : "does not exist"}`,
    ),
    detail: [
      isDeleted
        ? "Its history shows what it was, and who deleted it. "
        : "If it ever existed, its history shows when. ",
      owner && ["It belonged to the ", text(owner.kind), " ", objectLink(owner), "."],
    ],
    action: h("a", { class: "button", href: objectHref(reference, "history") }, icon("history"), "Show its history"),
  });
  return [
    header(reference, resource, { level: "idle", label }),
    null,
    tabLinks(reference, offered, tab),
    tab.path ? h(tab.component, { key: tab.path, object: reference, resource }) : h("div", { class: "card" }, state),
  ];
}

export default function ObjectPage(_, signal) {
  const [, kind = "", namespace = "-", name = ""] = route.segments;
  const look = locate(kind, namespace === "-" ? undefined : namespace, name, signal);

  function content(found) {
    const { object, reference, resource, error, isLoading } = found;
    if (object)
      return [present(object, resource), error && notice("warning", "This may be out of date: ", text(error.message))];
    if (resource && !error && !isLoading) return absent(found);
    const unknown = emptyState({
      title: "The cluster has no such kind",
      action: h("a", { class: "button", href: href("/resources") }, "Show all resources"),
    });
    return [
      header(reference, resource),
      isLoading ? loadingState() : h("div", { class: "card" }, error ? errorState(error) : unknown),
    ];
  }

  return () => h("div", { class: "stack" }, content(look()));
}
