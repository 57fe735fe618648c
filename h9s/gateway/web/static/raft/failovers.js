// The last changes of the leader.

import { age, card, emptyState, text } from "../components/basics.js";
import { Table } from "../components/table.js";
import { h } from "../core/dom.js";
import { milliseconds } from "./health.js";

const CAUSES = new Map([
  ["ConnectionLost", "its connection broke"],
  ["Silence", "it fell silent"],
  ["Transfer", "it handed over"],
  ["SteppedDown", "it stepped down"],
]);

function change({ status }) {
  return [
    h(
      "div",
      { class: "strong" },
      text(status.from),
      h("span", { role: "img", "aria-label": "to" }, " → "),
      text(status.to),
    ),
    h(
      "div",
      { class: "small muted" },
      age(status.time, " ago"),
      CAUSES.has(status.cause) && `: ${CAUSES.get(status.cause)}`,
    ),
  ];
}

const COLUMNS = [
  { title: "Term", class: "number", cell: ({ status }) => status.term },
  { title: "Leader", class: "wide", cell: change },
  { title: "Leaderless", class: "number", cell: ({ status }) => milliseconds(status.leaderlessMs) },
];

/** `failovers`: the newest first. */
export function failoversCard(failovers) {
  const empty = emptyState({
    icon: "raft",
    title: "No failovers",
    detail: "No replica has seen the leader change since it started.",
  });
  const table = {
    label: "Failovers",
    rows: failovers,
    columns: COLUMNS,
    rowKey: (row) => row.metadata.name,
    pageSize: 6,
    empty,
  };
  return card({ title: "Failovers", flush: true }, h("div", { class: "raft-failovers" }, h(Table, table)));
}
