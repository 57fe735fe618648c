// The tab Logs: of a pod, or of all pods of a workload in the order of time.

import { allContainersOf, shortName } from "../cluster/containers.js";
import { may } from "../cluster/permissions.js";
import { RESOURCES } from "../cluster/resources.js";
import { cluster, memoized, podsOf } from "../cluster/state.js";
import {
  button,
  emptyState,
  filterInput,
  forbiddenState,
  loadingState,
  notice,
  select,
  status,
  text,
} from "../components/basics.js";
import { toast } from "../components/overlays.js";
import { h, useStyles } from "../core/dom.js";
import { saveFile } from "../core/download.js";
import { capitalized, count, integer } from "../core/format.js";
import { byName } from "../core/objects.js";
import { route, setParams } from "../core/router.js";
import { patternOf } from "../logs/lines.js";
import { LogReader } from "../logs/reader.js";
import { LogView } from "../logs/view.js";

await useStyles(new URL("../styles/logs.css", import.meta.url));

// Each source has a connection, and the pods' list has an option for each pod.
const [MAX_SOURCES, MAX_OPTIONS] = [40, 200];

export default function Logs() {
  const choose = memoized(["Pod", "ReplicaSet", "Job"], choiceOf);
  return ({ object }) => {
    const inCard = (state) => h("div", { class: "card" }, state);
    if (cluster.isPast) {
      return inCard(
        emptyState({ icon: "history", title: "Logs have no history", detail: "Return to the present to read them." }),
      );
    }
    const { namespace, name, uid } = object.metadata;
    const isAllowed = may("get", RESOURCES.get("Pod"), {
      namespace,
      name: object.kind === "Pod" ? name : "",
      subresource: "log",
    });
    if (!isAllowed) return inCard(isAllowed === undefined ? loadingState() : forbiddenState("logs"));
    const choice = choose(object, route.params.pod ?? "", route.params.container ?? "", Boolean(route.params.previous));
    return h(LogPanel, { object, choice, subject: [uid, choice.pod, choice.container, choice.previous].join(" ") });
  };
}

// What the user can choose from, and the sources that the choice leaves.
function choiceOf(object, pod, container, previous) {
  const pods = podsOf(object).toSorted(byName);
  const chosen = pods.filter((each) => !pod || each.metadata.name === pod);
  const all = chosen.flatMap((each) => allContainersOf(each).map((one) => ({ pod: each, ...one })));
  const sources = all.filter((each) => !container || each.name === container).map((each) => sourceOf(each, previous));
  // Those that run come first, so that a new pod joins however many have ended.
  const readable = sources
    .filter((each) => each.run)
    .sort((one, other) => Number(other.isRunning) - Number(one.isRunning));
  return {
    ...{ pod, container, previous, sources: readable.slice(0, MAX_SOURCES), total: readable.length },
    pods: pods.map((each) => each.metadata.name),
    containers: [...new Set(all.map((each) => each.name))],
    hasRestarts: all.some((each) => each.status.restartCount > 0),
    waiting: all.find((each) => each.status.state?.waiting)?.status.state.waiting.reason,
  };
}

// `run` changes with each start of the container, and is null while there is no log.
function sourceOf({ pod, name, status: { state, lastState, restartCount } }, previous) {
  const hasLog = previous ? restartCount > 0 : state?.running || state?.terminated || lastState?.terminated;
  const run = hasLog ? `run ${restartCount ?? 0}` : null;
  return {
    key: `${pod.metadata.uid} ${name}`,
    pod,
    container: name,
    run,
    isRunning: !previous && Boolean(state?.running),
  };
}

function LogPanel(_, signal) {
  let [reader, subject, sources] = [null, null, null];
  // The lines at the moment when the user stopped following.
  let paused = null;
  let isDownloading = false;
  const search = memoized([], patternOf);
  const filter = memoized([], (lines, pattern) => (pattern ? lines.filter((line) => pattern.test(line.text)) : lines));
  const names = memoized([], sourceNames);
  const onfollow = (isFollowing) => (paused = isFollowing ? null : (paused ?? reader.lines));
  signal.addEventListener("abort", () => reader.stop());

  async function download(name) {
    if (isDownloading) return;
    isDownloading = true;
    try {
      saveFile(await reader.download(sources, signal), `${name}.log`);
    } catch (error) {
      if (!signal.aborted) toast(`The log could not be downloaded: ${error.message}`, "error");
    }
    isDownloading = false;
  }

  return ({ object, choice, subject: wanted }) => {
    if (wanted !== subject) {
      reader?.stop();
      [reader, subject, paused] = [new LogReader(choice.previous), wanted, null];
    }
    sources = choice.sources;
    reader.follow(sources);
    const pattern = search(route.params.q ?? "");
    const all = paused ?? reader.lines;
    const lines = filter(all, pattern);
    const hasPods = object.kind !== "Pod" && !choice.pod;
    const nameOf = names(hasPods, !choice.container && choice.containers.length > 1);
    const sourceWidth = Math.max(
      ...sources.map(({ pod, container }) => nameOf({ pod: pod.metadata.name, container }).length),
      5,
    );
    const follow = { icon: "follow", "aria-pressed": !paused, onclick: () => onfollow(Boolean(paused)) };
    const saving = { icon: "download", disabled: !sources.length, "aria-disabled": isDownloading };
    return h(
      "section",
      { class: "card log", "aria-label": "Logs", style: { "--source-width": `${sourceWidth}ch` } },
      h(
        "div",
        { class: "row log-bar" },
        filterInput("Search the log"),
        choosers(object, choice),
        h(
          "div",
          { class: "row log-actions" },
          button("Follow", follow),
          button("Download", { ...saving, onclick: () => download(choice.pod || object.metadata.name) }),
        ),
      ),
      h("div", { class: "log-notices" }, notices(reader.failures, choice)),
      lines.length
        ? h(LogView, { key: subject, lines, pattern, nameOf, isFollowing: !paused, onfollow })
        : h("div", { class: "log-empty" }, reader.isLoading && !all.length ? loadingState() : nothing(choice, all)),
      h(
        "div",
        { class: "row between small log-bar" },
        status(stateOf(reader, sources, paused)),
        h(
          "span",
          { class: "muted number" },
          `${pattern ? `${integer(lines.length)} of ` : ""}${count(all.length, "line")}`,
        ),
      ),
    );
  };
}

function choosers(object, { pod, pods, container, containers, previous, hasRestarts }) {
  const options = (all, names, chosen) => [
    ["", all],
    ...[...new Set([...names, chosen])].filter(Boolean).map((name) => [name, name]),
  ];
  const choose = (name) => (value) => setParams({ [name]: value });
  const toggle = {
    icon: "undo",
    "aria-pressed": previous,
    onclick: () => setParams({ previous: previous ? null : "1" }),
  };
  return [
    object.kind !== "Pod" && select("Pod", options("All pods", pods.slice(0, MAX_OPTIONS), pod), pod, choose("pod")),
    (containers.length > 1 || container) &&
      select("Container", options("All containers", containers, container), container, choose("container")),
    (hasRestarts || previous) && button("Previous run", toggle),
  ];
}

function sourceNames(hasPods, hasContainers) {
  return ({ pod, container }) => [hasPods && shortName(pod), hasContainers && container].filter(Boolean).join("/");
}

function notices(failures, { sources, total }) {
  const [first] = failures;
  const others = failures.length > 1 ? ` and ${integer(failures.length - 1)} more` : "";
  return [
    first &&
      notice(
        "warning",
        "No log from ",
        text(first.source.pod.metadata.name),
        `${others}, trying again. `,
        text(capitalized(first.error)),
      ),
    total > sources.length &&
      notice("info", `This shows ${sources.length} of ${count(total, "container")}. Choose a pod to see another.`),
  ];
}

function nothing({ pods, pod, sources, previous, waiting }, all) {
  if (all.length)
    return emptyState({ title: "No line matches", detail: `The search covers the last ${count(all.length, "line")}.` });
  const state = (title, detail) => emptyState({ icon: "events", title, detail });
  if (sources.length)
    return state("No output", sources.some((each) => each.isRunning) && "New lines appear here as they are written.");
  if (pod ? !pods.includes(pod) : !pods.length)
    return state(pod ? "This pod is gone" : "No pods", "A log goes with its pod.");
  if (previous) return state("No previous run", "It appears here once a container has restarted.");
  return state(
    "No container has started yet",
    waiting ? ["It is waiting: ", text(waiting), "."] : "Its log appears here once it does.",
  );
}

function stateOf(reader, sources, paused) {
  if (paused) return { level: "idle", label: reader.lines === paused ? "Paused" : "Paused; there are newer lines" };
  if (reader.failures.length) return { level: "warning", label: "Reconnecting" };
  const running = sources.filter((each) => each.isRunning).length;
  return running
    ? { level: "ok", label: `Following ${count(running, "container")}` }
    : { level: "idle", label: "Not running" };
}
