// The control plane at work: who leads, what is written, how long it takes, and what a lost leader costs.

import { cluster } from "../cluster/state.js";
import {
  backToNow,
  card,
  emptyState,
  errorState,
  loadingState,
  pageHeader,
  status,
  text,
} from "../components/basics.js";
import { h, useStyles } from "../core/dom.js";
import { Experiment } from "../raft/experiment.js";
import { failoversCard } from "../raft/failovers.js";
import { raftHealth } from "../raft/health.js";
import { Latency } from "../raft/latency.js";
import { monitorRaft } from "../raft/monitor.js";
import { replicasCard } from "../raft/replicas.js";
import { Writes } from "../raft/writes.js";

await useStyles(new URL("../styles/raft.css", import.meta.url));

const DISK = {
  title: "Disk latency",
  field: "diskLatency",
  about: "How long each replica waits for its disk to sync the log.",
};
const COMMIT = {
  title: "Commit latency",
  field: "commitLatency",
  about: "From the leader's proposal until a majority has it on disk.",
};

export default function Raft() {
  return () => (cluster.isPast ? past() : h(Present));
}

function past() {
  const action = backToNow();
  const detail = "The store keeps the history of its objects, but not of its replicas.";
  return h(
    "div",
    { class: "stack" },
    pageHeader("Raft"),
    card({}, emptyState({ icon: "history", title: "Raft's state has no past", detail, action })),
  );
}

function Present(_, signal) {
  const raft = monitorRaft(signal);
  return () => {
    const { value: state, error } = raft;
    if (error?.code === 403) return h("div", { class: "stack" }, pageHeader("Raft"), card({}, errorState(error)));
    if (!state && !error) return h("div", { class: "stack" }, pageHeader("Raft"), loadingState());
    const health = raftHealth(state?.replicas, error);
    const summary = h(
      "span",
      { class: "raft-summary", role: "status" },
      status(health),
      h("span", null, text(health.cause)),
    );
    return h("div", { class: "stack" }, pageHeader("Raft", summary), state ? cards(state, Boolean(error)) : waiting());
  };
}

function waiting() {
  return card(
    {},
    emptyState({
      icon: "raft",
      title: "The replicas cannot be shown",
      detail: "This page goes on by itself when they answer.",
    }),
  );
}

function cards(state, isStale) {
  return [
    replicasCard(state, isStale),
    h(Experiment, { state, isStale }),
    h("div", { class: "columns" }, h(Latency, { ...DISK, state }), h(Latency, { ...COMMIT, state })),
    h(
      "div",
      { class: "raft-lists" },
      h(Writes, { state: isStale ? { replicas: [] } : state }),
      failoversCard(state.failovers),
    ),
  ];
}
