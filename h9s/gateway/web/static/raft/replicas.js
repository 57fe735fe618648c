// The replicas: a diagram of who leads whom, and the end of each one's log.

import { card, status, text } from "../components/basics.js";
import { h } from "../core/dom.js";
import { count, integer } from "../core/format.js";
import { isBehind, latestTerm, leaderOf, nameOf } from "./health.js";

const ENTRIES = 16;
const [WIDTH, ORBIT, RADIUS] = [260, 92, 29];
const ENTRY_STATES = { committed: "Committed", stored: "Uncommitted", missing: "Missing" };

/** `state`: the value of `monitorRaft`. `isStale`: it could not be read again, so only the names still hold. */
export function replicasCard(state, isStale) {
  const replicas = state.replicas.map((each) => (isStale ? { ...each, status: { isUnknown: true } } : each));
  const leader = leaderOf(replicas);
  const ends = replicas.map((each) => endOfLog(each, leader, state.lastIndex));
  const newest = Math.max(0, ...ends.filter(Number.isFinite));
  return card(
    { title: "Replicas", aside: legend() },
    h(
      "div",
      { class: "raft-replicas" },
      diagram(replicas, leader),
      h(
        "ul",
        { "aria-label": "Replicas" },
        replicas.map((each, index) => lane(each, leader, ends[index], newest)),
      ),
      h(
        "p",
        { class: "muted small" },
        "These numbers count log entries, not revisions: an entry can hold several writes, or none.",
      ),
    ),
  );
}

/** The last entry of a replica's log, as far as anybody knows. */
function endOfLog({ metadata, status }, leader, lastIndex) {
  if (status.answers) return status.lastLogIndex;
  return status.lag === undefined ? lastIndex.get(metadata.name) : leader?.status.lastLogIndex - status.lag;
}

function roleOf(replica, leader) {
  const { answers, isUnknown, role, leader: followed } = replica.status;
  if (isUnknown) return { level: "idle", label: "Unknown" };
  if (!answers) return { level: "error", label: "No answer" };
  if (replica === leader) return { level: "ok", label: "Leader" };
  if (role === "Leader") return { level: "warning", label: "Former leader" };
  if (role === "Candidate") return { level: "busy", label: role };
  if (!followed) return { level: "warning", label: "Knows no leader" };
  return { level: isBehind(replica) ? "busy" : "ok", label: role };
}

function lane(replica, leader, end, newest) {
  const { answers, term, commitIndex, appliedIndex, lag } = replica.status;
  const behind = lag ?? (leader && Math.max(leader.status.lastLogIndex - end, 0));
  // Its log may have grown after it was last heard.
  const isEstimate = !answers && lag === undefined;
  const figure = (label, value, sign) =>
    h("div", null, h("dt", null, label), h("dd", null, Number.isFinite(value) ? [sign, integer(value)] : "–"));
  return h(
    "li",
    { key: nameOf(replica), class: ["raft-lane", !answers && "raft-silent"], "aria-label": nameOf(replica) },
    h(
      "div",
      { class: "raft-identity" },
      h("h3", { title: replica.spec.apiAddress }, text(nameOf(replica))),
      replica === leader ? h("span", { class: "raft-leader-badge" }, "Leader") : status(roleOf(replica, leader)),
    ),
    h(
      "dl",
      null,
      figure("Term", term),
      figure("Log", end, isEstimate && "≥"),
      figure("Committed", commitIndex),
      figure("Applied", appliedIndex),
      figure("Lag", behind, isEstimate && "≤"),
    ),
    log(end ?? 0, commitIndex ?? end ?? 0, newest, Number.isFinite(end)),
  );
}

// The newest entry is at the right edge; what does not fit wraps out of sight.
function log(end, committed, newest, isKnown) {
  const indexes = Array.from({ length: Math.min(ENTRIES, newest) }, (_, back) => newest - back);
  const stateOf = (index) => (index > end ? "missing" : index > committed ? "stored" : "committed");
  const label = isKnown
    ? `Its log lacks ${count(Math.max(newest - end, 0), "entry", "entries")}`
    : "Its log is unknown";
  return h(
    "div",
    { class: "raft-log", role: "img", "aria-label": label },
    indexes.map((index) =>
      h(
        "span",
        { key: index, class: `raft-entry raft-${isKnown ? stateOf(index) : "unknown"}` },
        index <= end && lastDigits(index),
      ),
    ),
  );
}

const lastDigits = (index) => (index < 10_000 ? index : `…${String(index).slice(-3)}`);

function legend() {
  const entry = ([state, label]) => h("li", null, h("span", { class: `raft-entry raft-${state}` }), label);
  return h("ul", { class: "raft-legend", "aria-label": "Log entries" }, Object.entries(ENTRY_STATES).map(entry));
}

// It repeats what the lanes say, so screen readers skip it.
function diagram(replicas, leader) {
  const places = replicas.map((replica, index) => {
    const angle = (2 * Math.PI * index) / replicas.length;
    const orbit = replicas.length > 1 ? ORBIT : 0;
    return { replica, x: WIDTH / 2 + orbit * Math.sin(angle), y: -orbit * Math.cos(angle) };
  });
  const top = places[0].y - RADIUS - 10;
  const height = Math.max(...places.map(({ y }) => y)) + RADIUS + 10 - top;
  const pairs = places.flatMap((one, index) => places.slice(index + 1).map((other) => [one, other]));
  const term = latestTerm(replicas);
  return h(
    "svg",
    { class: "raft-diagram", viewBox: `0 ${top} ${WIDTH} ${height}`, "aria-hidden": true },
    h(
      "g",
      null,
      pairs.map((pair) => link(pair[1].replica === leader ? pair.toReversed() : pair, leader)),
    ),
    h(
      "g",
      null,
      places.map((place) => node(place, leader)),
    ),
    places.length > 2 &&
      h(
        "g",
        { class: "raft-term" },
        h("text", { x: WIDTH / 2, y: -12 }, "Term"),
        h("text", { x: WIDTH / 2, y: 14 }, term ? integer(term) : "–"),
      ),
  );
}

// A dot travels from the leader to a follower whenever that one's log has grown.
function link([from, to], leader) {
  const knows = (one, other) => one.replica.status.connectedTo?.includes(nameOf(other.replica));
  const isConnected = knows(from, to) && knows(to, from);
  const isReplicating = isConnected && from.replica === leader;
  const d = `M${from.x} ${from.y}L${to.x} ${to.y}`;
  return h(
    "g",
    { class: ["raft-link", !isConnected && "raft-broken", isReplicating && "raft-replicating"] },
    h("path", { d }),
    isReplicating && h("path", { key: to.replica.status.lastLogIndex, class: "raft-message", d, pathLength: 100 }),
  );
}

function node({ replica, x, y }, leader) {
  const name = [...nameOf(replica)];
  const look = replica === leader ? "raft-leading" : !replica.status.answers && "raft-silent";
  return h(
    "g",
    { class: ["raft-node", look, roleOf(replica, leader).level], transform: `translate(${x} ${y})` },
    h("circle", { class: "raft-halo", r: RADIUS + 6 }),
    h("circle", { r: RADIUS }),
    h("text", { y: 5 }, name.length > 5 ? `…${name.slice(-4).join("")}` : name.join("")),
  );
}
