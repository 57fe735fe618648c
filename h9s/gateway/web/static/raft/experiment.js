// The card that writes without a break, kills the leader, and shows what that has cost.

import { may } from "../cluster/permissions.js";
import { OWN_API, RESOURCES } from "../cluster/resources.js";
import { button, card, notice, text } from "../components/basics.js";
import { request } from "../core/api.js";
import { sleep } from "../core/async.js";
import { h } from "../core/dom.js";
import { capitalized, integer } from "../core/format.js";
import { route } from "../core/router.js";
import { Counter, LONGEST_RUN_MS, WINDOW_MS } from "./counter.js";
import { leaderOf, milliseconds, nameOf, reasonAgainstKilling } from "./health.js";

const REPLICAS = { group: "h9s.io", plural: "replicas" };
const VERBS = ["create", "get", "patch", "delete"];
/** So many writes come before a kill, to compare with. */
const WRITES_BEFORE = 20;
/** Long enough to see the replica come back, and short enough that the failover is still in the picture. */
const AFTER_KILL_MS = 11_000;
/** A write that waits longer is shown as a pause while it lasts. */
const NOTICEABLE_MS = 300;

/** Props: `state`, the value of `monitorRaft`; `isStale`, whether it could not be read again. */
export function Experiment(_, signal) {
  let [counter, isKilling, outcome, replicas] = [null, false, null, []];
  const namespace = () => route.params.namespace || "default";
  let [mayWrite, mayDelete] = [false, false];

  function start(duration) {
    [counter, outcome] = [new Counter(namespace(), duration, signal), null];
  }

  async function kill() {
    [isKilling, outcome] = [true, null];
    if (!counter?.isRunning && mayWrite) start(AFTER_KILL_MS);
    const writing = counter?.isRunning ? counter : null;
    writing?.goOnFor(AFTER_KILL_MS);
    while (writing?.isRunning && writing.acknowledged < WRITES_BEFORE && !signal.aborted) await sleep(20, signal);
    const killed = killLeader(replicas, signal).then(
      (failover) => ({ failover }),
      (error) => ({ error }),
    );
    outcome = await (writing ? writing.hurryUntil(killed) : killed);
    writing?.goOnFor(AFTER_KILL_MS);
    isKilling = false;
  }

  function writeButton() {
    if (!counter?.isRunning) {
      const onclick = () => isKilling || start(LONGEST_RUN_MS);
      return mayWrite && button("Start writing", { icon: "play", onclick });
    }
    const props = { icon: "pause", "aria-disabled": counter.isStopping, onclick: () => counter.stop() };
    return button(counter.isStopping ? "Stopping…" : "Stop writing", props);
  }

  function killButton(isBlocked) {
    const props = {
      "aria-disabled": isBlocked,
      "aria-describedby": "raft-progress",
      onclick: () => isBlocked || kill(),
    };
    return button("Kill the leader", { kind: "danger", icon: "bolt", ...props });
  }

  return ({ state, isStale }) => {
    replicas = state.replicas;
    const isKillable = replicas.some(({ spec }) => spec.killable);
    // Without a leader these questions would hang, and take up the browser's few connections.
    if (!isStale && leaderOf(replicas)) {
      mayWrite = VERBS.every((verb) => may(verb, RESOURCES.get("ConfigMap"), { namespace: namespace() }));
      mayDelete = isKillable && may("delete", REPLICAS);
    }
    const mayKill = isKillable && mayDelete;
    if (!mayKill && !counter && !mayWrite) return null;
    const obstacle = isStale ? "The replicas cannot be read." : reasonAgainstKilling(replicas);
    const aside = h("div", { class: "row" }, writeButton(), mayKill && killButton(isKilling || Boolean(obstacle)));
    const progress = isKilling ? "Killing the leader…" : [story(outcome?.failover), mayKill && obstacle];
    const picture = counter ? timeline(counter, state) : invitation(mayKill, isKillable);
    return card(
      { title: "Writes through a failover", aside },
      h(
        "div",
        { class: "stack" },
        outcome?.error && notice("error", text(capitalized(outcome.error.message))),
        counter?.error && notice("error", "The counter has stopped: ", text(counter.error.message)),
        h("div", { class: "raft-experiment" }, figures(counter), picture),
        h("p", { id: "raft-progress", class: "raft-progress", role: "status" }, progress),
      ),
    );
  };
}

async function killLeader(replicas, signal) {
  const leader = leaderOf(replicas);
  if (!leader) throw new Error("there is no leader to kill");
  const body = { apiVersion: "h9s.io/v1", kind: "Failover", spec: { kill: nameOf(leader) } };
  return request(`${OWN_API}/failovers`, { method: "POST", body, signal });
}

function story(failover) {
  if (!failover) return null;
  const { from, to, term, leaderlessMs } = failover.status;
  return [
    text(from),
    " was killed. ",
    text(to),
    ` was elected for term ${term} and took writes after ${milliseconds(leaderlessMs)}. `,
  ];
}

function invitation(mayKill, isKillable) {
  const killing = "Killing the leader sends SIGKILL to its process, which starts again a few seconds later.";
  const why = isKillable
    ? "To kill the leader meanwhile, you need the permission to delete replicas."
    : "Start it, and stop the leader's machine to see what a failover costs.";
  return h(
    "div",
    { class: "raft-invitation" },
    h(
      "p",
      null,
      "This page counts upwards in a ConfigMap, reads the count back, and deletes it at the end. ",
      mayKill ? killing : why,
    ),
  );
}

function figures(counter) {
  const waited = counter?.waitingSince ? Date.now() - counter.waitingSince : 0;
  const isPaused = waited > NOTICEABLE_MS;
  const longest = Math.max(counter?.longestPause ?? 0, isPaused ? waited : 0);
  const figure = (label, value, note, level) =>
    h(
      "div",
      { class: level },
      h("dt", null, label),
      h("dd", { class: "raft-figure" }, value),
      h("dd", { class: "small muted" }, note),
    );
  const isRead = Number.isFinite(counter?.readBack);
  const stage = counter?.isRunning ? (isPaused ? "a write is waiting" : "writing") : "finished";
  return h(
    "dl",
    { class: ["raft-figures", !counter && "raft-unused"] },
    figure("Acknowledged", counter ? integer(counter.acknowledged) : "–", counter ? stage : "writes"),
    figure(
      "Lost",
      isRead ? integer(counter.lost) : "–",
      isRead ? `${integer(counter.readBack)} read back` : "by reading back",
      counter?.lost ? "error" : null,
    ),
    figure("Longest pause", longest ? milliseconds(longest) : "–", "as this page saw it"),
  );
}

// Each write is a bar, as wide and as high as it took long.
function timeline(counter, { failovers, skew }) {
  const now = counter.endedAt ?? Date.now();
  const from = Math.max(now - WINDOW_MS, counter.startedAt);
  const waiting = counter.waitingSince ? [{ at: counter.waitingSince, duration: now - counter.waitingSince }] : [];
  const writes = [...counter.writes, ...waiting].filter(({ at, duration }) => at + duration >= from);
  const top = writes.reduce((most, { duration }) => Math.max(most, duration), 50);
  const bar = ({ at, duration }) =>
    `M${at - from} 100v-${Math.max((duration / top) * 100, 2).toFixed(1)}h${Math.max(duration, 18).toFixed(0)}V100z`;
  const mark = ({ metadata, status }) => {
    const share = (Date.parse(status.time) - skew - from) / WINDOW_MS;
    if (share < 0 || from + share * WINDOW_MS > now) return null;
    const props = {
      key: metadata.name,
      class: ["raft-mark", share > 0.6 && "raft-flipped"],
      style: { left: `${share * 100}%` },
    };
    return h("div", props, h("span", null, text(status.from), " → ", text(status.to)));
  };
  return h(
    "div",
    { class: "raft-timeline" },
    h(
      "div",
      {
        class: "raft-bars",
        role: "img",
        "aria-label": `How long each write of the last ${WINDOW_MS / 1000} seconds took`,
      },
      h(
        "svg",
        { viewBox: `0 0 ${WINDOW_MS} 100`, preserveAspectRatio: "none" },
        h("path", { d: writes.map(bar).join("") }),
      ),
      failovers.map(mark),
    ),
    h(
      "p",
      { class: "row between small muted" },
      h("span", null, `One bar for each write, up to ${milliseconds(top)}`),
      h("span", null, text(`${counter.namespace}/${counter.name}`)),
    ),
  );
}
