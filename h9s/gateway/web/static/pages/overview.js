// The first page: what is healthy, what is not, how full the machines are, and what happened last.

import BackupSummary from "../backups/summary.js";
import { healthFrom } from "../cluster/cache.js";
import { queryNodeUsage } from "../cluster/capacity.js";
import { healthOf, isUnwell } from "../cluster/health.js";
import { isHidden, may } from "../cluster/permissions.js";
import { WITH_PODS, WORKLOAD_KINDS, isManaged } from "../cluster/relations.js";
import { OWN_API, RESOURCES, objectHref } from "../cluster/resources.js";
import { cluster, isOfRehearsal, memoized } from "../cluster/state.js";
import { eventTime, latestFirst } from "../cluster/status.js";
import {
  age,
  card,
  emptyState,
  forbiddenState,
  nextStep,
  objectLink,
  pageHeader,
  runLink,
  status,
  text,
} from "../components/basics.js";
import { icon } from "../components/icons.js";
import { request } from "../core/api.js";
import { query } from "../core/async.js";
import { h, useStyles } from "../core/dom.js";
import { count, integer } from "../core/format.js";
import { href, route } from "../core/router.js";
import { lastLines } from "../logs/last-lines.js";
import { capacityCard } from "../overview/capacity.js";
import { drillCard } from "../overview/drill.js";
import { withoutConsequences } from "../overview/problems.js";
import { survivalCard } from "../overview/survival.js";
import { leaderOf, raftHealth } from "../raft/health.js";

await useStyles(new URL("../styles/overview.css", import.meta.url));

/** With nodes and workloads, the kinds that `howbectl why` looks at. */
const OTHERS = [
  ...["CronJob", "Job", "Pod", "Service", "Ingress", "Secret", "PersistentVolumeClaim", "HorizontalPodAutoscaler"],
  ...["PodDisruptionBudget", "ResourceQuota", "BackupTarget", "Sync"],
];
const LEVELS = ["ok", "busy", "warning", "error", "idle"];
const CLUSTER_STATUS = { group: "h9s.io", plural: "clusterstatus", namespaced: false };
const [PROBLEMS, EVENTS, LOG_LINES] = [6, 6, 5];
const POLL_MS = 2000;

const isUnseen = (kind) => !cluster.list(kind).length && isHidden(kind, route.params.namespace);

function tally(judged) {
  const levels = Object.fromEntries(LEVELS.map((level) => [level, 0]));
  for (const { health } of judged) levels[health.level] += 1;
  return levels;
}

const survey = memoized([...RESOURCES.keys()], () => {
  const counts = (object) => route.params.namespace || !isOfRehearsal(object);
  const judge = (objects) => objects.filter(counts).map((object) => ({ object, health: healthOf(object) }));
  // The cause of an owner tells of what it controls.
  const topLevel = (kind) => judge(cluster.list(kind).filter((each) => !isManaged(each)));
  const [nodes, workloads] = [judge(cluster.list("Node")), WORKLOAD_KINDS.flatMap(topLevel)];
  // There may be 10,000 pods, so only those that are unwell are looked at twice.
  const pods = judge(cluster.list("Pod"));
  const unwellPods = pods.filter(({ object, health }) => isUnwell(health) && !isManaged(object));
  const others = OTHERS.flatMap((kind) => (kind === "Pod" ? unwellPods : topLevel(kind)));
  const judged = [...nodes, ...workloads, ...others, ...(route.params.namespace ? [] : topLevel("Namespace"))];
  const problems = ["error", "warning"].flatMap((level) => judged.filter((each) => each.health.level === level));
  return {
    nodes: tally(nodes),
    workloads: tally(workloads),
    pods: tally(pods),
    problems: withoutConsequences(problems),
  };
});

/** Servers are not stored as objects, so their diagnoses come with the replicas. */
function serverProblems(replicas) {
  const items = cluster.isPast || route.params.namespace || replicas?.error ? [] : (replicas?.value?.items ?? []);
  return items
    .filter((each) => each.diagnosis)
    .map(({ metadata: { name }, diagnosis }) => ({
      object: { kind: "Server", metadata: { name, uid: `server ${name}` } },
      health: healthFrom(diagnosis),
      link: h("a", { class: "link", href: href("/raft") }, text(name)),
    }));
}

const latestEvents = memoized(["Event"], () => latestFirst(cluster.list("Event")).slice(0, EVENTS));

function tile(title, path, figure, levels, summary) {
  const parts = LEVELS.filter((level) => levels[level]).map((level) =>
    h("span", { key: level, class: level, style: { flex: levels[level] } }),
  );
  return h(
    "a",
    { class: "card overview-tile", href: href(path) },
    h("span", { class: "muted" }, title),
    h("span", { class: "overview-figure" }, figure),
    h("span", { class: "overview-bar" }, parts),
    status(summary),
  );
}

const outOf = (part, whole, word) => [integer(part), h("span", { class: "muted" }, ` of ${integer(whole)} ${word}`)];
const unknownTile = (title, path, label) => tile(title, path, "–", {}, { level: "idle", label });

function healthTile(title, kind, levels, word) {
  const path = `/${title.toLowerCase()}`;
  if (isUnseen(kind)) return unknownTile(title, path, "Not permitted");
  const active = levels.ok + levels.busy + levels.warning + levels.error;
  const unwell = levels.error + levels.warning;
  let summary = { level: "ok", label: "All healthy" };
  if (unwell) summary = { level: levels.error ? "error" : "warning", label: `${integer(unwell)} unhealthy` };
  else if (levels.busy) summary = { level: "busy", label: `${integer(levels.busy)} in progress` };
  else if (kind === "Node" && levels.idle) summary = { level: "idle", label: `${integer(levels.idle)} cordoned` };
  else if (!active) summary = { level: "idle", label: "None active" };
  return tile(title, path, outOf(levels.ok, active, word), { ...levels, idle: 0 }, summary);
}

function controlPlaneTile(replicas) {
  const unknown = (label) => unknownTile("Control plane", "/raft", label);
  if (cluster.isPast) return unknown("Not recorded");
  if (may("get", CLUSTER_STATUS) === false) return unknown("Not permitted");
  if (!replicas?.value && !replicas?.error) return unknown("Loading");
  const health = raftHealth(replicas.value?.items, replicas.error);
  if (replicas.error) return unknown(health.level === "error" ? health.label : "No answer");
  const { items } = replicas.value;
  const [up, leader] = [items.filter((each) => each.status.answers).length, leaderOf(items)];
  const isLed = leader && health.level !== "error";
  const summary = isLed ? { ...health, label: `${leader.metadata.name} leads, term ${leader.status.term}` } : health;
  return tile(
    "Control plane",
    "/raft",
    outOf(up, items.length, "replicas"),
    { ok: up, error: items.length - up },
    summary,
  );
}

function affectedLine(objects) {
  const named = objects.map((each, index) => [index > 0 && ", ", each.kind, " ", objectLink(each)]);
  return objects.length > 0 && h("p", { class: "muted small" }, "Also affected: ", named);
}

function problemsCard(problems, limit, showMore) {
  // Each log costs requests, so only the first problems get theirs.
  const line = ({ object, health, link, affected = [] }, index) =>
    h(
      "li",
      { key: object.metadata.uid },
      status(health),
      h(
        "div",
        null,
        h(
          "div",
          null,
          h("span", { class: "strong" }, link ?? objectLink(object)),
          h("span", { class: "muted small" }, [object.kind, object.metadata.namespace].filter(Boolean).join(" in ")),
        ),
        h("div", { class: "muted" }, text(health.cause)),
        index < PROBLEMS && lastLines(object, health, LOG_LINES),
        nextStep(health, WITH_PODS.includes(object.kind) ? objectHref(object, "logs") : ""),
        affectedLine(affected),
      ),
    );
  const more = h(
    "button",
    { type: "button", class: "button quiet", onclick: showMore },
    `Show more (${integer(problems.length - limit)} left)`,
  );
  return card(
    { title: "Needs attention", flush: true, aside: problems.length > limit && more },
    h("ul", { class: "overview-problems", "aria-label": "Problems" }, problems.slice(0, limit).map(line)),
  );
}

function eventsCard() {
  const aside = h("a", { class: "link small", href: href("/events") }, "All events");
  const line = (event) => {
    const { kind, apiVersion, ...metadata } = event.involvedObject ?? {};
    const isWarning = event.type === "Warning";
    return h(
      "li",
      { key: event.metadata.uid, class: isWarning ? "warning" : "idle" },
      h("span", { role: "img", "aria-label": event.type ?? "Normal" }, icon(isWarning ? "warning" : "info")),
      h(
        "div",
        null,
        h(
          "div",
          { class: "truncate" },
          h("span", { class: "strong" }, text(event.reason)),
          " ",
          kind &&
            metadata.name &&
            h("a", { class: "muted", href: objectHref({ kind, apiVersion, metadata }) }, text(metadata.name)),
        ),
        h("div", { class: "muted small truncate", title: event.message }, text(event.message)),
      ),
      h("span", { class: "muted small" }, age(eventTime(event), " ago")),
    );
  };
  const events = latestEvents();
  const empty = isUnseen("Event")
    ? forbiddenState("events")
    : emptyState({ icon: "events", title: "Nothing has happened lately" });
  return card(
    { title: "What happened last", aside },
    events.length ? h("ul", { class: "overview-events" }, events.map(line)) : empty,
  );
}

/** `concerns`: a sentence for each thing that is red or yellow elsewhere on the page. */
function headline(problems, concerns, isChecking) {
  const where = route.params.namespace ? ` in ${route.params.namespace}` : "";
  if (cluster.error && !cluster.isPast) return "This is the last known state.";
  const sentences = [...concerns];
  if (problems.length)
    sentences.unshift(`${count(problems.length, "object needs", "objects need")} attention${where}.`);
  else if (["Pod", ...WORKLOAD_KINDS].every(isUnseen)) sentences.unshift(`You may not see what runs${where}.`);
  return text(sentences.join(" ") || (isChecking ? "Checking the cluster." : `Nothing needs attention${where}.`));
}

/** What the tiles show as unhealthy although no problem is listed, such as a failed pod of a healthy workload. */
function tileConcerns(pods, replicas) {
  const unwell = pods.error + pods.warning;
  const isAsked = !cluster.isPast && (replicas?.value || replicas?.error);
  return [
    unwell > 0 && `${count(unwell, "pod is", "pods are")} unhealthy.`,
    isAsked && isUnwell(raftHealth(replicas.value?.items, replicas.error)) && "The control plane is unhealthy.",
  ];
}

function welcome() {
  const action = runLink();
  return card(
    {},
    emptyState({
      icon: "workloads",
      title: "Nothing runs here yet",
      detail: "Start with an image, or with a manifest.",
      action,
    }),
  );
}

function backupCard() {
  const hasNoTarget = !cluster.isForbidden("BackupTarget") && !cluster.all("BackupTarget").length;
  const hasData = cluster.list("PersistentVolumeClaim").length > 0;
  return {
    view: h(BackupSummary, { key: "backups" }),
    concern: hasNoTarget && hasData && "Volumes are not backed up.",
  };
}

export default function Overview(_, signal) {
  const usage = queryNodeUsage(signal);
  // The cards that say how well the cluster is prepared for a loss. Each function gives null or `{view, concern}`.
  // A card that is red or yellow must give the headline a concern, unless its cause is among the problems, as a
  // failing or overdue backup target is. With `isChecking`, a card says that it has no answer yet.
  const preparedness = [survivalCard(signal), drillCard(signal), backupCard];
  let [replicas, limit] = [null, PROBLEMS];
  return () => {
    if (may("get", CLUSTER_STATUS))
      replicas ??= query(() => request(`${OWN_API}/replicas`, { signal }), signal, { every: POLL_MS });
    const { nodes, workloads, pods, problems: unwell } = survey();
    const problems = [...serverProblems(replicas), ...unwell];
    const cards = preparedness.map((each) => each());
    const concerns = [...(problems.length ? [] : tileConcerns(pods, replicas)), ...cards.map((each) => each?.concern)];
    const isChecking = cards.some((each) => each?.isChecking);
    const isEmpty =
      !cluster.isPast && !isUnseen("Pod") && !["Pod", ...WORKLOAD_KINDS].some((kind) => cluster.list(kind).length);
    return h(
      "div",
      { class: "stack" },
      pageHeader("Overview", headline(problems, concerns.filter(Boolean), isChecking)),
      h(
        "div",
        { class: "overview-tiles" },
        healthTile("Workloads", "Deployment", workloads, "ready"),
        healthTile("Pods", "Pod", pods, "ready"),
        healthTile("Nodes", "Node", nodes, "ready"),
        controlPlaneTile(replicas),
      ),
      isEmpty && welcome(),
      problems.length > 0 && problemsCard(problems, limit, () => (limit += 25)),
      cards.map((each) => each?.view),
      h("div", { class: "columns overview-columns" }, capacityCard(usage), eventsCard()),
    );
  };
}
