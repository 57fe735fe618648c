// Plots of how long the disks and the commits took.

import { card, emptyState, segmented } from "../components/basics.js";
import { Chart, MAX_SERIES } from "../components/chart.js";
import { h } from "../core/dom.js";
import { milliseconds, nameOf } from "./health.js";
import { SPAN_SECONDS } from "./monitor.js";

const STATISTICS = [
  ["meanMs", "Mean"],
  ["maxMs", "Slowest"],
];
/** Even an idle cluster writes more often: its controllers renew their leases. */
const GAP_MS = 5000;
const SHORTEST_SPAN_MS = 30_000;
/** Pairs of a label and its samples. Commits are one line, whoever led. */
const SERIES = {
  diskLatency: ({ replicas, samples }) =>
    replicas
      .slice(0, MAX_SERIES)
      .map(nameOf)
      .map((name) => [name, [...(samples.diskLatency.get(name) ?? [])]]),
  commitLatency({ samples }) {
    const all = [...samples.commitLatency.values()].flatMap((byTime) => [...byTime]);
    return [["Leader", all.sort((one, other) => one[0] - other[0])]];
  },
};

/** Props: `title`, `about`, `field` (diskLatency or commitLatency), and `state`, the value of `monitorRaft`. */
export function Latency() {
  let statistic = "meanMs";
  return ({ title, about, field, state }) => {
    const to = Math.floor((Date.now() + state.skew) / 1000) * 1000;
    const series = SERIES[field](state).map(([label, samples]) => ({
      label,
      points: samples.map(([time, sample]) => [time, sample[statistic]]),
    }));
    const oldest = Math.min(...series.map(({ points }) => points[0]?.[0] ?? to));
    const from = Math.max(Math.min(oldest, to - SHORTEST_SPAN_MS), to - SPAN_SECONDS * 1000);
    const isMeasured = state.replicas.some(({ status }) => status[field]);
    const plot = { label: title, series, from, to, format: milliseconds, gap: GAP_MS, least: 1, height: 160 };
    return card(
      { title, aside: segmented(`${title} of each second`, STATISTICS, statistic, (chosen) => (statistic = chosen)) },
      h("p", { class: "small muted raft-about" }, about),
      isMeasured
        ? h(Chart, plot)
        : emptyState({
            icon: "events",
            title: "Not measured",
            detail: "The apiservers are too old for this: upgrade them.",
          }),
    );
  };
}
